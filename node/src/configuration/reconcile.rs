//! Applies the control group's committed state to this node: configurations, epochs and NAT port blocks.
//!
//! [`features::sessions`] does the same for the state group.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use config::valid::UplinkLeases;
use context::identity::NodeIdentity;
use context::roles::GroupRoles;
use context::running::{RunningConfig, previous_config};
use features::uplinks::Uplinks;
use forwarding::ReconfigureError;
use plan::Operational;
use plan::firewall::FetchedAddresses;
use plan::incremental::IncrementalCompiler;
use raft::ControlGroupHandle;
use raft_state::port_block::{PREASSIGNED_BLOCKS, preassigned_blocks, ungranted_blocks};
use raft_state::{ClusterGeneration, ControlState};
use runtime::actor::{Actor, Event};
use runtime::{Clock, Shutdown, watch};
use types::{Giid, Instant, NodeId, Revision};

use super::cache::ConfigCache;
use super::deadline::ConfirmationDeadline;
use super::running;

/// Polling interval while this node catches up with the control group. Catching up may finish without a state change,
/// so there is no event to wait for.
const CATCH_UP_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Delay before retrying a configuration that failed to apply, since a missing device may still appear.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Schedules are sampled, because the wall clock can jump.
const SCHEDULE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

struct ApplyFailure {
    revision: Revision,
    why: String,
    retry_at: Instant,
}

/// The actor that applies the control group's state to this node, and publishes the running configuration.
pub(crate) struct Reconciler {
    pub(crate) compiler: IncrementalCompiler,
    pub(crate) site: NodeIdentity,
    pub(crate) committed_control_state: watch::Receiver<ControlState>,
    pub(crate) clock: Clock,
    pub(crate) control_raft_group: ControlGroupHandle,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) roles: GroupRoles,
    pub(crate) running: watch::Sender<RunningConfig>,
    pub(crate) dhcp_leases: watch::Receiver<dhcp::ClientLeases>,
    pub(crate) uplinks: Uplinks,
    pub(crate) uplink_leases: watch::Receiver<UplinkLeases>,
    pub(crate) tunnel_addresses: watch::Receiver<BTreeMap<Giid, Vec<IpAddr>>>,
    pub(crate) fetched_addresses: watch::Receiver<FetchedAddresses>,
    pub(crate) cache: ConfigCache,
    pub(crate) shutdown: Shutdown,
    pub(crate) progress: ReconcilerState,
}

#[derive(Default)]
pub(crate) struct ReconcilerState {
    /// The nodes that share the preassigned NAT port blocks.
    nat_block_nodes: Vec<NodeId>,
    /// The cluster generation in which this node's dynamically granted NAT port blocks were last checked.
    grants_generation: Option<ClusterGeneration>,
    apply_failure: Option<ApplyFailure>,
    confirmation_deadline: Option<ConfirmationDeadline>,
    has_caught_up: bool,
    has_group_stopped: bool,
    wake_at: Option<Instant>,
}

pub(crate) enum ReconcilerEvent {
    /// The committed state, an uplink's lease or a fetched address-set has changed.
    Changed,
    GroupStopped,
}

impl Actor for Reconciler {
    type Message = ReconcilerEvent;

