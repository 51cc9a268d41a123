//! Session records and their collectors.

use core::time::Duration;
use std::net::SocketAddr;

use types::Name;

use super::authority::NAME;
use super::declare::{choice, flag, leaf, number};
use super::{DESCRIPTION, Kind};
use crate::candidate::Block;
use crate::keyword::Keyword;
use crate::problem::Problem;

section! {
    /// Which session records are exported, and where to.
    #[derive(Default)]
    pub struct SessionRecords(block);

    /// Session records and their collectors.
    RECORD_SETTINGS = group() {
        SESSION_RECORDS;
        IPFIX_COLLECTOR;
        SYSLOG_COLLECTOR;
    }

    /// Selects the session records that collectors receive.
    SESSION_RECORDS = container("session-records") {
        /// Record the start and the takeover of a session, besides its end.
        INCLUDE_SESSION_STARTS = flag("include-start-record").default("true") => include_session_starts: bool;
        /// Record first packets that policy or a limit refuses.
        INCLUDE_DENIED_FLOWS = flag("include-error-records").default("true") => include_denied_flows: bool;
        /// Send the records to the router's OpenTelemetry collector, as logs.
        EXPORT_AS_OTLP_LOGS = flag("opentelemetry").default("false") => export_as_otlp_logs: bool;
    }

    derived {
        /// The IPFIX and syslog collectors.
        collectors: Vec<RecordCollector> = block.blocks(&IPFIX_COLLECTOR).map(read_ipfix_collector)
            .chain(block.blocks(&SYSLOG_COLLECTOR).map(read_syslog_collector))
            .collect::<Result<_, _>>()?;
    }
}

branches! {
    /// Receives session records as IPFIX.
    IPFIX_COLLECTOR = list("ipfix-collector") {
        NAME;
        DESCRIPTION;
        /// The collector's address, which each node's Linux must reach.
        COLLECTOR_ADDRESS = leaf("ip-address", Kind::Address).required();
        /// The collector's port.
        IPFIX_PORT = number("port", 1, 65_535).default("4739");
        /// The transport.
        IPFIX_PROTOCOL = choice::<RecordTransport>("protocol").default("tcp");
        /// Interval between templates over UDP.
        TEMPLATE_REFRESH = number("template-refresh-interval", 1, 1_800).default("60").unit("s");
    }

    /// Receives session records as syslog messages.
    SYSLOG_COLLECTOR = list("syslog-collector") {
        NAME;
        DESCRIPTION;
        COLLECTOR_ADDRESS;
        /// The collector's port.
        SYSLOG_PORT = number("port", 1, 65_535).default("514");
        /// The transport.
        SYSLOG_PROTOCOL = choice::<RecordTransport>("protocol").default("udp");
        /// The facility of the messages.
        FACILITY = choice::<Facility>("facility").default("local0");
    }
}

keywords! {
    /// The transport to a collector.
    pub enum RecordTransport {
        /// Records are sent over TCP.
        Tcp = "tcp",
        /// Records are sent over UDP.
        Udp = "udp",
    }
}

/// An IPFIX or syslog collector.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct RecordCollector {
    /// The collector's name, which is unique among collectors of the same format.
    pub name: Name,
    /// The collector's IP address and port.
    pub address: SocketAddr,
    /// Whether records are sent to the collector by TCP or UDP.
    pub transport: RecordTransport,
    /// The format in which the collector receives records.
    pub format: RecordFormat,
}

/// The encoding of session records.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RecordFormat {
    /// IPFIX (RFC 7011), with this interval between templates over UDP.
    Ipfix(Duration),
    /// Syslog (RFC 5424), with this facility code.
    Syslog(u8),
}

/// A syslog facility code (RFC 5424 §6.2.1).
#[derive(Clone, Copy)]
struct Facility(u8);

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

fn read_ipfix_collector(block: &Block) -> Result<RecordCollector, Problem> {
    Ok(RecordCollector {
        name: block.get(&NAME)?,
        address: SocketAddr::new(block.get(&COLLECTOR_ADDRESS)?, block.get(&IPFIX_PORT)?),
        transport: block.get(&IPFIX_PROTOCOL)?,
        format: RecordFormat::Ipfix(block.get(&TEMPLATE_REFRESH)?),
    })
}

fn read_syslog_collector(block: &Block) -> Result<RecordCollector, Problem> {
    Ok(RecordCollector {
        name: block.get(&NAME)?,
        address: SocketAddr::new(block.get(&COLLECTOR_ADDRESS)?, block.get(&SYSLOG_PORT)?),
        transport: block.get(&SYSLOG_PROTOCOL)?,
        format: RecordFormat::Syslog(block.get::<Facility>(&FACILITY)?.0),
    })
}
