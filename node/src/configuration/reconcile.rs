//! Applies the control group's committed state to this node: configurations, epochs and NAT port blocks.
//!
//! [`crate::replication::install`] does the same for the state group.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use forwarding::ReconfigureError;
use raft::Control;
use raft_state::port_block::{PREASSIGNED, not_granted, preassigned};
use raft_state::{ControlLineage, ControlState};
use runtime::{Clock, Shutdown};
use tokio::sync::watch;
use types::{Instant, NodeId, Revision};

use super::cache::ConfigCache;
use super::deadline::{Deadline, previous};
use super::running;
use super::running::Running;
use crate::plan;
use crate::plan::firewall::Fetched;
use crate::plan::forwarding::Process;
use crate::plan::redundancy::Grouping;
use crate::process::site::Site;
use crate::roles::Roles;

/// Between two looks whether this node has become a member of what it is joining: that may come without a change
/// of what is agreed on, which is all that can be waited for.
const JOINING: Duration = Duration::from_millis(100);

/// Between two attempts at a configuration that does not suit this machine: a device may still come.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Why a configuration is not in force here.
pub(crate) struct Refused {
    revision: Revision,
    why: String,
    /// When it is tried again.
    until: Instant,
}

/// Packets never wait for a quorum, so a node outlives its Raft groups: it goes on with what it has,
/// and readiness says why it is not ready.
pub(crate) async fn outlive(group: &str, shutdown: &mut Shutdown) {
    if !shutdown.is_requested() {
        tracing::error!(
            group,
            "Raft group stopped on this node; forwarding continues"
        );
    }
    shutdown.requested().await;
}

/// Applies the control group's state to this node.
pub(crate) struct Reconciler {
    pub(crate) process: Process,
    pub(crate) grouping: Grouping,
    pub(crate) site: Site,
    /// Among whom the blocks of ports that need no grant are shared; none before the first look.
    pub(crate) nodes: Vec<NodeId>,
    /// In which lineage of the control group the others were granted; `None` before the first look.
    pub(crate) granted_in: Option<ControlLineage>,
    pub(crate) clock: Clock,
    pub(crate) control: Control,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) roles: Roles,
    pub(crate) running: watch::Sender<Running>,
    pub(crate) leases: watch::Receiver<dhcp::Leases>,
    pub(crate) fetched: watch::Receiver<Arc<Fetched>>,
    pub(crate) refused: Option<Refused>,
    pub(crate) cache: ConfigCache,
    pub(crate) shutdown: Shutdown,
}

impl Reconciler {
    /// Applies every agreed change until the node stops.
    pub(crate) async fn run(mut self) {
        let mut agreed = self.control.watch();
        let mut deadline = Deadline::resume(
            &self.control.state(),
            self.clock.unix_millis(),
            self.clock.now(),
        );
        loop {
            // Before the state: what is known of a later lineage is looked at again.
            let lineage = self.control.lineage().lineage;
            let has_caught_up = self.control.has_caught_up();
            let state = Arc::clone(&agreed.borrow_and_update());
            let now = self.clock.now();
            let ends_at = deadline
                .follow(&state, now)
                .filter(|_| previous(&state).is_some());
            let is_overdue = ends_at.is_some_and(|at| at <= now);
            self.follow(&state, lineage, has_caught_up, is_overdue)
                .await;
            let joining = (!has_caught_up).then(|| self.clock.now() + JOINING);
            let refused = self.refused.as_ref().map(|refused| refused.until);
            let unapplied = self
                .has_new_inputs()
                .then(|| self.clock.now() + RETRY_INTERVAL);
            let again = [joining, refused, unapplied, ends_at.filter(|_| !is_overdue)]
                .into_iter()
                .flatten()
                .min();
            // Cancel safe: all four only wait.
            let changed = tokio::select! {
                changed = agreed.changed() => changed,
                Ok(()) = self.leases.changed() => Ok(()),
                Ok(()) = self.fetched.changed() => Ok(()),
                () = self.clock.wait_until(again) => Ok(()),
            };
            if changed.is_err() {
                // The deadline also applies after the control group has stopped.
                if ends_at.is_some() {
                    tokio::select! {
                        () = self.shutdown.requested() => return,
                        () = self.clock.wait_until(ends_at) => {}
                    }
                    self.refused = None;
                    self.take_over(&state, has_caught_up, true).await;
                }
                return outlive("control", &mut self.shutdown).await;
            }
        }
    }

    async fn follow(
        &mut self,
        state: &Arc<ControlState>,
        lineage: Option<ControlLineage>,
        has_caught_up: bool,
        is_overdue: bool,
    ) {
        for role in self.roles.iter() {
            role.redundancy
                .expect_peer(self.site.peer().map(|peer| peer.id));
        }
        self.roles.follow_epochs(state);
        self.take_over(state, has_caught_up, is_overdue).await;
        self.apply_inputs().await;
        let running = self.running.borrow().clone();
        let nodes = self.site.nodes();
        if nodes != self.nodes {
            share_reserve(&self.data_plane, &nodes, &self.site, &running);
            self.nodes = nodes;
        }
        let is_new = has_caught_up && lineage != self.granted_in;
        for address in translated_addresses(&running, &self.site) {
            let granted = state.granted(self.process.node, address);
            self.data_plane.nat_ports().grant(address, &granted);
            if is_new {
                // What was granted in a lineage that gave way may be the other node's. Sessions that use it go on.
                self.data_plane
                    .nat_ports()
                    .revoke(address, &not_granted(&granted));
            }
        }
        if is_new {
            self.granted_in = lineage;
        }
    }

