//! Planned transfer of the active role, on request or at shutdown.
//!
//! This node forwards until the peer is active, so no packet is lost ([`vrrp::VrrpGroupHandle::release_active_role`]).

use std::time::Duration;

use config::valid::{RedundancyGroup, Router};
use ha::placement::OperatorRoleRequest;
use ha::verdict::{Check, CheckFailure, Verdict};
use runtime::Clock;
use types::{EpochGate, GroupId, Instant, Name, NodeId, PeerState, SwitchoverReason};
use vrrp::{GroupState, GroupStatus, Handover, PeerStatus};

/// How long to wait for the peer to take the active role, which needs one round trip.
pub const SWITCHOVER_TIMEOUT: Duration = Duration::from_secs(3);

/// How often the group's state is polled during a switchover.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Time allowed for the heartbeat thread to execute a command and publish its new status.
const HEARTBEAT_THREAD_COMMAND_TIMEOUT: Duration = Duration::from_millis(250);

/// A handle to one redundancy group on this node: its heartbeat thread, and the fence that enables forwarding.
#[derive(Clone, Debug)]
pub struct GroupRole {
    pub id: GroupId,
    pub name: Name,
    pub vrrp_handle: vrrp::VrrpGroupHandle,
    pub epoch_gate: EpochGate,
    pub clock: Clock,
}

/// Why the peer cannot take the role.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum SwitchoverError {
    #[error("this node is not the active one")]
    NotActive,
    #[error("the other node is unreachable on every HA link; see 'tandem show ha links'")]
    PeerUnreachable,
    /// The peer is in a state in which it cannot forward.
    #[error("the other node is reachable but cannot take over: its state is '{0}'")]
    NotReady(PeerState),
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum SwitchoverOutcome {
    /// Another node is active, and this node has finished draining.
    Taken(Handover),
    /// This node is active again: no other node took the role, or kept it.
    Returned,
    ShuttingDown,
    /// No other node has taken the role yet.
    Pending,
}

/// The peer's status, if it would take over after a failure of this node; otherwise the reason why not. The peer needs
/// at least one working link.
pub fn failover_target(status: &GroupStatus) -> Result<PeerStatus, SwitchoverError> {
    if !matches!(status.state, GroupState::Active { .. }) {
        return Err(SwitchoverError::NotActive);
    }
    let peer = status.peer.ok_or(SwitchoverError::PeerUnreachable)?;
    match peer.state {
        PeerState::Backup => Ok(peer),
        PeerState::Fault if usize::from(peer.links_down()) < status.members.len() => Ok(peer),
        other @ (PeerState::Initialize
        | PeerState::Active
        | PeerState::Fault
        | PeerState::Released) => Err(SwitchoverError::NotReady(other)),
    }
}

/// The peer's ID, if it would accept a switchover; otherwise the reason why not. It must have no more links down than
/// this node.
pub fn switchover_target(status: &GroupStatus) -> Result<NodeId, SwitchoverError> {
    let peer = failover_target(status)?;
    if peer.links_down() > status.links_down() {
        return Err(SwitchoverError::NotReady(peer.state));
    }
    Ok(peer.node)
}

/// Whether this failed check means that a switchover might lose sessions or connectivity.
pub fn makes_switchover_unsafe(failed: &CheckFailure) -> bool {
    if failed.allows_switchover {
        return false;
    }
    match failed.check {
        Check::Roles
        | Check::Quorum
        | Check::Peer
        | Check::Standby
        | Check::Interfaces
        | Check::Devices
        | Check::Configuration
        | Check::Replication
        | Check::Routing
        | Check::Services
        | Check::Drift => true,
        // A node without its control group still has every session.
        Check::Groups => failed.verdict != Verdict::Degraded,
        Check::Maintenance
        | Check::HaLinks
        | Check::Witness
        // These concern the peer, and placement has already taken their effect on the role into account.
        | Check::Neighbors
        | Check::Conditions
        | Check::Addresses
        | Check::Refusals
        | Check::Storage
        | Check::Candidates
        | Check::Drill
        | Check::VirtualMac
        | Check::NatPorts
        | Check::SessionTable
        | Check::NextHop
        | Check::Clocks => false,
    }
}

