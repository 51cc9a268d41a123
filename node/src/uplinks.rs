//! Runs the PPPoE and IPv6 clients on the active node, and keeps their state on both nodes.
//!
//! ```text
//! punt path ◄──► clients ──checkpoints──► records ─┬─► leases ──► reconciler
//!                   ▲                       ▲      ├─► status
//!                  plan                     │      └─► file
//!                                  replication ◄──► peer
//! ```
//!
//! `docs/design/uplinks.md` gives the reasons.

mod actor;
mod clients;
mod dial_hold;
mod file;
mod plan;
mod records;
mod replication;
pub(crate) mod status;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use config::valid::UplinkLeases;
use runtime::mailbox::mailbox;
use runtime::{Clock, MailboxSender, Subsystem, watch};
use tokio::sync::oneshot;
use types::{Giid, Hop, Instant};

use self::actor::{Command, UplinksActor};
use self::records::Records;
use self::status::UplinkStatus;
use crate::configuration::reconcile::UplinkChannels;
use crate::configuration::running::RunningConfig;
use crate::process::site::NodeIdentity;
use crate::roles::GroupRoles;

/// The capacity of the actor's command queue. Senders wait while it is full.
const COMMAND_QUEUE_CAPACITY: usize = 8;

/// When a delegated prefix stops being preferred and valid.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct PrefixLifetimes {
    pub(crate) preferred_until: Instant,
    pub(crate) valid_until: Instant,
}

/// What the uplinks actor reads from the rest of the node.
pub(crate) struct UplinksContext {
    pub(crate) site: NodeIdentity,
    pub(crate) cluster_name: String,
    pub(crate) clock: Clock,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) running: watch::Receiver<RunningConfig>,
    pub(crate) roles: GroupRoles,
    pub(crate) is_gateway_dead: Box<dyn Fn(Hop) -> bool + Send + Sync>,
}

/// The snapshots that the uplinks actor publishes.
#[derive(Clone, Default)]
struct Snapshots {
    records: watch::Sender<Records>,
    leases: watch::Sender<UplinkLeases>,
    lifetimes: watch::Sender<BTreeMap<Giid, PrefixLifetimes>>,
    statuses: watch::Sender<BTreeMap<Giid, UplinkStatus>>,
    pppoe_round_trips: watch::Sender<BTreeMap<Giid, Duration>>,
}

/// Reads the state of the PPPoE and IPv6 uplinks, and sends commands to their actor.
#[derive(Clone)]
pub(crate) struct UplinksHandle {
    clock: Clock,
    snapshots: Snapshots,
    file_error: watch::Receiver<Option<String>>,
    commands: MailboxSender<Command>,
}

impl UplinksHandle {
    /// Reads the stored state, and starts the actors. The returned channels already hold the stored leases.
    pub(crate) fn start(
        ctx: UplinksContext,
        data_directory: &Path,
        subsystem: &mut Subsystem,
    ) -> (Self, UplinkChannels) {
        let (clock, snapshots) = (ctx.clock, Snapshots::default());
        let (writer, stored) =
            file::StateFile::open(data_directory, snapshots.records.subscribe(), clock);
        let (commands, command_queue) = mailbox(COMMAND_QUEUE_CAPACITY);
        let (upcoming_configs, config_queue) = mailbox(1);
        let channels = UplinkChannels {
            leases: snapshots.leases.subscribe(),
            upcoming_configs,
        };
        let handle = Self {
            clock,
            snapshots: snapshots.clone(),
            file_error: writer.watch_error(),
            commands,
        };
        let actor = UplinksActor::new(ctx, stored, snapshots, command_queue, config_queue);
        subsystem.spawn_actor("uplinks", clock, actor);
        subsystem.spawn_actor("uplink file", clock, writer);
        (handle, channels)
    }

    /// The lifetimes of each uplink's delegated prefix.
    pub(crate) fn watch_prefix_lifetimes(
        &self,
    ) -> watch::Receiver<BTreeMap<Giid, PrefixLifetimes>> {
        self.snapshots.lifetimes.subscribe()
    }

    /// The status of each PPPoE or IPv6 uplink of the router. A standby has the active node's last report.
    pub(crate) fn watch_statuses(&self) -> watch::Receiver<BTreeMap<Giid, UplinkStatus>> {
        self.snapshots.statuses.subscribe()
    }

    /// The round-trip time of the last LCP echo on `interface`, if this node runs its PPPoE client.
    pub(crate) fn pppoe_round_trip(&self, interface: Giid) -> Option<Duration> {
        self.snapshots
            .pppoe_round_trips
            .get()
            .get(&interface)
            .copied()
    }

    /// Why the state file cannot be written, if it cannot.
    pub(crate) fn file_error(&self) -> Option<String> {
        self.file_error.cloned()
    }

    /// Ends the PPPoE session of `interface` and dials again, or else renews its IPv6 lease. Returns false if this
    /// node runs no such client.
    pub(crate) async fn reconnect(&self, interface: Giid) -> bool {
        let (reply, is_running) = oneshot::channel();
        let sent = self
            .commands
            .send(Command::Reconnect(interface, reply))
            .await;
        sent.is_ok() && is_running.await.unwrap_or(false)
    }
}
