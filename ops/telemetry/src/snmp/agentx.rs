//! The messages of a read-only AgentX subagent (RFC 2741).
//!
//! The subagent opens its session in network byte order, so the master agent uses that order too (§7.1.1).
//! Net-SNMP turns a bulk request into `GetNext` requests.

use std::ops::Bound;

use bytes::{Buf as _, BufMut as _};

use super::{Objects, Oid, Value};

const VERSION: u8 = 1;
const HEADER_LEN: usize = 20;
/// More than the largest SNMP request can cause: a subidentifier grows from one byte to four, and gets an upper bound.
const MAX_PAYLOAD_LEN: usize = 1 << 20;
const MAX_SUBIDENTIFIERS: usize = 128;
const NON_DEFAULT_CONTEXT_FLAG: u8 = 0x08;
const NETWORK_BYTE_ORDER_FLAG: u8 = 0x10;
/// How long the master agent waits for a response, in seconds.
const RESPONSE_TIMEOUT_S: u8 = 5;
const DEFAULT_PRIORITY: u8 = 127;

/// PDU types (§6.1).
mod pdu_type {
    pub(super) const OPEN: u8 = 1;
    pub(super) const CLOSE: u8 = 2;
    pub(super) const REGISTER: u8 = 3;
    pub(super) const GET: u8 = 5;
    pub(super) const GET_NEXT: u8 = 6;
    pub(super) const TEST_SET: u8 = 8;
    pub(super) const CLEANUP_SET: u8 = 11;
    pub(super) const PING: u8 = 13;
    pub(super) const RESPONSE: u8 = 18;
}

/// Value types (§5.4).
mod value_type {
    pub(super) const INTEGER: u16 = 2;
    pub(super) const OCTET_STRING: u16 = 4;
    pub(super) const OBJECT_IDENTIFIER: u16 = 6;
    pub(super) const COUNTER32: u16 = 65;
    pub(super) const GAUGE32: u16 = 66;
    pub(super) const TIME_TICKS: u16 = 67;
    pub(super) const COUNTER64: u16 = 70;
    pub(super) const NO_SUCH_OBJECT: u16 = 128;
    pub(super) const NO_SUCH_INSTANCE: u16 = 129;
    pub(super) const END_OF_MIB_VIEW: u16 = 130;
}

/// Error codes (§6.2.16).
mod error {
    pub(super) const NOT_WRITABLE: u16 = 17;
    pub(super) const UNSUPPORTED_CONTEXT: u16 = 262;
    pub(super) const PARSE_ERROR: u16 = 266;
    pub(super) const PROCESSING_ERROR: u16 = 268;
}

/// A PDU header is invalid, so the rest of the stream cannot be read.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct InvalidHeader;

/// An AgentX protocol data unit.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Pdu {
    kind: u8,
    has_context: bool,
    /// The session that the master agent has assigned.
    pub session_id: u32,
    transaction_id: u32,
    packet_id: u32,
    payload: Vec<u8>,
}

impl Pdu {
    /// The request that opens a session.
    pub fn open(description: &str) -> Self {
        let mut payload = vec![RESPONSE_TIMEOUT_S, 0, 0, 0];
        put_oid(&mut payload, &[]);
        put_octets(&mut payload, description.as_bytes());
        Self {
            kind: pdu_type::OPEN,
            payload,
            ..Self::default()
        }
    }

    /// The request to serve the objects below `subtree`.
    pub fn register(session_id: u32, subtree: &[u32]) -> Self {
        let mut payload = vec![RESPONSE_TIMEOUT_S, DEFAULT_PRIORITY, 0, 0];
        put_oid(&mut payload, subtree);
        Self {
            kind: pdu_type::REGISTER,
            session_id,
            payload,
            ..Self::default()
        }
    }

    /// The request that tests whether the master agent still serves the session.
    pub fn ping(session_id: u32) -> Self {
        Self {
            kind: pdu_type::PING,
            session_id,
            ..Self::default()
        }
    }

