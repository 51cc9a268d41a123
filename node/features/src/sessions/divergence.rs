//! Restarts a node whose replicated state differs from the peer's at the same log index.
//!
//! The cause is memory corruption or a bug. No message repairs either, and the process can no longer be
//! trusted, so it restarts and resyncs from the peer.
//!
//! ```text
//! standby ─┬─ own checksums are wrong ────────► restart
//!          ├─ the active node's are wrong ────► wait for the role
//!          └─ neither ────────────────────────► restart: the state in use wins
//! active ──── only own checksums are wrong ───► switch over
//! ```

use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use context::roles::switchover::{GroupRole, SWITCHOVER_TIMEOUT, switchover_target};
use raft::{MemberRole, StateGroupHandle};
use runtime::{Clock, watch};
use types::{Instant, PeerState, SwitchoverReason};

use super::drift::DriftStatus;

/// The environment variable that tells the new process when the old one restarted itself because its replicated state
/// had diverged. The value is in Unix milliseconds.
const RESTART_TIME_ENV_VAR: &str = "TANDEM_BEGAN_ANEW";
/// The minimum time between two restarts that are caused by diverged replicated state. A divergence that recurs sooner
/// needs an operator.
const MIN_RESTART_INTERVAL_MS: u64 = 24 * 3_600_000;
/// The number of state checksum mismatches with the peer, without a role change in between, that confirm a divergence.
const MISMATCHES_UNTIL_DIVERGED: u32 = 3;
/// A voter counts as unreachable after this long without a message, which makes a restart of this node unsafe.
const VOTER_UNREACHABLE_AFTER: Duration = Duration::from_secs(2);

/// The replicated state has diverged, and the process must restart.
#[derive(Debug, thiserror::Error)]
#[error("replicated session state differs from peer")]
pub struct StateDivergedError {
    at_unix_ms: u64,
}

/// Detects that this node's replicated state has diverged.
pub struct DivergenceMonitor {
    pub clock: Clock,
    /// The first redundancy group, whose role decides which node restarts on a divergence. `None` on a router without
    /// shared addresses, where no other node could forward meanwhile.
    pub role: Option<GroupRole>,
    pub state: StateGroupHandle,
    pub session_drift: watch::Receiver<DriftStatus>,
}

/// The state mismatches with the peer that were counted since the last role change.
#[derive(Debug, Default)]
struct MismatchCounter {
    is_active: bool,
    mismatches: u32,
    last_mismatch_at: Option<Instant>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum DivergenceAction {
    Wait,
    SwitchOver,
    Restart,
}

impl MismatchCounter {
    /// Records the time of the last mismatch with the peer, and whether the states match now. Returns true if the
    /// mismatch is new and confirms a divergence.
    fn record(&mut self, is_active: bool, contradicted_at: Option<Instant>, agrees: bool) -> bool {
        let is_new = contradicted_at != self.last_mismatch_at;
        self.last_mismatch_at = contradicted_at;
        if agrees || is_active != self.is_active {
            self.is_active = is_active;
            self.mismatches = 0;
            return false;
        }
        self.mismatches += u32::from(is_new);
        is_new && self.mismatches >= MISMATCHES_UNTIL_DIVERGED
    }
}

/// Chooses the action for a confirmed divergence. `here` and `there` say whether this node's and the peer's checksums
/// failed their self-check.
const fn choose_action(is_active: bool, [here, there]: [bool; 2]) -> DivergenceAction {
    match (is_active, here, there) {
        (false, true, _) | (false, false, false) => DivergenceAction::Restart,
        (true, true, false) => DivergenceAction::SwitchOver,
        (false, false, true) | (true, _, _) => DivergenceAction::Wait,
    }
}

impl DivergenceMonitor {
    /// Waits until a divergence requires this process to restart. Cancel safe.
    pub async fn wait_for_divergence(&mut self) -> StateDivergedError {
        let mut evidence = MismatchCounter::default();
        let Some(role) = self.role.clone() else {
            return std::future::pending().await;
        };
        loop {
            if self.session_drift.changed().await.is_err() {
                // The auditor has stopped because the process is exiting.
                return std::future::pending().await;
            }
            let at_unix_ms = self.clock.unix_millis();
            match self.next_action(&mut evidence) {
                DivergenceAction::Restart
                    if restarted_recently(at_unix_ms) || !self.can_restart_safely(&role) => {}
                DivergenceAction::Restart => {
                    tracing::error!(
                        event = "drift",
                        "replicated session state differs from peer; restarting to resync"
                    );
                    return StateDivergedError { at_unix_ms };
                }
                DivergenceAction::SwitchOver
                    if switchover_target(&role.vrrp_handle.status()).is_ok() =>
                {
                    tracing::error!(
                        event = "drift",
                        "local session state is corrupt and the peer's is intact; switching over"
                    );
                    role.hand_over(SwitchoverReason::Order, SWITCHOVER_TIMEOUT)
                        .await;
                }
                DivergenceAction::SwitchOver | DivergenceAction::Wait => {}
            }
        }
    }

