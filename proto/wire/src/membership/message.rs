//! Parses and builds IGMP (RFC 2236, RFC 3376) and MLD (RFC 2710, RFC 3810) messages in one form.

use core::time::Duration;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use types::{DropReason, MacAddr, Protocol};

use super::{IGMP_QUERY, IGMP_REPORT, MLD_QUERY, MLD_REPORT, write_frame};
use crate::IpPacket;
use crate::bytes::{array, be16, byte};
use crate::checksum::Sum;

const IGMP_V1_REPORT: u8 = 0x12;
const IGMP_LEAVE: u8 = 0x17;
const IGMP_V3_REPORT: u8 = 0x22;
const MLD_DONE: u8 = 132;
const MLD_V2_REPORT: u8 = 143;
/// The Robustness Variable: how often a message that may be lost is sent.
pub const ROBUSTNESS: u8 = 2;

/// A received message.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Message {
    /// A query. Its source list is not read.
    Query {
        /// `None` in a general query.
        group: Option<IpAddr>,
        /// The querier's interval; `None` before IGMP version 3 and MLD version 2.
        interval: Option<Duration>,
    },
    /// A report or a leave. Older versions are translated as in RFC 3376 §7.3.2.
    Report(Vec<Record>),
}

/// A group record.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Record {
    /// The record type.
    pub kind: RecordKind,
    /// The group.
    pub group: IpAddr,
    /// The sources.
    pub sources: Vec<IpAddr>,
}

/// The record types of RFC 3376 §4.2.12.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RecordKind {
    /// The host receives only these sources.
    IsInclude = 1,
    /// The host receives all other sources.
    IsExclude,
    /// The host changes to only these sources. Without any, it leaves.
    ToInclude,
    /// The host changes to all other sources.
    ToExclude,
    /// The host adds these sources.
    Allow,
    /// The host removes these sources.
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

/// Whether `packet`, parsed from `frame`, has the type of a query, a report or a leave.
pub fn is_message(frame: &[u8], packet: &IpPacket) -> bool {
    matches!(
        (packet.src, packet.protocol, byte(packet.l4(frame), 0)),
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
    /// Verifies the TTL and the checksum of `packet`, and parses its message.
    pub fn parse(frame: &[u8], packet: &IpPacket) -> Result<Self, DropReason> {
        if !is_message(frame, packet) || packet.ttl != 1 || packet.fragment.is_some() {
            return Err(DropReason::Malformed);
        }
        let is_intact = match packet.src {
            IpAddr::V4(_) => Sum::new().bytes(packet.l4(frame)).is_intact(),
            IpAddr::V6(_) => packet.is_intact(frame),
        };
        if !is_intact {
            return Err(DropReason::BadChecksum);
        }
        Self::decode(packet.l4(frame)).ok_or(DropReason::Malformed)
    }

    /// Parses a message without its IP header. The type determines the address family.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let code = byte(bytes, 0)?;
        let (start, width) = if code < MLD_QUERY { (4, 4) } else { (8, 16) };
        let group = bytes.get(start..start + width).and_then(address);
        let kind = match code {
            IGMP_V3_REPORT | MLD_V2_REPORT => return records(bytes, width).map(Self::Report),
            IGMP_QUERY | MLD_QUERY => {
                let interval = match bytes.get(start + width..)? {
                    [] => None,
                    [_, code, _, _, ..] => Some(decode_interval(*code)),
                    _ => return None,
                };
                return Some(Self::Query {
                    group: group.filter(|it| !it.is_unspecified()),
                    interval,
                });
            }
            IGMP_V1_REPORT | IGMP_REPORT | MLD_REPORT => RecordKind::IsExclude,
            IGMP_LEAVE | MLD_DONE => RecordKind::ToInclude,
            _ => return None,
        };
        Some(Self::Report(vec![Record {
            kind,
            group: group?,
            sources: Vec::new(),
        }]))
    }
}