    async fn receive(&mut self) -> Option<ReconcilerEvent> {
        // Cancel safe: all branches only wait.
        tokio::select! {
            changed = self.committed_control_state.changed(), if !self.progress.has_group_stopped => {
                Some(changed.map_or(ReconcilerEvent::GroupStopped, |()| ReconcilerEvent::Changed))
            }
            Ok(()) = self.dhcp_leases.changed() => Some(ReconcilerEvent::Changed),
            Ok(()) = self.uplink_leases.changed() => Some(ReconcilerEvent::Changed),
            Ok(()) = self.tunnel_addresses.changed() => Some(ReconcilerEvent::Changed),
            Ok(()) = self.fetched_addresses.changed() => Some(ReconcilerEvent::Changed),
            else => std::future::pending().await,
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.progress.wake_at
    }

    async fn handle(&mut self, event: Event<ReconcilerEvent>, now: Instant) {
        if matches!(event, Event::Message(ReconcilerEvent::GroupStopped)) {
            // Forwarding needs no quorum, so the last committed state and its confirmation deadline still apply.
            self.progress.has_group_stopped = true;
            if !self.shutdown.is_requested() {
                tracing::error!(
                    group = "control",
                    "Raft group stopped on this node; forwarding continues"
                );
            }
            return;
        }
        // Read the cluster generation before the state, so that a newer generation is handled at the next event.
        let cluster_generation = self
            .control_raft_group
            .cluster_generation()
            .cluster_generation;
        if !self.progress.has_group_stopped {
            self.progress.has_caught_up = self.control_raft_group.has_caught_up();
        }
        let (state, has_caught_up) = (
            self.committed_control_state.get_and_mark_seen(),
            self.progress.has_caught_up,
        );
        let resume = || ConfirmationDeadline::resume(&state, self.clock.unix_millis(), now);
        let confirmation = &mut self.progress.confirmation_deadline;
        let ends_at = confirmation.get_or_insert_with(resume).update(&state, now);
        let ends_at = ends_at.filter(|_| previous_config(&state).is_some());
        let is_overdue = ends_at.is_some_and(|at| at <= now);
        self.reconcile(&state, cluster_generation, has_caught_up, is_overdue)
            .await;
        let (now, progress) = (self.clock.now(), &self.progress);
        let deadlines = [
            (!has_caught_up && !progress.has_group_stopped).then_some(now + CATCH_UP_POLL_INTERVAL),
            progress.apply_failure.as_ref().map(|it| it.retry_at),
            self.leases_or_address_sets_changed()
                .then_some(now + RETRY_INTERVAL),
            ends_at.filter(|_| !is_overdue),
            (!self
                .running
                .get()
                .valid
                .authority()
                .firewall
                .schedules
                .is_empty())
            .then(|| self.clock.next_tick(SCHEDULE_CHECK_INTERVAL)),
        ];
        self.progress.wake_at = deadlines.into_iter().flatten().min();
    }
}

impl Reconciler {
    async fn reconcile(
        &mut self,
        state: &Arc<ControlState>,
        cluster_generation: Option<ClusterGeneration>,
        has_caught_up: bool,
        is_overdue: bool,
    ) {
        for role in self.roles.iter() {
            role.vrrp_handle
                .set_expected_peer(self.site.peer().map(|peer| peer.id));
            role.vrrp_handle
                .set_cluster_version(state.cluster_version());
        }
        self.data_plane
            .replication()
            .set_cluster_version(state.cluster_version());
        self.roles.send_epochs_to_heartbeat_threads(state);
        self.apply_committed(state, has_caught_up, is_overdue).await;
        self.apply_leases_and_address_sets().await;
        let running = self.running.cloned();
        let nodes = self.site.node_ids();
        if nodes != self.progress.nat_block_nodes {
            apply_preassigned_nat_port_blocks(&self.data_plane, &nodes, &self.site, &running);
            self.progress.nat_block_nodes = nodes;
        }
        let is_new = has_caught_up && cluster_generation != self.progress.grants_generation;
        for address in source_nat_addresses(&running, &self.site) {
            let granted = state.granted_port_blocks(self.site.id, address);
            self.data_plane
                .nat_ports()
                .grant_port_blocks(address, &granted);
            if is_new {
                // Blocks granted in a discarded cluster generation may belong to the peer. Existing sessions that use
                // them continue.
                let revoked = ungranted_blocks(&granted);
                self.data_plane
                    .nat_ports()
                    .revoke_port_blocks(address, &revoked);
            }
        }
        if is_new {
            self.progress.grants_generation = cluster_generation;
        }
    }

    /// Applies the committed configuration if it differs from the running one. On failure, records the reason and the
    /// retry time.
    async fn apply_committed(
        &mut self,
        state: &Arc<ControlState>,
        has_caught_up: bool,
        is_overdue: bool,
    ) {
        let is_replaced = if is_overdue {
            self.running
                .get()
                .must_revert_unconfirmed_commit(state, has_caught_up)
        } else {
            self.running.get().is_replaced_by(state, has_caught_up)
        };
        if !is_replaced {
            self.progress.apply_failure = None;
            return;
        }
        let (revision, now) = (state.revision(), self.clock.now());
        let failure = &mut self.progress.apply_failure;
        let before = failure.take_if(|it| it.revision != revision || it.retry_at <= now);
        if failure.is_some() {
            return;
        }
        let (state, cache) = (Arc::clone(state), self.cache.clone());
        let load = move || running::load_config(&state, is_overdue, &cache);
        let outcome = match runtime::blocking::run_memory_intensive(load).await {
            Some(Some(Ok(next))) => {
                // A retry must not end a PPPoE session again.
                if before.as_ref().is_none_or(|it| it.revision != revision) {
                    self.uplinks.announce(next.valid.committed()).await;
                }
                self.apply_config(next).await
            }
            Some(Some(Err(error))) => Err(error.into()),
            Some(None) => return,
            None => Err(anyhow::anyhow!("loading the configuration panicked")),
        };
        if let Err(error) = outcome {
            self.roles
                .notify_before_interface_change(self.running.get().valid.committed(), &self.site);
            let why = format!("{error:#}");
            if before.is_none_or(|before| before.why != why) {
                tracing::error!(%why, %revision, "cannot apply the commit; this node keeps the old configuration");
            }
            let retry_at = self.clock.now() + RETRY_INTERVAL;
            self.progress.apply_failure = Some(ApplyFailure {
                revision,
                why,
                retry_at,
            });
        }
    }

