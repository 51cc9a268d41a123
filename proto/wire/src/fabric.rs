//! Encodes fabric messages, which carry frames over the HA links when the peer has the required link or owns
//! the session.
//!
//! ```text
//!  0xf3 │ node 1 │ cluster 8 │ incarnation 4 │ number 8 │ interface 2 │ offload 10 │ an Ethernet frame
//!  0xf4 │ node 1 │ cluster 8 │ incarnation 4 │ number 8 │ receives peer 1 │ requested │ offered
//!         each list: count 1 │ count × interface 2
//!  0xf5 │ as 0xf3: a frame for the owner of its session
//!  0xf6 │ as 0xf3, with a queue mark 4 before the interface: a frame that must pass a shaping queue
//!  HMAC-SHA256 over all of it, first 16 bytes (only with a key)
//! ```
//!
//! Numbers are big-endian. Malformed and reflected messages are rejected whole. Each incarnation
//! numbers its messages and [`ReplayWindow`] rejects duplicates, which with a key prevents replay.

use core::sync::atomic::{AtomicU64, Ordering};

use types::shaping::QueueMark;
use types::{Giid, NodeId};

use crate::auth::{Authenticator, Reader, SharedHmacKey};
pub use crate::auth::{DecodeError, HMAC_TAG_LEN};
pub use replay_window::{MessageId, ReplayWindow};

mod replay_window;

const KIND_FRAME_VIA_SHARED_INTERFACE: u8 = 0xf3;
const KIND_INTERFACE_SHARING: u8 = 0xf4;
const KIND_FRAME_FOR_SESSION_OWNER: u8 = 0xf5;
const KIND_SHAPED_FRAME: u8 = 0xf6;
/// The length of a relayed frame's offload header, which describes the checksum and segmentation work still to be done.
pub const OFFLOAD_HEADER_LEN: usize = 10;
/// The maximum length of a relayed frame: the largest UDP payload less the fabric header and HMAC.
pub const MAX_RELAYED_FRAME_LEN: usize =
    65_507 - 2 - 8 - 4 - 8 - 2 - OFFLOAD_HEADER_LEN - HMAC_TAG_LEN;

/// Why a frame is relayed to the peer node over the fabric.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RelayReason {
    /// The frame belongs to a node whose own link on the interface is down, and which sends and receives through the
    /// other node's link instead.
    SharedLink,
    /// As `SharedLink`, for an outgoing frame that must pass the shaping queue with this mark.
    ShapedLink(QueueMark),
    /// The receiving node owns the frame's session.
    SessionOwner,
}

/// A message that the peer node sends over the HA links (the fabric): a relayed frame, or its requested and offered
/// interfaces.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Message<'a> {
    /// A frame that the peer received, or that is to be sent on a local interface.
    Frame {
        /// Why the frame is relayed.
        reason: RelayReason,
        /// The global ID of the frame's ingress or egress interface.
        interface: Giid,
        /// The frame's offload header: the checksum and segmentation work still to be done.
        offload: [u8; OFFLOAD_HEADER_LEN],
        /// The relayed Ethernet frame.
        frame: &'a [u8],
    },
    /// Announces which links the sender needs from its peer, and which it offers.
    InterfaceSharing {
        /// The requested and offered interfaces.
        links: InterfaceSharing,
        /// Whether the sender has recently received a message from this node on the same HA link.
        receives_peer: bool,
    },
}

/// The interfaces that a node wants to use through its peer's links, and those on which the peer may use this node's
/// links.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct InterfaceSharing {
    /// The interfaces whose link is down on the sender, which is active.
    pub requested_from_peer: Vec<Giid>,
    /// Interfaces of the sender that the other node may use.
    pub offered_to_peer: Vec<Giid>,
}

/// Encodes and decodes the fabric messages between the two nodes of a pair.
#[derive(Debug)]
pub struct Codec {
    authenticator: Authenticator,
    node: NodeId,
    incarnation: u32,
    sent_count: AtomicU64,
}

impl Codec {
    /// Creates the codec of `node` for one redundancy group. `incarnation` must increase with each process run.
    pub fn new(
        cluster: &str,
        group: &str,
        key: impl Into<SharedHmacKey>,
        (node, incarnation): (NodeId, u32),
    ) -> Self {
        Self {
            authenticator: Authenticator::new(cluster, group, key.into()),
            node,
            incarnation,
            sent_count: AtomicU64::new(0),
        }
    }