impl GroupRole {
    pub fn group_config<'a>(&self, router: &'a Router) -> Option<&'a RedundancyGroup> {
        plan::redundancy::find_group_config(router, (self.id, &self.name))
    }

    pub fn is_active(&self) -> bool {
        self.epoch_gate.active_epoch().is_some()
    }

    /// Whether this node holds the role only temporarily, and the peer expects it back.
    pub fn is_temporarily_active(&self) -> bool {
        let status = self.vrrp_handle.status();
        let last = status.last_transition;
        let had_for = last.map(|last| self.clock.now() - last.decided_at);
        let reason = status.peer.and_then(|peer| peer.switchover_reason);
        let wish = OperatorRoleRequest::from_switchover(reason, had_for.unwrap_or_default());
        matches!(
            wish,
            OperatorRoleRequest::StayTemporarily
                | OperatorRoleRequest::ReturnAfterDrill
                | OperatorRoleRequest::DrillAborted
        )
    }

    /// Releases the active role, and waits up to `timeout` for the outcome.
    pub async fn hand_over(
        &self,
        reason: SwitchoverReason,
        timeout: Duration,
    ) -> SwitchoverOutcome {
        self.release_role_and_wait(self.clock.now(), reason, timeout)
            .await
    }

    /// Releases the active role, and waits up to `timeout` for the outcome. Any transition since `started_at` counts,
    /// even one before this call.
    pub async fn release_role_and_wait(
        &self,
        started_at: Instant,
        reason: SwitchoverReason,
        timeout: Duration,
    ) -> SwitchoverOutcome {
        self.vrrp_handle.release_active_role(reason);
        self.wait_for_outcome(started_at, timeout, |_| true).await
    }

    /// Simulates a node failure, and waits up to `timeout` for the peer to take over. Also returns how long this node
    /// was silent.
    pub async fn simulate_node_failure(
        &self,
        started_at: Instant,
        timeout: Duration,
    ) -> (SwitchoverOutcome, Duration) {
        self.vrrp_handle.simulate_node_failure();
        let mut silence = None;
        let keep_waiting = |status: &GroupStatus| {
            if status.is_simulating_failure {
                let (since, _) = silence.unwrap_or((status.captured_at, status.captured_at));
                silence = Some((since, status.captured_at));
                return true;
            }
            let is_over = silence.is_some()
                || status.captured_at > started_at + HEARTBEAT_THREAD_COMMAND_TIMEOUT;
            !(is_over && matches!(status.state, GroupState::Active { .. }))
        };
        let waiting = self.wait_for_outcome(started_at, timeout, keep_waiting);
        let outcome = waiting.await;
        let silent_for = silence.map_or(Duration::ZERO, |(since, until)| until - since);
        (outcome, silent_for)
    }

    /// Polls for the outcome of a role release after `started_at`, until `timeout` or until `keep_waiting` returns false.
    pub async fn wait_for_outcome(
        &self,
        started_at: Instant,
        timeout: Duration,
        mut keep_waiting: impl FnMut(&GroupStatus) -> bool,
    ) -> SwitchoverOutcome {
        let deadline = self.clock.now() + timeout;
        while self.clock.now() < deadline {
            let poll_at = self.clock.now() + POLL_INTERVAL;
            self.clock.wait_until(Some(poll_at)).await;
            let status = self.vrrp_handle.status();
            match switchover_outcome(&status, started_at) {
                SwitchoverOutcome::Taken(_) if self.epoch_gate.epoch().is_some() => {}
                SwitchoverOutcome::Pending if keep_waiting(&status) => {}
                ended @ (SwitchoverOutcome::Taken(_)
                | SwitchoverOutcome::Returned
                | SwitchoverOutcome::ShuttingDown
                | SwitchoverOutcome::Pending) => return ended,
            }
        }
        SwitchoverOutcome::Pending
    }
}

/// Derives the outcome of a role release after `started_at` from the group's status.
fn switchover_outcome(status: &GroupStatus, started_at: Instant) -> SwitchoverOutcome {
    let last = status.last_transition;
    if last.is_none_or(|last| last.decided_at <= started_at) {
        return SwitchoverOutcome::Pending;
    }
    let taken = status.last_handover;
    let taken = taken.filter(|it| it.completed_at > started_at);
    match (&status.state, taken) {
        (GroupState::Active { .. }, _) => SwitchoverOutcome::Returned,
        (GroupState::Initialize | GroupState::Backup | GroupState::Fault { .. }, Some(taken)) => {
            SwitchoverOutcome::Taken(taken)
        }
        (GroupState::Backup | GroupState::Fault { .. }, None) => SwitchoverOutcome::Pending,
        (GroupState::Initialize, None) => SwitchoverOutcome::ShuttingDown,
    }
}
