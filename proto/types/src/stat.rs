//! The metric registry: the path, unit and help of every metric.
//!
//! ```text
//! /stats/process/thread/cpu/usage    process-name highway  thread-name SessionProc-00
//!        └── family ──┘ └metric─┘    └────────── labels, each with a value ─────────┘
//! ```
//!
//! Commands, profiles, the store and the manual read these tables. Unregistered metrics are neither shown nor
//! stored.

mod declare;
mod dhcp_client;
mod dhcp_server;
mod dns;
mod forwarding;
mod redundancy;
mod system;
mod tunnel;
mod uplink;

use declare::families;
pub use dhcp_client::*;
pub use dhcp_server::*;
pub use dns::*;
pub use forwarding::*;
pub use redundancy::*;
pub use system::*;
pub use tunnel::*;
pub use uplink::*;

families! {
    Threads: "process/thread", "Process Thread Metrics", ["process-name", "thread-name"], ThreadMetric;
    InternalApplication: "traffic-eng/internal-application", "Internal Application Traffic Engineering Stats", ["internal-application"], InternalApplicationMetric;
    Sessions: "aggregate-session/node", "Aggregate Session Stats", [], SessionMetric;
    ByService: "aggregate-session/by-service", "Aggregate Session Stats by Service", ["service"], TrafficMetric;
    ByTenant: "aggregate-session/by-tenant", "Aggregate Session Stats by Tenant", ["tenant"], TrafficMetric;
    ByServiceRoute: "aggregate-session/by-service-route", "Aggregate Session Stats by Service Route", ["service-route"], TrafficMetric;
    ByDeviceInterface: "aggregate-session/by-device-interface", "Aggregate Session Stats by Device Interface", ["device-interface"], TrafficMetric;
    ByNetworkInterface: "aggregate-session/by-network-interface", "Aggregate Session Stats by Network Interface", ["network-interface"], TrafficMetric;
    Metadata: "metadata", "Metadata Stats", ["peer"], MetadataMetric;
    SessionRecovery: "session-recovery", "Session Recovery Stats", ["peer"], SessionRecoveryMetric;
    PeerPaths: "bfd/by-peer-path", "Peer Path Stats", ["peer", "path"], PeerPathMetric;
    FailureImpact: "ha/what-if", "Cost of a Failure", ["part", "name"], FailureImpactMetric;
    HaNode: "ha/node", "High Availability Stats", [], HaNodeMetric;
    Failovers: "ha/failover", "Failover Stats", ["redundancy-group"], FailoverMetric;
    Raft: "ha/raft", "Consensus Stats", ["group"], RaftMetric;
    HaLinks: "ha/link", "HA Link Stats", ["link"], HaLinkMetric;
    Replication: "ha/replication", "Peer Replication Stats", ["stream"], ReplicationMetric;
    SessionSync: "session-sync", "Session Replication Stats", [], SessionSyncMetric;
    Vrrp: "vrrp", "VRRP Stats", ["interface", "family"], VrrpMetric;
    Interfaces: "interface", "Interface Stats", ["interface"], InterfaceMetric;
    Drops: "packet-processing", "Packet Processing Stats", ["reason"], DropMetric;
    Fib: "fib", "FIB Stats", ["origin"], FibMetric;
    Rib: "rib", "RIB Stats", ["origin"], RibMetric;
    RouteUpdates: "routing/route-updates", "Route Update Stats", [], RouteUpdateMetric;
    DhcpClient: "dhcp-client", "DHCP Client Stats", ["network-interface"], DhcpClientMetric;
    DhcpServer: "dhcp/server", "DHCP Server Stats", ["network-interface"], DhcpServerMetric;
    Uplinks: "uplink", "Uplink Stats", ["network-interface"], UplinkMetric;
    Tunnels: "tunnel", "Tunnel Stats", ["tunnel"], TunnelMetric;
    Tables: "platform/table", "Table Stats", ["table"], TableMetric;
    HostLimits: "host-limit", "Host Limit Stats", ["resource"], HostLimitMetric;
    Mdns: "mdns", "mDNS Relay Stats", [], MdnsMetric;
    Dns: "dns", "DNS Forwarder Stats", [], DnsMetric;
    Host: "system", "System Stats", [], HostMetric;
    Alarms: "alarm", "Alarm Stats", ["severity"], AlarmMetric;
    Audit: "audit", "Audit Stats", [], AuditMetric;
    Config: "config", "Configuration Stats", [], ConfigMetric;
    MetricStore: "metrics-store", "Metrics Store Stats", [], StoreMetric;
    WebSocket: "websocket", "WebSocket Stats", [], WebSocketMetric;
    Telemetry: "telemetry", "OpenTelemetry Export Stats", ["signal"], TelemetryMetric;
}

