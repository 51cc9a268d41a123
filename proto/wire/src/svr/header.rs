//! The cleartext metadata attributes: those needed to select a key, and those that describe a single packet.

use types::Endpoint;

use super::MetadataError;
use super::tlv::{Value, append_attribute, decode_if_unset, for_each_attribute};
use crate::bytes::{be32, byte_at};

const TLV_SIGNING_KEY_ID: u16 = 16;
pub(super) const TLV_STOP_FORWARD_METADATA: u16 = 18;
const TLV_CONTROL_TYPE: u16 = 24;
const TLV_HEALTH_CHECK: u16 = 46;
// Tandem's private attribute types.
const TLV_CAPABILITIES: u16 = 0x8004;
const TLV_RESPONDER_PORT: u16 = 0x8005;
const TLV_TCP_SEQ_ACK: u16 = 0x8006;
const TLV_DUPLICATED_PACKET_SEQ: u16 = 0x800a;
const TLV_SENDER_NAME: u16 = 0x8010;
const TLV_SEND_TIME: u16 = 0x8011;
const TLV_OBSERVED_RECEIVER_ENDPOINT: u16 = 0x8012;
const TLV_ORIGINAL_TTL: u16 = 0x8013;
const TLV_SENDER_ID: u16 = 0x8014;
const TLV_PATH_PROBE_REQUEST: u16 = 0x8015;
const TLV_PATH_PROBE_REPLY: u16 = 0x8016;
const TLV_RECEIVER_NAME: u16 = 0x8019;
const TLV_TIME_SINCE_RESTART: u16 = 0x801a;
const TLV_SENDER_INTERFACE: u16 = 0x8020;
const TLV_OUTBOUND_ONLY: u16 = 0x8021;
const TLV_CARRIER_LOST: u16 = 0x8022;

/// The cleartext SVR metadata attributes. Fields that are `None` are not sent.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Header<'a> {
    /// The ID of the key that signed the packet.
    pub signing_key_id: Option<u32>,
    /// Requests the receiver to stop sending forward metadata.
    pub stop_forward_metadata: Option<()>,
    /// Marks a control packet, which a router generated and which is not delivered to a host.
    pub control_type: Option<ControlType>,
    /// Requests confirmation that the receiver has the session.
    pub health_check: Option<HealthCheck>,
    /// The features that the sender supports.
    pub capabilities: Option<Capabilities>,
    /// The port that the responding router uses for this session between the two routers (its waypoint port). It is
    /// repeated here because the signature does not cover the packet's ports.
    pub responder_port: Option<u16>,
    /// The session's current TCP sequence and acknowledgment numbers.
    pub tcp_seq_ack: Option<TcpSeqAck>,
    /// The sequence number of a duplicated packet, which is the same on both paths.
    pub duplicated_packet_seq: Option<u64>,
    /// The sending router's peering name.
    pub sender_name: Option<&'a str>,
    /// The name of the receiving router, which is needed because other routers may have the same key.
    pub receiver_name: Option<&'a str>,
    /// When the message was sent, in microseconds of Unix time; it increases with each message.
    pub sent_at_unix_us: Option<u64>,
    /// The source endpoint of the receiver's last message on this path, as the sender observed it.
    pub observed_receiver_endpoint: Option<Endpoint>,
    /// The TTL that the packet would have without metadata.
    pub original_ttl: Option<u8>,
    /// The node and process that sent the packet on the router's behalf.
    pub sender_id: Option<SenderId>,
    /// How long the sending process has been active, in milliseconds. Sent only if it took over none of the receiver's
    /// sessions.
    pub since_restart_ms: Option<u32>,
    /// The name of the sender's interface: its end of the path in a hello, and the failed one in a report of a lost
    /// carrier.
    pub sender_interface: Option<&'a str>,
    /// Marks the hello of a router that receives only within the flows that it has opened.
    pub outbound_only_flag: Option<()>,
    /// Marks the report that `sender_interface` has lost its carrier.
    pub carrier_lost_flag: Option<()>,
    /// A link test or MTU probe, to be echoed at once.
    pub path_probe_request: Option<PathQualityProbe>,
    /// The echo of a probe.
    pub path_probe_reply: Option<PathQualityProbe>,
}

/// The type of a router-generated SVR control packet.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ControlType {
    /// The packet only carries its metadata.
    KeepAlive,
    /// The sender does not know the flow and requests metadata.
    EnableMetadata,
    /// The sender knows the flow and needs no more metadata.
    DisableMetadata,
    /// The answer to a health check.
    SessionExists,
    /// Any other control code; never 1, 2, 3 or 8.
    Other(u8),
}

impl ControlType {
    /// The control type of a session inventory, which lists the sessions that the sender holds after a takeover.
    pub const SESSION_INVENTORY: Self = Self::Other(128);
}

