//! The metadata attributes that identify the session. They may be encrypted.

use std::net::IpAddr;

use types::peering::PathId;
use types::{Endpoint, FlowKey, Protocol};

pub use types::peering::WaypointPair;

use super::MetadataError;
use super::header::DISABLE_FORWARD;
use super::tlv::{Value, for_each_attribute, keep_first, put};
use crate::bytes::{be16, byte_at};

const FORWARD_KEY_V4: u16 = 2;
const FORWARD_KEY_V6: u16 = 3;
const REVERSE_KEY_V4: u16 = 4;
const REVERSE_KEY_V6: u16 = 5;
const SESSION_UUID: u16 = 6;
const TENANT_NAME: u16 = 7;
const SERVICE_NAME: u16 = 10;
const SOURCE_ROUTER: u16 = 14;
const SECURITY_POLICY: u16 = 15;
const PATH_NAME: u16 = 19;
const REMAINING_TIME: u16 = 42;
// Tandem's private attribute types.
const WAYPOINT_MOVES: u16 = 0x8003;
const SENDER_VIEW: u16 = 0x8007;
const RECEIVER_VIEW: u16 = 0x8008;
const TRANSLATED_SOURCE: u16 = 0x8009;
const DUPLICATE_PATH: u16 = 0x800b;
/// The attribute type of an encrypted session's UUID. It replaces the plain type, so that a router without payload
/// encryption refuses the session.
const ENCRYPTED_UUID: u16 = 0x800c;
const TCP_SYN_FLAG: u16 = 0x800d;

/// The SVR metadata attributes that identify a session. Fields that are `None` are not sent.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Attributes<'a> {
    /// The original forward flow key, sent by the initiator. For an ICMP echo, it is the request's key.
    pub forward: Option<FlowKey>,
    /// The reverse flow key, sent by the responder.
    pub reverse: Option<FlowKey>,
    /// The session's ID between the two routers.
    pub uuid: Option<u128>,
    /// The session's tenant.
    pub tenant: Option<&'a str>,
    /// The session's service.
    pub service: Option<&'a str>,
    /// The name of the sending router.
    pub source_router: Option<&'a str>,
    /// The sender's name for the security policy.
    pub security_policy: Option<&'a str>,
    /// The sender's name for the peer path.
    pub path_name: Option<&'a str>,
    /// Requests the receiver to stop sending forward metadata. It is normally a header flag, but some senders put it in
    /// this section.
    pub disable_forward: Option<()>,
    /// The session's remaining idle time in seconds. Sent only for a session that has already existed on both routers.
    pub remaining_s: Option<u32>,
    /// How many times the session has changed its waypoints (its addresses and ports between the two routers).
    pub waypoint_moves: Option<u32>,
    /// The session's waypoints (addresses and ports between the two routers) as the sender sees them.
    pub sender_view: Option<WaypointPair>,
    /// The session's waypoints (addresses and ports between the two routers) as the receiver last reported seeing them.
    pub receiver_view: Option<WaypointPair>,
    /// The endpoint to which the responder has translated the session's source.
    pub translated_source: Option<Endpoint>,
    /// The path that carries duplicates of the session's packets.
    pub duplicate_path: Option<PathId>,
    /// Whether the session's packets are encrypted between the routers.
    pub encrypted: bool,
    /// Marks a TCP connection that is opening, which the UDP packets between the waypoints do not show.
    pub syn: Option<()>,
}

