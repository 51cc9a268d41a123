//! Encodes session records as named fields, for syslog (RFC 5424) and OTLP logs.

use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};
use std::time::{Duration, UNIX_EPOCH};

use forwarding::stats::flow_records::{FlowEvent, FlowRecord};
use types::alarm::Severity;
use types::{Giid, Name};

/// The latest timestamp that is exported: the end of the year 9999, the limit of RFC 3339.
const MAX_RFC3339_UNIX_MS: u64 = 253_402_300_799_999;

pub(super) struct ExportingNode {
    /// The syslog host name, in the form `node.router`.
    pub(super) host: String,
    pub(super) observation_domain: u32,
    pub(super) interface_names: BTreeMap<Giid, Name>,
}

enum FieldValue<'a> {
    Number(u64),
    Text(&'a dyn Display),
    /// A configured name, which needs quoting: it may contain spaces or, if it came from a peer router, any character.
    Name(&'a Name),
}

pub(super) fn syslog_line(record: &FlowRecord, origin: &ExportingNode, facility: u8) -> String {
    let is_denial = matches!(record.event, FlowEvent::Denial(..));
    let severity = if is_denial { 5 } else { 6 };
    let (event, _) = short_and_otlp_event_names(&record.event);
    let mut line = format!(
        "<{}>1 {} {} tandem - session - event={event}",
        facility * 8 + severity,
        rfc3339_timestamp(record.unix_ms),
        origin.host
    );
    for_each_field(record, origin, |[key, _], value| {
        let _infallible = match value {
            FieldValue::Number(number) => write!(line, " {key}={number}"),
            FieldValue::Text(text) => write!(line, " {key}={text}"),
            FieldValue::Name(name) => write!(line, " {key}=\"{}\"", name.as_str().escape_default()),
        };
    });
    line
}

pub(super) fn otlp_record(record: &FlowRecord, origin: &ExportingNode) -> telemetry::EventRecord {
    let mut attributes = Vec::new();
    for_each_field(record, origin, |[_, key], value| {
        let value: telemetry::AttributeValue = match value {
            FieldValue::Number(number) => number.into(),
            FieldValue::Text(text) => text.to_string().as_str().into(),
            FieldValue::Name(name) => name.as_str().into(),
        };
        attributes.push((key, value));
    });
    let (event, name) = short_and_otlp_event_names(&record.event);
    telemetry::EventRecord {
        name,
        unix_ns: record.unix_ms.saturating_mul(1_000_000),
        severity: Severity::Info,
        body: format!("{event} {}", record.key),
        attributes,
        trace: None,
    }
}

const fn short_and_otlp_event_names(event: &FlowEvent) -> (&'static str, &'static str) {
    match event {
        FlowEvent::Start => ("start", "tandem.session.start"),
        FlowEvent::Takeover => ("takeover", "tandem.session.takeover"),
        FlowEvent::End(..) => ("end", "tandem.session.end"),
        FlowEvent::Denial(..) => ("denial", "tandem.session.denial"),
    }
}

fn rfc3339_timestamp(unix_ms: u64) -> impl Display {
    humantime::format_rfc3339_millis(
        UNIX_EPOCH + Duration::from_millis(unix_ms.min(MAX_RFC3339_UNIX_MS)),
    )
}

/// Calls `field` for each field of a session `record`, with its syslog key, its OTLP attribute name and its value.
fn for_each_field(
    record: &FlowRecord,
    origin: &ExportingNode,
    mut field: impl FnMut([&'static str; 2], FieldValue<'_>),
) {
    const REASON_KEYS: [&str; 2] = ["reason", "tandem.session.reason"];
    if let Some(id) = &record.session {
        field(["id", "tandem.session.id"], FieldValue::Text(id));
        let start = rfc3339_timestamp(record.opened_unix_ms);
        let keys = ["start", "tandem.session.start_time"];
        field(keys, FieldValue::Text(&start));
    }
    for_each_flow_field(record, &mut field);
    let ingress = origin.interface_names.get(&record.ingress);
    let egress = record.egress.and_then(|it| origin.interface_names.get(&it));
    for (keys, name) in [
        (["in", "tandem.session.ingress"], ingress),
        (["out", "tandem.session.egress"], egress),
        (["tenant", "tandem.tenant.name"], record.tenant.as_ref()),
        (["service", "tandem.service.name"], record.service.as_ref()),
    ] {
        if let Some(name) = name {
            field(keys, FieldValue::Name(name));
        }
    }
    match &record.event {
        FlowEvent::Start | FlowEvent::Takeover => {}
        FlowEvent::End(why, [forward, reply]) => {
            field(REASON_KEYS, FieldValue::Text(&why.as_str()));
            for (keys, count) in [
                (["packets", "tandem.session.packets"], forward.packets),
                (["bytes", "tandem.session.bytes"], forward.bytes),
                (
                    ["reply_packets", "tandem.session.reply_packets"],
                    reply.packets,
                ),
                (["reply_bytes", "tandem.session.reply_bytes"], reply.bytes),
            ] {
                field(keys, FieldValue::Number(count));
            }
        }
        FlowEvent::Denial(reason, rule) => {
            field(REASON_KEYS, FieldValue::Text(reason));
            if let Some(rule) = rule {
                field(["rule", "tandem.session.rule"], FieldValue::Name(rule));
            }
        }
    }
}

fn for_each_flow_field(
    record: &FlowRecord,
    field: &mut impl FnMut([&'static str; 2], FieldValue<'_>),
) {
    let (key, nat) = (record.key, record.key_after_nat);
    let protocol = key.protocol.to_string().to_ascii_lowercase();
    let keys = ["protocol", "network.transport"];
    field(keys, FieldValue::Text(&protocol));
    let mut endpoint = |address, port, it: types::Endpoint| {
        field(address, FieldValue::Text(&it.ip));
        field(port, FieldValue::Number(it.port.into()));
    };
    endpoint(["src", "source.address"], ["sport", "source.port"], key.src);
    let address = ["dst", "destination.address"];
    endpoint(address, ["dport", "destination.port"], key.dst);
    if nat.src != key.src {
        let address = ["nat_src", "tandem.nat.source.address"];
        endpoint(address, ["nat_sport", "tandem.nat.source.port"], nat.src);
    }
    if nat.dst != key.dst {
        let address = ["nat_dst", "tandem.nat.destination.address"];
        let port = ["nat_dport", "tandem.nat.destination.port"];
        endpoint(address, port, nat.dst);
    }
}
