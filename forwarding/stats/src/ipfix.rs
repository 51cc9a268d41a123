//! Encodes session records as IPFIX (RFC 7011), with the NAT elements of RFC 8158.

use std::net::IpAddr;

use super::flow_records::{FlowEvent, FlowRecord};
use super::sessions::Ending;
use types::{Name, Protocol, SessionId};

const VERSION: u16 = 10;
const TEMPLATE_SET_ID: u16 = 2;
const VARIABLE_LENGTH: u16 = u16::MAX;
/// The maximum length of a service or tenant name, in bytes.
const MAX_NAME_LEN: u8 = 63;
/// An upper bound on the bytes of one IPFIX data record with its set header.
const MAX_RECORD_LEN: usize = 320;
/// The bit of an element ID that announces an enterprise number.
const ENTERPRISE_BIT: u16 = 0x8000;
/// The enterprise number of reverse elements (RFC 5103 §6.1), as two 16-bit words.
const BIFLOW_REVERSE_ENTERPRISE_NUMBER: [u16; 2] = [0, 29_305];

/// The IDs and lengths of the IPFIX information elements in every record, in the order of [`write_record`].
const COMMON_FIELDS: &[[u16; 2]] = &[
    [148, 8], // flowId
    [323, 8], // observationTimeMilliseconds
    [152, 8], // flowStartMilliseconds
    [153, 8], // flowEndMilliseconds
    [233, 1], // firewallEvent
    [230, 1], // natEvent
    [4, 1],   // protocolIdentifier
    [7, 2],   // sourceTransportPort
    [11, 2],  // destinationTransportPort
    [227, 2], // postNAPTSourceTransportPort
    [228, 2], // postNAPTDestinationTransportPort
    [10, 2],  // ingressInterface
    [14, 2],  // egressInterface
];
/// The IPFIX information elements for the IPv4 source and destination addresses, before and after NAT.
const IPV4_ADDRESS_FIELDS: &[[u16; 2]] = &[[8, 4], [12, 4], [225, 4], [226, 4]];
const IPV6_ADDRESS_FIELDS: &[[u16; 2]] = &[[27, 16], [28, 16], [281, 16], [282, 16]];
/// icmpTypeCodeIPv4 and icmpTypeCodeIPv6. They come first, because some collectors store them in the destination port.
const IPV4_ICMP_FIELD: &[[u16; 2]] = &[[32, 2]];
const IPV6_ICMP_FIELD: &[[u16; 2]] = &[[139, 2]];
const FLOW_END_FIELDS: &[[u16; 2]] = &[
    [136, 1], // flowEndReason
    [298, 8], // initiatorPackets
    [231, 8], // initiatorOctets
    [299, 8], // responderPackets
    [232, 8], // responderOctets
    // The same counts again, in the elements that most collectors read.
    [2, 8],                  // packetDeltaCount
    [1, 8],                  // octetDeltaCount
    [ENTERPRISE_BIT | 2, 8], // reversePacketDeltaCount
    [ENTERPRISE_BIT | 1, 8], // reverseOctetDeltaCount
];
const NAME_FIELDS: &[[u16; 2]] = &[
    [96, VARIABLE_LENGTH],  // applicationName
    [371, VARIABLE_LENGTH], // userName
];

/// The variable fields of an IPFIX message header, apart from the sequence number; see [`set_sequence`].
#[derive(Clone, Copy)]
pub struct Header {
    /// The export time.
    pub unix_ms: u64,
    /// The IPFIX observation domain ID.
    pub observation_domain: u32,
}

/// Encodes an IPFIX message that defines all templates.
pub fn encode_templates(header: Header) -> Vec<u8> {
    let mut out = begin_message(header, 0);
    let set = write_id_and_length(&mut out, TEMPLATE_SET_ID);
    for (is_ipv6, icmp, addresses) in [
        (false, IPV4_ICMP_FIELD, IPV4_ADDRESS_FIELDS),
        (true, IPV6_ICMP_FIELD, IPV6_ADDRESS_FIELDS),
    ] {
        for (is_end, counters) in [(false, &[][..]), (true, FLOW_END_FIELDS)] {
            let fields = [icmp, COMMON_FIELDS, addresses, counters, NAME_FIELDS].concat();
            let count = u16::try_from(fields.len()).unwrap_or_default();
            let head = [template_id(is_ipv6, is_end), count];
            let specifiers = fields.into_iter().flat_map(|field @ [id, _]| {
                [field]
                    .into_iter()
                    .chain((id & ENTERPRISE_BIT != 0).then_some(BIFLOW_REVERSE_ENTERPRISE_NUMBER))
            });
            let pairs = [head].into_iter().chain(specifiers);
            out.extend(pairs.flatten().flat_map(u16::to_be_bytes));
        }
    }
    patch_length(&mut out, set);
    patch_length(&mut out, 0);
    out
}