    /// Encodes a fabric message that relays `frame` into `out`, which is cleared first. A frame longer than
    /// [`MAX_RELAYED_FRAME_LEN`] does not fit into a datagram.
    pub fn encode_frame(
        &self,
        (reason, interface): (RelayReason, Giid),
        offload: [u8; OFFLOAD_HEADER_LEN],
        frame: &[u8],
        out: &mut Vec<u8>,
    ) {
        let kind = match reason {
            RelayReason::SharedLink => KIND_FRAME_VIA_SHARED_INTERFACE,
            RelayReason::ShapedLink(_) => KIND_SHAPED_FRAME,
            RelayReason::SessionOwner => KIND_FRAME_FOR_SESSION_OWNER,
        };
        self.write_header(kind, out);
        if let RelayReason::ShapedLink(mark) = reason {
            out.extend(mark.0.to_be_bytes());
        }
        out.extend(interface.0.to_be_bytes());
        out.extend(offload);
        out.extend_from_slice(frame);
        self.authenticator.sign(out);
    }

    /// Encodes a fabric message with the requested and offered links into `out`, which is cleared first.
    pub fn encode_interface_sharing(
        &self,
        links: &InterfaceSharing,
        receives_peer: bool,
        out: &mut Vec<u8>,
    ) {
        self.write_header(KIND_INTERFACE_SHARING, out);
        out.push(receives_peer.into());
        for interfaces in [&links.requested_from_peer, &links.offered_to_peer] {
            let interfaces = interfaces.iter().take(usize::from(u8::MAX));
            out.push(u8::try_from(interfaces.len()).unwrap_or(0));
            out.extend(interfaces.flat_map(|interface| interface.0.to_be_bytes()));
        }
        self.authenticator.sign(out);
    }

    fn write_header(&self, kind: u8, out: &mut Vec<u8>) {
        out.clear();
        out.extend([kind, self.node.0]);
        out.extend(self.authenticator.cluster_id().to_be_bytes());
        out.extend(self.incarnation.to_be_bytes());
        let number = self.sent_count.fetch_add(1, Ordering::Relaxed) + 1;
        out.extend(number.to_be_bytes());
    }

    /// Verifies the signature, then decodes a message and its sequence number.
    pub fn decode<'a>(&self, bytes: &'a [u8]) -> Result<(MessageId, Message<'a>), DecodeError> {
        let mut reader = Reader(self.authenticator.verify(bytes)?);
        let [kind, node] = reader.read_array()?;
        if reader.read_u64()? != self.authenticator.cluster_id() {
            return Err(DecodeError::Cluster);
        }
        if node == self.node.0 {
            return Err(DecodeError::Field("node"));
        }
        let id = MessageId {
            sender_incarnation: u32::from_be_bytes(reader.read_array()?),
            sequence: reader.read_u64()?,
        };
        let reason = match kind {
            KIND_FRAME_VIA_SHARED_INTERFACE => RelayReason::SharedLink,
            KIND_FRAME_FOR_SESSION_OWNER => RelayReason::SessionOwner,
            KIND_SHAPED_FRAME => {
                RelayReason::ShapedLink(QueueMark(u32::from_be_bytes(reader.read_array()?)))
            }
            KIND_INTERFACE_SHARING => return Ok((id, read_interface_sharing(&mut reader)?)),
            other => return Err(DecodeError::Version(other)),
        };
        let message = Message::Frame {
            reason,
            interface: Giid(u16::from_be_bytes(reader.read_array()?)),
            offload: reader.read_array()?,
            frame: reader.0,
        };
        Ok((id, message))
    }
}

