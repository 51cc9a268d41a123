//! The metric registry: the path, unit and help of every metric.
//!
//! ```text
//! /stats/process/thread/cpu/usage    process-name highway  thread-name SessionProc-00
//!        └── family ──┘ └metric─┘    └────────── labels, each with a value ─────────┘
//! ```
//!
//! Commands, profiles, the store and the manual read these tables. Unregistered metrics are neither shown nor
//! stored.

mod dhcp_client;
mod dhcp_server;
mod dns;
mod forwarding;
mod redundancy;
mod system;
mod tunnel;
mod uplink;

/// A group of metrics that are sampled together and have the same labels.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum MetricFamily {
    /// Thread metrics: `process/thread`.
    Threads,
    /// Metrics of the queues to the session processors: `traffic-eng/internal-application`.
    InternalApplication,
    /// Session metrics of the node: `aggregate-session/node`.
    Sessions,
    /// Session metrics per service: `aggregate-session/by-service`.
    ByService,
    /// Session metrics per tenant: `aggregate-session/by-tenant`.
    ByTenant,
    /// Session metrics per service-route: `aggregate-session/by-service-route`.
    ByServiceRoute,
    /// Session metrics per device-interface: `aggregate-session/by-device-interface`.
    ByDeviceInterface,
    /// Session metrics per network-interface: `aggregate-session/by-network-interface`.
    ByNetworkInterface,
    /// SVR metadata metrics: `metadata`.
    Metadata,
    /// SVR session recovery metrics: `session-recovery`.
    SessionRecovery,
    /// Metrics per peer path: `bfd/by-peer-path`.
    PeerPaths,
    /// The predicted impact of a failover: `ha/what-if`.
    FailureImpact,
    /// High availability metrics of the node: `ha/node`.
    HaNode,
    /// Failover metrics: `ha/failover`.
    Failovers,
    /// Raft metrics: `ha/raft`.
    Raft,
    /// HA link metrics: `ha/link`.
    HaLinks,
    /// Metrics of the state that replicates outside Raft: `ha/replication`.
    Replication,
    /// Session replication metrics: `session-sync`.
    SessionSync,
    /// VRRP metrics: `vrrp`.
    Vrrp,
    /// Interface metrics: `interface`.
    Interfaces,
    /// Packet drop metrics: `packet-processing`.
    Drops,
    /// FIB metrics: `fib`.
    Fib,
    /// RIB metrics: `rib`.
    Rib,
    /// Route update metrics: `routing/route-updates`.
    RouteUpdates,
    /// Metrics of the DHCP servers and relay agents: `dhcp/server`.
    DhcpServer,
    /// DHCP client metrics: `dhcp-client`.
    DhcpClient,
    /// Uplink metrics: `uplink`.
    Uplinks,
    /// VPN metrics: `tunnel`.
    Tunnels,
    /// Data plane table metrics: `platform/table`.
    Tables,
    /// DNS forwarder metrics: `dns`.
    Dns,
    /// Refusals because of limits per host: `host-limit`.
    HostLimits,
    /// Metrics of the mDNS relay: `mdns`.
    Mdns,
    /// Metrics of the host machine: `system`.
    Host,
    /// Alarm metrics: `alarm`.
    Alarms,
    /// Audit metrics: `audit`.
    Audit,
    /// Configuration metrics: `config`.
    Config,
    /// Metrics of the metric store itself: `metrics-store`.
    MetricStore,
    /// WebSocket metrics: `websocket`.
    WebSocket,
    /// Telemetry export metrics: `telemetry`.
    Telemetry,
}

