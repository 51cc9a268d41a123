//! Encodes fabric messages, which carry frames over the HA links when the peer has the required link or owns
//! the session.
//!
//! ```text
//!  0xf3 │ node 1 │ cluster 8 │ life 4 │ number 8 │ interface 2 │ offload 10 │ an Ethernet frame
//!  0xf4 │ node 1 │ cluster 8 │ life 4 │ number 8 │ hears 1 │ wanted: count 1, interfaces 2 each │ lent: the same
//!  0xf5 │ as 0xf3: a frame for the owner of its session
//!  HMAC-SHA256 over all of it, first 16 bytes (only with a key)
//! ```
//!
//! Numbers are big-endian. Malformed and reflected messages are rejected whole. Each incarnation (`life`)
//! numbers its messages and [`Seen`] rejects duplicates, which with a key prevents replay.

use core::sync::atomic::{AtomicU64, Ordering};

use types::{Giid, NodeId};

use crate::auth::{Authenticator, PairKey};
pub use crate::auth::{DecodeError, TAG_LEN};
pub use replay_window::{Mark, Seen};

mod replay_window;

const FRAME: u8 = 0xf3;
const TERMS: u8 = 0xf4;
const CROSSING: u8 = 0xf5;
/// What the kernel left undone, as the data plane says it.
pub const OFFLOAD_LEN: usize = 10;
/// The largest UDP payload, without what stands around the frame.
pub const MAX_FRAME: usize = 65_507 - 2 - 8 - 4 - 8 - 2 - OFFLOAD_LEN - TAG_LEN;

/// Why a frame goes to the other node.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RelayReason {
    /// One of the two uses the other one's link.
    Link,
    /// The other one owns its session.
    Session,
}

/// A message of the other node.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Message<'a> {
    /// A frame that came in by its interface, or is to leave by it.
    Frame {
        /// What for.
        errand: RelayReason,
        /// Which interface, the same number on both nodes.
        interface: Giid,
        /// What the kernel left undone.
        offload: [u8; OFFLOAD_LEN],
        /// The frame.
        frame: &'a [u8],
    },
    /// Who needs what, and gets it.
    Terms {
        /// That.
        terms: Terms,
        /// Whether the sender has heard this node lately on the link that this came by.
        hears_us: bool,
    },
}

/// The interfaces that a node requests from its peer and serves for it.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Terms {
    /// Interfaces that have no link on the sender, which has the role.
    pub wants: Vec<Giid>,
    /// Interfaces of the sender that the other node may use.
    pub lends: Vec<Giid>,
}

/// Reads and writes the messages of one pair.
#[derive(Debug)]
pub struct Codec {
    seal: Authenticator,
    node: NodeId,
    life: u32,
    written: AtomicU64,
}

impl Codec {
    /// What `node` uses for one redundancy group in one cluster, in this `life`: later ones have greater numbers.
    pub fn new(
        cluster: &str,
        group: &str,
        key: impl Into<PairKey>,
        (node, life): (NodeId, u32),
    ) -> Self {
        Self {
            seal: Authenticator::new(cluster, group, key.into()),
            node,
            life,
            written: AtomicU64::new(0),
        }
    }

    /// Writes a frame into `out`, which is cleared first. One that is longer than [`MAX_FRAME`] fits no datagram.
    pub fn encode_frame(
        &self,
        (errand, interface): (RelayReason, Giid),
        offload: [u8; OFFLOAD_LEN],
        frame: &[u8],
        out: &mut Vec<u8>,
    ) {
        let kind = match errand {
            RelayReason::Link => FRAME,
            RelayReason::Session => CROSSING,
        };
        self.begin(kind, out);
        out.extend(interface.0.to_be_bytes());
        out.extend(offload);
        out.extend_from_slice(frame);
        self.seal.close(out);
    }

    /// Writes `terms` into `out`, which is cleared first.
    pub fn encode_terms(&self, terms: &Terms, hears_peer: bool, out: &mut Vec<u8>) {
        self.begin(TERMS, out);
        out.push(hears_peer.into());
        for interfaces in [&terms.wants, &terms.lends] {
            let interfaces = interfaces.iter().take(usize::from(u8::MAX));
            out.push(u8::try_from(interfaces.len()).unwrap_or(0));
            out.extend(interfaces.flat_map(|interface| interface.0.to_be_bytes()));
        }
        self.seal.close(out);
    }

    fn begin(&self, kind: u8, out: &mut Vec<u8>) {
        out.clear();
        out.extend([kind, self.node.0]);
        out.extend(self.seal.cluster().to_be_bytes());
        out.extend(self.life.to_be_bytes());
        let number = self.written.fetch_add(1, Ordering::Relaxed) + 1;
        out.extend(number.to_be_bytes());
    }

