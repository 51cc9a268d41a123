//! The prefix of a session's datagram inside the UDP flow of a path.
//!
//! ```text
//!  UDP, port 1280 │ type (1) │ source port (2) │ destination port (2) │ metadata or encrypted packet
//! ```

use crate::bytes::array_at;

const MULTIPLEXED_DATAGRAM_TYPE: u8 = 0xe2;
/// The number of bytes that multiplexing adds to a datagram.
pub const PREFIX_LEN: usize = 5;

/// The waypoint ports of a multiplexed datagram, which no NAT translates.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct MultiplexedPorts {
    /// The sender's port for the session.
    pub source: u16,
    /// The receiver's port for the session.
    pub destination: u16,
}

impl MultiplexedPorts {
    /// Parses the prefix of a UDP payload; `None` if the datagram is not multiplexed.
    pub fn read(payload: &[u8]) -> Option<Self> {
        let [kind, a, b, c, d] = array_at(payload, 0)?;
        (kind == MULTIPLEXED_DATAGRAM_TYPE).then_some(Self {
            source: u16::from_be_bytes([a, b]),
            destination: u16::from_be_bytes([c, d]),
        })
    }

    /// Encodes the prefix.
    pub const fn to_prefix(self) -> [u8; PREFIX_LEN] {
        let ([a, b], [c, d]) = (self.source.to_be_bytes(), self.destination.to_be_bytes());
        [MULTIPLEXED_DATAGRAM_TYPE, a, b, c, d]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_is_read_back_only_if_it_is_complete_and_has_the_type() {
        for seed in 0..1_000 {
            let [a, b, c, d, kind, ..] = types::digest::splitmix64(seed).to_be_bytes();
            let ports = MultiplexedPorts {
                source: u16::from_be_bytes([a, b]),
                destination: u16::from_be_bytes([c, d]),
            };
            let prefix = ports.to_prefix();
            assert_eq!(MultiplexedPorts::read(&prefix), Some(ports));
            assert_eq!(MultiplexedPorts::read(&prefix[..4]), None);
            assert_eq!(
                MultiplexedPorts::read(&[kind, a, b, c, d]).is_some(),
                kind == 0xe2
            );
        }
    }
}
