//! Planned transfer of the active role, on request or at shutdown.
//!
//! This node forwards until the peer is active, so no packet is lost ([`vrrp::Handle::release`]).

use std::time::Duration;

use config::valid::{RedundancyGroup, Router};
use ha::placement::PlacementRequest;
use ha::verdict::{Check, Failed, Verdict};
use runtime::Clock;
use types::{EpochGate, Giid, GroupId, Instant, Name, NodeId, PeerState, SwitchoverReason};
use vrrp::{GroupState, GroupStatus, Handover, PeerStatus};

use crate::plan;

/// Between two looks at what has become of it.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// For the heartbeat thread to do what it is told, and to say so.
const OBEYED: Duration = Duration::from_millis(250);

/// This node's part in one redundancy group.
#[derive(Clone, Debug)]
pub(crate) struct Role {
    pub(crate) id: GroupId,
    pub(crate) name: Name,
    pub(crate) redundancy: vrrp::Handle,
    pub(crate) gate: EpochGate,
    pub(crate) clock: Clock,
}

/// Why the peer cannot take the role.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub(crate) enum Obstacle {
    /// There is nothing to give away.
    #[error("this node is not the active one")]
    NotActive,
    /// Nobody is there.
    #[error("the other node is unreachable on every HA link; see 'tandem show ha links'")]
    Alone,
    /// The other node could not forward.
    #[error("the other node is reachable but cannot take over: its state is '{0}'")]
    NotReady(PeerState),
}

/// How it ended.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Outcome {
    /// Another node has the role, and nothing comes here any more.
    Taken(Handover),
    /// It is this node's again: nobody wanted it, or not for long.
    CameBack,
    /// The process stops.
    Overtaken,
    /// Nobody has it yet.
    Open,
}

/// Who would take the role now, whatever it lacks, as long as it has a link at all.
pub(crate) fn failover_target(status: &GroupStatus) -> Result<PeerStatus, Obstacle> {
    if !matches!(status.state, GroupState::Active { .. }) {
        return Err(Obstacle::NotActive);
    }
    let peer = status.peer.ok_or(Obstacle::Alone)?;
    match peer.state {
        PeerState::Backup => Ok(peer),
        PeerState::Fault if usize::from(peer.links_down()) < status.members.len() => Ok(peer),
        other @ (PeerState::Initialize
        | PeerState::Active
        | PeerState::Fault
        | PeerState::Released) => Err(Obstacle::NotReady(other)),
    }
}

/// Who would take the role when it is offered: a node that has no fewer links than this one.
pub(crate) fn successor(status: &GroupStatus) -> Result<NodeId, Obstacle> {
    let failover_target = failover_target(status)?;
    if failover_target.links_down() > status.links_down() {
        return Err(Obstacle::NotReady(failover_target.state));
    }
    Ok(failover_target.node)
}

/// Whether the other node might not go on with all that this one has.
pub(crate) fn would_lose_something(failed: &Failed) -> bool {
    if failed.may_go {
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
        // Without its control group a node has every session all the same.
        Check::Groups => failed.verdict != Verdict::Degraded,
        Check::Maintenance
        | Check::HaLinks
        | Check::Witness
        // Of the other node: what becomes of the role then has been looked at.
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

impl Role {
    /// What the configuration of `router` says of its group.
    pub(crate) fn configured<'a>(&self, router: &'a Router) -> Option<&'a RedundancyGroup> {
        plan::redundancy::configured(router, (self.id, &self.name))
    }

    /// Whether it is this node's.
    pub(crate) fn is_ours(&self) -> bool {
        self.gate.role().is_some()
    }

    /// Whether the other node wants back what this one has, now or soon.
    pub(crate) fn is_lent(&self) -> bool {
        let status = self.redundancy.status();
        let had_for = status
            .last_transition
            .map(|last| self.clock.now() - last.decided_at);
        let parting = status.peer.and_then(|peer| peer.parting);
        let wish = PlacementRequest::told_by(parting, had_for.unwrap_or_default());
        matches!(
            wish,
            PlacementRequest::HereForNow | PlacementRequest::Back | PlacementRequest::Recalled
        )
    }

    /// Behaves as if `interface` had no link, and looks for at most `timeout` whether the other node takes over.
    pub(crate) async fn feign_link_loss(
        &self,
        interface: Giid,
        begun: Instant,
        timeout: Duration,
    ) -> Outcome {
        self.redundancy.feign_link_loss(interface);
        self.watch(begun, timeout, |_| true).await
    }

    /// Gives the role away, and looks for at most `timeout` what becomes of it.
    pub(crate) async fn hand_over(&self, parting: SwitchoverReason, timeout: Duration) -> Outcome {
        self.hand_over_since(self.clock.now(), parting, timeout)
            .await
    }

    /// The same where the role may have gone since `begun` for the same reason.
    pub(crate) async fn hand_over_since(
        &self,
        begun: Instant,
        parting: SwitchoverReason,
        timeout: Duration,
    ) -> Outcome {
        self.redundancy.release(parting);
        self.watch(begun, timeout, |_| true).await
    }

    /// Plays dead until the other node has taken over, and looks for at most `timeout` whether it does. Gives as well for how
    /// long this node has said nothing.
    pub(crate) async fn play_dead(&self, begun: Instant, timeout: Duration) -> (Outcome, Duration) {
        self.redundancy.play_dead();
        let mut silence = None;
        let goes_on = |status: &GroupStatus| {
            if status.is_silent {
                let (since, _) = silence.unwrap_or((status.at, status.at));
                silence = Some((since, status.at));
                return true;
            }
            let is_over = silence.is_some() || status.at > begun + OBEYED;
            !(is_over && matches!(status.state, GroupState::Active { .. }))
        };
        let outcome = self.watch(begun, timeout, goes_on).await;
        let silent_for = silence.map_or(Duration::ZERO, |(since, until)| until - since);
        (outcome, silent_for)
    }

    /// What becomes of a role that may go from `begun` on, as long as that `goes_on`.
    pub(crate) async fn watch(
        &self,
        begun: Instant,
        timeout: Duration,
        mut goes_on: impl FnMut(&GroupStatus) -> bool,
    ) -> Outcome {
        let given_up = self.clock.now() + timeout;
        while self.clock.now() < given_up {
            self.clock
                .wait_until(Some(self.clock.now() + POLL_INTERVAL))
                .await;
            let status = self.redundancy.status();
            match outcome(&status, begun) {
                Outcome::Taken(_) if self.gate.epoch().is_some() => {}
                Outcome::Open if goes_on(&status) => {}
                Outcome::Open => return Outcome::Open,
                ended @ (Outcome::Taken(_) | Outcome::CameBack | Outcome::Overtaken) => {
                    return ended;
                }
            }
        }
        Outcome::Open
    }
}

/// What has become of a role that was given away after `begun`.
fn outcome(status: &GroupStatus, begun: Instant) -> Outcome {
    let last = status.last_transition;
    if last.is_none_or(|last| last.decided_at <= begun) {
        return Outcome::Open;
    }
    let taken = status.last_handover.filter(|taken| taken.at > begun);
    match (&status.state, taken) {
        (GroupState::Active { .. }, _) => Outcome::CameBack,
        (GroupState::Initialize | GroupState::Backup | GroupState::Fault { .. }, Some(taken)) => {
            Outcome::Taken(taken)
        }
        (GroupState::Backup | GroupState::Fault { .. }, None) => Outcome::Open,
        (GroupState::Initialize, None) => Outcome::Overtaken,
    }
}