/// Whether a session health check is the first attempt or a retry.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum HealthCheck {
    /// The first attempt of a session health check.
    Request,
    /// A retry after an unanswered health check.
    Retry,
}

/// A bit set of the SVR features that a router supports.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Capabilities(pub u32);

impl Capabilities {
    /// Support for metadata protection by AES-CBC with HMAC-SHA-256.
    pub const CBC_HMAC: Self = Self(1);
    /// Support for session health checks.
    pub const TLV_HEALTH_CHECK: Self = Self(1 << 4);
    /// Support for packet duplication over two paths.
    pub const PACKET_DUPLICATION: Self = Self(1 << 5);
    /// Support for sessions with encrypted payloads.
    pub const ENCRYPTION: Self = Self(1 << 6);
    /// Support for session inventories, which list a router's sessions after a takeover.
    pub const SESSION_INVENTORY: Self = Self(1 << 7);
    /// Support for sessions inside the UDP flow of a path.
    pub const MULTIPLEXING: Self = Self(1 << 8);
    /// Support for hellos that name the sender's interface, and for reports of a lost carrier.
    pub const NAMED_PATHS: Self = Self(1 << 9);
    /// The features that this release supports.
    pub const SUPPORTED: Self = Self(
        Self::CBC_HMAC.0
            | Self::TLV_HEALTH_CHECK.0
            | Self::PACKET_DUPLICATION.0
            | Self::ENCRYPTION.0
            | Self::NAMED_PATHS.0
            | Self::SESSION_INVENTORY.0,
    );

    /// Whether this set includes every capability in `other`.
    pub const fn has(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }
}

/// The sequence and acknowledgment numbers of a TCP segment.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct TcpSeqAck {
    /// Sequence number.
    pub seq: u32,
    /// Acknowledgment number.
    pub ack: u32,
}

impl TcpSeqAck {
    /// The numbers of a segment in the opposite direction.
    #[must_use]
    pub const fn reversed(self) -> Self {
        Self {
            seq: self.ack,
            ack: self.seq,
        }
    }
}

/// Identifies the sender of SVR messages: one incarnation (process run) of one node.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SenderId {
    /// The cluster ID, which is the same for nodes that share their sessions.
    pub cluster_id: u32,
    /// The node's ID in its cluster.
    pub node: u8,
    /// The sender's incarnation, which changes with each process start.
    pub incarnation: u64,
}

/// A probe that measures the latency, loss or MTU of an SVR peer path. Its receiver only echoes it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct PathQualityProbe {
    /// The probe's sequence number on its path.
    pub sequence: u32,
    /// When the probe was sent, in microseconds of its sender's clock.
    pub sent_us: u64,
}

impl<'a> Header<'a> {
    pub(super) fn read(section: &'a [u8]) -> Result<Self, MetadataError> {
        let mut it = Self::default();
        for_each_attribute(section, |kind, value| match kind {
            TLV_SIGNING_KEY_ID => decode_if_unset(&mut it.signing_key_id, value),
            TLV_STOP_FORWARD_METADATA => decode_if_unset(&mut it.stop_forward_metadata, value),
            TLV_CONTROL_TYPE => decode_if_unset(&mut it.control_type, value),
            TLV_HEALTH_CHECK => decode_if_unset(&mut it.health_check, value),
            TLV_CAPABILITIES => decode_if_unset(&mut it.capabilities, value),
            TLV_RESPONDER_PORT => decode_if_unset(&mut it.responder_port, value),
            TLV_TCP_SEQ_ACK => decode_if_unset(&mut it.tcp_seq_ack, value),
            TLV_DUPLICATED_PACKET_SEQ => decode_if_unset(&mut it.duplicated_packet_seq, value),
            TLV_SENDER_NAME => decode_if_unset(&mut it.sender_name, value),
            TLV_RECEIVER_NAME => decode_if_unset(&mut it.receiver_name, value),
            TLV_SEND_TIME => decode_if_unset(&mut it.sent_at_unix_us, value),
            TLV_OBSERVED_RECEIVER_ENDPOINT => {
                decode_if_unset(&mut it.observed_receiver_endpoint, value)
            }
            TLV_ORIGINAL_TTL => decode_if_unset(&mut it.original_ttl, value),
            TLV_SENDER_ID => decode_if_unset(&mut it.sender_id, value),
            TLV_TIME_SINCE_RESTART => decode_if_unset(&mut it.since_restart_ms, value),
            TLV_SENDER_INTERFACE => decode_if_unset(&mut it.sender_interface, value),
            TLV_OUTBOUND_ONLY => decode_if_unset(&mut it.outbound_only_flag, value),
            TLV_CARRIER_LOST => decode_if_unset(&mut it.carrier_lost_flag, value),
            TLV_PATH_PROBE_REQUEST => decode_if_unset(&mut it.path_probe_request, value),
            TLV_PATH_PROBE_REPLY => decode_if_unset(&mut it.path_probe_reply, value),
            _ => Some(()),
        })?;
        Ok(it)
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) -> Result<(), MetadataError> {
        append_attribute(out, TLV_SIGNING_KEY_ID, self.signing_key_id)?;
        append_attribute(out, TLV_STOP_FORWARD_METADATA, self.stop_forward_metadata)?;
        append_attribute(out, TLV_CONTROL_TYPE, self.control_type)?;
        append_attribute(out, TLV_HEALTH_CHECK, self.health_check)?;
        append_attribute(out, TLV_CAPABILITIES, self.capabilities)?;
        append_attribute(out, TLV_RESPONDER_PORT, self.responder_port)?;
        append_attribute(out, TLV_TCP_SEQ_ACK, self.tcp_seq_ack)?;
        append_attribute(out, TLV_DUPLICATED_PACKET_SEQ, self.duplicated_packet_seq)?;
        append_attribute(out, TLV_SENDER_NAME, self.sender_name)?;
        append_attribute(out, TLV_RECEIVER_NAME, self.receiver_name)?;
        append_attribute(out, TLV_SEND_TIME, self.sent_at_unix_us)?;
        append_attribute(
            out,
            TLV_OBSERVED_RECEIVER_ENDPOINT,
            self.observed_receiver_endpoint,
        )?;
        append_attribute(out, TLV_ORIGINAL_TTL, self.original_ttl)?;
        append_attribute(out, TLV_SENDER_ID, self.sender_id)?;
        append_attribute(out, TLV_TIME_SINCE_RESTART, self.since_restart_ms)?;
        append_attribute(out, TLV_SENDER_INTERFACE, self.sender_interface)?;
        append_attribute(out, TLV_OUTBOUND_ONLY, self.outbound_only_flag)?;
        append_attribute(out, TLV_CARRIER_LOST, self.carrier_lost_flag)?;
        append_attribute(out, TLV_PATH_PROBE_REQUEST, self.path_probe_request)?;
        append_attribute(out, TLV_PATH_PROBE_REPLY, self.path_probe_reply)
    }
}