impl<'a> Attributes<'a> {
    /// Parses the attribute section of SVR metadata, which must be cleartext or already decrypted.
    pub fn read(section: &'a [u8]) -> Result<Self, MetadataError> {
        let mut it = Self::default();
        let (mut forward, mut reverse) = (None, None);
        for_each_attribute(section, |kind, value| match (kind, value.len()) {
            (FORWARD_KEY_V4, 13) | (FORWARD_KEY_V6, 37) => keep_first(&mut forward, value),
            (REVERSE_KEY_V4, 13) | (REVERSE_KEY_V6, 37) => keep_first(&mut reverse, value),
            (FORWARD_KEY_V4..=REVERSE_KEY_V6, _) => None,
            (SESSION_UUID, _) => keep_first(&mut it.uuid, value),
            (ENCRYPTED_UUID, _) => {
                it.encrypted = true;
                keep_first(&mut it.uuid, value)
            }
            (TCP_SYN_FLAG, _) => keep_first(&mut it.syn, value),
            (TENANT_NAME, _) => keep_first(&mut it.tenant, value),
            (SERVICE_NAME, _) => keep_first(&mut it.service, value),
            (SOURCE_ROUTER, _) => keep_first(&mut it.source_router, value),
            (SECURITY_POLICY, _) => keep_first(&mut it.security_policy, value),
            (PATH_NAME, _) => keep_first(&mut it.path_name, value),
            (DISABLE_FORWARD, _) => keep_first(&mut it.disable_forward, value),
            (REMAINING_TIME, _) => keep_first(&mut it.remaining_s, value),
            (WAYPOINT_MOVES, _) => keep_first(&mut it.waypoint_moves, value),
            (SENDER_VIEW, _) => keep_first(&mut it.sender_view, value),
            (RECEIVER_VIEW, _) => keep_first(&mut it.receiver_view, value),
            (TRANSLATED_SOURCE, _) => keep_first(&mut it.translated_source, value),
            (DUPLICATE_PATH, _) => keep_first(&mut it.duplicate_path, value),
            _ => Some(()),
        })?;
        it.forward = forward.map(WireFlowKey::into_key);
        it.reverse = reverse
            .map(|context: WireFlowKey| WireFlowKey(context.0.reversed()).into_key().reversed());
        Ok(it)
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) -> Result<(), MetadataError> {
        let is_v6 = |key: Option<FlowKey>| u16::from(key.is_some_and(|key| key.src.ip.is_ipv6()));
        let reverse =
            |key: FlowKey| WireFlowKey(WireFlowKey::from_key(key.reversed()).0.reversed());
        let forward = self.forward.map(WireFlowKey::from_key);
        put(out, FORWARD_KEY_V4 + is_v6(self.forward), forward)?;
        let reverse = self.reverse.map(reverse);
        put(out, REVERSE_KEY_V4 + is_v6(self.reverse), reverse)?;
        let uuid_type = if self.encrypted {
            ENCRYPTED_UUID
        } else {
            SESSION_UUID
        };
        put(out, uuid_type, self.uuid)?;
        put(out, TCP_SYN_FLAG, self.syn)?;
        put(out, TENANT_NAME, self.tenant)?;
        put(out, SERVICE_NAME, self.service)?;
        put(out, SOURCE_ROUTER, self.source_router)?;
        put(out, SECURITY_POLICY, self.security_policy)?;
        put(out, PATH_NAME, self.path_name)?;
        put(out, DISABLE_FORWARD, self.disable_forward)?;
        put(out, REMAINING_TIME, self.remaining_s)?;
        put(out, WAYPOINT_MOVES, self.waypoint_moves)?;
        put(out, SENDER_VIEW, self.sender_view)?;
        put(out, RECEIVER_VIEW, self.receiver_view)?;
        put(out, TRANSLATED_SOURCE, self.translated_source)?;
        put(out, DUPLICATE_PATH, self.duplicate_path)
    }
}

/// A flow key in SVR wire format, in which both ports of an ICMP echo hold its identifier.
struct WireFlowKey(FlowKey);

impl WireFlowKey {
    fn from_key(mut key: FlowKey) -> Self {
        if key.protocol.is_icmp() {
            key.dst.port = key.src.port;
        }
        Self(key)
    }

    fn into_key(mut self) -> FlowKey {
        if self.0.protocol.is_icmp() {
            self.0.dst.port = 0;
        }
        self.0
    }
}

impl Value<'_> for WireFlowKey {
    fn read(bytes: &[u8]) -> Option<Self> {
        let (addresses, rest) = bytes.split_last_chunk::<5>()?;
        let (src, dst) = addresses.split_at(addresses.len() / 2);
        Some(Self(FlowKey {
            src: Endpoint::new(IpAddr::read(src)?, be16(rest, 0)?),
            dst: Endpoint::new(IpAddr::read(dst)?, be16(rest, 2)?),
            protocol: Protocol(byte_at(rest, 4)?),
        }))
    }

    fn write(&self, out: &mut Vec<u8>) -> Option<()> {
        let FlowKey { src, dst, protocol } = self.0;
        src.ip.write(out)?;
        dst.ip.write(out)?;
        src.port.write(out)?;
        dst.port.write(out)?;
        protocol.0.write(out)?;
        (src.ip.is_ipv4() == dst.ip.is_ipv4()).then_some(())
    }
}

impl Value<'_> for WaypointPair {
    fn read(bytes: &[u8]) -> Option<Self> {
        let (own, peer) = bytes.split_at(bytes.len() / 2);
        Some(Self {
            own: Endpoint::read(own)?,
            peer: Endpoint::read(peer)?,
        })
    }

    fn write(&self, out: &mut Vec<u8>) -> Option<()> {
        self.own.write(out)?;
        self.peer.write(out)?;
        (self.own.ip.is_ipv4() == self.peer.ip.is_ipv4()).then_some(())
    }
}

impl Value<'_> for PathId {
    fn read(bytes: &[u8]) -> Option<Self> {
        u32::read(bytes)?.try_into().ok().map(Self)
    }

    fn write(&self, out: &mut Vec<u8>) -> Option<()> {
        self.0.get().write(out)
    }
}
