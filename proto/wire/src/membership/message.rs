//! Parses and builds IGMP (RFC 2236, RFC 3376) and MLD (RFC 2710, RFC 3810) messages, using the same types for both.

use core::time::Duration;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use types::{DropReason, MacAddr, Protocol};

use super::{IGMP_QUERY, IGMP_REPORT, MLD_QUERY, MLD_REPORT, write_frame};
use crate::IpPacket;
use crate::bytes::{array_at, be16, byte_at, parse_ip};
use crate::checksum::Sum;

const IGMP_V1_REPORT: u8 = 0x12;
const IGMP_LEAVE: u8 = 0x17;
const IGMP_V3_REPORT: u8 = 0x22;
const MLD_DONE: u8 = 132;
const MLD_V2_REPORT: u8 = 143;
/// The IGMP and MLD Robustness Variable: how many times a message is sent to tolerate packet loss.
pub const ROBUSTNESS_VARIABLE: u8 = 2;

/// A received IGMP or MLD message.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Message {
    /// A membership query.
    Query(Query),
    /// A membership report or leave message. Older versions are translated as in RFC 3376 §7.3.2.
    Report(Vec<GroupRecord>),
}

/// An IGMP or MLD membership query.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Query {
    /// The queried multicast group; `None` in a general query.
    pub group: Option<IpAddr>,
    /// The queried sources of the group; empty unless the query is source-specific.
    pub sources: Vec<IpAddr>,
    /// The time within which hosts must answer.
    pub max_response_time: Duration,
    /// The querier's query interval; `None` before IGMP version 3 and MLD version 2.
    pub interval: Option<Duration>,
    /// The querier's Robustness Variable; 0 if it is not stated.
    pub robustness: u8,
    /// The Suppress Router-Side Processing flag, with which other routers keep their timers.
    pub suppress_router_processing: bool,
}

/// A group record of an IGMP or MLD membership report.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct GroupRecord {
    /// How the record reports or changes the host's source filter.
    pub kind: RecordKind,
    /// The multicast group address.
    pub group: IpAddr,
    /// The source addresses that the record includes or excludes.
    pub sources: Vec<IpAddr>,
}

/// The type of an IGMP or MLD group record (RFC 3376 §4.2.12).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RecordKind {
    /// `MODE_IS_INCLUDE`: the host receives only the listed sources.
    IsInclude = 1,
    /// `MODE_IS_EXCLUDE`: the host receives all but the listed sources.
    IsExclude,
    /// `CHANGE_TO_INCLUDE_MODE`: the host changes to only the listed sources. With none, it leaves the group.
    ToInclude,
    /// `CHANGE_TO_EXCLUDE_MODE`: the host changes to all but the listed sources.
    ToExclude,
    /// `ALLOW_NEW_SOURCES`: the host adds the listed sources.
    Allow,
    /// `BLOCK_OLD_SOURCES`: the host removes the listed sources.
    Block,
}

impl RecordKind {
    const ALL: [Self; 6] = [
        Self::IsInclude,
        Self::IsExclude,
        Self::ToInclude,
        Self::ToExclude,
        Self::Allow,
        Self::Block,
    ];
}

/// Whether `packet`, parsed from `frame`, is an IGMP or MLD query, report or leave message.
pub fn is_igmp_or_mld(frame: &[u8], packet: &IpPacket) -> bool {
    matches!(
        (packet.src, packet.protocol, byte_at(packet.l4(frame), 0)),
        (
            IpAddr::V4(_),
            Protocol::IGMP,
            Some(IGMP_QUERY | IGMP_V1_REPORT | IGMP_REPORT | IGMP_LEAVE | IGMP_V3_REPORT)
        ) | (
            IpAddr::V6(_),
            Protocol::ICMPV6,
            Some(MLD_QUERY | MLD_REPORT | MLD_DONE | MLD_V2_REPORT)
        )
    )
}