fn records(bytes: &[u8], width: usize) -> Option<Vec<Record>> {
    let (mut records, mut rest) = (Vec::new(), bytes.get(8..)?);
    for _ in 0..be16(bytes, 6)? {
        let [code, auxiliary_words] = array(rest, 0)?;
        let end = 4 + width * (1 + usize::from(be16(rest, 2)?));
        let mut addresses = rest.get(4..end)?.chunks_exact(width).filter_map(address);
        rest = rest.get(end + 4 * usize::from(auxiliary_words)..)?;
        if let Some(kind) = RecordKind::ALL.into_iter().find(|it| *it as u8 == code) {
            records.push(Record {
                kind,
                group: addresses.next()?,
                sources: addresses.collect(),
            });
        }
    }
    Some(records)
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    array::<16>(bytes, 0)
        .map(IpAddr::from)
        .or_else(|| array::<4>(bytes, 0).map(IpAddr::from))
}

fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(ip) => ip.octets().into(),
        IpAddr::V6(ip) => ip.octets().into(),
    }
}

/// Decodes the Querier's Query Interval Code (RFC 3376 §4.1.7).
fn decode_interval(code: u8) -> Duration {
    let code = u64::from(code);
    Duration::from_secs(if code < 128 {
        code
    } else {
        ((code & 0xf) | 0x10) << (((code >> 4) & 7) + 3)
    })
}

fn saturating_be16(value: impl TryInto<u16>) -> [u8; 2] {
    value.try_into().unwrap_or(u16::MAX).to_be_bytes()
}

/// Builds IGMP or MLD messages from these source addresses. Groups and sources must be in the family of `ip`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Sender {
    /// The source MAC address.
    pub mac: MacAddr,
    /// The source address.
    pub ip: IpAddr,
}

impl Sender {
    /// Builds a query, in IGMP version 2 or MLD version 1 if there is no `interval`. `max_response` must be under 12.8 s.
    pub fn query(
        self,
        group: Option<IpAddr>,
        source: Option<IpAddr>,
        max_response: Duration,
        interval: Option<Duration>,
    ) -> Vec<u8> {
        let [high, low] = saturating_be16(max_response.as_millis());
        let [_, tenths] = saturating_be16(max_response.as_millis() / 100);
        let (head, mut body) = self.select(
            ([IGMP_QUERY, tenths], Vec::new()),
            ([MLD_QUERY, 0], vec![high, low, 0, 0]),
        );
        body.extend(group.map_or_else(|| vec![0; self.select(4, 16)], octets));
        if let Some(interval) = interval {
            let code = (0..u8::MAX)
                .find(|it| decode_interval(*it) >= interval)
                .unwrap_or(u8::MAX);
            body.extend([ROBUSTNESS, code, 0, source.is_some().into()]);
            body.extend(source.into_iter().flat_map(octets));
        }
        self.frame(group.unwrap_or(self.link_group(1)), head, &body)
    }

    /// Builds a report in IGMP version 3 or MLD version 2. The caller keeps it within the MTU.
    pub fn report(self, records: &[Record]) -> Vec<u8> {
        let mut body = [[0, 0], saturating_be16(records.len())].concat();
        for record in records {
            body.extend([record.kind as u8, 0]);
            body.extend(saturating_be16(record.sources.len()));
            body.extend(octets(record.group));
            body.extend(record.sources.iter().copied().flat_map(octets));
        }
        let kind = self.select(IGMP_V3_REPORT, MLD_V2_REPORT);
        self.frame(self.link_group(22), [kind, 0], &body)
    }

    /// Builds a report or a leave in IGMP version 2 or MLD version 1.
    pub fn legacy_report(self, group: IpAddr, is_member: bool) -> Vec<u8> {
        let body = [vec![0; self.select(0, 4)], octets(group)].concat();
        if is_member {
            self.frame(group, [self.select(IGMP_REPORT, MLD_REPORT), 0], &body)
        } else {
            let kind = self.select(IGMP_LEAVE, MLD_DONE);
            self.frame(self.link_group(2), [kind, 0], &body)
        }
    }

    fn select<T>(self, igmp: T, mld: T) -> T {
        if self.ip.is_ipv4() { igmp } else { mld }
    }

    fn link_group(self, number: u8) -> IpAddr {
        self.select(
            Ipv4Addr::new(224, 0, 0, number).into(),
            Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, number.into()).into(),
        )
    }

    fn frame(self, dst: IpAddr, head: [u8; 2], body: &[u8]) -> Vec<u8> {
        let mut frame = Vec::new();
        write_frame(&mut frame, self.mac, (self.ip, dst), head, body);
        frame
    }
}
