//! Builds the packet that tests whether a silent site is alive.
//!
//! WireGuard answers any authentic data with a keepalive, before it looks at the content. The peer then discards the
//! probe, whose source is the unspecified address.

use std::net::IpAddr;

use ipnet::IpNet;

/// Long enough to be told from keepalives in the device's byte counter.
const PROBE_BYTES: u8 = 128;
const NO_NEXT_HEADER: u8 = 59;

/// A packet that the device sends to the peer with the prefixes `own`, given those of `all` peers.
pub(super) fn probe_packet(own: &[IpNet], all: &[IpNet]) -> Option<Vec<u8>> {
    let selects_peer = |ip: &IpAddr| {
        let longest = all
            .iter()
            .filter(|it| it.contains(ip))
            .max_by_key(|it| it.prefix_len());
        longest.is_some_and(|it| own.contains(it))
    };
    let mut addresses = own.iter().flat_map(|it| [it.network(), it.broadcast()]);
    let mut packet = match addresses.find(selects_peer)? {
        IpAddr::V4(ip) => {
            let start = [0x45, 0, 0, PROBE_BYTES, 0, 0, 0, 0, 1, NO_NEXT_HEADER, 0, 0];
            [&start[..], &[0; 4], &ip.octets()].concat()
        }
        IpAddr::V6(ip) => {
            let start = [0x60, 0, 0, 0, 0, PROBE_BYTES - 40, NO_NEXT_HEADER, 1];
            [&start[..], &[0; 16], &ip.octets()].concat()
        }
    };
    packet.resize(PROBE_BYTES.into(), 0);
    Some(packet)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_avoids_the_longer_prefixes_of_other_peers() {
        let all =
            ["198.19.2.0/24", "198.19.2.0/25", "198.19.2.128/25"].map(|it| it.parse().unwrap());
        let destination = |peers| probe_packet(&all[..1], &all[..peers]).map(|it| it[19]);
        assert_eq!([1, 2, 3].map(destination), [Some(0), Some(255), None]);
    }
}