    /// Puts in force what is agreed on, or remembers why not and when to try again.
    async fn take_over(
        &mut self,
        state: &Arc<ControlState>,
        has_caught_up: bool,
        is_overdue: bool,
    ) {
        let is_replaced = if is_overdue {
            self.running.borrow().must_revert(state, has_caught_up)
        } else {
            self.running.borrow().is_replaced_by(state, has_caught_up)
        };
        if !is_replaced {
            self.refused = None;
            return;
        }
        let (revision, now) = (state.revision(), self.clock.now());
        let before = self
            .refused
            .take_if(|before| before.revision != revision || before.until <= now);
        if self.refused.is_some() {
            return;
        }
        let (state, cache) = (Arc::clone(state), self.cache.clone());
        let loading =
            tokio::task::spawn_blocking(move || running::load(&state, is_overdue, &cache));
        let outcome = match loading.await {
            Ok(Some(Ok(next))) => self.apply(next).await,
            Ok(Some(Err(error))) => Err(error.into()),
            Ok(None) => return,
            Err(error) => Err(error.into()),
        };
        if let Err(error) = outcome {
            self.roles
                .expect_interfaces(&self.running.borrow().valid, &self.site);
            let why = format!("{error:#}");
            if before.is_none_or(|before| before.why != why) {
                tracing::error!(%why, %revision, "cannot apply the commit; this node keeps the old configuration");
            }
            let until = self.clock.now() + RETRY_INTERVAL;
            self.refused = Some(Refused {
                revision,
                why,
                until,
            });
        }
    }

    fn has_new_inputs(&self) -> bool {
        let fetched = Arc::clone(&self.fetched.borrow());
        let running = self.running.borrow();
        *self.leases.borrow() != running.leases || !Arc::ptr_eq(&fetched, &running.fetched)
    }

    /// Applies the running revision again if a DHCP client's lease or a fetched address-set has changed.
    async fn apply_inputs(&self) {
        let running = self.running.borrow().clone();
        if self.has_new_inputs()
            && let Err(error) = self.apply(running).await
        {
            tracing::error!(error = %format!("{error:#}"), "cannot apply a DHCP lease or an address-set; retrying");
        }
    }

    async fn apply(&self, mut next: Running) -> anyhow::Result<()> {
        next.leases.clone_from(&self.leases.borrow());
        next.fetched = Arc::clone(&self.fetched.borrow());
        next.valid = if next.leases.is_empty() {
            Arc::clone(&next.committed)
        } else {
            Arc::new(next.committed.with_leases(&self.site.router, &next.leases))
        };
        let revision = next.revision;
        let (router, node) = plan::locate(&next.valid, &self.site.router, &self.site.node)?;
        let (plan, unresolved) = plan::forwarding::compile(
            (self.process, &self.grouping.updated(router, node)),
            (next.valid.authority(), &next.fetched),
            router,
            node,
        );
        for route in unresolved {
            tracing::warn!(reason = %route.reason, prefix = %route.route.prefix, "static route");
        }
        self.roles.expect_interfaces(&next.valid, &self.site);
        match self.data_plane.config().apply(plan).await {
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
        share_reserve(&self.data_plane, &self.nodes, &self.site, &next);
        tracing::info!(%revision, unconfirmed = next.reverted.map(|it| it.0), "configuration applied");
        self.running.send_replace(next);
        Ok(())
    }
}

/// Every address that this node translates sessions to.
pub(crate) fn translated_addresses(running: &Running, site: &Site) -> BTreeSet<IpAddr> {
    let Ok((router, node)) = plan::locate(&running.valid, &site.router, &site.node) else {
        return BTreeSet::new();
    };
    let interfaces = node
        .device_interfaces
        .iter()
        .flat_map(|device| &device.network_interfaces);
    interfaces
        .filter(|interface| interface.source_nat)
        .flat_map(|interface| &interface.addresses)
        .map(|address| address.interface.ip)
        .chain(plan::nat::dynamic_addresses(router))
        .collect()
}

/// Gives the data plane the blocks that need no grant, as `nodes` share them, and takes those from it that
/// are the other node's: a node has all of them only while it is alone. Sessions that use them go on.
pub(crate) fn share_reserve(
    data_plane: &forwarding::Handle,
    nodes: &[NodeId],
    site: &Site,
    running: &Running,
) {
    let ours = preassigned(site.id, nodes);
    let theirs: Vec<u16> = (0..PREASSIGNED)
        .filter(|block| !ours.contains(block))
        .collect();
    for address in translated_addresses(running, site) {
        // In this order: an address without any would ask the cluster for more.
        data_plane.nat_ports().grant(address, &ours);
        data_plane.nat_ports().revoke(address, &theirs);
    }
}