impl MetricFamily {
    /// Iterates over the metrics of this family.
    pub fn metrics(self) -> impl Iterator<Item = Metric> {
        let rows = self.info().metrics.iter();
        rows.map(move |info| Metric { family: self, info })
    }
}

/// A metric of one family, as the code that reads its value names it.
pub trait MetricName: Copy {
    /// The metric's name, kind, unit and help text.
    fn info(self) -> &'static MetricInfo;
}

/// The definition of a metric family in the registry.
#[derive(Debug)]
pub struct MetricFamilyInfo {
    /// The part of the metrics' paths between `/stats/` and their names.
    pub path: &'static str,
    /// The heading under which the family's metrics are displayed.
    pub title: &'static str,
    /// The names of the labels that distinguish the series of a metric.
    pub label_names: &'static [&'static str],
    metrics: &'static [MetricInfo],
}

/// The definition of one metric in the registry.
#[derive(Debug, Eq, PartialEq)]
pub struct MetricInfo {
    /// The last part of the metric's path, after the family's.
    pub name: &'static str,
    /// Whether the metric is a gauge or a counter.
    pub kind: MetricKind,
    /// The unit of the metric's values.
    pub unit: &'static str,
    /// One-line help text.
    pub help: &'static str,
    /// Whether history is stored only if a metrics profile names the metric. Set for per-service metrics, which may
    /// have thousands of series.
    pub is_history_opt_in: bool,
}

impl MetricInfo {
    /// The metric's name within its family for display, such as `cpu usage`.
    pub fn display_name(&self) -> String {
        self.name.replace('/', " ")
    }
}

const fn gauge(name: &'static str, unit: &'static str, help: &'static str) -> MetricInfo {
    MetricInfo {
        name,
        kind: MetricKind::Gauge,
        unit,
        help,
        is_history_opt_in: false,
    }
}

const fn counter(name: &'static str, unit: &'static str, help: &'static str) -> MetricInfo {
    MetricInfo {
        kind: MetricKind::Counter,
        ..gauge(name, unit, help)
    }
}

const fn gauge_with_opt_in_history(
    name: &'static str,
    unit: &'static str,
    help: &'static str,
) -> MetricInfo {
    MetricInfo {
        is_history_opt_in: true,
        ..gauge(name, unit, help)
    }
}

/// Whether a metric is a gauge or a counter.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum MetricKind {
    /// A value that can rise and fall.
    Gauge,
    /// A value that only increases, from 0 at each start of the node.
    Counter,
}

impl MetricKind {
    /// The kind's name for display.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Gauge => "gauge",
            Self::Counter => "counter",
        }
    }
}

/// One metric of the registry.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Metric {
    /// The family that the metric belongs to.
    pub family: MetricFamily,
    /// The metric's name, kind, unit and help text.
    pub info: &'static MetricInfo,
}

impl Metric {
    /// Iterates over all registered metrics.
    pub fn all() -> impl Iterator<Item = Self> {
        MetricFamily::ALL
            .into_iter()
            .flat_map(MetricFamily::metrics)
    }

    /// Finds a metric by its path, with or without the `/stats/` prefix.
    pub fn find(id: &str) -> Option<Self> {
        let id = id.strip_prefix("/stats/").unwrap_or(id);
        Self::all().find(|metric| {
            let name = id.strip_prefix(metric.family.info().path);
            name.and_then(|name| name.strip_prefix('/')) == Some(metric.info.name)
        })
    }

    /// The metric's full path, such as `/stats/process/thread/cpu/usage`.
    pub fn id(self) -> String {
        format!("/stats/{}/{}", self.family.info().path, self.info.name)
    }

    /// The metric's name within its family for display, such as `cpu usage`.
    pub fn display_name(self) -> String {
        self.info.display_name()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_metric_has_a_unique_path_a_unit_and_help_text() {
        for metric in Metric::all() {
            let id = metric.id();
            let is_plain = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'/');
            assert!(id.bytes().all(is_plain), "{id}");
            assert_eq!(Metric::find(&id), Some(metric), "{id}");
            assert!(
                !metric.info.unit.is_empty() && metric.info.help.ends_with('.'),
                "{id}"
            );
        }
    }

    #[test]
    fn metric_lookup_accepts_a_missing_prefix_but_not_a_partial_path() {
        assert!(Metric::find("process/thread/queue/depth").is_some());
        assert!(Metric::find("/stats/process/thread/queue").is_none());
        assert!(Metric::find("/stats/process/thread/cpu/depth").is_none());
    }
}
