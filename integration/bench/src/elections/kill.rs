//! One election round: kills the leader, waits for a new one and restarts the killed node.

use std::time::Duration;

use anyhow::{Context as _, bail};
use serde::Serialize;
use types::Instant;

use crate::operators::{
    CLUSTER_WAIT_TIMEOUT, CommitAndSessionLoad, HistoryRecorder, POLL_INTERVAL,
};
use lab::cluster::Member;
use lab::demo::testbed::Testbed;
use lab::operator::Leadership;
use lab::progress::Progress;
use lab::topology::Side;

/// Time allowed for the surviving node to become leader. After that, the killed node is assumed to be needed, and is
/// restarted.
const ELECTION_DEADLINE: Duration = Duration::from_secs(5);

/// The times measured after one kill of the leader.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct KillResult {
    /// The name of the Raft leader that was killed.
    pub(super) killed: &'static str,
    /// Time from the kill until the other node reports that it leads in a new term. Overestimated by at most one poll,
    /// which takes as long as starting the client.
    pub(super) election_ms: f64,
    /// Time from the kill to the first acknowledged commit that the dead leader cannot have replicated. Measured at the
    /// surviving node, or at either if the election needed the killed node.
    pub(super) first_commit_ms: f64,
    /// Whether no leader was elected until the killed node was restarted.
    pub(super) needed_the_dead: bool,
    /// Time from the restart of the killed node until both nodes are ready.
    pub(super) return_ms: f64,
}

/// The testbed, clients and recorder used in the election rounds.
pub(super) struct ElectionHarness<'a> {
    pub(super) testbed: &'a mut Testbed,
    pub(super) clients: &'a mut CommitAndSessionLoad,
    pub(super) recorder: &'a HistoryRecorder,
    pub(super) progress: &'a Progress,
}

impl ElectionHarness<'_> {
    /// Kills the leader, measures the election and restarts the killed node.
    pub(super) fn kill_leader(&mut self) -> anyhow::Result<KillResult> {
        let (victim, before) = self.wait_for_agreed_leader()?;
        let survivor = victim.other();
        let died = self.testbed.clock.now();
        self.testbed.cluster.kill(Member::Node(victim))?;
        let elected = self.wait_for_election(survivor, before.term, died + ELECTION_DEADLINE)?;
        let needed_the_dead = elected.is_none();
        let (elected, first_commit, started) = if let Some(elected) = elected {
            let first_commit = self.wait_for_first_commit(died, elected, &[survivor])?;
            (elected, first_commit, self.restart_node(victim)?)
        } else {
            let started = self.restart_node(victim)?;
            let elected = self.wait_for_any_leader(before.term)?;
            let first_commit = self.wait_for_first_commit(died, elected, &Side::BOTH)?;
            (elected, first_commit, started)
        };
        let recovered_at = self.wait_until_recovered()?;
        // A node that acknowledges a commit is the leader, even if the poll has not shown that yet.
        let elected = elected.min(first_commit);
        Ok(KillResult {
            killed: victim.name(),
            election_ms: milliseconds(elected - died),
            first_commit_ms: milliseconds(first_commit - died),
            needed_the_dead,
            return_ms: milliseconds(recovered_at - started),
        })
    }

    /// Waits until both nodes are ready and answer commits again. Returns the time at which they became ready.
    pub(super) fn wait_until_recovered(&mut self) -> anyhow::Result<Instant> {
        self.testbed.wait_until_ready(self.progress)?;
        let whole = self.testbed.clock.now();
        let before = Side::BOTH.map(|side| self.recorder.known_outcome_commit_count(side));
        self.poll_until("answers to commits at both nodes", |rig| {
            let now = Side::BOTH.map(|side| rig.recorder.known_outcome_commit_count(side));
            let grown = before.iter().zip(&now).all(|(before, now)| now > before);
            Ok(grown.then_some(()))
        })?;
        Ok(whole)
    }

    /// Waits for the first commit that one of `sides` acknowledges and the dead leader cannot have handled, and returns
    /// its time.
    fn wait_for_first_commit(
        &mut self,
        died: Instant,
        elected: Instant,
        sides: &[Side],
    ) -> anyhow::Result<Instant> {
        self.poll_until("a commit of the new leader", |rig| {
            let first = |side: &Side| {
                rig.recorder
                    .first_commit_after_election(*side, died, elected)
            };
            Ok(sides.iter().filter_map(first).min())
        })
    }

    fn restart_node(&mut self, side: Side) -> anyhow::Result<Instant> {
        let at = self.testbed.clock.now();
        self.recorder.record_restart(side, at);
        self.testbed.cluster.start(Member::Node(side))?;
        Ok(at)
    }

    /// Waits until both nodes report the same leader, and returns it.
    fn wait_for_agreed_leader(&mut self) -> anyhow::Result<(Side, Leadership)> {
        self.poll_until("both nodes to name one leader", |rig| {
            let [Ok(a), Ok(b)] =
                Side::BOTH.map(|side| rig.testbed.cluster.command_client(side).leadership())
            else {
                return Ok(None);
            };
            let named = Side::BOTH
                .into_iter()
                .find(|side| a.leader.as_deref() == Some(side.name()));
            Ok(named.filter(|_| a == b).map(|side| (side, a)))
        })
    }

    /// Waits until `survivor` reports that it leads in a term after `before`. Returns `None` at the deadline.
    fn wait_for_election(
        &mut self,
        survivor: Side,
        before: u64,
        deadline: Instant,
    ) -> anyhow::Result<Option<Instant>> {
        let operator = self.testbed.cluster.command_client(survivor);
        while self.testbed.clock.now() < deadline {
            let seen = operator
                .leadership()
                .context("the surviving node does not answer")?;
            if seen.term > before && seen.leader.as_deref() == Some(survivor.name()) {
                return Ok(Some(self.testbed.clock.now()));
            }
            self.check_running()?;
        }
        Ok(None)
    }

    fn wait_for_any_leader(&mut self, before: u64) -> anyhow::Result<Instant> {
        self.poll_until("any leader", |rig| {
            let seen = Side::BOTH.map(|side| rig.testbed.cluster.command_client(side).leadership());
            let leads = |seen: &Leadership| seen.term > before && seen.leader.is_some();
            let led = seen.iter().flatten().any(leads);
            Ok(led.then(|| rig.testbed.clock.now()))
        })
    }

    fn poll_until<T>(
        &mut self,
        what: &str,
        mut found: impl FnMut(&mut Self) -> anyhow::Result<Option<T>>,
    ) -> anyhow::Result<T> {
        let deadline = self.testbed.clock.now() + CLUSTER_WAIT_TIMEOUT;
        loop {
            if let Some(found) = found(self)? {
                return Ok(found);
            }
            self.check_running()?;
            if self.testbed.clock.now() >= deadline {
                bail!("still waiting after {CLUSTER_WAIT_TIMEOUT:?} for {what}");
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn check_running(&mut self) -> anyhow::Result<()> {
        self.testbed.cluster.check_running()?;
        self.clients.check_running()
    }
}

fn milliseconds(span: Duration) -> f64 {
    span.as_secs_f64() * 1_000.0
}