    /// Removes the first PDU from the received bytes; `None` until it is complete.
    pub fn take_from(received: &mut Vec<u8>) -> Result<Option<Self>, InvalidHeader> {
        let Some((mut header, rest)) = received.split_at_checked(HEADER_LEN) else {
            return Ok(None);
        };
        let [version, kind, flags, _] = header.get_u32().to_be_bytes();
        let [session_id, transaction_id, packet_id, length] = [(); 4].map(|()| header.get_u32());
        if version != VERSION
            || flags & NETWORK_BYTE_ORDER_FLAG == 0
            || length as usize > MAX_PAYLOAD_LEN
        {
            return Err(InvalidHeader);
        }
        let Some(payload) = rest.get(..length as usize).map(<[u8]>::to_vec) else {
            return Ok(None);
        };
        received.drain(..HEADER_LEN + payload.len());
        let has_context = flags & NON_DEFAULT_CONTEXT_FLAG != 0;
        Ok(Some(Self {
            kind,
            has_context,
            session_id,
            transaction_id,
            packet_id,
            payload,
        }))
    }

    /// The bytes to send.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION, self.kind, NETWORK_BYTE_ORDER_FLAG, 0];
        for id in [self.session_id, self.transaction_id, self.packet_id] {
            out.put_u32(id);
        }
        put_octets(&mut out, &self.payload);
        out
    }

    /// The error code of a response, which is 0 for success; `None` for a request.
    pub fn response_code(&self) -> Option<u16> {
        let code = self
            .payload
            .get(4..)
            .and_then(|mut it| it.try_get_u16().ok());
        (self.kind == pdu_type::RESPONSE).then(|| code.unwrap_or(error::PARSE_ERROR))
    }

    /// The response to this PDU of the master agent, if it needs one.
    pub fn answer(&self, objects: &Objects) -> Option<Self> {
        let result = match self.kind {
            pdu_type::RESPONSE | pdu_type::CLEANUP_SET | pdu_type::CLOSE => return None,
            _ if self.has_context => Err(error::UNSUPPORTED_CONTEXT),
            pdu_type::GET | pdu_type::GET_NEXT => self.look_up(objects).ok_or(error::PARSE_ERROR),
            pdu_type::TEST_SET => Err(error::NOT_WRITABLE),
            _ => Err(error::PROCESSING_ERROR),
        };
        // The master agent ignores the uptime with which a response starts.
        let mut payload = vec![0; 4];
        payload.put_u16(result.as_ref().err().copied().unwrap_or(0));
        let failed_binding = u16::from(result == Err(error::NOT_WRITABLE));
        payload.put_u16(failed_binding);
        payload.extend(result.unwrap_or_default());
        Some(Self {
            kind: pdu_type::RESPONSE,
            has_context: false,
            payload,
            ..*self
        })
    }

    /// Encodes a variable binding for each search range of the request (§7.2.3).
    fn look_up(&self, objects: &Objects) -> Option<Vec<u8>> {
        let (mut ranges, mut out) = (self.payload.as_slice(), Vec::new());
        while !ranges.is_empty() {
            let ((start, includes_start), (end, _)) =
                (take_oid(&mut ranges)?, take_oid(&mut ranges)?);
            let found = if self.kind == pdu_type::GET {
                objects
                    .get_key_value(&start)
                    .ok_or_else(|| missing_value_type(objects, &start))
            } else {
                let from = if includes_start {
                    Bound::Included(&start)
                } else {
                    Bound::Excluded(&start)
                };
                let next = objects.range::<Oid, _>((from, Bound::Unbounded)).next();
                next.filter(|(oid, _)| end.is_empty() || **oid < end)
                    .ok_or(value_type::END_OF_MIB_VIEW)
            };
            let (oid, (kind, data)) = match found {
                Ok((oid, value)) => (oid, encode_value(value)),
                Err(exception) => (&start, (exception, Vec::new())),
            };
            out.put_u16(kind);
            out.put_u16(0);
            put_oid(&mut out, oid);
            out.extend(data);
        }
        Some(out)
    }
}

/// An object counts as existing if it has an instance that differs from `oid` only in the last subidentifier.
fn missing_value_type(objects: &Objects, oid: &[u32]) -> u16 {
    let parent = oid.split_last().map_or(oid, |(_, parent)| parent);
    match objects.range(parent.to_vec()..).next() {
        Some((other, _)) if other.len() == oid.len() && other.starts_with(parent) => {
            value_type::NO_SUCH_INSTANCE
        }
        Some(_) | None => value_type::NO_SUCH_OBJECT,
    }
}

/// Reads an object identifier and its `include` flag (§5.1).
fn take_oid(input: &mut &[u8]) -> Option<(Oid, bool)> {
    let [count, prefix, include, _] = input.try_get_u32().ok()?.to_be_bytes();
    let mut oid = if prefix == 0 {
        Vec::new()
    } else {
        vec![1, 3, 6, 1, prefix.into()]
    };
    for _ in 0..count {
        oid.push(input.try_get_u32().ok()?);
    }
    (oid.len() <= MAX_SUBIDENTIFIERS).then_some((oid, include != 0))
}