    fn current_leases(&self) -> UplinkLeases {
        UplinkLeases {
            dhcp: self.dhcp_leases.cloned(),
            tunnel_addresses: self.tunnel_addresses.cloned(),
            ..self.uplink_leases.cloned()
        }
    }

    /// The fetched addresses, and the rules of `config` that are now outside their schedule.
    fn current_rule_inputs(&self, config: &RunningConfig) -> FetchedAddresses {
        plan::schedules::at_time(
            &self.fetched_addresses.get(),
            &config.valid.authority().firewall,
            self.clock.unix_millis(),
        )
    }

    fn leases_or_address_sets_changed(&self) -> bool {
        let running = self.running.get();
        self.current_leases() != running.leases
            || !plan::fetched::are_same(
                &self.current_rule_inputs(&running),
                &running.fetched_addresses,
            )
    }

    /// Applies the running revision again if a lease or a fetched address-set has changed, or a schedule starts or ends.
    async fn apply_leases_and_address_sets(&mut self) {
        let running = self.running.cloned();
        if self.leases_or_address_sets_changed()
            && let Err(error) = self.apply_config(running).await
        {
            tracing::error!(error = %format!("{error:#}"), "cannot apply a lease or an address-set; retrying");
        }
    }

    async fn apply_config(&mut self, mut next: RunningConfig) -> anyhow::Result<()> {
        let leases = self.current_leases();
        if leases != next.leases {
            let committed = Arc::clone(next.valid.committed());
            next.valid = Arc::new(Operational::new(committed, &self.site.router, &leases));
            next.leases = leases;
        }
        next.fetched_addresses = Arc::new(self.current_rule_inputs(&next));
        let revision = next.revision;
        let (plan, unresolved) = self
            .compiler
            .compile(&next.valid, &next.fetched_addresses)?;
        for route in unresolved {
            tracing::warn!(reason = %route.reason, prefix = %route.route.prefix, "static route");
        }
        self.roles
            .notify_before_interface_change(next.valid.committed(), &self.site);
        match Box::pin(self.data_plane.config().apply(plan)).await {
            Ok(()) => {}
            Err(error @ ReconfigureError::Workers { .. }) => {
                let error = format!("{:#}", anyhow::Error::from(error));
                tracing::error!(%error, %revision, "cannot change the number of session processors; the next commit retries");
            }
            Err(
                error @ (ReconfigureError::OutOfService { .. }
                | ReconfigureError::Start(_)
                | ReconfigureError::Stopped(_)),
            ) => return Err(error.into()),
        }
        let nodes = &self.progress.nat_block_nodes;
        apply_preassigned_nat_port_blocks(&self.data_plane, nodes, &self.site, &next);
        tracing::info!(%revision, unconfirmed = next.locally_rolled_back_revision.map(|it| it.0), "configuration applied");
        self.running.send(next);
        Ok(())
    }
}

pub(crate) fn source_nat_addresses(
    running: &RunningConfig,
    site: &NodeIdentity,
) -> BTreeSet<IpAddr> {
    let Ok((router, node)) = site.find_router_and_node(&running.valid) else {
        return BTreeSet::new();
    };
    plan::network_interfaces(node)
        .filter(|interface| interface.source_nat)
        .flat_map(|interface| &interface.addresses)
        .map(|address| address.interface.ip)
        .chain(plan::nat::dynamic_nat_pool_addresses(router))
        .collect()
}

/// Gives the data plane this node's share of the preassigned NAT port blocks, and revokes the peer's share. A node has
/// all blocks only while it is alone. Existing sessions in revoked blocks continue.
pub(crate) fn apply_preassigned_nat_port_blocks(
    data_plane: &forwarding::Handle,
    nodes: &[NodeId],
    site: &NodeIdentity,
    running: &RunningConfig,
) {
    let ours = preassigned_blocks(site.id, nodes);
    let theirs: Vec<u16> = (0..PREASSIGNED_BLOCKS)
        .filter(|block| !ours.contains(block))
        .collect();
    for address in source_nat_addresses(running, site) {
        // Grant before revoking: an address without blocks would request more from the cluster.
        data_plane.nat_ports().grant_port_blocks(address, &ours);
        data_plane.nat_ports().revoke_port_blocks(address, &theirs);
    }
}
