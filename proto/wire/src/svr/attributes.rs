//! The metadata attributes that identify the session. They may be encrypted.

use std::net::IpAddr;

use types::peering::PathId;
use types::{Endpoint, FlowKey, Protocol};

pub use types::peering::WaypointPair;

use super::MetadataError;
use super::header::TLV_STOP_FORWARD_METADATA;
use super::tlv::{Value, append_attribute, decode_if_unset, for_each_attribute};
use crate::bytes::{be16, byte_at};

const TLV_FORWARD_FLOW_KEY_V4: u16 = 2;
const TLV_FORWARD_FLOW_KEY_V6: u16 = 3;
const TLV_REVERSE_FLOW_KEY_V4: u16 = 4;
const TLV_REVERSE_FLOW_KEY_V6: u16 = 5;
const TLV_SESSION_UUID: u16 = 6;
const TLV_TENANT_NAME: u16 = 7;
const TLV_SERVICE_NAME: u16 = 10;
const TLV_SOURCE_ROUTER: u16 = 14;
const TLV_SECURITY_POLICY: u16 = 15;
const TLV_PATH_NAME: u16 = 19;
const TLV_REMAINING_IDLE_TIME: u16 = 42;
// Tandem's private attribute types.
const TLV_ENDPOINT_CHANGE_COUNT: u16 = 0x8003;
const TLV_ENDPOINTS_SEEN_BY_SENDER: u16 = 0x8007;
const TLV_ENDPOINTS_SEEN_BY_RECEIVER: u16 = 0x8008;
const TLV_TRANSLATED_SOURCE: u16 = 0x8009;
const TLV_PACKET_DUPLICATION_PATH: u16 = 0x800b;
/// The attribute type of the UUID of a session with encrypted payloads. It is sent instead of the ordinary UUID
/// attribute, so that a router without support for payload encryption refuses the session.
const TLV_ENCRYPTED_SESSION_UUID: u16 = 0x800c;
const TLV_TCP_SYN_FLAG: u16 = 0x800d;
const TLV_TUNNELLED_FLAG: u16 = 0x800e;

/// The SVR metadata attributes that identify a session. Fields that are `None` are not sent.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Attributes<'a> {
    /// The original forward flow key, sent by the initiator. For an ICMP echo, it is the request's key.
    pub forward_key: Option<FlowKey>,
    /// The reverse flow key, sent by the responder.
    pub reverse_key: Option<FlowKey>,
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
    pub peer_path_name: Option<&'a str>,
    /// Requests the receiver to stop sending forward metadata. It is normally a header flag, but some senders put it in
    /// this section.
    pub stop_forward_metadata: Option<()>,
    /// The session's remaining idle time in seconds. Sent only for a session that has already existed on both routers.
    pub session_idle_time_left_s: Option<u32>,
    /// How many times the session has changed its waypoints (its addresses and ports between the two routers).
    pub endpoint_change_count: Option<u32>,
    /// The session's waypoints (addresses and ports between the two routers) as the sender sees them.
    pub endpoints_seen_by_sender: Option<WaypointPair>,
    /// The session's waypoints (addresses and ports between the two routers) as the receiver last reported seeing them.
    pub endpoints_seen_by_receiver: Option<WaypointPair>,
    /// The endpoint to which the responder has translated the session's source.
    pub translated_source: Option<Endpoint>,
    /// The path that carries duplicates of the session's packets.
    pub packet_duplication_path: Option<PathId>,
    /// Whether the session's packets are encrypted between the routers.
    pub is_payload_encrypted: bool,
    /// Marks a TCP connection that is being opened. It is needed when UDP carries the session between the two routers,
    /// because those packets have no SYN flag.
    pub tcp_syn_flag: Option<()>,
    /// Marks a session that is encrypted only because its path cannot translate it, and not because of its service.
    pub tunnelled_flag: Option<()>,
}

