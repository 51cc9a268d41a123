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
mod faults;
mod file;
mod metrics;
mod plan;
mod records;
mod replication;
mod reports;
mod requests;
mod status;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use config::Valid;
use config::valid::UplinkLeases;
use context::faults::FaultCheck;
use context::{Feature, NodeContext, ObjectState, Setup};
use prost::Message as _;
use proto::ops::Stat;
use runtime::mailbox::mailbox;
use runtime::{MailboxSender, watch};
use tokio::sync::oneshot;
use types::stat::MetricFamily;
use types::{Giid, Instant};

use self::actor::{Command, UplinksActor};
use self::records::Records;
use self::reports::UplinkStatus;
pub use self::status::local_uplinks;
use crate::routing::RoutingSnapshot;
use crate::traffic::TrafficSummary;

/// The capacity of the actor's command queue. Senders wait while it is full.
const COMMAND_QUEUE_CAPACITY: usize = 8;

/// The longest wait for the uplink clients before a configuration is applied.
const UPLINK_NOTICE_TIMEOUT: Duration = Duration::from_secs(1);
/// The time that a session processor gets to send the last frames of a removed uplink client.
const LAST_FRAMES_SEND_TIME: Duration = Duration::from_millis(50);

/// A configuration that is about to be applied.
struct UpcomingConfig {
    config: Arc<Valid>,
    /// Takes the reply: whether a client has ended its session or lease, because `config` removes it.
    has_sent_frames: oneshot::Sender<bool>,
}

/// When a delegated prefix stops being preferred and valid.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct PrefixLifetimes {
    pub(crate) preferred_until: Instant,
    pub valid_until: Instant,
}

/// The snapshots that the uplinks actor publishes.
#[derive(Clone, Default)]
struct Snapshots {
    records: watch::Sender<Records>,
    leases: watch::Sender<UplinkLeases>,
    lifetimes: watch::Sender<BTreeMap<Giid, PrefixLifetimes>>,
    /// A standby has the active node's last report.
    statuses: watch::Sender<BTreeMap<Giid, UplinkStatus>>,
    pppoe_round_trips: watch::Sender<BTreeMap<Giid, Duration>>,
}

/// Reads the state of the PPPoE and IPv6 uplinks, and sends commands to their actor.
#[derive(Clone)]
pub struct Uplinks {
    node: NodeContext,
    routing: watch::Receiver<RoutingSnapshot>,
    dhcp: dhcp::Handle,
    traffic: watch::Receiver<TrafficSummary>,
    snapshots: Snapshots,
    upcoming_configs: MailboxSender<UpcomingConfig>,
    file_error: watch::Receiver<Option<String>>,
    commands: MailboxSender<Command>,
}

impl Uplinks {
    /// Reads the stored state, and starts the actors. The leases already hold the stored ones at the return.
    pub(crate) fn start(
        setup: &mut Setup<'_>,
        routing: watch::Receiver<RoutingSnapshot>,
        dhcp: dhcp::Handle,
        traffic: watch::Receiver<TrafficSummary>,
    ) -> Self {
        let (node, snapshots) = (setup.node.clone(), Snapshots::default());
        let file = file::open(&node, snapshots.records.subscribe());
        let (commands, command_queue) = mailbox(COMMAND_QUEUE_CAPACITY);
        let (upcoming_configs, config_queue) = mailbox(1);
        let actor = UplinksActor::new(
            node.clone(),
            routing.clone(),
            file.stored().cloned(),
            snapshots.clone(),
            command_queue,
            config_queue,
        );
        let uplinks = Self {
            node,
            routing,
            dhcp,
            traffic,
            snapshots,
            upcoming_configs,
            file_error: file.error(),
            commands,
        };
        setup.spawn("uplinks", actor);
        setup.spawn("uplink file", file);
        setup.replicate(uplinks.clone());
        setup
            .peer_handlers
            .answer(status::SHOW_UPLINKS, &uplinks, |it, ()| {
                status::local_uplinks_reply(it).encode_to_vec()
            });
        uplinks
    }

    pub fn watch_leases(&self) -> watch::Receiver<UplinkLeases> {
        self.snapshots.leases.subscribe()
    }

    /// Lets the clients that `config` removes tell their providers.
    pub async fn announce(&self, config: &Arc<Valid>) {
        let (has_sent_frames, reply) = oneshot::channel();
        let upcoming = UpcomingConfig {
            config: Arc::clone(config),
            has_sent_frames,
        };
        if self.upcoming_configs.try_send(upcoming).is_ok()
            && let Ok(Ok(true)) = tokio::time::timeout(UPLINK_NOTICE_TIMEOUT, reply).await
        {
            tokio::time::sleep(LAST_FRAMES_SEND_TIME).await;
        }
    }

    /// The lifetimes of each uplink's delegated prefix.
    pub(crate) fn watch_prefix_lifetimes(
        &self,
    ) -> watch::Receiver<BTreeMap<Giid, PrefixLifetimes>> {
        self.snapshots.lifetimes.subscribe()
    }

    /// The round-trip time of the last LCP echo on `interface`, if this node runs its PPPoE client.
    pub(crate) fn pppoe_round_trip(&self, interface: Giid) -> Option<Duration> {
        self.snapshots
            .pppoe_round_trips
            .get()
            .get(&interface)
            .copied()
    }

    /// Ends the PPPoE session of `interface` and dials again, or else renews its IPv6 lease. Returns false if this
    /// node runs no such client.
    pub async fn reconnect(&self, interface: Giid) -> bool {
        let (reply, is_running) = oneshot::channel();
        let sent = self
            .commands
            .send(Command::Reconnect(interface, reply))
            .await;
        sent.is_ok() && is_running.await.unwrap_or(false)
    }
}

impl Feature for Uplinks {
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
