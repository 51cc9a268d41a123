//! Link hellos, which the two nodes exchange on every shared network-interface.
//!
//! ```text
//! liveness header with VRID 0 │ length 2 │ node 1 │ flags 1 │ interface 2 │ reached │ unanswered │ HMAC 16
//! each list: count 1 │ count × (interface 2, address 16)
//! ```
//!
//! The header's incarnation field identifies the cluster and the redundancy group. No virtual router has VRID 0, so a
//! node that supports only [liveness probes](crate::liveness) discards a hello without counting a drop. Readers ignore
//! bytes between the lists and the HMAC, and after it.

use std::net::{IpAddr, Ipv6Addr};

use types::{Giid, MacAddr, NodeId};

use crate::auth::{Authenticator, SharedHmacKey};
use crate::liveness::{self, Message};

/// The maximum number of hosts in each list of a link hello.
pub const MAX_HOSTS: usize = 32;
/// The combined length of the Ethernet and liveness headers.
const HEADER_LEN: usize = 32;
const MIN_FRAME_LEN: usize = 60;

/// A link hello, with which the two nodes check their connectivity on a shared network-interface.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Hello {
    /// The ID of the sending node.
    pub node: NodeId,
    /// The network-interface on which the hello was sent.
    pub interface: Giid,
    /// Whether the sender receives the other node's link hellos on this interface (flag value 1).
    pub receives_peer_hellos: bool,
    /// Whether the sender replies to tests (flag value 2).
    pub answers_tests: bool,
    /// Set if the hello is a test of one kind of frame, or the reply to one.
    pub test: Option<Test>,
    /// For each interface on which link hellos are lost, one host that still replies to the sender's probes.
    pub reachable_hosts: Vec<(Giid, IpAddr)>,
    /// Hosts that do not reply to the sender's probes, which the other node should probe too.
    pub unreachable_hosts: Vec<(Giid, IpAddr)>,
}

/// The part of a link hello that makes it a test.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Test {
    /// The kind of test, from 1 to 15, in the upper four bits of the flags.
    pub kind: u8,
    /// Whether the hello is the reply (flag value 4).
    pub is_reply: bool,
}

/// Encodes, signs and verifies the link hellos of one redundancy group.
#[derive(Clone, Debug)]
pub struct Codec(Authenticator);

impl Codec {
    /// Creates the link hello codec of one redundancy group. `key` is the key that also signs heartbeats.
    pub fn new(cluster: &str, group: &str, key: SharedHmacKey) -> Self {
        Self(Authenticator::new(cluster, group, key))
    }

    const fn header_as_liveness_message(&self) -> Message {
        Message {
            is_reply: false,
            request_was_broadcast: false,
            is_ipv6: false,
            is_realtime: false,
            vrid: 0,
            incarnation: self.0.cluster_id(),
        }
    }

    /// Returns the frame for `hello`, with the first [`MAX_HOSTS`] hosts of each list.
    pub fn write(&self, dst: MacAddr, src: MacAddr, hello: &Hello) -> Vec<u8> {
        let test = hello
            .test
            .map(|it| it.kind << 4 | u8::from(it.is_reply) << 2);
        let flags = u8::from(hello.receives_peer_hellos) | u8::from(hello.answers_tests) << 1;
        let mut body = vec![hello.node.0, flags | test.unwrap_or(0)];
        body.extend(hello.interface.0.to_be_bytes());
        write_hosts(&mut body, &hello.reachable_hosts);
        write_hosts(&mut body, &hello.unreachable_hosts);
        let mut frame = Vec::new();
        liveness::write(&mut frame, dst, src, self.header_as_liveness_message());
        frame.truncate(HEADER_LEN);
        frame.extend(u16::try_from(body.len()).unwrap_or(0).to_be_bytes());
        frame.extend(body);
        self.0.sign(&mut frame);
        frame.resize(frame.len().max(MIN_FRAME_LEN), 0);
        frame
    }