/// Encodes as many of `records` as fit in an IPFIX message of `limit` bytes. Returns the message and the number of
/// records in it.
pub fn encode_records(header: Header, records: &[FlowRecord], limit: usize) -> (Vec<u8>, usize) {
    let mut out = begin_message(header, limit.min((records.len() + 1) * MAX_RECORD_LEN));
    let (mut template, mut set, mut count) = (0, 0, 0);
    for record in records {
        let is_end = matches!(record.event, FlowEvent::End(..));
        let wanted = template_id(record.key.src.ip.is_ipv6(), is_end);
        if wanted != template {
            patch_length(&mut out, set);
            (template, set) = (wanted, write_id_and_length(&mut out, wanted));
        }
        write_record(&mut out, record);
        count += 1;
        if out.len() + MAX_RECORD_LEN > limit {
            break;
        }
    }
    patch_length(&mut out, set);
    patch_length(&mut out, 0);
    (out, count)
}

/// Replaces the sequence number of an encoded `message`.
pub fn set_sequence(message: &mut [u8], sequence: u64) {
    let [_, _, _, _, low @ ..] = sequence.to_be_bytes();
    if let Some(field) = message.get_mut(8..12) {
        field.copy_from_slice(&low);
    }
}

fn template_id(is_ipv6: bool, is_end: bool) -> u16 {
    256 + 2 * u16::from(is_ipv6) + u16::from(is_end)
}

fn begin_message(header: Header, capacity: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(capacity);
    write_id_and_length(&mut out, VERSION);
    let unix_s = header.unix_ms / 1_000;
    for field in [unix_s, 0, header.observation_domain.into()] {
        let [_, _, _, _, low @ ..] = field.to_be_bytes();
        out.extend_from_slice(&low);
    }
    out
}

/// Appends the ID and a placeholder length that start an IPFIX message or set. Returns their offset for
/// [`patch_length`].
fn write_id_and_length(out: &mut Vec<u8>, id: u16) -> usize {
    let [high, low] = id.to_be_bytes();
    out.extend_from_slice(&[high, low, 0, 0]);
    out.len() - 4
}

fn patch_length(out: &mut [u8], start: usize) {
    let length = u16::try_from(out.len() - start).unwrap_or(u16::MAX);
    if let Some(field) = out.get_mut(start + 2..start + 4) {
        field.copy_from_slice(&length.to_be_bytes());
    }
}

fn write_record(out: &mut Vec<u8>, record: &FlowRecord) {
    let (key, nat) = (&record.key, &record.key_after_nat);
    let flow_id = record.session.map_or(0, SessionId::group_independent_hash);
    out.extend_from_slice(&record.icmp_type_code);
    let times = [
        record.unix_ms,
        record.opened_unix_ms,
        record.last_packet_unix_ms,
    ];
    for field in [flow_id].into_iter().chain(times) {
        out.extend_from_slice(&field.to_be_bytes());
    }
    let (firewall_event, nat_event) = match record.event {
        FlowEvent::Start => (1, 4),
        FlowEvent::End(..) => (2, 5),
        FlowEvent::Denial(..) => (3, 0),
        FlowEvent::Takeover => (5, 0),
    };
    let is_nat44 = key.src.ip.is_ipv4() && key != nat;
    let nat_event = if is_nat44 { nat_event } else { 0 };
    out.extend_from_slice(&[firewall_event, nat_event, key.protocol.0]);
    // Collectors would read the identifier of a denied echo reply as the ICMP type.
    let is_icmp = matches!(key.protocol, Protocol::ICMP | Protocol::ICMPV6);
    let [dst_port, nat_dst_port] = [key, nat].map(|it| if is_icmp { 0 } else { it.dst.port });
    let ports = [key.src.port, dst_port, nat.src.port, nat_dst_port];
    let interfaces = [record.ingress.0, record.egress.map_or(0, |it| it.0)];
    for field in ports.into_iter().chain(interfaces) {
        out.extend_from_slice(&field.to_be_bytes());
    }
    for address in [&key.src.ip, &key.dst.ip, &nat.src.ip, &nat.dst.ip] {
        match address {
            IpAddr::V4(ip) => out.extend_from_slice(&ip.octets()),
            IpAddr::V6(ip) => out.extend_from_slice(&ip.octets()),
        }
    }
    if let FlowEvent::End(why, [forward, reverse]) = record.event {
        out.push(match why {
            Ending::Timeout => 1,
            Ending::Finished | Ending::Reset => 3,
            Ending::Policy
            | Ending::Replaced
            | Ending::Failover
            | Ending::Deleted
            | Ending::PathDown
            | Ending::Failback => 4,
            Ending::Evicted => 5,
        });
        for counts in [forward, reverse, forward, reverse] {
            out.extend_from_slice(&counts.packets.to_be_bytes());
            out.extend_from_slice(&counts.bytes.to_be_bytes());
        }
    }
    for name in [&record.service, &record.tenant] {
        let name = name.as_ref().map_or("", Name::as_str).as_bytes();
        let length = u8::try_from(name.len()).map_or(MAX_NAME_LEN, |it| it.min(MAX_NAME_LEN));
        out.push(length);
        out.extend_from_slice(name.get(..usize::from(length)).unwrap_or_default());
    }
}