impl Message {
    /// Verifies the TTL and checksum of `packet`, and parses its IGMP or MLD message.
    pub fn parse(frame: &[u8], packet: &IpPacket) -> Result<Self, DropReason> {
        if !is_igmp_or_mld(frame, packet) || packet.ttl != 1 || packet.fragment.is_some() {
            return Err(DropReason::Malformed);
        }
        let is_intact = match packet.src {
            IpAddr::V4(_) => Sum::new().add_bytes(packet.l4(frame)).is_intact(),
            IpAddr::V6(_) => packet.has_valid_checksum(frame),
        };
        if !is_intact {
            return Err(DropReason::BadChecksum);
        }
        Self::decode(packet.l4(frame)).ok_or(DropReason::Malformed)
    }

    /// Parses an IGMP or MLD message without its IP header. The message type determines the address family.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let code = byte_at(bytes, 0)?;
        let (start, width) = if code < MLD_QUERY { (4, 4) } else { (8, 16) };
        let group = bytes.get(start..start + width).and_then(parse_ip);
        let kind = match code {
            IGMP_V3_REPORT | MLD_V2_REPORT => return parse_records(bytes, width).map(Self::Report),
            IGMP_QUERY | MLD_QUERY => return parse_query(bytes, start, width).map(Self::Query),
            IGMP_V1_REPORT | IGMP_REPORT | MLD_REPORT => RecordKind::IsExclude,
            IGMP_LEAVE | MLD_DONE => RecordKind::ToInclude,
            _ => return None,
        };
        Some(Self::Report(vec![GroupRecord {
            kind,
            group: group?,
            sources: Vec::new(),
        }]))
    }
}

/// Parses a query whose group address of `width` bytes is at offset `start`.
fn parse_query(bytes: &[u8], start: usize, width: usize) -> Option<Query> {
    let group = parse_ip(bytes.get(start..start + width)?)?;
    let rest = bytes.get(start + width..)?;
    let (code, mantissa_bits, unit_ms) = match group {
        IpAddr::V4(_) => (byte_at(bytes, 1)?.into(), 4, 100),
        IpAddr::V6(_) => (be16(bytes, 4)?, 12, 1),
    };
    let mut query = Query {
        group: Some(group).filter(|it| !it.is_unspecified()),
        max_response_time: Duration::from_millis(u64::from(code) * unit_ms),
        ..Query::default()
    };
    if !rest.is_empty() {
        let [flags, interval] = array_at(rest, 0)?;
        let sources = rest.get(4..4 + width * usize::from(be16(rest, 2)?))?;
        query.sources = sources.chunks_exact(width).filter_map(parse_ip).collect();
        query.max_response_time =
            Duration::from_millis(decode_exponential_time_code(code, mantissa_bits) * unit_ms);
        query.interval = Some(decode_interval(interval));
        (query.robustness, query.suppress_router_processing) = (flags & 7, flags & 8 != 0);
    }
    Some(query)
}

fn parse_records(bytes: &[u8], width: usize) -> Option<Vec<GroupRecord>> {
    let (mut records, mut rest) = (Vec::new(), bytes.get(8..)?);
    for _ in 0..be16(bytes, 6)? {
        let [code, auxiliary_words] = array_at(rest, 0)?;
        let end = 4 + width * (1 + usize::from(be16(rest, 2)?));
        let mut addresses = rest.get(4..end)?.chunks_exact(width).filter_map(parse_ip);
        rest = rest.get(end + 4 * usize::from(auxiliary_words)..)?;
        if let Some(kind) = RecordKind::ALL.into_iter().find(|it| *it as u8 == code) {
            records.push(GroupRecord {
                kind,
                group: addresses.next()?,
                sources: addresses.collect(),
            });
        }
    }
    Some(records)
}

fn ip_octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(ip) => ip.octets().into(),
        IpAddr::V6(ip) => ip.octets().into(),
    }
}

/// Decodes the Querier's Query Interval Code (RFC 3376 §4.1.7).
fn decode_interval(code: u8) -> Duration {
    Duration::from_secs(decode_exponential_time_code(code.into(), 4))
}

