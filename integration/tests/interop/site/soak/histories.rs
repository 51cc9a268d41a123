//! Fills the histories of both nodes to their limits. Until then, their growth cannot be told from a leak.

use std::num::NonZero;
use std::path::Path;
use std::time::Duration;

use alarms::Journal;
use anyhow::{Context as _, Result, anyhow, ensure};
use clap::{Command, FromArgMatches as _, Subcommand as _};
use cli::{ClearCommand, RequestCommand};
use integration::reply::{array_field, string_field};
use lab::topology::Side;
use raft_state::{ConfigHistory, RoleChanges};
use serde_json::Value;

use super::features::FurtherFeatures;
use super::short_sessions::{ShortSessions, USUAL_SESSIONS_PER_SECOND};
use crate::site::run::SiteRun;
use crate::site::timeline::log_event;

/// A higher rate would enlarge the session tables, and the room that it leaves behind could hide a leak.
const SESSIONS_PER_SECOND: usize = 1_000;
/// The state group keeps 64 tombstones in each of 1,024 shards. Twice this number fills even the shards that get few.
const MIN_SESSIONS_PER_NODE: usize = 50_000;
/// Each session processor keeps the last 14,000 sessions that it has ended itself.
const SESSIONS_PER_PROCESSOR: usize = 16_000;
const MAX_PROCESSORS: usize = 16;
const CONCURRENT_REQUESTS: usize = 8;
const FILL_TIMEOUT: Duration = Duration::from_mins(10);

/// Requests switchovers until the history of role changes is full, and with it each node's timelines of takeovers. It comes
/// before the further features, whose clients need seconds after each takeover.
pub(super) fn fill_role_changes(run: &mut SiteRun<'_>) -> Result<()> {
    // Each switchover is a change on both nodes.
    for _ in 0..RoleChanges::MAX_RECORDS / 2 {
        run.switch_over()?;
    }
    await_length(run, ("ha history", "changes"), RoleChanges::MAX_RECORDS)
}

/// Fills the commit history, the journal of events and audit records, the tombstones of ended sessions and the metric history.
/// Each node is active for half of it.
pub(super) fn fill_others(
    run: &mut SiteRun<'_>,
    features: &mut FurtherFeatures,
    load: &ShortSessions,
) -> Result<()> {
    run.commit_settings(include_str!("histories.conf"))?;
    let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
    let sessions =
        MIN_SESSIONS_PER_NODE.max(processors.min(MAX_PROCESSORS) * SESSIONS_PER_PROCESSOR);
    for side in Side::BOTH {
        let target = load.count() + sessions;
        load.set_rate(SESSIONS_PER_SECOND);
        add_audit_records(run, side, Journal::CAPACITY / 2)?;
        for _ in 0..ConfigHistory::MAX_RECORDS / 2 {
            run.commit(&[])?;
        }
        run.check_invariants_until("the short sessions", FILL_TIMEOUT, |_| {
            (load.count() >= target).then_some(())
        })?;
        load.set_rate(USUAL_SESSIONS_PER_SECOND);
        features.check_steady_state(run)?;
        let active = run.switch_over()?;
        features.check_takeover_by(run, active)?;
    }
    await_length(
        run,
        ("config history", "commits"),
        ConfigHistory::MAX_RECORDS,
    )?;
    await_on_both_nodes(run, "events system", |reply| {
        let is_start = |it| string_field(it, "message").contains("the node has started");
        let has_start = array_field(reply, "events").iter().any(is_start);
        ensure!(!has_start, "the journal still has its first events");
        Ok(())
    })?;
    await_on_both_nodes(run, "metrics retention", check_full_tiers)?;
    log_event(format!(
        "FULL HISTORIES, after {} short sessions",
        load.count()
    ));
    Ok(())
}

/// Makes `count` audited requests on node `side`.
fn add_audit_records(run: &mut SiteRun<'_>, side: Side, count: usize) -> Result<()> {
    log_event(format!("AUDIT {count} requests on node {}", side.name()));
    let command = request_without_effect(&run.cluster.node(side)?.api_socket())?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let thread = std::thread::spawn(move || {
        let send = async || {
            for _ in 0..count.div_ceil(CONCURRENT_REQUESTS) {
                cli::request(&command).await?;
            }
            anyhow::Ok(())
        };
        runtime.block_on(futures::future::try_join_all(
            (0..CONCURRENT_REQUESTS).map(|_| send()),
        ))
    });
    run.check_invariants_until("the audited requests", FILL_TIMEOUT, |_| {
        thread.is_finished().then_some(())
    })?;
    thread
        .join()
        .map_err(|_| anyhow!("the requests have panicked"))?
        .map(drop)
}

/// A request to clear the ARP entry of an address that no host has.
fn request_without_effect(socket: &Path) -> Result<RequestCommand> {
    let socket = socket.to_string_lossy();
    let words = ["clear", "arp", "--ip", "192.0.2.254", "--socket", &socket];
    let matches =
        ClearCommand::augment_subcommands(Command::new("clear")).try_get_matches_from(words)?;
    Ok(ClearCommand::from_arg_matches(&matches)?.into())
}

/// Checks that each tier of a `show metrics retention` reaches back as far as it may, for both nodes.
fn check_full_tiers(reply: &Value) -> Result<()> {
    let number = |of: &Value, name| of.get(name).and_then(Value::as_u64).context(name);
    let tiers = array_field(reply, "tiers");
    ensure!(
        tiers.len() == 2 * types::retention::Tier::ALL.len(),
        "{reply}"
    );
    for tier in tiers {
        let full_at = number(tier, "since_unix_ms")? + number(tier, "duration_ms")?;
        ensure!(full_at <= number(reply, "unix_ms")?, "{tier}");
    }
    Ok(())
}

fn await_length(run: &mut SiteRun<'_>, (view, list): (&str, &str), length: usize) -> Result<()> {
    await_on_both_nodes(run, view, |reply| {
        let found = array_field(reply, list).len();
        ensure!(found == length, "it has {found} of {length} {list}");
        Ok(())
    })
}

fn await_on_both_nodes(
    run: &mut SiteRun<'_>,
    view: &str,
    check: impl Fn(&Value) -> Result<()>,
) -> Result<()> {
    run.await_success(&format!("a full 'show {view}'"), |run| {
        let show = |side| run.show(side, &format!("{view} --rows all"));
        Side::BOTH
            .into_iter()
            .try_for_each(|side| check(&show(side)?))
    })
}
