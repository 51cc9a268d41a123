//! Schema of session records and their collectors.

use super::authority::NAME;
use super::{Branch, DESCRIPTION, Item, Kind, Leaf};
use crate::keyword::{Keyword, keywords};
use crate::valid::RecordTransport;

impl Keyword for RecordTransport {
    const WORDS: &[(&str, Self)] = &[("tcp", Self::Tcp), ("udp", Self::Udp)];
}

/// A syslog facility code (RFC 5424 §6.2.1).
#[derive(Clone, Copy)]
pub(crate) struct Facility(pub(crate) u8);

impl Keyword for Facility {
    const WORDS: &[(&str, Self)] = &[
        ("local0", Self(16)),
        ("local1", Self(17)),
        ("local2", Self(18)),
        ("local3", Self(19)),
        ("local4", Self(20)),
        ("local5", Self(21)),
        ("local6", Self(22)),
        ("local7", Self(23)),
    ];
}

const COLLECTOR_PORT: Leaf = Leaf::new("port", Kind::number(1, 65_535), "The collector's port.");
const COLLECTOR_PROTOCOL: Leaf = Leaf::new(
    "protocol",
    Kind::Choice(keywords::<RecordTransport>),
    "The transport.",
);

/// The IP address of an IPFIX or syslog collector of session records.
pub static COLLECTOR_ADDRESS: Leaf = Leaf::new(
    "ip-address",
    Kind::Address,
    "The collector's address, which each node's Linux must reach.",
)
.required();
/// The port of an IPFIX collector.
pub static IPFIX_PORT: Leaf = COLLECTOR_PORT.default("4739");
/// The transport to an IPFIX collector.
pub static IPFIX_PROTOCOL: Leaf = COLLECTOR_PROTOCOL.default("tcp");
/// The interval at which IPFIX templates are resent over UDP.
pub static TEMPLATE_REFRESH: Leaf = Leaf::new(
    "template-refresh-interval",
    Kind::number(1, 1_800),
    "Interval between templates over UDP.",
)
.default_with_unit("60", "s");
/// The port of a syslog server.
pub static SYSLOG_PORT: Leaf = COLLECTOR_PORT.default("514");
/// The transport to a syslog server.
pub static SYSLOG_PROTOCOL: Leaf = COLLECTOR_PROTOCOL.default("udp");
/// The facility of syslog messages.
pub static FACILITY: Leaf = Leaf::new(
    "facility",
    Kind::Choice(keywords::<Facility>),
    "The facility of the messages.",
)
.default("local0");
/// Whether session records are also exported when a session starts or is taken over.
pub static INCLUDE_SESSION_STARTS: Leaf = Leaf::new(
    "include-start-record",
    Kind::Flag,
    "Record the start and the takeover of a session, besides its end.",
)
.default("true");
/// Whether session records are exported for first packets that a policy or limit denies.
pub static INCLUDE_DENIED_FLOWS: Leaf = Leaf::new(
    "include-error-records",
    Kind::Flag,
    "Record first packets that policy or a limit refuses.",
)
.default("true");
/// Whether session records are sent to the OpenTelemetry collector as logs.
pub static EXPORT_AS_OTLP_LOGS: Leaf = Leaf::new(
    "opentelemetry",
    Kind::Flag,
    "Send the records to the router's OpenTelemetry collector, as logs.",
)
.default("false");

/// An IPFIX collector that receives session records.
pub static IPFIX_COLLECTOR: Branch = Branch::list(
    "ipfix-collector",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&COLLECTOR_ADDRESS),
        Item::Leaf(&IPFIX_PORT),
        Item::Leaf(&IPFIX_PROTOCOL),
        Item::Leaf(&TEMPLATE_REFRESH),
    ],
    "Receives session records as IPFIX.",
);

/// A syslog server that receives session records.
pub static SYSLOG_COLLECTOR: Branch = Branch::list(
    "syslog-collector",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&COLLECTOR_ADDRESS),
        Item::Leaf(&SYSLOG_PORT),
        Item::Leaf(&SYSLOG_PROTOCOL),
        Item::Leaf(&FACILITY),
    ],
    "Receives session records as syslog messages.",
);

/// The `session-records` container, which selects the records that all collectors receive.
pub static SESSION_RECORDS: Branch = Branch::container(
    "session-records",
    &[
        Item::Leaf(&INCLUDE_SESSION_STARTS),
        Item::Leaf(&INCLUDE_DENIED_FLOWS),
        Item::Leaf(&EXPORT_AS_OTLP_LOGS),
    ],
    "Selects the session records that collectors receive.",
);
