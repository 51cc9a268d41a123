//! Runs the VPN tunnels on the active node, and keeps them ready on the standby.
//!
//! ```text
//! configuration, role, uplinks ──► desired state ──► one actor per tunnel
//!                                       ▲                   │ status
//!                     peer ◄──────► records ◄───────────────┘
//!                                       └──► routing, faults, `show tunnels`
//! ```
//!
//! `docs/design/tunnels.md` gives the reasons.

mod actor;
mod faults;
mod instance;
mod metrics;
mod records;
mod replication;
mod status;

use std::collections::{BTreeMap, BTreeSet};

use context::faults::FaultCheck;
use context::{Feature, NodeContext, ObjectState, Setup};
use proto::ops::Stat;
use runtime::watch;
use types::Giid;
use types::stat::MetricFamily;

use self::records::Records;

/// The fault of a tunnel whose actor has not reported that it is ready.
const NOT_STARTED: &str = "it has not started yet";

/// Whether this node can run a tunnel.
#[derive(Clone, Debug, Eq, PartialEq)]
struct Readiness {
    implementation: &'static str,
    fault: Option<String>,
}

#[derive(Clone)]
pub struct Tunnels {
    node: NodeContext,
    records: watch::Sender<Records>,
    /// The other node's last records; empty while it is unreachable.
    peer_records: watch::Sender<Records>,
    /// Signals the changes of `records` that a takeover depends on. Counters wait for the next refresh.
    urgent_changes: watch::Sender<()>,
    readiness: watch::Sender<BTreeMap<Giid, Readiness>>,
    down: watch::Sender<BTreeSet<Giid>>,
}

impl Tunnels {
    pub(crate) fn start(setup: &mut Setup<'_>) -> Self {
        let tunnels = Self {
            node: setup.node.clone(),
            records: watch::Sender::default(),
            peer_records: watch::Sender::default(),
            urgent_changes: watch::Sender::default(),
            readiness: watch::Sender::default(),
            down: watch::Sender::default(),
        };
        let shutdown = setup.subsystem.shutdown();
        setup.spawn(
            "tunnels",
            actor::TunnelsActor::new(tunnels.clone(), shutdown),
        );
        setup.replicate(tunnels.clone());
        tunnels
    }

    /// The tunnels that carry nothing, because they are disabled or all their peers have failed.
    pub(crate) fn watch_down_tunnels(&self) -> watch::Receiver<BTreeSet<Giid>> {
        self.down.subscribe()
    }
}

impl Feature for Tunnels {
    fn fault_check(&self) -> Option<FaultCheck> {
        Some(faults::check(self))
    }

    fn states(&self) -> Vec<ObjectState> {
        status::states(self)
    }

    fn stats(&self, family: MetricFamily) -> Option<Vec<Stat>> {
        metrics::stats(self, family)
    }
}