    /// Reads a message and which one it is; the signature is checked before anything is believed.
    pub fn decode<'a>(&self, bytes: &'a [u8]) -> Result<(Mark, Message<'a>), DecodeError> {
        let ([kind, node], body) = take(self.seal.open(bytes)?)?;
        let (cluster, body) = take(body)?;
        if u64::from_be_bytes(cluster) != self.seal.cluster() {
            return Err(DecodeError::Cluster);
        }
        if node == self.node.0 {
            return Err(DecodeError::Field("node"));
        }
        let (life, body) = take(body)?;
        let (number, body) = take(body)?;
        let mark = Mark {
            life: u32::from_be_bytes(life),
            number: u64::from_be_bytes(number),
        };
        let message = match kind {
            FRAME | CROSSING => {
                let (interface, body) = take(body)?;
                let (offload, frame) = take(body)?;
                Message::Frame {
                    errand: if kind == FRAME {
                        RelayReason::Link
                    } else {
                        RelayReason::Session
                    },
                    interface: Giid(u16::from_be_bytes(interface)),
                    offload,
                    frame,
                }
            }
            TERMS => {
                let ([hears], body) = take(body)?;
                let hears_us = match hears {
                    0 => false,
                    1 => true,
                    2.. => return Err(DecodeError::Field("hears")),
                };
                let (wants, body) = interfaces(body)?;
                let (lends, []) = interfaces(body)? else {
                    return Err(DecodeError::Length);
                };
                Message::Terms {
                    terms: Terms { wants, lends },
                    hears_us,
                }
            }
            other => return Err(DecodeError::Version(other)),
        };
        Ok((mark, message))
    }
}

fn take<const N: usize>(bytes: &[u8]) -> Result<([u8; N], &[u8]), DecodeError> {
    let (taken, rest) = bytes.split_first_chunk::<N>().ok_or(DecodeError::Length)?;
    Ok((*taken, rest))
}

fn interfaces(bytes: &[u8]) -> Result<(Vec<Giid>, &[u8]), DecodeError> {
    let ([count], mut rest) = take(bytes)?;
    let mut interfaces = Vec::with_capacity(usize::from(count));
    for _ in 0..count {
        let (interface, after) = take(rest)?;
        interfaces.push(Giid(u16::from_be_bytes(interface)));
        rest = after;
    }
    Ok((interfaces, rest))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const KEY: [u8; 32] = [7; 32];

    /// Both nodes of a pair.
    fn codecs(key: Option<[u8; 32]>) -> [Codec; 2] {
        [1, 2].map(|node| Codec::new("cluster", "group", key, (NodeId(node), 7)))
    }

    fn any_interfaces() -> impl Strategy<Value = Vec<Giid>> {
        proptest::collection::vec(any::<u16>().prop_map(Giid), 0..300)
    }

    proptest! {
        #[test]
        fn frames_come_as_they_went(
            interface in any::<u16>(),
            offload in any::<[u8; OFFLOAD_LEN]>(),
            frame in proptest::collection::vec(any::<u8>(), 0..2_000),
            signed in any::<bool>(),
            errand in prop_oneof![Just(RelayReason::Link), Just(RelayReason::Session)],
        ) {
            let [here, there] = codecs(signed.then_some(KEY));
            let interface = Giid(interface);
            let mut bytes = Vec::new();
            here.encode_frame((errand, interface), offload, &frame, &mut bytes);
            let expected = Message::Frame { errand, interface, offload, frame: &frame };
            prop_assert_eq!(there.decode(&bytes), Ok((Mark { life: 7, number: 1 }, expected)));
            here.encode_frame((errand, interface), offload, &frame, &mut bytes);
            let (mark, _) = there.decode(&bytes).unwrap();
            prop_assert_eq!(mark, Mark { life: 7, number: 2 });
        }

        #[test]
        fn terms_come_as_they_went(
            wants in any_interfaces(),
            lends in any_interfaces(),
            hears_us in any::<bool>(),
        ) {
            let [here, there] = codecs(Some(KEY));
            let mut terms = Terms { wants, lends };
            let mut bytes = Vec::new();
            here.encode_terms(&terms, hears_us, &mut bytes);
            terms.wants.truncate(255);
            terms.lends.truncate(255);
            let (_, message) = there.decode(&bytes).unwrap();
            prop_assert_eq!(message, Message::Terms { terms, hears_us });
        }

        #[test]
        fn a_changed_or_cut_message_is_refused(
            lends in any_interfaces(),
            place in any::<prop::sample::Index>(),
            change in 1_u8..=255,
        ) {
            let [here, codec] = codecs(Some(KEY));
            let mut bytes = Vec::new();
            here.encode_terms(&Terms { lends, ..Terms::default() }, true, &mut bytes);
            let place = place.index(bytes.len());
            prop_assert!(codec.decode(&bytes[..place]).is_err());
            bytes[place] ^= change;
            prop_assert!(codec.decode(&bytes).is_err());
        }
    }

    #[test]
    fn the_longest_frame_fits_a_datagram() {
        let [codec, _] = codecs(Some(KEY));
        let mut bytes = Vec::new();
        codec.encode_frame(
            (RelayReason::Link, Giid(1)),
            [0; OFFLOAD_LEN],
            &vec![0; MAX_FRAME],
            &mut bytes,
        );
        assert_eq!(bytes.len(), 65_507);
    }

    #[test]
    fn messages_of_others_are_refused() {
        let mut bytes = Vec::new();
        let [here, there] = codecs(None);
        here.encode_terms(&Terms::default(), false, &mut bytes);
        let other = Codec::new("cluster", "other", None, (NodeId(2), 7));
        assert_eq!(other.decode(&bytes), Err(DecodeError::Cluster));
        let reflected = here.decode(&bytes);
        assert_eq!(reflected, Err(DecodeError::Field("node")));
        bytes.push(0);
        assert_eq!(there.decode(&bytes), Err(DecodeError::Length));
        bytes[0] = 0xf1;
        assert_eq!(there.decode(&bytes), Err(DecodeError::Version(0xf1)));
    }
}