    /// Parses a link hello of this redundancy group into its source MAC address and content; else returns `None`.
    pub fn parse(&self, frame: &[u8]) -> Option<(MacAddr, Hello)> {
        let (src, _) =
            liveness::parse(frame).filter(|(_, it)| *it == self.header_as_liveness_message())?;
        let (length, rest) = frame.get(HEADER_LEN..)?.split_first_chunk()?;
        let body = rest.get(..u16::from_be_bytes(*length).into())?;
        let signed_len = HEADER_LEN + length.len() + body.len() + crate::auth::HMAC_TAG_LEN;
        // Without a key, the frame may end after the body.
        self.0
            .verify(frame.get(..signed_len).unwrap_or(frame))
            .ok()?;
        let (&[node, flags, high, low], mut lists) = body.split_first_chunk()?;
        let hello = Hello {
            node: NodeId(node),
            interface: Giid(u16::from_be_bytes([high, low])),
            receives_peer_hellos: flags & 1 != 0,
            answers_tests: flags & 2 != 0,
            test: (flags >> 4 != 0).then_some(Test {
                kind: flags >> 4,
                is_reply: flags & 4 != 0,
            }),
            reachable_hosts: read_hosts(&mut lists)?,
            unreachable_hosts: read_hosts(&mut lists)?,
        };
        Some((src, hello))
    }
}

fn write_hosts(out: &mut Vec<u8>, hosts: &[(Giid, IpAddr)]) {
    let hosts = hosts.iter().take(MAX_HOSTS);
    out.push(u8::try_from(hosts.len()).unwrap_or(0));
    for (interface, host) in hosts {
        out.extend(interface.0.to_be_bytes());
        out.extend(match host {
            IpAddr::V4(ip) => ip.to_ipv6_mapped().octets(),
            IpAddr::V6(ip) => ip.octets(),
        });
    }
}

fn read_hosts(bytes: &mut &[u8]) -> Option<Vec<(Giid, IpAddr)>> {
    const HOST_ENTRY_LEN: usize = 18;
    let count = usize::from(*bytes.split_off_first()?);
    let (entries, _) = bytes.split_off(..count * HOST_ENTRY_LEN)?.as_chunks();
    let host = |&[high, low, ip @ ..]: &[u8; HOST_ENTRY_LEN]| {
        let interface = Giid(u16::from_be_bytes([high, low]));
        (interface, Ipv6Addr::from(ip).to_canonical())
    };
    Some(entries.iter().take(MAX_HOSTS).map(host).collect())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    const SRC_MAC: MacAddr = MacAddr([2, 0, 0, 0, 0, 1]);

    fn any_hello() -> impl Strategy<Value = Hello> {
        let host = any::<(u16, IpAddr)>().prop_map(|(id, ip)| (Giid(id), ip.to_canonical()));
        (
            any::<(u8, u16, bool)>(),
            prop::collection::vec(host, 0..=MAX_HOSTS),
        )
            .prop_map(
                |((node, interface, receives_peer_hellos), reachable_hosts)| Hello {
                    node: NodeId(node),
                    interface: Giid(interface),
                    receives_peer_hellos,
                    answers_tests: node & 1 != 0,
                    test: (node >= 16).then_some(Test {
                        kind: node >> 4,
                        is_reply: node & 2 != 0,
                    }),
                    unreachable_hosts: reachable_hosts.iter().rev().step_by(3).copied().collect(),
                    reachable_hosts,
                },
            )
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(0x88b5), ..ProptestConfig::default() })]

        #[test]
        fn link_hello_is_accepted_only_by_the_same_redundancy_group(hello in any_hello(), key: Option<[u8; 32]>) {
            let codec = Codec::new("site", "pair", key.into());
            let frame = codec.write(MacAddr::BROADCAST, SRC_MAC, &hello);
            prop_assert!(liveness::parse(&frame).is_some());
            prop_assert_eq!(codec.parse(&frame), Some((SRC_MAC, hello)));
            prop_assert_eq!(Codec::new("site", "west", key.into()).parse(&frame), None);
        }

        #[test]
        fn a_changed_or_truncated_hello_is_refused(hello in any_hello(), at: prop::sample::Index) {
            let codec = Codec::new("site", "pair", Some([7; 32]).into());
            let mut frame = codec.write(MacAddr::BROADCAST, SRC_MAC, &hello);
            let at = at.index(56 + 18 * (hello.reachable_hosts.len() + hello.unreachable_hosts.len()));
            prop_assert_eq!(codec.parse(&frame[..at]), None);
            frame[at] ^= 0x10;
            prop_assert_eq!(codec.parse(&frame), None);
        }
    }
}
