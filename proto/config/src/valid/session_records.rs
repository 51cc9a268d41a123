//! Validated settings of session records.

use core::net::SocketAddr;
use core::time::Duration;

use types::Name;

/// Which session records are exported, and where to.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct SessionRecords {
    /// Whether the start and the takeover of a session are recorded.
    pub include_session_starts: bool,
    /// Whether first packets that a policy or limit denies are recorded.
    pub include_denied_flows: bool,
    /// Whether the records are also sent to the OpenTelemetry collector.
    pub export_as_otlp_logs: bool,
    /// The IPFIX and syslog collectors.
    pub collectors: Vec<RecordCollector>,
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

/// The transport to a collector.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RecordTransport {
    /// Records are sent over TCP.
    Tcp,
    /// Records are sent over UDP.
    Udp,
}

/// The encoding of session records.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RecordFormat {
    /// IPFIX (RFC 7011), with this interval between templates over UDP.
    Ipfix(Duration),
    /// Syslog (RFC 5424), with this facility code.
    Syslog(u8),
}
