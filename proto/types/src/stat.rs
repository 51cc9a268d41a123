//! The registry: every figure that a node has, with its path, unit and meaning (ssr-model 10).
//!
//! ```text
//! /stats/process/thread/cpu/usage    process-name highway  thread-name SessionProc-00
//!        └── family ──┘ └metric─┘    └────────── labels, each with a value ─────────┘
//! ```
//! Commands, profiles, the store and the manual all read these tables. A figure that is not in here is neither shown nor kept.

mod tables;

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
    pub const ALL: [Self; 27] = [
        Self::Threads,
        Self::InternalApplication,
        Self::Sessions,
        Self::ByService,
        Self::ByTenant,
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
            Self::Threads => &tables::THREADS,
            Self::InternalApplication => &tables::INTERNAL_APPLICATION,
            Self::Sessions => &tables::SESSIONS,
            Self::ByService => &tables::BY_SERVICE,
            Self::ByTenant => &tables::BY_TENANT,
            Self::Metadata => &tables::METADATA,
            Self::SessionRecovery => &tables::SESSION_RECOVERY,
            Self::PeerPaths => &tables::PEER_PATHS,
            Self::WhatIf => &tables::WHAT_IF,
            Self::Pair => &tables::PAIR,
            Self::Failovers => &tables::FAILOVERS,
            Self::Raft => &tables::RAFT,
            Self::Links => &tables::LINKS,
            Self::SessionSync => &tables::SESSION_SYNC,
            Self::Vrrp => &tables::VRRP,
            Self::Interfaces => &tables::INTERFACES,
            Self::Drops => &tables::DROPS,
            Self::Fib => &tables::FIB,
            Self::Rib => &tables::RIB,
            Self::Tables => &tables::TABLES,
            Self::Host => &tables::HOST,
            Self::Alarms => &tables::ALARMS,
            Self::Audit => &tables::AUDIT,
            Self::Config => &tables::CONFIG,
            Self::Store => &tables::STORE,
            Self::WebSocket => &tables::WEBSOCKET,
            Self::Telemetry => &tables::TELEMETRY,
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

    /// observability.md O-01.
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
