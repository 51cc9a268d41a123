//! The compact encoding of one session change, used in logs, messages and tables.
//!
//! A cluster holds millions of sessions, and most fields can be derived: the reverse key from the forward key, the next
//! hop from the destination. Flags mark the omitted fields. An IPv4 session takes about 60 bytes instead of 200.
//!
//! ```text
//!  epoch  version  0                                                               deleted
//!  epoch  version  1  flags  owner  protocol …  timeouts  opened  names  peering   live
//! ```
//!
//! Integers are little-endian base 128, with the high bit as continuation flag.
//!
//! [`Extensions`] may follow. Tables store and checksum the bytes as they
//! arrived, so a field that this build skips causes no divergence.

mod peering;

use std::net::IpAddr;

use types::extensions::Extensions;
use types::{
    Direction, Endpoint, Epoch, FlowKey, Giid, Hop, NodeId, Protocol, SessionChange, SessionId,
    SessionRecord, TcpState,
};

use super::bytes::{Reader, put_address, put_text, put_varint};
use super::names::NameInterner;

const TAG_DELETED: u8 = 0;
const TAG_LIVE: u8 = 1;
/// The type of the record extension, without a value, that marks an SVR session as encrypted.
const EXTENSION_SVR_ENCRYPTED: u8 = 10;

// Address family flags: set for IPv6.
const FORWARD_SRC_V6: u16 = 1;
const FORWARD_DST_V6: u16 = 1 << 1;
const REVERSE_SRC_V6: u16 = 1 << 2;
const REVERSE_DST_V6: u16 = 1 << 3;
const FORWARD_NEXT_HOP_V6: u16 = 1 << 4;
const REVERSE_NEXT_HOP_V6: u16 = 1 << 5;
// Flags for fields that are omitted because they can be derived.
const REVERSE_SRC_IS_FORWARD_DST: u16 = 1 << 6;
const REVERSE_DST_IS_FORWARD_SRC: u16 = 1 << 7;
const FORWARD_NEXT_HOP_IS_DST: u16 = 1 << 8;
const REVERSE_NEXT_HOP_IS_SRC: u16 = 1 << 9;
const REVERSE_EGRESS_IS_FORWARD_INGRESS: u16 = 1 << 10;
const REVERSE_HAS_SAME_PROTOCOL: u16 = 1 << 11;
// Flags for the session's state and its optional fields.
const IS_ESTABLISHED: u16 = 1 << 12;
const HAS_TENANT: u16 = 1 << 13;
const HAS_TCP_STATE: u16 = 1 << 14;
const HAS_SVR_STATE: u16 = 1 << 15;

/// Appends the encoding of `change`, without its session ID, to `out`.
pub(super) fn write_change(change: &SessionChange, out: &mut Vec<u8>) {
    let (epoch, version) = change.epoch_and_version();
    put_varint(out, epoch.0);
    put_varint(out, version.into());
    match change {
        SessionChange::Put(record) => {
            out.push(TAG_LIVE);
            write_live_session(record, out);
        }
        SessionChange::Remove { .. } => out.push(TAG_DELETED),
    }
}

fn write_live_session(record: &SessionRecord, out: &mut Vec<u8>) {
    let flags = flags_of(record);
    let lacks = |flag| flags & flag == 0;
    out.extend_from_slice(&flags.to_le_bytes());
    out.push(record.owner.0);
    out.push(record.forward.protocol.0);
    if lacks(REVERSE_HAS_SAME_PROTOCOL) {
        out.push(record.reverse.protocol.0);
    }
    if let Some(state) = record.tcp {
        out.push(encode_tcp_state(state));
    }
    put_varint(out, record.ingress.0.into());
    put_varint(out, record.forward_hop.interface.0.into());
    if lacks(REVERSE_EGRESS_IS_FORWARD_INGRESS) {
        put_varint(out, record.reverse_hop.interface.0.into());
    }
    put_endpoint(out, record.forward.src);
    put_endpoint(out, record.forward.dst);
    if lacks(REVERSE_SRC_IS_FORWARD_DST) {
        put_endpoint(out, record.reverse.src);
    }
    if lacks(REVERSE_DST_IS_FORWARD_SRC) {
        put_endpoint(out, record.reverse.dst);
    }
    if lacks(FORWARD_NEXT_HOP_IS_DST) {
        put_address(out, record.forward_hop.neighbor);
    }
    if lacks(REVERSE_NEXT_HOP_IS_SRC) {
        put_address(out, record.reverse_hop.neighbor);
    }
    put_varint(out, record.initial_timeout_ms.into());
    put_varint(out, record.timeout_ms.into());
    put_varint(out, record.opened_unix_ms);
    put_text(out, record.service.as_str());
    if let Some(tenant) = &record.tenant {
        put_text(out, tenant.as_str());
    }
    if let Some(peering) = &record.peering {
        peering::write_svr_session_info(peering, out);
        if peering.encrypted {
            types::extensions::write_field(out, EXTENSION_SVR_ENCRYPTED, &[]);
        }
    }
}