    fn next_action(&mut self, evidence: &mut MismatchCounter) -> DivergenceAction {
        let status = self.session_drift.get_and_mark_seen();
        let Some(peer) = status.peer() else {
            return DivergenceAction::Wait;
        };
        let is_active = self.role.as_ref().is_some_and(GroupRole::is_active);
        let agrees = peer.committed_table_matches == Some(true);
        if evidence.record(is_active, peer.last_table_mismatch_at, agrees) {
            let miscounted = [&status.stats, &peer.report.drift].map(|it| it.is_corrupt);
            choose_action(is_active, miscounted)
        } else {
            DivergenceAction::Wait
        }
    }

    /// Whether this node can restart safely: the peer is active, and all voters that it needs meanwhile are reachable.
    fn can_restart_safely(&self, role: &GroupRole) -> bool {
        let peer = role.vrrp_handle.status().peer;
        let serves = peer.is_some_and(|peer| peer.state == PeerState::Active);
        let state = self.state.status();
        let mut members = state.members.iter();
        let lacks_vote = members.any(|it| {
            it.role == MemberRole::Voter && it.last_seen_ago > Some(VOTER_UNREACHABLE_AFTER)
        });
        serves && role.epoch_gate.epoch().is_none() && !lacks_vote
    }
}

fn restarted_recently(now_unix_ms: u64) -> bool {
    let mark = std::env::var(RESTART_TIME_ENV_VAR).ok();
    let began_at = mark.and_then(|mark| mark.parse::<u64>().ok());
    began_at.is_some_and(|began_at| now_unix_ms.saturating_sub(began_at) < MIN_RESTART_INTERVAL_MS)
}

impl StateDivergedError {
    /// Replaces this process with the same program and arguments (`exec`). Returns only on failure.
    pub fn exec_self(&self) -> io::Error {
        // An upgrade may have replaced the executable file.
        let program = std::env::current_exe().ok().filter(|path| path.exists());
        let program = program.unwrap_or_else(|| PathBuf::from("/proc/self/exe"));
        Command::new(program)
            .args(std::env::args_os().skip(1))
            .env(RESTART_TIME_ENV_VAR, self.at_unix_ms.to_string())
            .exec()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at_second(number: u64) -> Instant {
        Instant::START + Duration::from_secs(number)
    }

    #[test]
    fn three_mismatches_without_a_role_change_confirm_divergence() {
        let mut evidence = MismatchCounter::default();
        let mut see = |active, at, agrees| evidence.record(active, Some(at_second(at)), agrees);
        assert_eq!(
            [1, 2, 2, 2, 3].map(|at| see(false, at, false)),
            [false, false, false, false, true]
        );
        // A role change resets the count.
        assert_eq!([3, 4, 5].map(|at| see(true, at, false)), [false; 3]);
        assert_eq!(
            [5, 6, 7, 8].map(|at| see(false, at, false)),
            [false, false, false, true]
        );
        assert!(!see(false, 9, true));
        assert_eq!(
            [10, 11, 12].map(|at| see(false, at, false)),
            [false, false, true]
        );
    }

    #[test]
    fn divergence_action_depends_on_role_and_whose_checksums_are_wrong() {
        for (is_active, miscounted, next) in [
            (false, [false, false], DivergenceAction::Restart),
            (false, [true, false], DivergenceAction::Restart),
            (false, [true, true], DivergenceAction::Restart),
            (false, [false, true], DivergenceAction::Wait),
            (true, [true, false], DivergenceAction::SwitchOver),
            (true, [false, false], DivergenceAction::Wait),
            (true, [false, true], DivergenceAction::Wait),
            (true, [true, true], DivergenceAction::Wait),
        ] {
            assert_eq!(
                choose_action(is_active, miscounted),
                next,
                "{is_active} {miscounted:?}"
            );
        }
    }
}