fn read_interface_sharing(reader: &mut Reader<'_>) -> Result<Message<'static>, DecodeError> {
    let [flag @ (0 | 1)] = reader.read_array::<1>()? else {
        return Err(DecodeError::Field("hears"));
    };
    let (requested_from_peer, offered_to_peer) =
        (read_interfaces(reader)?, read_interfaces(reader)?);
    if !reader.0.is_empty() {
        return Err(DecodeError::Length);
    }
    Ok(Message::InterfaceSharing {
        links: InterfaceSharing {
            requested_from_peer,
            offered_to_peer,
        },
        receives_peer: flag == 1,
    })
}

fn read_interfaces(reader: &mut Reader<'_>) -> Result<Vec<Giid>, DecodeError> {
    let [count] = reader.read_array()?;
    let read = |_| Ok(Giid(u16::from_be_bytes(reader.read_array()?)));
    (0..count).map(read).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const TEST_KEY: [u8; 32] = [7; 32];

    /// The codecs of both nodes of a pair.
    fn codec_pair(key: Option<[u8; 32]>) -> [Codec; 2] {
        [1, 2].map(|node| Codec::new("cluster", "group", key, (NodeId(node), 7)))
    }

    fn any_interfaces() -> impl Strategy<Value = Vec<Giid>> {
        proptest::collection::vec(any::<u16>().prop_map(Giid), 0..300)
    }

    proptest! {
        #[test]
        fn relayed_frames_round_trip_with_increasing_sequence_numbers(
            interface in any::<u16>(),
            offload in any::<[u8; OFFLOAD_HEADER_LEN]>(),
            frame in proptest::collection::vec(any::<u8>(), 0..2_000),
            signed in any::<bool>(),
            reason in prop_oneof![
                Just(RelayReason::SharedLink),
                Just(RelayReason::SessionOwner),
                any::<u32>().prop_map(|it| RelayReason::ShapedLink(QueueMark(it))),
            ],
        ) {
            let [here, there] = codec_pair(signed.then_some(TEST_KEY));
            let interface = Giid(interface);
            let mut bytes = Vec::new();
            here.encode_frame((reason, interface), offload, &frame, &mut bytes);
            let expected = Message::Frame { reason, interface, offload, frame: &frame };
            prop_assert_eq!(there.decode(&bytes), Ok((MessageId { sender_incarnation: 7, sequence: 1 }, expected)));
            here.encode_frame((reason, interface), offload, &frame, &mut bytes);
            let (mark, _) = there.decode(&bytes).unwrap();
            prop_assert_eq!(mark, MessageId { sender_incarnation: 7, sequence: 2 });
        }

        #[test]
        fn link_sharing_messages_round_trip(
            requested_from_peer in any_interfaces(),
            offered_to_peer in any_interfaces(),
            receives_peer in any::<bool>(),
        ) {
            let [here, there] = codec_pair(Some(TEST_KEY));
            let mut links = InterfaceSharing { requested_from_peer, offered_to_peer };
            let mut bytes = Vec::new();
            here.encode_interface_sharing(&links, receives_peer, &mut bytes);
            links.requested_from_peer.truncate(255);
            links.offered_to_peer.truncate(255);
            let (_, message) = there.decode(&bytes).unwrap();
            prop_assert_eq!(message, Message::InterfaceSharing { links, receives_peer });
        }

        #[test]
        fn modified_or_truncated_fabric_message_is_rejected(
            offered_to_peer in any_interfaces(),
            place in any::<prop::sample::Index>(),
            change in 1_u8..=255,
        ) {
            let [here, codec] = codec_pair(Some(TEST_KEY));
            let mut bytes = Vec::new();
            here.encode_interface_sharing(&InterfaceSharing { offered_to_peer, ..InterfaceSharing::default() }, true, &mut bytes);
            let place = place.index(bytes.len());
            prop_assert!(codec.decode(&bytes[..place]).is_err());
            bytes[place] ^= change;
            prop_assert!(codec.decode(&bytes).is_err());
        }
    }

    #[test]
    fn longest_relayed_frame_fits_in_one_udp_datagram() {
        let [codec, _] = codec_pair(Some(TEST_KEY));
        let mut bytes = Vec::new();
        codec.encode_frame(
            (RelayReason::SharedLink, Giid(1)),
            [0; OFFLOAD_HEADER_LEN],
            &vec![0; MAX_RELAYED_FRAME_LEN],
            &mut bytes,
        );
        assert_eq!(bytes.len(), 65_507);
    }

    #[test]
    fn foreign_reflected_and_malformed_fabric_messages_are_rejected() {
        let mut bytes = Vec::new();
        let [here, there] = codec_pair(None);
        here.encode_interface_sharing(&InterfaceSharing::default(), false, &mut bytes);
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