impl Value<'_> for ControlType {
    fn read(bytes: &[u8]) -> Option<Self> {
        Some(match u8::read(bytes)? {
            1 => Self::KeepAlive,
            2 => Self::EnableMetadata,
            3 => Self::DisableMetadata,
            8 => Self::SessionExists,
            other => Self::Other(other),
        })
    }

    fn write(&self, out: &mut Vec<u8>) -> Option<()> {
        let number = match *self {
            Self::KeepAlive => 1,
            Self::EnableMetadata => 2,
            Self::DisableMetadata => 3,
            Self::SessionExists => 8,
            Self::Other(1..=3 | 8) => return None,
            Self::Other(other) => other,
        };
        number.write(out)
    }
}

impl Value<'_> for HealthCheck {
    fn read(bytes: &[u8]) -> Option<Self> {
        match bytes {
            [1] => Some(Self::Request),
            [2] => Some(Self::Retry),
            _ => None,
        }
    }

    fn write(&self, out: &mut Vec<u8>) -> Option<()> {
        match self {
            Self::Request => 1_u8.write(out),
            Self::Retry => 2_u8.write(out),
        }
    }
}

impl Value<'_> for Capabilities {
    fn read(bytes: &[u8]) -> Option<Self> {
        u32::read(bytes).map(Self)
    }

    fn write(&self, out: &mut Vec<u8>) -> Option<()> {
        self.0.write(out)
    }
}

impl Value<'_> for TcpSeqAck {
    fn read(bytes: &[u8]) -> Option<Self> {
        Some(Self {
            seq: be32(bytes, 0)?,
            ack: u32::read(bytes.get(4..)?)?,
        })
    }

    fn write(&self, out: &mut Vec<u8>) -> Option<()> {
        self.seq.write(out)?;
        self.ack.write(out)
    }
}

impl Value<'_> for SenderId {
    fn read(bytes: &[u8]) -> Option<Self> {
        Some(Self {
            cluster_id: be32(bytes, 0)?,
            node: byte_at(bytes, 4)?,
            incarnation: u64::read(bytes.get(5..)?)?,
        })
    }

    fn write(&self, out: &mut Vec<u8>) -> Option<()> {
        self.cluster_id.write(out)?;
        self.node.write(out)?;
        self.incarnation.write(out)
    }
}

impl Value<'_> for PathQualityProbe {
    fn read(bytes: &[u8]) -> Option<Self> {
        Some(Self {
            sequence: be32(bytes, 0)?,
            sent_us: u64::read(bytes.get(4..)?)?,
        })
    }

    fn write(&self, out: &mut Vec<u8>) -> Option<()> {
        self.sequence.write(out)?;
        self.sent_us.write(out)
    }
}
