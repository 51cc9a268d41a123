//! Queries for A and AAAA records, and the responses of a recursive resolver (RFC 1035 §4.1).

use std::net::IpAddr;

/// The DNS record type of an IPv4 address.
pub const TYPE_A: u16 = 1;
/// The DNS record type of an IPv6 address.
pub const TYPE_AAAA: u16 = 28;
const CLASS_IN: u16 = 1;
const HEADER_LEN: usize = 12;
const MAX_LABEL_LEN: u8 = 63;
const FLAG_RESPONSE: u16 = 0x8000;
const FLAG_TRUNCATED: u16 = 0x0200;
const RECURSION_DESIRED: u16 = 0x0100;
const RCODE_MASK: u16 = 0x000f;
const NXDOMAIN: u16 = 3;

/// An encoded DNS query for a name's A or AAAA records.
#[derive(Clone, Debug)]
pub struct Query {
    message: Vec<u8>,
    record_type: u16,
}

/// The parsed response of a DNS resolver to an A or AAAA query.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Response {
    /// The queried name's addresses; empty if it has none of the queried family, or does not exist.
    Addresses {
        /// The addresses at the end of any CNAME chain.
        addresses: Vec<IpAddr>,
        /// The smallest TTL of the address and CNAME records, in seconds.
        ttl_s: u32,
    },
    /// The response is truncated, so the query must be repeated over TCP.
    Truncated,
    /// The resolver failed with this RCODE.
    Failed(u16),
}

impl Query {
    /// A query for the records of `record_type`, [`TYPE_A`] or [`TYPE_AAAA`]; `None` if `name` is not a DNS name.
    pub fn new(id: u16, name: &str, record_type: u16) -> Option<Self> {
        let header = [id, RECURSION_DESIRED, 1, 0, 0, 0];
        let mut message = header.map(u16::to_be_bytes).concat();
        for label in name.strip_suffix('.').unwrap_or(name).split('.') {
            let len = u8::try_from(label.len()).ok();
            message.push(len.filter(|it| (1..=MAX_LABEL_LEN).contains(it))?);
            message.extend_from_slice(label.as_bytes());
        }
        message.push(0);
        message.extend([record_type, CLASS_IN].map(u16::to_be_bytes).concat());
        Some(Self {
            message,
            record_type,
        })
    }

    /// The encoded DNS query, ready to send.
    pub fn message(&self) -> &[u8] {
        &self.message
    }

    /// Parses `message`; `None` if it is malformed or does not answer this query.
    pub fn parse_response(&self, message: &[u8]) -> Option<Response> {
        let (mut rest, question) = (message, self.message.get(HEADER_LEN..)?);
        let (id, flags) = (take_u16(&mut rest)?, take_u16(&mut rest)?);
        let (questions, answers) = (take_u16(&mut rest)?, take_u16(&mut rest)?);
        rest.split_off(..4)?;
        if !self.message.starts_with(&id.to_be_bytes()) || flags & FLAG_RESPONSE == 0 {
            return None;
        }
        // Some resolvers omit the question from an error.
        if ![0, NXDOMAIN].contains(&(flags & RCODE_MASK)) {
            return Some(Response::Failed(flags & RCODE_MASK));
        }
        let echoed = rest.split_off(..question.len())?;
        if questions != 1 || !echoed.eq_ignore_ascii_case(question) {
            return None;
        }
        if flags & FLAG_TRUNCATED != 0 {
            return Some(Response::Truncated);
        }
        let (mut addresses, mut ttl_s) = (Vec::new(), u32::MAX);
        for _ in 0..answers {
            skip_name(&mut rest)?;
            let (kind, class) = (take_u16(&mut rest)?, take_u16(&mut rest)?);
            let ttl = i32::from_be_bytes(rest.split_off(..4)?.try_into().ok()?);
            // A TTL with its top bit set means zero (RFC 2181 §8).
            ttl_s = ttl_s.min(u32::try_from(ttl).unwrap_or(0));
            let len = usize::from(take_u16(&mut rest)?);
            let data = rest.split_off(..len)?;
            if (kind, class) == (self.record_type, CLASS_IN) {
                addresses.push(match kind {
                    TYPE_A => IpAddr::from(<[u8; 4]>::try_from(data).ok()?),
                    _ => IpAddr::from(<[u8; 16]>::try_from(data).ok()?),
                });
            }
        }
        Some(Response::Addresses { addresses, ttl_s })
    }
}

fn take_u16(bytes: &mut &[u8]) -> Option<u16> {
    Some(u16::from_be_bytes(bytes.split_off(..2)?.try_into().ok()?))
}

/// Skips the labels of a name, up to its root or compression pointer.
fn skip_name(bytes: &mut &[u8]) -> Option<()> {
    loop {
        match *bytes.split_off_first()? {
            0 => return Some(()),
            len @ 1..=MAX_LABEL_LEN => bytes.split_off(..usize::from(len))?,
            0xc0.. => return bytes.split_off_first().map(drop),
            _ => return None,
        };
    }
}
