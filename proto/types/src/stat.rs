//! The metric registry: the path, unit and help of every metric.
//!
//! ```text
//! /stats/process/thread/cpu/usage    process-name highway  thread-name SessionProc-00
//!        └── family ──┘ └metric─┘    └────────── labels, each with a value ─────────┘
//! ```
//!
//! Commands, profiles, the store and the manual read these tables. Unregistered metrics are neither shown nor
//! stored.

mod forwarding;
mod redundancy;
mod system;

/// Figures that one look gives, and that the same labels tell apart.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Family {
    /// `process/thread`.
    Threads,
    /// `traffic-eng/internal-application`.
    InternalApplication,
    /// `aggregate-session/node`.
    Sessions,
    /// `aggregate-session/by-service`.
    ByService,
    /// `aggregate-session/by-tenant`.
    ByTenant,
    /// `aggregate-session/by-service-route`.
    ByServiceRoute,
    /// `aggregate-session/by-device-interface`.
    ByDeviceInterface,
    /// `aggregate-session/by-network-interface`.
    ByNetworkInterface,
    /// `metadata`.
    Metadata,
    /// `session-recovery`.
    SessionRecovery,
    /// `bfd/by-peer-path`.
    PeerPaths,
    /// `ha/what-if`.
    WhatIf,
    /// `ha/node`.
    Pair,
    /// `ha/failover`.
    Failovers,
    /// `ha/raft`.
    Raft,
    /// `ha/link`.
    Links,
    /// `session-sync`.
    SessionSync,
    /// `vrrp`.
    Vrrp,
    /// `interface`.
    Interfaces,
    /// `packet-processing`.
    Drops,
    /// `fib`.
    Fib,
    /// `rib`.
    Rib,
    /// `routing/route-updates`.
    RouteUpdates,
    /// `platform/table`.
    Tables,
    /// `system`.
    Host,
    /// `alarm`.
    Alarms,
    /// `audit`.
    Audit,
    /// `config`.
    Config,
    /// `metrics-store`.
    Store,
    /// `websocket`.
    WebSocket,
    /// `telemetry`.
    Telemetry,
}

impl Family {
    /// All there are.
    pub const ALL: [Self; 31] = [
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
        Self::WhatIf,
        Self::Pair,
        Self::Failovers,
        Self::Raft,
        Self::Links,
        Self::SessionSync,
        Self::Vrrp,
        Self::Interfaces,
        Self::Drops,
        Self::Fib,
        Self::Rib,
        Self::RouteUpdates,
        Self::Tables,
        Self::Host,
        Self::Alarms,
        Self::Audit,
        Self::Config,
        Self::Store,
        Self::WebSocket,
        Self::Telemetry,
    ];

    /// What the registry says of it.
    pub const fn table(self) -> &'static Table {
        match self {
            Self::Threads => &forwarding::THREADS,
            Self::InternalApplication => &forwarding::INTERNAL_APPLICATION,
            Self::Sessions => &forwarding::SESSIONS,
            Self::ByService => &forwarding::BY_SERVICE,
            Self::ByTenant => &forwarding::BY_TENANT,
            Self::ByServiceRoute => &forwarding::BY_SERVICE_ROUTE,
            Self::ByDeviceInterface => &forwarding::BY_DEVICE_INTERFACE,
            Self::ByNetworkInterface => &forwarding::BY_NETWORK_INTERFACE,
            Self::Metadata => &forwarding::METADATA,
            Self::SessionRecovery => &forwarding::SESSION_RECOVERY,
            Self::PeerPaths => &forwarding::PEER_PATHS,
            Self::WhatIf => &redundancy::WHAT_IF,
            Self::Pair => &redundancy::PAIR,
            Self::Failovers => &redundancy::FAILOVERS,
            Self::Raft => &redundancy::RAFT,
            Self::Links => &redundancy::LINKS,
            Self::SessionSync => &redundancy::SESSION_SYNC,
            Self::Vrrp => &redundancy::VRRP,
            Self::Interfaces => &forwarding::INTERFACES,
            Self::Drops => &forwarding::DROPS,
            Self::Fib => &forwarding::FIB,
            Self::Rib => &forwarding::RIB,
            Self::RouteUpdates => &forwarding::ROUTE_UPDATES,
            Self::Tables => &system::TABLES,
            Self::Host => &system::HOST,
            Self::Alarms => &system::ALARMS,
            Self::Audit => &system::AUDIT,
            Self::Config => &system::CONFIG,
            Self::Store => &system::STORE,
            Self::WebSocket => &system::WEBSOCKET,
            Self::Telemetry => &system::TELEMETRY,
        }
    }

    /// Its metrics.
    pub fn metrics(self) -> impl Iterator<Item = Metric> {
        let rows = self.table().rows.iter();
        rows.map(move |row| Metric { family: self, row })
    }
}

