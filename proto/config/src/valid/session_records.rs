//! Validated settings of session records.

use core::net::SocketAddr;
use core::time::Duration;

use types::Name;

/// Which session records are exported, and where to.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct SessionRecords {
    /// Starts and takeovers are recorded.
    pub starts: bool,
    /// Refused first packets are recorded.
    pub denials: bool,
    /// The OpenTelemetry collector receives them.
    pub otlp: bool,
    /// The IPFIX and syslog collectors.
    pub collectors: Vec<RecordCollector>,
}

/// An IPFIX or syslog collector.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct RecordCollector {
    /// Unique among those of its format.
    pub name: Name,
    /// Where it listens.
    pub address: SocketAddr,
    /// How it is reached.
    pub transport: RecordTransport,
    /// What it reads.
    pub format: RecordFormat,
}

/// The transport to a collector.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RecordTransport {
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
}

/// The encoding of session records.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RecordFormat {
    /// RFC 7011, with this interval between templates over UDP.
    Ipfix(Duration),
    /// RFC 5424, with this facility code.
    Syslog(u8),
}