fn flags_of(record: &SessionRecord) -> u16 {
    let (forward, reverse) = (&record.forward, &record.reverse);
    let (forward_hop, reverse_hop) = (record.forward_hop, record.reverse_hop);
    let is_symmetric = reverse_hop.interface == record.ingress;
    [
        (FORWARD_SRC_V6, forward.src.ip.is_ipv6()),
        (FORWARD_DST_V6, forward.dst.ip.is_ipv6()),
        (REVERSE_SRC_V6, reverse.src.ip.is_ipv6()),
        (REVERSE_DST_V6, reverse.dst.ip.is_ipv6()),
        (FORWARD_NEXT_HOP_V6, forward_hop.neighbor.is_ipv6()),
        (REVERSE_NEXT_HOP_V6, reverse_hop.neighbor.is_ipv6()),
        (REVERSE_SRC_IS_FORWARD_DST, reverse.src == forward.dst),
        (REVERSE_DST_IS_FORWARD_SRC, reverse.dst == forward.src),
        (
            FORWARD_NEXT_HOP_IS_DST,
            forward_hop.neighbor == forward.dst.ip,
        ),
        (
            REVERSE_NEXT_HOP_IS_SRC,
            reverse_hop.neighbor == forward.src.ip,
        ),
        (REVERSE_EGRESS_IS_FORWARD_INGRESS, is_symmetric),
        (
            REVERSE_HAS_SAME_PROTOCOL,
            reverse.protocol == forward.protocol,
        ),
        (IS_ESTABLISHED, record.established),
        (HAS_TENANT, record.tenant.is_some()),
        (HAS_TCP_STATE, record.tcp.is_some()),
        (HAS_SVR_STATE, record.peering.is_some()),
    ]
    .into_iter()
    .filter(|(_, holds)| *holds)
    .fold(0, |flags, (flag, _)| flags | flag)
}

fn put_endpoint(out: &mut Vec<u8>, endpoint: Endpoint) {
    put_address(out, endpoint.ip);
    out.extend_from_slice(&endpoint.port.to_be_bytes());
}

pub(super) fn read_epoch_and_version(reader: &mut Reader<'_>) -> Option<(Epoch, u32)> {
    let epoch = Epoch(reader.read_varint()?);
    let version = u32::try_from(reader.read_varint()?).ok()?;
    Some((epoch, version))
}

pub(super) fn is_live_session(body: &[u8]) -> bool {
    let mut reader = Reader::new(body);
    read_epoch_and_version(&mut reader).is_some() && reader.read_u8() == Some(TAG_LIVE)
}

/// Decodes a `body` that [`write_change`] produced for session `id`. Returns `None` if it is malformed.
pub(super) fn decode_change(
    id: SessionId,
    body: &[u8],
    names: &mut NameInterner,
) -> Option<SessionChange> {
    let mut reader = Reader::new(body);
    let (epoch, version) = read_epoch_and_version(&mut reader)?;
    let mut change = match reader.read_u8()? {
        TAG_DELETED => SessionChange::Remove { id, epoch, version },
        TAG_LIVE => {
            SessionChange::Put(read_live_session(id, (epoch, version), &mut reader, names)?)
        }
        _ => return None,
    };
    let extensions = Extensions::parse(reader.remaining())?;
    if let SessionChange::Put(record) = &mut change
        && let Some(peering) = &mut record.peering
    {
        peering.encrypted = extensions.get(EXTENSION_SVR_ENCRYPTED).is_some();
    }
    Some(change)
}

fn read_live_session(
    id: SessionId,
    (epoch, version): (Epoch, u32),
    reader: &mut Reader<'_>,
    names: &mut NameInterner,
) -> Option<SessionRecord> {
    let flags = RecordFlags(u16::from_le_bytes(reader.read_array()?));
    let owner = NodeId(reader.read_u8()?);
    let protocol = Protocol(reader.read_u8()?);
    let reverse_protocol =
        flags.read_unless_omitted(REVERSE_HAS_SAME_PROTOCOL, protocol, || {
            reader.read_u8().map(Protocol)
        })?;
    let tcp = flags.read_if_set(HAS_TCP_STATE, || decode_tcp_state(reader.read_u8()?))?;
    let ingress = read_interface_id(reader)?;
    let forward_egress = read_interface_id(reader)?;
    let reverse_egress =
        flags.read_unless_omitted(REVERSE_EGRESS_IS_FORWARD_INGRESS, ingress, || {
            read_interface_id(reader)
        })?;
    let [src, dst, reverse_src, reverse_dst] = read_endpoints(reader, flags)?;
    let [forward_neighbor, reverse_neighbor] = read_next_hops(reader, flags, [dst.ip, src.ip])?;
    Some(SessionRecord {
        id,
        owner,
        epoch,
        version,
        forward: FlowKey { src, dst, protocol },
        reverse: FlowKey {
            src: reverse_src,
            dst: reverse_dst,
            protocol: reverse_protocol,
        },
        ingress,
        forward_hop: Hop {
            interface: forward_egress,
            neighbor: forward_neighbor,
        },
        reverse_hop: Hop {
            interface: reverse_egress,
            neighbor: reverse_neighbor,
        },
        tcp,
        established: flags.has(IS_ESTABLISHED),
        initial_timeout_ms: u32::try_from(reader.read_varint()?).ok()?,
        timeout_ms: u32::try_from(reader.read_varint()?).ok()?,
        opened_unix_ms: reader.read_varint()?,
        service: names.intern(reader.read_text()?),
        tenant: flags.read_if_set(HAS_TENANT, || Some(names.intern(reader.read_text()?)))?,
        peering: flags.read_if_set(HAS_SVR_STATE, || {
            peering::read_svr_session_info(reader, names).map(Box::new)
        })?,
    })
}