impl<'a> Attributes<'a> {
    /// Parses the attribute section of SVR metadata, which must be cleartext or already decrypted.
    pub fn read(section: &'a [u8]) -> Result<Self, MetadataError> {
        let mut it = Self::default();
        let (mut forward, mut reverse) = (None, None);
        for_each_attribute(section, |kind, value| match (kind, value.len()) {
            (TLV_FORWARD_FLOW_KEY_V4, 13) | (TLV_FORWARD_FLOW_KEY_V6, 37) => {
                decode_if_unset(&mut forward, value)
            }
            (TLV_REVERSE_FLOW_KEY_V4, 13) | (TLV_REVERSE_FLOW_KEY_V6, 37) => {
                decode_if_unset(&mut reverse, value)
            }
            (TLV_FORWARD_FLOW_KEY_V4..=TLV_REVERSE_FLOW_KEY_V6, _) => None,
            (TLV_SESSION_UUID, _) => decode_if_unset(&mut it.uuid, value),
            (TLV_ENCRYPTED_SESSION_UUID, _) => {
                it.is_payload_encrypted = true;
                decode_if_unset(&mut it.uuid, value)
            }
            (TLV_TCP_SYN_FLAG, _) => decode_if_unset(&mut it.tcp_syn_flag, value),
            (TLV_TUNNELLED_FLAG, _) => decode_if_unset(&mut it.tunnelled_flag, value),
            (TLV_TENANT_NAME, _) => decode_if_unset(&mut it.tenant, value),
            (TLV_SERVICE_NAME, _) => decode_if_unset(&mut it.service, value),
            (TLV_SOURCE_ROUTER, _) => decode_if_unset(&mut it.source_router, value),
            (TLV_SECURITY_POLICY, _) => decode_if_unset(&mut it.security_policy, value),
            (TLV_PATH_NAME, _) => decode_if_unset(&mut it.peer_path_name, value),
            (TLV_STOP_FORWARD_METADATA, _) => decode_if_unset(&mut it.stop_forward_metadata, value),
            (TLV_REMAINING_IDLE_TIME, _) => {
                decode_if_unset(&mut it.session_idle_time_left_s, value)
            }
            (TLV_ENDPOINT_CHANGE_COUNT, _) => decode_if_unset(&mut it.endpoint_change_count, value),
            (TLV_ENDPOINTS_SEEN_BY_SENDER, _) => {
                decode_if_unset(&mut it.endpoints_seen_by_sender, value)
            }
            (TLV_ENDPOINTS_SEEN_BY_RECEIVER, _) => {
                decode_if_unset(&mut it.endpoints_seen_by_receiver, value)
            }
            (TLV_TRANSLATED_SOURCE, _) => decode_if_unset(&mut it.translated_source, value),
            (TLV_PACKET_DUPLICATION_PATH, _) => {
                decode_if_unset(&mut it.packet_duplication_path, value)
            }
            _ => Some(()),
        })?;
        it.forward_key = forward.map(WireFlowKey::into_key);
        it.reverse_key = reverse
            .map(|context: WireFlowKey| WireFlowKey(context.0.reversed()).into_key().reversed());
        Ok(it)
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) -> Result<(), MetadataError> {
        let is_v6 = |key: Option<FlowKey>| u16::from(key.is_some_and(|key| key.src.ip.is_ipv6()));
        let reverse =
            |key: FlowKey| WireFlowKey(WireFlowKey::from_key(key.reversed()).0.reversed());
        let forward = self.forward_key.map(WireFlowKey::from_key);
        append_attribute(
            out,
            TLV_FORWARD_FLOW_KEY_V4 + is_v6(self.forward_key),
            forward,
        )?;
        let reverse = self.reverse_key.map(reverse);
        append_attribute(
            out,
            TLV_REVERSE_FLOW_KEY_V4 + is_v6(self.reverse_key),
            reverse,
        )?;
        let uuid_type = if self.is_payload_encrypted {
            TLV_ENCRYPTED_SESSION_UUID
        } else {
            TLV_SESSION_UUID
        };
        append_attribute(out, uuid_type, self.uuid)?;
        append_attribute(out, TLV_TCP_SYN_FLAG, self.tcp_syn_flag)?;
        append_attribute(out, TLV_TUNNELLED_FLAG, self.tunnelled_flag)?;
        append_attribute(out, TLV_TENANT_NAME, self.tenant)?;
        append_attribute(out, TLV_SERVICE_NAME, self.service)?;
        append_attribute(out, TLV_SOURCE_ROUTER, self.source_router)?;
        append_attribute(out, TLV_SECURITY_POLICY, self.security_policy)?;
        append_attribute(out, TLV_PATH_NAME, self.peer_path_name)?;
        append_attribute(out, TLV_STOP_FORWARD_METADATA, self.stop_forward_metadata)?;
        append_attribute(out, TLV_REMAINING_IDLE_TIME, self.session_idle_time_left_s)?;
        append_attribute(out, TLV_ENDPOINT_CHANGE_COUNT, self.endpoint_change_count)?;
        append_attribute(
            out,
            TLV_ENDPOINTS_SEEN_BY_SENDER,
            self.endpoints_seen_by_sender,
        )?;
        append_attribute(
            out,
            TLV_ENDPOINTS_SEEN_BY_RECEIVER,
            self.endpoints_seen_by_receiver,
        )?;
        append_attribute(out, TLV_TRANSLATED_SOURCE, self.translated_source)?;
        append_attribute(
            out,
            TLV_PACKET_DUPLICATION_PATH,
            self.packet_duplication_path,
        )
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
