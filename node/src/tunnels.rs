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
mod instance;
pub(crate) mod records;
mod replication;

use std::collections::{BTreeMap, BTreeSet};

use runtime::{Clock, Subsystem, watch};
use types::Giid;

use self::records::Records;
use crate::configuration::running::RunningConfig;
use crate::process::site::NodeIdentity;
use crate::roles::GroupRoles;

/// The fault of a tunnel whose actor has not reported that it is ready.
pub(crate) const NOT_STARTED: &str = "it has not started yet";

/// What the tunnels actor reads from the rest of the node.
pub(crate) struct TunnelsContext {
    pub(crate) site: NodeIdentity,
    pub(crate) clock: Clock,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) roles: GroupRoles,
    pub(crate) running: watch::Receiver<RunningConfig>,
}

/// Whether this node can run a tunnel.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Readiness {
    pub(crate) implementation: &'static str,
    pub(crate) fault: Option<String>,
}

/// The snapshots of the tunnels actor. They are empty until it starts.
#[derive(Clone, Default)]
pub(crate) struct TunnelsHandle {
    records: watch::Sender<Records>,
    /// The other node's last records; empty while it is unreachable.
    peer_records: watch::Sender<Records>,
    /// Signals the changes of `records` that a takeover depends on. Counters wait for the next refresh.
    urgent_changes: watch::Sender<()>,
    readiness: watch::Sender<BTreeMap<Giid, Readiness>>,
    down: watch::Sender<BTreeSet<Giid>>,
}

impl TunnelsHandle {
    pub(crate) fn start(&self, ctx: TunnelsContext, subsystem: &mut Subsystem) {
        let clock = ctx.clock;
        let actor = actor::TunnelsActor::new(ctx, self.clone(), subsystem.shutdown());
        subsystem.spawn_actor("tunnels", clock, actor);
    }

    /// The tunnels that carry nothing, because they are disabled or all their peers have failed.
    pub(crate) fn watch_down_tunnels(&self) -> watch::Receiver<BTreeSet<Giid>> {
        self.down.subscribe()
    }

    pub(crate) fn watch_readiness(&self) -> watch::Receiver<BTreeMap<Giid, Readiness>> {
        self.readiness.subscribe()
    }

    pub(crate) fn records(&self) -> std::sync::Arc<Records> {
        self.records.get()
    }
}
