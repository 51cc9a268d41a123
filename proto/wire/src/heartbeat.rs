//! The heartbeat datagram between the two nodes of a pair: its bytes, its signature.
//!
//! ```text
//!  version 1 │ node 1 │ state 1 │ priority 1 │ interval µs 4 │ cluster 8 │ boot 8 │ sequence 8
//!  epoch 8 │ sent at ns 8 │ echo: boot 8, sent at ns 8, held ns 8 │ sources: count 1, each 1+4/16
//!  penalty 2 (only when it is not 0, or something follows)
//!  switchover reason 1 (only when the sender has released its role, or something follows: then 0 is none)
//!  extensions (see `types::extensions`)
//!  HMAC-SHA256 over all of it, first 16 bytes (only with a key)
//! ```
//! All numbers are big-endian. Anything else is refused as a whole, with a reason that is counted.

use std::net::IpAddr;
use std::time::Duration;

use types::extensions::Extensions;
use types::{Epoch, NodeId, PeerState, SwitchoverReason};

use crate::auth::{Authenticator, Reader, SharedHmacKey};
pub use crate::auth::{DecodeError, HMAC_TAG_LEN};
use crate::bytes::append_ip;

/// The version of the heartbeat format, sent as the first byte.
pub const VERSION: u8 = 1;
/// The maximum number of advertisement source addresses in a heartbeat.
pub const MAX_VRRP_SOURCE_ADDRESSES: usize = 64;

/// The fields of the heartbeat that the two nodes of a pair exchange on their HA links.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct HeartbeatFields {
    /// The ID of the sending node.
    pub node: NodeId,
    /// The sender's VRRP state.
    pub state: PeerState,
    /// The sender's configured priority, 1 to 255.
    pub priority: u8,
    /// The sender's priority penalty for unreachable tracked neighbours and links that are down; not sent if 0.
    pub priority_penalty: u16,
    /// Why the sender released the active role, unless it has regained it since. Omitted on the wire if `None`.
    pub switchover_reason: Option<SwitchoverReason>,
    /// The sender's epoch while it is Active; otherwise the highest epoch that it has seen.
    pub epoch: Epoch,
    /// The sender's heartbeat interval, in whole microseconds.
    pub interval: Duration,
    /// The sender's incarnation (process run); later incarnations have greater numbers.
    pub incarnation: u64,
    /// The heartbeat's sequence number within the sender's incarnation, the same on all HA links.
    pub sequence: u64,
    /// The send time on the sender's clock, in nanoseconds.
    pub sent_at_ns: u64,
    /// The echo of the last heartbeat that the sender received from its peer on this link.
    pub echo: Option<HeartbeatEcho>,
    /// The source addresses of the sender's VRRP advertisements.
    pub vrrp_sources: Vec<IpAddr>,
}

/// The echo of a received heartbeat, which measures the round-trip time and confirms two-way connectivity.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct HeartbeatEcho {
    /// The incarnation (process run) of the echoed heartbeat's sender.
    pub incarnation: u64,
    /// When the echoed heartbeat was sent, in nanoseconds of its sender's clock.
    pub sent_at_ns: u64,
    /// The time between receiving the heartbeat and echoing it, in nanoseconds.
    pub echo_delay_ns: u64,
}

/// Encodes and decodes the heartbeats between the two nodes of a pair.
#[derive(Clone, Debug)]
pub struct Codec(Authenticator);

impl Codec {
    /// Creates the heartbeat codec of one redundancy group in one cluster.
    pub fn new(cluster: &str, group: &str, key: impl Into<SharedHmacKey>) -> Self {
        Self(Authenticator::new(cluster, group, key.into()))
    }

    /// Encodes and signs the heartbeat `datagram` into `out`, which is cleared first.
    pub fn encode(&self, datagram: &HeartbeatFields, out: &mut Vec<u8>) {
        out.clear();
        let state = match datagram.state {
            PeerState::Initialize => 0,
            PeerState::Backup => 1,
            PeerState::Active => 2,
            PeerState::Fault => 3,
            PeerState::Released => 4,
        };
        out.extend([VERSION, datagram.node.0, state, datagram.priority]);
        let interval = u32::try_from(datagram.interval.as_micros()).unwrap_or(u32::MAX);
        out.extend(interval.to_be_bytes());
        let echo = datagram.echo.unwrap_or_default();
        for number in [
            self.0.cluster_id(),
            datagram.incarnation,
            datagram.sequence,
            datagram.epoch.0,
            datagram.sent_at_ns,
            echo.incarnation,
            echo.sent_at_ns,
            echo.echo_delay_ns,
        ] {
            out.extend(number.to_be_bytes());
        }
        let sources = datagram.vrrp_sources.iter().take(MAX_VRRP_SOURCE_ADDRESSES);
        out.push(u8::try_from(sources.len()).unwrap_or(0));
        for source in sources {
            out.push(if source.is_ipv4() { 4 } else { 6 });
            append_ip(out, *source);
        }
        if datagram.priority_penalty > 0 || datagram.switchover_reason.is_some() {
            out.extend(datagram.priority_penalty.to_be_bytes());
        }
        out.extend(datagram.switchover_reason.map(encode_switchover_reason));
        self.0.sign(out);
    }

