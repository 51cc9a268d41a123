//! Encodes session records as named fields, for syslog (RFC 5424) and OTLP logs.

use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};
use std::time::{Duration, UNIX_EPOCH};

use forwarding::stats::flow_records::{FlowEvent, FlowRecord};
use types::alarm::Severity;
use types::{Giid, Name};

/// The end of the year 9999, after which RFC 3339 has no timestamps.
const MAX_UNIX_MS: u64 = 253_402_300_799_999;

/// The node that exports.
pub(super) struct Origin {
    /// `node.router`.
    pub(super) host: String,
    /// The IPFIX observation domain.
    pub(super) domain: u32,
    pub(super) interfaces: BTreeMap<Giid, Name>,
}

enum Value<'a> {
    Number(u64),
    Text(&'a dyn Display),
    /// May contain spaces or, if it came from a peer router, any character.
    Name(&'a Name),
}

pub(super) fn syslog(record: &FlowRecord, origin: &Origin, facility: u8) -> String {
    let is_denial = matches!(record.event, FlowEvent::Denial(..));
    let severity = if is_denial { 5 } else { 6 };
    let (event, _) = event_names(&record.event);
    let mut line = format!(
        "<{}>1 {} {} tandem - session - event={event}",
        facility * 8 + severity,
        timestamp(record.unix_ms),
        origin.host
    );
    each_field(record, origin, |[key, _], value| {
        let _infallible = match value {
            Value::Number(number) => write!(line, " {key}={number}"),
            Value::Text(text) => write!(line, " {key}={text}"),
            Value::Name(name) => write!(line, " {key}=\"{}\"", name.as_str().escape_default()),
        };
    });
    line
}

pub(super) fn otlp(record: &FlowRecord, origin: &Origin) -> telemetry::Record {
    let mut attributes = Vec::new();
    each_field(record, origin, |[_, key], value| {
        let value: telemetry::Attribute = match value {
            Value::Number(number) => number.into(),
            Value::Text(text) => text.to_string().as_str().into(),
            Value::Name(name) => name.as_str().into(),
        };
        attributes.push((key, value));
    });
    let (event, name) = event_names(&record.event);
    telemetry::Record {
        name,
        unix_ns: record.unix_ms.saturating_mul(1_000_000),
        severity: Severity::Info,
        body: format!("{event} {}", record.key),
        attributes,
        trace: None,
    }
}

const fn event_names(event: &FlowEvent) -> (&'static str, &'static str) {
    match event {
        FlowEvent::Start => ("start", "tandem.session.start"),
        FlowEvent::Takeover => ("takeover", "tandem.session.takeover"),
        FlowEvent::End(..) => ("end", "tandem.session.end"),
        FlowEvent::Denial(..) => ("denial", "tandem.session.denial"),
    }
}

fn timestamp(unix_ms: u64) -> impl Display {
    humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(unix_ms.min(MAX_UNIX_MS)))
}

/// Passes each field to `field`, with its syslog key and its OTLP attribute name.
fn each_field(
    record: &FlowRecord,
    origin: &Origin,
    mut field: impl FnMut([&'static str; 2], Value<'_>),
) {
    const REASON: [&str; 2] = ["reason", "tandem.session.reason"];
    if let Some(id) = &record.session {
        field(["id", "tandem.session.id"], Value::Text(id));
        let start = timestamp(record.opened_unix_ms);
        field(["start", "tandem.session.start_time"], Value::Text(&start));
    }
    flow_fields(record, &mut field);
    let ingress = origin.interfaces.get(&record.ingress);
    let egress = record.egress.and_then(|it| origin.interfaces.get(&it));
    for (keys, name) in [
        (["in", "tandem.session.ingress"], ingress),
        (["out", "tandem.session.egress"], egress),
        (["tenant", "tandem.tenant.name"], record.tenant.as_ref()),
        (["service", "tandem.service.name"], record.service.as_ref()),
    ] {
        if let Some(name) = name {
            field(keys, Value::Name(name));
        }
    }
    match &record.event {
        FlowEvent::Start | FlowEvent::Takeover => {}
        FlowEvent::End(why, [forward, reverse]) => {
            field(REASON, Value::Text(&why.as_str()));
            for (keys, count) in [
                (["packets", "tandem.session.packets"], forward.packets),
                (["bytes", "tandem.session.bytes"], forward.bytes),
                (
                    ["reply_packets", "tandem.session.reply_packets"],
                    reverse.packets,
                ),
                (["reply_bytes", "tandem.session.reply_bytes"], reverse.bytes),
            ] {
                field(keys, Value::Number(count));
            }
        }
        FlowEvent::Denial(reason, rule) => {
            field(REASON, Value::Text(reason));
            if let Some(rule) = rule {
                field(["rule", "tandem.session.rule"], Value::Name(rule));
            }
        }
    }
}

fn flow_fields(record: &FlowRecord, field: &mut impl FnMut([&'static str; 2], Value<'_>)) {
    let (key, nat) = (record.key, record.translated);
    let protocol = key.protocol.to_string().to_ascii_lowercase();
    field(["protocol", "network.transport"], Value::Text(&protocol));
    let mut endpoint = |address, port, it: types::Endpoint| {
        field(address, Value::Text(&it.ip));
        field(port, Value::Number(it.port.into()));
    };
    endpoint(["src", "source.address"], ["sport", "source.port"], key.src);
    endpoint(
        ["dst", "destination.address"],
        ["dport", "destination.port"],
        key.dst,
    );
    if nat.src != key.src {
        endpoint(
            ["nat_src", "tandem.nat.source.address"],
            ["nat_sport", "tandem.nat.source.port"],
            nat.src,
        );
    }
    if nat.dst != key.dst {
        endpoint(
            ["nat_dst", "tandem.nat.destination.address"],
            ["nat_dport", "tandem.nat.destination.port"],
            nat.dst,
        );
    }
}