#[derive(Clone, Copy)]
struct RecordFlags(u16);

impl RecordFlags {
    const fn has(self, flag: u16) -> bool {
        self.0 & flag != 0
    }

    /// Returns `derived` if `flag` is set, which marks the field as omitted from the encoding; otherwise calls `read`.
    fn read_unless_omitted<T>(
        self,
        flag: u16,
        derived: T,
        read: impl FnOnce() -> Option<T>,
    ) -> Option<T> {
        if self.has(flag) {
            Some(derived)
        } else {
            read()
        }
    }

    /// Calls `read` if `flag` is set. Returns `Some(None)` if the flag is clear, and `None` if reading fails.
    #[expect(
        clippy::option_option,
        reason = "the outer option signals a decoding failure"
    )]
    fn read_if_set<T>(self, flag: u16, read: impl FnOnce() -> Option<T>) -> Option<Option<T>> {
        if self.has(flag) {
            read().map(Some)
        } else {
            Some(None)
        }
    }
}

/// Reads the source and destination of the forward flow key, then those of the reverse key.
fn read_endpoints(reader: &mut Reader<'_>, flags: RecordFlags) -> Option<[Endpoint; 4]> {
    let mut read = |family| read_endpoint(reader, flags.has(family));
    let (src, dst) = (read(FORWARD_SRC_V6)?, read(FORWARD_DST_V6)?);
    let reverse_src =
        flags.read_unless_omitted(REVERSE_SRC_IS_FORWARD_DST, dst, || read(REVERSE_SRC_V6))?;
    let reverse_dst =
        flags.read_unless_omitted(REVERSE_DST_IS_FORWARD_SRC, src, || read(REVERSE_DST_V6))?;
    Some([src, dst, reverse_src, reverse_dst])
}

/// Reads the forward and reverse next-hop addresses. An omitted one equals the session's destination or source address,
/// given in `ends`.
fn read_next_hops(
    reader: &mut Reader<'_>,
    flags: RecordFlags,
    ends: [IpAddr; 2],
) -> Option<[IpAddr; 2]> {
    let [dst, src] = ends;
    let mut read = |family| reader.read_address(flags.has(family));
    let forward =
        flags.read_unless_omitted(FORWARD_NEXT_HOP_IS_DST, dst, || read(FORWARD_NEXT_HOP_V6))?;
    let reverse =
        flags.read_unless_omitted(REVERSE_NEXT_HOP_IS_SRC, src, || read(REVERSE_NEXT_HOP_V6))?;
    Some([forward, reverse])
}

fn read_interface_id(reader: &mut Reader<'_>) -> Option<Giid> {
    u16::try_from(reader.read_varint()?).ok().map(Giid)
}

fn read_endpoint(reader: &mut Reader<'_>, is_v6: bool) -> Option<Endpoint> {
    let ip = reader.read_address(is_v6)?;
    let port = u16::from_be_bytes(reader.read_array()?);
    Some(Endpoint { ip, port })
}

const fn encode_tcp_state(state: TcpState) -> u8 {
    match state {
        TcpState::SynSent => 0,
        TcpState::SynReceived => 1,
        TcpState::Established => 2,
        TcpState::FinWait(Direction::Forward) => 3,
        TcpState::FinWait(Direction::Reverse) => 4,
        TcpState::Closing => 5,
        TcpState::TimeWait => 6,
        TcpState::Reset => 7,
    }
}

const fn decode_tcp_state(number: u8) -> Option<TcpState> {
    Some(match number {
        0 => TcpState::SynSent,
        1 => TcpState::SynReceived,
        2 => TcpState::Established,
        3 => TcpState::FinWait(Direction::Forward),
        4 => TcpState::FinWait(Direction::Reverse),
        5 => TcpState::Closing,
        6 => TcpState::TimeWait,
        7 => TcpState::Reset,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_extensions_of_a_session_record_are_skipped() {
        let id = SessionId(7);
        let change = SessionChange::Remove {
            id,
            epoch: Epoch(3),
            version: 2,
        };
        let mut body = Vec::new();
        write_change(&change, &mut body);
        types::extensions::write_field(&mut body, 200, b"later");
        assert_eq!(
            decode_change(id, &body, &mut NameInterner::default()),
            Some(change)
        );
        body.pop();
        assert_eq!(decode_change(id, &body, &mut NameInterner::default()), None);
    }
}