    /// Decodes a heartbeat. The signature is verified before any field but the version is used.
    pub fn decode(&self, bytes: &[u8]) -> Result<HeartbeatFields, DecodeError> {
        match bytes.first() {
            None => return Err(DecodeError::Length),
            Some(&VERSION) => {}
            Some(&version) => return Err(DecodeError::Version(version)),
        }
        let body = self.0.verify(bytes)?;
        self.read_body(&mut Reader(body))
    }

    fn read_body(&self, reader: &mut Reader<'_>) -> Result<HeartbeatFields, DecodeError> {
        let [_version, node, state, priority] = reader.read_array()?;
        let interval = u32::from_be_bytes(reader.read_array()?);
        if reader.read_u64()? != self.0.cluster_id() {
            return Err(DecodeError::Cluster);
        }
        let mut next = || reader.read_u64();
        let [boot, sequence, epoch, sent_at_ns] = [next()?, next()?, next()?, next()?];
        let echo = HeartbeatEcho {
            incarnation: next()?,
            sent_at_ns: next()?,
            echo_delay_ns: next()?,
        };
        let [count] = reader.read_array()?;
        let mut sources = Vec::with_capacity(usize::from(count).min(MAX_VRRP_SOURCE_ADDRESSES));
        for _ in 0..count {
            sources.push(read_address(reader)?);
        }
        let (priority_penalty, switchover_reason) = decode_penalty_and_reason(reader.0)?;
        let state = match state {
            0 => PeerState::Initialize,
            1 => PeerState::Backup,
            2 => PeerState::Active,
            3 => PeerState::Fault,
            4 => PeerState::Released,
            5.. => return Err(DecodeError::Field("state")),
        };
        Ok(HeartbeatFields {
            node: NodeId(require_non_zero(node, "node")?),
            state,
            // RFC 9568 §5.2.4 reserves 0. An address owner that has gained a peer sends 255 until it restarts.
            priority: require_non_zero(priority, "priority")?,
            priority_penalty,
            switchover_reason,
            epoch: Epoch(epoch),
            interval: Duration::from_micros(require_non_zero(interval, "interval")?.into()),
            incarnation: require_non_zero(boot, "boot")?,
            sequence,
            sent_at_ns,
            echo: (echo.incarnation != 0).then_some(echo),
            vrrp_sources: if sources.len() > MAX_VRRP_SOURCE_ADDRESSES {
                return Err(DecodeError::Field("sources"));
            } else {
                sources
            },
        })
    }
}

fn decode_penalty_and_reason(bytes: &[u8]) -> Result<(u16, Option<SwitchoverReason>), DecodeError> {
    match *bytes {
        [] => Ok((0, None)),
        [_] => Err(DecodeError::Length),
        [high, low] => Ok((
            require_non_zero(u16::from_be_bytes([high, low]), "lost")?,
            None,
        )),
        [high, low, code] => Ok((
            u16::from_be_bytes([high, low]),
            Some(decode_switchover_reason(code)?),
        )),
        [high, low, code, ref extensions @ ..] => {
            Extensions::parse(extensions).ok_or(DecodeError::Length)?;
            let reason = (code != 0)
                .then(|| decode_switchover_reason(code))
                .transpose()?;
            Ok((u16::from_be_bytes([high, low]), reason))
        }
    }
}

const fn encode_switchover_reason(switchover_reason: SwitchoverReason) -> u8 {
    match switchover_reason {
        SwitchoverReason::Order => 1,
        SwitchoverReason::Stop => 2,
        SwitchoverReason::OutOfReach => 3,
        SwitchoverReason::Revert => 4,
        SwitchoverReason::Maintenance => 5,
        SwitchoverReason::Drill => 6,
        SwitchoverReason::Apart => 7,
        SwitchoverReason::Recall => 8,
    }
}

const fn decode_switchover_reason(number: u8) -> Result<SwitchoverReason, DecodeError> {
    Ok(match number {
        1 => SwitchoverReason::Order,
        2 => SwitchoverReason::Stop,
        3 => SwitchoverReason::OutOfReach,
        4 => SwitchoverReason::Revert,
        5 => SwitchoverReason::Maintenance,
        6 => SwitchoverReason::Drill,
        7 => SwitchoverReason::Apart,
        8 => SwitchoverReason::Recall,
        0 | 9.. => return Err(DecodeError::Field("parting")),
    })
}

fn require_non_zero<T: PartialEq + Default>(
    value: T,
    field: &'static str,
) -> Result<T, DecodeError> {
    let is_set = value != T::default();
    is_set.then_some(value).ok_or(DecodeError::Field(field))
}

fn read_address(reader: &mut Reader<'_>) -> Result<IpAddr, DecodeError> {
    match reader.read_array()? {
        [4] => reader.read_array::<4>().map(IpAddr::from),
        [6] => reader.read_array::<16>().map(IpAddr::from),
        [_] => Err(DecodeError::Field("source")),
    }
}

#[cfg(test)]
mod tests;