fn put_oid(out: &mut Vec<u8>, oid: &[u32]) {
    out.extend([u8::try_from(oid.len()).unwrap_or(u8::MAX), 0, 0, 0]);
    out.extend(oid.iter().flat_map(|it| it.to_be_bytes()));
}

fn put_octets(out: &mut Vec<u8>, octets: &[u8]) {
    out.put_u32(u32::try_from(octets.len()).unwrap_or(u32::MAX));
    out.extend(octets);
    out.resize(out.len().next_multiple_of(4), 0);
}

fn encode_value(value: &Value) -> (u16, Vec<u8>) {
    let mut data = Vec::new();
    match value {
        Value::Integer(number) => data.put_i32(*number),
        Value::Octets(octets) => put_octets(&mut data, octets),
        Value::Oid(oid) => put_oid(&mut data, oid),
        Value::Counter32(number) | Value::TimeTicks(number) => data.put_uint(*number, 4),
        Value::Gauge32(number) => data.put_u32(*number),
        Value::Counter64(number) => data.put_u64(*number),
    }
    let kind = match value {
        Value::Integer(_) => value_type::INTEGER,
        Value::Octets(_) => value_type::OCTET_STRING,
        Value::Oid(_) => value_type::OBJECT_IDENTIFIER,
        Value::Counter32(_) => value_type::COUNTER32,
        Value::Gauge32(_) => value_type::GAUGE32,
        Value::TimeTicks(_) => value_type::TIME_TICKS,
        Value::Counter64(_) => value_type::COUNTER64,
    };
    (kind, data)
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    const SEED_REQUESTS: &[u8] = include_bytes!("../../fuzz/seeds/agentx/requests");

    fn objects() -> Objects {
        let large = (7 << 32) + 9;
        [
            (vec![1, 1], Value::Counter32(large)),
            (vec![1, 2], Value::Counter64(large)),
        ]
        .into()
    }

    /// The 32-bit words of the response, from its error code on.
    fn response_words(kind: u8, start: &[u32], end: &[u32]) -> Vec<u32> {
        let mut request = Pdu {
            kind,
            ..Pdu::default()
        };
        put_oid(&mut request.payload, start);
        put_oid(&mut request.payload, end);
        let payload = request.answer(&objects()).unwrap().payload;
        payload[4..].chunks(4).map(|mut it| it.get_u32()).collect()
    }

    #[test]
    fn only_the_32_bit_counter_wraps() {
        assert_eq!(
            response_words(pdu_type::GET, &[1, 1], &[]),
            [0, 65 << 16, 2 << 24, 1, 1, 9]
        );
        assert_eq!(
            response_words(pdu_type::GET_NEXT, &[1, 1], &[]),
            [0, 70 << 16, 2 << 24, 1, 2, 7, 9]
        );
    }

    #[test]
    fn missing_objects_the_end_of_a_range_and_writes_get_their_errors() {
        assert_eq!(response_words(pdu_type::GET, &[2, 1], &[])[1], 128 << 16);
        assert_eq!(response_words(pdu_type::GET, &[1, 3], &[])[1], 129 << 16);
        assert_eq!(
            response_words(pdu_type::GET_NEXT, &[1, 1], &[1, 2])[1],
            130 << 16
        );
        assert_eq!(
            response_words(pdu_type::TEST_SET, &[1, 1], &[]),
            [(17 << 16) + 1]
        );
    }

    #[test]
    fn mutated_streams_get_only_well_formed_responses() {
        let mut answered = 0;
        for seed in 0..5_000 {
            let (mut rng, mut stream) = (StdRng::seed_from_u64(seed), SEED_REQUESTS.to_vec());
            for _ in 0..rng.random_range(0..4) {
                stream[rng.random_range(0..SEED_REQUESTS.len())] = rng.random();
            }
            stream.truncate(rng.random_range(0..2 * SEED_REQUESTS.len()));
            while let Ok(Some(request)) = Pdu::take_from(&mut stream) {
                let Some(response) = request.answer(&objects()) else {
                    continue;
                };
                assert_eq!(response.packet_id, request.packet_id, "seed {seed}");
                assert_eq!(
                    Pdu::take_from(&mut response.encode()),
                    Ok(Some(response)),
                    "seed {seed}"
                );
                answered += 1;
            }
        }
        assert!(answered > 5_000, "{answered}");
    }
}
