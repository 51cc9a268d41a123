//! Parses the output of `wg show DEVICE dump`. The output contains secret keys, so no error quotes it.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use config::key_pair::PublicKey;

/// What a WireGuard device reports about itself.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Dump {
    /// The device's UDP port.
    pub listen_port: u16,
    /// The device's peers.
    pub peers: BTreeMap<PublicKey, PeerSample>,
}

/// What a WireGuard device reports about one peer.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct PeerSample {
    /// Where the device sends the peer's packets.
    pub endpoint: Option<SocketAddr>,
    /// When the last handshake completed, or 0.
    pub handshake_unix_s: u64,
    /// The bytes of authentic messages from the peer, including handshakes.
    pub received_bytes: u64,
    /// The bytes of all messages to the peer.
    pub sent_bytes: u64,
}

/// The number of a line that does not have the expected fields.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("line {0} of the output of 'wg show' is invalid")]
pub struct InvalidLine(pub usize);

impl Dump {
    /// Parses one line for the device and one for each peer. Additional fields are ignored.
    pub fn parse(text: &str) -> Result<Self, InvalidLine> {
        let mut lines = text.lines();
        let port = lines
            .next()
            .and_then(|it| it.split('\t').nth(2)?.parse().ok());
        let peers =
            (lines.zip(2..)).map(|(line, number)| parse_peer(line).ok_or(InvalidLine(number)));
        Ok(Self {
            listen_port: port.ok_or(InvalidLine(1))?,
            peers: peers.collect::<Result<_, _>>()?,
        })
    }
}

fn parse_peer(line: &str) -> Option<(PublicKey, PeerSample)> {
    let fields: Vec<_> = line.split('\t').collect();
    let [
        key,
        _pre_shared_key,
        endpoint,
        _allowed_ips,
        handshake,
        received,
        sent,
        _keepalive,
    ] = fields.first_chunk()?;
    let sample = PeerSample {
        // The field may also be `(none)`, or a link-local address with a device name.
        endpoint: endpoint.parse().ok(),
        handshake_unix_s: handshake.parse().ok()?,
        received_bytes: received.parse().ok()?,
        sent_bytes: sent.parse().ok()?,
    };
    Some((PublicKey::parse(key)?, sample))
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_peer_is_read_exactly_and_a_cut_line_never_gives_other_values(
            key in 2..0x7f_u8,
            endpoint: Option<(IpAddr, u16)>,
            [handshake_unix_s, received_bytes, sent_bytes] in any::<[u64; 3]>(),
        ) {
            let key = PublicKey::from_bytes([key; 32]).unwrap();
            let endpoint = endpoint.map(SocketAddr::from);
            let shown = endpoint.map_or("(none)".to_owned(), |it| it.to_string());
            let line = format!("{key}\t(none)\t{shown}\t::/0\t{handshake_unix_s}\t{received_bytes}\t{sent_bytes}\toff");
            let sample = PeerSample { endpoint, handshake_unix_s, received_bytes, sent_bytes };
            let whole = Dump { listen_port: 7, peers: [(key, sample)].into() };
            for length in 1..=line.len() {
                let expected = if length + 3 < line.len() { Err(InvalidLine(2)) } else { Ok(whole.clone()) };
                prop_assert_eq!(Dump::parse(&format!("a\tb\t7\toff\n{}", &line[..length])), expected);
            }
        }
    }
}