impl MetricFamily {
    /// All metric families.
    pub const ALL: [Self; 39] = [
        Self::Threads,
        Self::InternalApplication,
        Self::Sessions,
        Self::ByService,
        Self::ByTenant,
        Self::ByServiceRoute,
        Self::ByDeviceInterface,
        Self::ByNetworkInterface,
        Self::Metadata,
        Self::SessionRecovery,
        Self::PeerPaths,
        Self::FailureImpact,
        Self::HaNode,
        Self::Failovers,
        Self::Raft,
        Self::HaLinks,
        Self::Replication,
        Self::SessionSync,
        Self::Vrrp,
        Self::Interfaces,
        Self::Drops,
        Self::Fib,
        Self::Rib,
        Self::RouteUpdates,
        Self::DhcpClient,
        Self::DhcpServer,
        Self::Uplinks,
        Self::Tunnels,
        Self::Tables,
        Self::HostLimits,
        Self::Mdns,
        Self::Dns,
        Self::Host,
        Self::Alarms,
        Self::Audit,
        Self::Config,
        Self::MetricStore,
        Self::WebSocket,
        Self::Telemetry,
    ];

    /// The family's path, title, labels and metrics.
    pub const fn info(self) -> &'static MetricFamilyInfo {
        match self {
            Self::Threads => &forwarding::THREAD_METRICS,
            Self::InternalApplication => &forwarding::SESSION_PROCESSOR_QUEUE_METRICS,
            Self::Sessions => &forwarding::SESSION_METRICS,
            Self::ByService => &forwarding::SESSION_METRICS_BY_SERVICE,
            Self::ByTenant => &forwarding::SESSION_METRICS_BY_TENANT,
            Self::ByServiceRoute => &forwarding::SESSION_METRICS_BY_SERVICE_ROUTE,
            Self::ByDeviceInterface => &forwarding::SESSION_METRICS_BY_DEVICE_INTERFACE,
            Self::ByNetworkInterface => &forwarding::SESSION_METRICS_BY_NETWORK_INTERFACE,
            Self::Metadata => &forwarding::SVR_METADATA_METRICS,
            Self::SessionRecovery => &forwarding::SESSION_RECOVERY_METRICS,
            Self::PeerPaths => &forwarding::PEER_PATH_METRICS,
            Self::FailureImpact => &redundancy::FAILURE_IMPACT_METRICS,
            Self::HaNode => &redundancy::HA_NODE_METRICS,
            Self::Failovers => &redundancy::FAILOVER_METRICS,
            Self::Raft => &redundancy::RAFT_METRICS,
            Self::HaLinks => &redundancy::HA_LINK_METRICS,
            Self::Replication => &redundancy::PEER_REPLICATION_METRICS,
            Self::SessionSync => &redundancy::SESSION_SYNC_METRICS,
            Self::Vrrp => &redundancy::VRRP_METRICS,
            Self::Interfaces => &forwarding::INTERFACE_METRICS,
            Self::Drops => &forwarding::PACKET_DROP_METRICS,
            Self::Fib => &forwarding::FIB_METRICS,
            Self::Rib => &forwarding::RIB_METRICS,
            Self::RouteUpdates => &forwarding::ROUTE_UPDATE_METRICS,
            Self::DhcpClient => &dhcp_client::DHCP_CLIENT_METRICS,
            Self::DhcpServer => &dhcp_server::DHCP_SERVER_METRICS,
            Self::Tunnels => &tunnel::TUNNEL_METRICS,
            Self::Uplinks => &uplink::UPLINK_METRICS,
            Self::Tables => &system::TABLE_USAGE_METRICS,
            Self::HostLimits => &forwarding::PER_HOST_LIMIT_METRICS,
            Self::Mdns => &forwarding::MDNS_RELAY_METRICS,
            Self::Dns => &dns::DNS_METRICS,
            Self::Host => &system::HOST_SYSTEM_METRICS,
            Self::Alarms => &system::ALARM_METRICS,
            Self::Audit => &system::AUDIT_METRICS,
            Self::Config => &system::CONFIG_METRICS,
            Self::MetricStore => &system::METRIC_STORE_METRICS,
            Self::WebSocket => &system::WEBSOCKET_METRICS,
            Self::Telemetry => &system::TELEMETRY_EXPORT_METRICS,
        }
    }

    /// Iterates over the metrics of this family.
    pub fn metrics(self) -> impl Iterator<Item = Metric> {
        let rows = self.info().metrics.iter();
        rows.map(move |info| Metric { family: self, info })
    }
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
        self.info.name.replace('/', " ")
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
