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

use raft::{MemberRole, StateGroup};
use runtime::Clock;
use tokio::sync::watch;
use types::{Instant, PeerState, SwitchoverReason};

use super::drift::DriftStatus;
use crate::roles::switchover::{Role, successor};

/// In the environment of a process that took the place of one that had gone wrong: when it did, in milliseconds since 1970.
const MARK: &str = "TANDEM_BEGAN_ANEW";
/// What comes back sooner is not mended by this: an operator has to look.
const REST_MS: u64 = 24 * 3_600_000;
/// Comparisons that must have shown the difference, all in one role.
const SURE: u32 = 3;
/// Whoever was not heard for so long has no vote to give while this node starts.
const HEARD: Duration = Duration::from_secs(2);
/// For the other node to take the role.
const SWITCHOVER_TIMEOUT: Duration = Duration::from_secs(3);

/// The replicated state has diverged, and the process must restart.
#[derive(Debug, thiserror::Error)]
#[error("replicated session state differs from peer")]
pub(crate) struct Diverged {
    at_unix_ms: u64,
}

/// Detects that this node's replicated state has diverged.
pub(crate) struct DivergenceMonitor {
    pub(crate) clock: Clock,
    /// Of the first redundancy group, which says who counts as the active node here; the others go with the process. `None` on
    /// a router that shares no addresses: nobody else would forward.
    pub(crate) role: Option<Role>,
    pub(crate) state: StateGroup,
    pub(crate) drift: watch::Receiver<DriftStatus>,
}

/// What was seen in the present role.
#[derive(Debug, Default)]
struct Evidence {
    is_active: bool,
    contradictions: u32,
    last: Option<Instant>,
}

/// What follows.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Step {
    Wait,
    GiveRoleAway,
    StartAgain,
}

impl Evidence {
    /// Takes in when the other node was last seen to agree on something else, and whether it agrees by now. Says whether there
    /// is news, and enough of it.
    fn see(&mut self, is_active: bool, contradicted_at: Option<Instant>, agrees: bool) -> bool {
        let is_news = contradicted_at != self.last;
        self.last = contradicted_at;
        if agrees || is_active != self.is_active {
            self.is_active = is_active;
            self.contradictions = 0;
            return false;
        }
        self.contradictions += u32::from(is_news);
        is_news && self.contradictions >= SURE
    }
}

/// What a node does that is sure; who has miscounted is wrong, `here` and there.
const fn step(is_active: bool, [here, there]: [bool; 2]) -> Step {
    match (is_active, here, there) {
        (false, true, _) | (false, false, false) => Step::StartAgain,
        (true, true, false) => Step::GiveRoleAway,
        (false, false, true) | (true, _, _) => Step::Wait,
    }
}

impl DivergenceMonitor {
    /// Returns when the process has to start again. Cancel safe.
    pub(crate) async fn come(&mut self) -> Diverged {
        let mut evidence = Evidence::default();
        loop {
            let Some(role) = self.role.clone() else {
                return std::future::pending().await;
            };
            if self.drift.changed().await.is_err() {
                // The process ends for another reason.
                return std::future::pending().await;
            }
            let at_unix_ms = self.clock.unix_millis();
            match self.next_step(&mut evidence) {
                Step::StartAgain if began_lately(at_unix_ms) || !self.is_dispensable(&role) => {}
                Step::StartAgain => {
                    tracing::error!(
                        event = "drift",
                        "replicated session state differs from peer; restarting to resync"
                    );
                    return Diverged { at_unix_ms };
                }
                Step::GiveRoleAway if successor(&role.redundancy.status()).is_ok() => {
                    tracing::error!(
                        event = "drift",
                        "local session state is corrupt and the peer's is intact; switching over"
                    );
                    role.hand_over(SwitchoverReason::Order, SWITCHOVER_TIMEOUT)
                        .await;
                }
                Step::GiveRoleAway | Step::Wait => {}
            }
        }
    }

    fn next_step(&mut self, evidence: &mut Evidence) -> Step {
        let status = self.drift.borrow_and_update();
        let Some(peer) = status.peer() else {
            return Step::Wait;
        };
        let is_active = self.role.as_ref().is_some_and(Role::is_ours);
        let agrees = peer.agrees == Some(true);
        if evidence.see(is_active, peer.contradicted_at, agrees) {
            let miscounted = [&status.figures, &peer.report.drift].map(|it| it.miscounted);
            step(is_active, miscounted)
        } else {
            Step::Wait
        }
    }

    /// Whether the other node serves, and everybody is there whose vote it needs while this one starts.
    fn is_dispensable(&self, role: &Role) -> bool {
        let peer = role.redundancy.status().peer;
        let serves = peer.is_some_and(|peer| peer.state == PeerState::Active);
        let state = self.state.status();
        let mut members = state.members.iter();
        let is_missing = |heard_ago: Option<Duration>| heard_ago.is_some_and(|ago| ago > HEARD);
        let lacks_vote =
            members.any(|member| member.role == MemberRole::Voter && is_missing(member.heard_ago));
        serves && role.gate.epoch().is_none() && !lacks_vote
    }
}

fn began_lately(now_unix_ms: u64) -> bool {
    let mark = std::env::var(MARK).ok();
    let began_at = mark.and_then(|mark| mark.parse::<u64>().ok());
    began_at.is_some_and(|began_at| now_unix_ms.saturating_sub(began_at) < REST_MS)
}

impl Diverged {
    /// Runs the same program with the same arguments in the place of this process. Returns only when that fails.
    pub(crate) fn start_again(&self) -> io::Error {
        // An upgrade may have put another file in its place.
        let program = std::env::current_exe().ok().filter(|path| path.exists());
        let program = program.unwrap_or_else(|| PathBuf::from("/proc/self/exe"));
        Command::new(program)
            .args(std::env::args_os().skip(1))
            .env(MARK, self.at_unix_ms.to_string())
            .exec()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn second(number: u64) -> Instant {
        Instant::START + Duration::from_secs(number)
    }

    #[test]
    fn three_contradictions_in_one_role_are_enough() {
        let mut evidence = Evidence::default();
        let mut see = |active, at, agrees| evidence.see(active, Some(second(at)), agrees);
        assert_eq!(
            [1, 2, 2, 2, 3].map(|at| see(false, at, false)),
            [false, false, false, false, true]
        );
        // Who stands by next has seen nothing in that role yet.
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
    fn who_has_miscounted_goes() {
        for (is_active, miscounted, next) in [
            (false, [false, false], Step::StartAgain),
            (false, [true, false], Step::StartAgain),
            (false, [true, true], Step::StartAgain),
            (false, [false, true], Step::Wait),
            (true, [true, false], Step::GiveRoleAway),
            (true, [false, false], Step::Wait),
            (true, [false, true], Step::Wait),
            (true, [true, true], Step::Wait),
        ] {
            assert_eq!(
                step(is_active, miscounted),
                next,
                "{is_active} {miscounted:?}"
            );
        }
    }
}
