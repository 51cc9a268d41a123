//! The control group stays linearizable while its leader is killed under load.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use history::Timestamp;
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;

use crate::commit_load::{CommitLoad, command_client, now};
use crate::quiet_machine;

pub(crate) const CASES: &[Case] = &[case!(no_acknowledged_commit_is_lost_over_leader_kills)
    .mark_as_slow()
    .run_alone()
    .with_timeout(Duration::from_mins(10))];

/// A survivor that is not leader after this time is assumed to need the killed node, which then restarts.
const ELECTION_DEADLINE: Duration = Duration::from_secs(5);

fn no_acknowledged_commit_is_lost_over_leader_kills(sandbox: &Sandbox) -> Result<()> {
    let kills = quiet_machine::choose(50, 3);
    let timeout = Duration::from_millis(quiet_machine::choose(150, 400));
    let longest_election = quiet_machine::choose(Duration::from_secs(1), wait::WAIT_TIMEOUT);
    let (mut pair, _) = Pair::launch(sandbox, quiet_machine::router().election_timeout(timeout))?;
    let load = CommitLoad::start(&pair, 2)?;
    for kill in 1..=kills {
        load.wait_for_commits(1)?;
        let election = kill_leader(&mut pair, &load).with_context(|| format!("kill {kill}"))?;
        // No member starts an election before its timeout.
        ensure!(
            timeout < election && election < longest_election,
            "election {kill} took {election:?}"
        );
        pair.wait_until_ready()?;
    }
    load.wait_for_commits(1)?;
    let summary = load.stop_and_check(&pair)?.summary;
    ensure!(
        summary.acknowledged_commits > kills && summary.read_count > kills,
        "there was no load: {summary:?}"
    );
    Ok(())
}

/// Kills the leader and restarts it. Returns the time until a new leader reported itself or acknowledged a commit.
fn kill_leader(pair: &mut Pair, load: &CommitLoad) -> Result<Duration> {
    let operators = Side::BOTH.map(|side| command_client(pair, side));
    let (victim, term) = wait::until("both nodes to name one leader", || {
        let [a, b] = &operators;
        let (a, b) = (a.leadership()?, b.leadership()?);
        let is_leader = |side: &Side| a == b && a.leader.as_deref() == Some(side.name());
        Ok(Side::BOTH.into_iter().find(is_leader).zip(Some(a.term)))
    })?;
    let died = now();
    pair.kill(Member::Node(victim))?;

    let since_kill = |time: Timestamp| Duration::from_nanos(time.0 - died.0);
    let restart = |pair: &mut Pair| {
        load.record_restart(victim);
        pair.start(Member::Node(victim))
    };
    let survivor = command_client(pair, victim.other());
    let mut is_down = true;
    let elected = wait::until("a new leader", || {
        if is_down && since_kill(now()) > ELECTION_DEADLINE {
            is_down = false;
            restart(pair)?;
        }
        let seen = survivor.leadership()?;
        Ok((seen.term > term && seen.leader.is_some()).then(now))
    })?;
    // The old leader may have handled a commit that was sent before the kill and answered before the election.
    let first_commit = wait::until("a commit of the new leader", || {
        let commits = load.acknowledged_by(victim.other()).into_iter();
        let new = commits.filter(|it| it.invoked_at >= died || it.replied_at >= elected);
        Ok(new.map(|it| it.replied_at).min())
    })?;
    if is_down {
        restart(pair)?;
    }
    Ok(since_kill(elected.min(first_commit)))
}