/// A family's page in the registry.
#[derive(Debug)]
pub struct Table {
    /// What stands between `/stats/` and the names of its metrics.
    pub path: &'static str,
    /// What stands above its figures.
    pub title: &'static str,
    /// What tells the series of one metric apart.
    pub labels: &'static [&'static str],
    rows: &'static [Row],
}

/// A metric's line in it.
#[derive(Debug, Eq, PartialEq)]
pub struct Row {
    /// The end of its path.
    pub name: &'static str,
    /// How it behaves.
    pub kind: Kind,
    /// Of its values.
    pub unit: &'static str,
    /// One line for people.
    pub help: &'static str,
    /// It has a history only where a profile names it: each service has a series of it, and there may be thousands.
    pub is_detail: bool,
}

const fn gauge(name: &'static str, unit: &'static str, help: &'static str) -> Row {
    Row {
        name,
        kind: Kind::Gauge,
        unit,
        help,
        is_detail: false,
    }
}

const fn counter(name: &'static str, unit: &'static str, help: &'static str) -> Row {
    Row {
        kind: Kind::Counter,
        ..gauge(name, unit, help)
    }
}

const fn detail(name: &'static str, unit: &'static str, help: &'static str) -> Row {
    Row {
        is_detail: true,
        ..gauge(name, unit, help)
    }
}

/// How a metric behaves over time.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Kind {
    /// It goes up and down.
    Gauge,
    /// It only grows, from 0 at each start of the node.
    Counter,
}

impl Kind {
    /// The word that operators read.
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
    /// Whose it is.
    pub family: Family,
    /// What is said of it.
    pub row: &'static Row,
}

impl Metric {
    /// Every one.
    pub fn all() -> impl Iterator<Item = Self> {
        Family::ALL.into_iter().flat_map(Family::metrics)
    }

    /// The one with this path, with or without `/stats/` in front.
    pub fn find(id: &str) -> Option<Self> {
        let id = id.strip_prefix("/stats/").unwrap_or(id);
        Self::all().find(|metric| {
            let name = id.strip_prefix(metric.family.table().path);
            name.and_then(|name| name.strip_prefix('/')) == Some(metric.row.name)
        })
    }

    /// `/stats/process/thread/cpu/usage`.
    pub fn id(self) -> String {
        format!("/stats/{}/{}", self.family.table().path, self.row.name)
    }

    /// `cpu usage`: its name in a table of its family.
    pub fn words(self) -> String {
        self.row.name.replace('/', " ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_metric_has_a_path_of_its_own_a_unit_and_a_sentence() {
        for metric in Metric::all() {
            let id = metric.id();
            let is_plain = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'/');
            assert!(id.bytes().all(is_plain), "{id}");
            assert_eq!(Metric::find(&id), Some(metric), "{id}");
            assert!(
                !metric.row.unit.is_empty() && metric.row.help.ends_with('.'),
                "{id}"
            );
        }
    }

    #[test]
    fn a_path_is_known_without_its_beginning_and_not_by_a_part() {
        assert!(Metric::find("process/thread/queue/depth").is_some());
        assert!(Metric::find("/stats/process/thread/queue").is_none());
        assert!(Metric::find("/stats/process/thread/cpu/depth").is_none());
    }
}