/// Decodes a time code, which has an exponent of three bits if its highest bit is set (RFC 3810 §5.1.3).
fn decode_exponential_time_code(code: u16, mantissa_bits: u32) -> u64 {
    let (code, implied_one) = (u64::from(code), 1_u64 << mantissa_bits);
    if code < implied_one << 3 {
        return code;
    }
    ((code % implied_one) | implied_one) << (((code >> mantissa_bits) & 7) + 3)
}

fn saturating_be16(value: impl TryInto<u16>) -> [u8; 2] {
    value.try_into().unwrap_or(u16::MAX).to_be_bytes()
}

/// Builds IGMP or MLD frames with one source MAC and IP address. Groups and sources must be in the family of `ip`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct MessageBuilder {
    /// The source MAC address.
    pub mac: MacAddr,
    /// The source IP address, whose family selects IGMP or MLD.
    pub ip: IpAddr,
}

impl MessageBuilder {
    /// Builds a query, in IGMP version 2 or MLD version 1 if there is no `interval`. `max_response_time` must be under 12.8 s.
    pub fn query(
        self,
        group: Option<IpAddr>,
        source: Option<IpAddr>,
        max_response: Duration,
        interval: Option<Duration>,
    ) -> Vec<u8> {
        let [high, low] = saturating_be16(max_response.as_millis());
        let [_, tenths] = saturating_be16(max_response.as_millis() / 100);
        let (head, mut body) = self.select_igmp_or_mld(
            ([IGMP_QUERY, tenths], Vec::new()),
            ([MLD_QUERY, 0], vec![high, low, 0, 0]),
        );
        body.extend(group.map_or_else(|| vec![0; self.select_igmp_or_mld(4, 16)], ip_octets));
        if let Some(interval) = interval {
            let code = (0..u8::MAX)
                .find(|it| decode_interval(*it) >= interval)
                .unwrap_or(u8::MAX);
            body.extend([ROBUSTNESS_VARIABLE, code, 0, source.is_some().into()]);
            body.extend(source.into_iter().flat_map(ip_octets));
        }
        self.build_frame(group.unwrap_or(self.link_local_group(1)), head, &body)
    }

    /// Builds a report in IGMP version 3 or MLD version 2. The caller keeps it within the MTU.
    pub fn report(self, records: &[GroupRecord]) -> Vec<u8> {
        let mut body = [[0, 0], saturating_be16(records.len())].concat();
        for record in records {
            body.extend([record.kind as u8, 0]);
            body.extend(saturating_be16(record.sources.len()));
            body.extend(ip_octets(record.group));
            body.extend(record.sources.iter().copied().flat_map(ip_octets));
        }
        let kind = self.select_igmp_or_mld(IGMP_V3_REPORT, MLD_V2_REPORT);
        self.build_frame(self.link_local_group(22), [kind, 0], &body)
    }

    /// Builds a report or a leave in IGMP version 2 or MLD version 1.
    pub fn igmpv2_or_mldv1_report_or_leave(self, group: IpAddr, is_member: bool) -> Vec<u8> {
        let body = [vec![0; self.select_igmp_or_mld(0, 4)], ip_octets(group)].concat();
        if is_member {
            self.build_frame(
                group,
                [self.select_igmp_or_mld(IGMP_REPORT, MLD_REPORT), 0],
                &body,
            )
        } else {
            let kind = self.select_igmp_or_mld(IGMP_LEAVE, MLD_DONE);
            self.build_frame(self.link_local_group(2), [kind, 0], &body)
        }
    }

    fn select_igmp_or_mld<T>(self, igmp: T, mld: T) -> T {
        if self.ip.is_ipv4() { igmp } else { mld }
    }

    fn link_local_group(self, number: u8) -> IpAddr {
        self.select_igmp_or_mld(
            Ipv4Addr::new(224, 0, 0, number).into(),
            Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, number.into()).into(),
        )
    }

    fn build_frame(self, dst: IpAddr, head: [u8; 2], body: &[u8]) -> Vec<u8> {
        let mut frame = Vec::new();
        write_frame(&mut frame, self.mac, (self.ip, dst), head, body);
        frame
    }
}
