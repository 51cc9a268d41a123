//! Decides whether a node may force quorum without its peer.
//!
//! One of two nodes has no majority and cannot distinguish a dead peer from a partition. It forces quorum only if every
//! check passes for the configured hold time:
//!
//! ```text
//!   quorum ─────────────────────────────────────────────► HasQuorum
//!   no quorum, for less than an election takes ─────────► Waiting
//!   no quorum, policy is witness or freeze ─────────────► Frozen
//!   no quorum, policy is survive:
//!        an HA link is up, or the peer's advertisements arrive ───► Waiting, and silence restarts
//!        silence is shorter than the hold time ───────────────────► Waiting
//!        no tie-breaker replies: this node may be isolated ───────► Waiting
//!        otherwise ───────────────────────────────────────────────► Forcing, and Action::ForceQuorum
//! ```
//!
//! Silence counts only while this node is running. After a local stall the peer's packets may still be queued in the
//! kernel, so the stall is excluded and an extra delay applies.

use core::time::Duration;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use types::{Instant, Name};

mod reason;
#[cfg(test)]
mod tests;

pub use reason::{QuorumDecision, WaitReason};

/// A loss of quorum shorter than this is attributed to an election or a slow disk.
pub const TOLERATED_QUORUM_LOSS_TIME: Duration = Duration::from_secs(2);
/// A longer gap between two samples means that this node was stalled.
const LOCAL_STALL_DETECTION_THRESHOLD: Duration = Duration::from_millis(500);
/// Minimum wait after a stall, so that packets queued in the kernel are received first.
const FORCE_QUORUM_DELAY_AFTER_STALL: Duration = Duration::from_secs(1);
/// Delay before forcing a quorum again if the previous attempt had no effect.
const FORCE_QUORUM_RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// What a node does when the control group has no quorum.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum QuorumLossPolicy {
    /// Only the node that reaches the witness has a quorum; the other node waits.
    Witness,
    /// The configuration is read-only until the peer is back or an operator confirms that it is off.
    Freeze,
    /// The node forces a quorum on its own once all checks show that the peer is down.
    Survive {
        /// How long the peer must have been silent on all paths.
        hold: Duration,
    },
}

/// Inputs to the force-quorum decision, sampled ten times a second while the quorum or the peer is missing.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct QuorumFacts {
    /// Whether the control group has a quorum.
    pub quorum: bool,
    /// The HA links on which the peer's heartbeats arrive.
    pub links_up: Vec<Name>,
    /// The shared interfaces on which the peer has advertised since the last sample or, as standby, answers probes.
    pub adverts_on: Vec<Name>,
    /// Each configured tie-breaker address, and whether it has replied recently.
    pub tie_breakers: Vec<(IpAddr, bool)>,
}

/// An input to the force-quorum state machine.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Event {
    /// A new sample of the quorum and the peer's reachability.
    Sample(QuorumFacts),
}

/// An action that the force-quorum state machine requests from its caller.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Action {
    /// The decision has changed, and should be reported to operators.
    Report(QuorumDecision),
    /// Force a quorum: restart the control Raft group with this node as its only voter.
    ForceQuorum {
        /// How long the peer has been silent on all paths.
        silent_for: Duration,
    },
}

/// The state machine that decides when to force quorum.
#[derive(Clone, Debug)]
pub struct ForceQuorumMachine {
    policy: QuorumLossPolicy,
    decision: QuorumDecision,
    last_sample_at: Option<Instant>,
    no_quorum_since: Option<Instant>,
    /// Since when nothing has been received from the peer.
    silent_since: Option<Instant>,
    last_forced_at: Option<Instant>,
}

impl ForceQuorumMachine {
    /// Creates the state machine, initially assuming a quorum.
    pub const fn new(policy: QuorumLossPolicy) -> Self {
        Self {
            policy,
            decision: QuorumDecision::HasQuorum,
            last_sample_at: None,
            no_quorum_since: None,
            silent_since: None,
            last_forced_at: None,
        }
    }

    /// The latest decision on whether to force a quorum.
    pub const fn decision(&self) -> &QuorumDecision {
        &self.decision
    }

    /// Processes a sample of the quorum and the peer's reachability, and returns the actions to perform.
    pub fn handle(&mut self, event: Event, now: Instant) -> Vec<Action> {
        let Event::Sample(facts) = event;
        self.update_timers(&facts, now);
        self.last_sample_at = Some(now);
        let decision = self.decide(&facts, now);
        let mut actions = Vec::new();
        if !decision.is_equivalent(&self.decision) {
            actions.push(Action::Report(decision.clone()));
        }
        self.decision = decision;
        if self.decision == QuorumDecision::Forcing {
            let tried_at = self.last_forced_at;
            let due = tried_at.is_none_or(|tried| now - tried >= FORCE_QUORUM_RETRY_INTERVAL);
            if let Some(since) = self.silent_since.filter(|_| due) {
                self.last_forced_at = Some(now);
                let silent_for = now - since;
                actions.push(Action::ForceQuorum { silent_for });
            }
        } else {
            self.last_forced_at = None;
        }
        actions
    }

    fn update_timers(&mut self, facts: &QuorumFacts, now: Instant) {
        self.no_quorum_since = (!facts.quorum).then(|| self.no_quorum_since.unwrap_or(now));
        if !facts.links_up.is_empty() || !facts.adverts_on.is_empty() {
            self.silent_since = None;
            return;
        }
        let since = self.silent_since.unwrap_or(now);
        let gap = now - self.last_sample_at.unwrap_or(now);
        self.silent_since = Some(if gap > LOCAL_STALL_DETECTION_THRESHOLD {
            self.silence_start_without_stall(since, gap, now)
        } else {
            since
        });
    }

    /// Moves the start of the peer's silence forward, to exclude a local stall of length `gap`.
    fn silence_start_without_stall(&self, since: Instant, gap: Duration, now: Instant) -> Instant {
        let silent = now.saturating_since(since + gap);
        let hold = match self.policy {
            QuorumLossPolicy::Survive { hold } => hold,
            QuorumLossPolicy::Witness | QuorumLossPolicy::Freeze => Duration::ZERO,
        };
        // At least `FORCE_QUORUM_DELAY_AFTER_STALL` of the hold time remains, however long the peer has been silent.
        let counted = silent.min(hold.saturating_sub(FORCE_QUORUM_DELAY_AFTER_STALL));
        let counted_ns = u64::try_from(counted.as_nanos()).unwrap_or(u64::MAX);
        Instant::from_nanos(now.as_nanos().saturating_sub(counted_ns))
    }

    fn decide(&self, facts: &QuorumFacts, now: Instant) -> QuorumDecision {
        let Some(lacking_since) = self.no_quorum_since else {
            return QuorumDecision::HasQuorum;
        };
        let lacking = now - lacking_since;
        let mut reasons = Vec::new();
        if lacking < TOLERATED_QUORUM_LOSS_TIME {
            let left = TOLERATED_QUORUM_LOSS_TIME.saturating_sub(lacking);
            reasons.push(WaitReason::Election { left });
        }
        let hold = match self.policy {
            QuorumLossPolicy::Witness | QuorumLossPolicy::Freeze if !reasons.is_empty() => {
                return QuorumDecision::Waiting(reasons);
            }
            QuorumLossPolicy::Witness | QuorumLossPolicy::Freeze => return QuorumDecision::Frozen,
            QuorumLossPolicy::Survive { hold } => hold,
        };
        let received = |name: &Name| WaitReason::PeerReachable { on: name.clone() };
        reasons.extend(facts.links_up.iter().map(received));
        reasons.extend(facts.adverts_on.iter().map(received));
        let silent = now - self.silent_since.unwrap_or(now);
        if silent < hold {
            let left = hold.saturating_sub(silent);
            reasons.push(WaitReason::Hold { left });
        }
        if !facts.tie_breakers.iter().any(|(_, answers)| *answers) {
            reasons.push(WaitReason::NoTieBreaker);
        }
        if reasons.is_empty() {
            QuorumDecision::Forcing
        } else {
            QuorumDecision::Waiting(reasons)
        }
    }
}
