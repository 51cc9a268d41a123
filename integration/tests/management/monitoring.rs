//! Figures, alarms and events.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::{Files, Pair, sockets, wait};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use nix::sched::{CpuSet, sched_setaffinity};
use nix::unistd::Pid;
use serde_json::Value;
use types::stat::{Family, Metric};

use crate::{TANDEM, field, rows, shell};

const DETAIL: &str = "show system utilization session-processors detail";
/// Set on a machine that has two cores to spare: then the load has to reach the 85 % of the default profile. Among other programs
/// no thread is sure of so much, and lower thresholds are tried.
const QUIET: &str = "TANDEM_QUIET_MACHINE";
const THRESHOLDS: &str = "config authority router pair service-area-alarm-threshold-profile";

#[expect(clippy::too_many_lines, reason = "one story on one pair")]
pub(crate) fn the_seed_s_examples_give_the_seed_s_shapes(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    let typed: Vec<_> = include_str!("seed.txt").lines().collect();
    shell(&pair, active, &typed)?.is(
        0,
        &["Configuration 2 is committed", "MiB of each node's disk"],
    )?;
    pair.both_run_the_same()?;
    let other = active.other();
    shell(&pair, other, &["show metrics retention"])?.is(
        0,
        &["180d", "long        /stats/process/thread/queue/depth"],
    )?;

    let usage =
        r#"show stats process thread process-name highway | grep SessionProc | grep "cpu usage""#;
    wait::until_true("the first mean", || {
        let text = shell(&pair, active, &[usage])?.text;
        let words: Vec<_> = text
            .lines()
            .next()
            .unwrap_or_default()
            .split_whitespace()
            .collect();
        Ok(
            matches!(words.as_slice(), ["cpu", "usage", node, "highway", "SessionProc-00", value] if *node == active.name() && value.parse::<f64>().is_ok()),
        )
    })?;
    let service_area =
        r#"show stats traffic-eng internal-application internal-application "Service Area""#;
    shell(&pair, active, &[service_area])?.is(
        0,
        &[
            "Internal Application Traffic Engineering Stats",
            "sent-timeout",
            "Completed in",
        ],
    )?;
    shell(
        &pair,
        active,
        &["show system utilization session-processors"],
    )?
    .is(0, &["peakUsage", "Average"])?;
    let both = [
        " Node: a.pair",
        " Node: b.pair",
        "State:                            Normal",
        "Time In State:                    --",
    ];
    shell(&pair, active, &[&format!("{DETAIL} node all")])?.is(0, &both)?;
    pair.tell(other, &["top", "--once"])?.is(
        0,
        &[
            &format!("{}: active", active.name()),
            &format!("{}: standby", other.name()),
        ],
    )?;

    all_figures_are_those_of_the_registry(&pair, active)?;
    let sent = || -> Result<f64> {
        let stats = rows(&pair, active, "stats ha link sent", "stats")?;
        Ok(field(stats.first().context("a link")?, "/value").parse()?)
    };
    wait::until_true("a hundred heartbeats", || Ok(sent()? > 100.0))?;
    let before = sent()?;
    shell(&pair, active, &["clear stats"])?.did("count from 0 for you")?;
    ensure!(sent()? < before, "the counter goes on");
    pair.check_running()
}

/// A figure under another name would be neither shown nor kept. Those that need a peer are tried where there is one.
fn all_figures_are_those_of_the_registry(pair: &Pair, side: Side) -> Result<()> {
    let of_peers = [Family::Metadata, Family::SessionRecovery, Family::PeerPaths];
    for family in Family::ALL.into_iter().filter(|it| !of_peers.contains(it)) {
        wait::until_true(family.table().path, || {
            let stats = rows(
                pair,
                side,
                &format!("stats {}", family.table().path),
                "stats",
            )?;
            let mut shown: Vec<_> = stats.iter().map(|it| field(it, "/metric")).collect();
            shown.dedup();
            let known: Vec<_> = family.metrics().map(Metric::words).collect();
            ensure!(shown == known, "{shown:?} instead of {known:?}");
            Ok(true)
        })?;
    }
    Ok(())
}

#[expect(clippy::too_many_lines, reason = "one story on one pair")]
pub(crate) fn real_load_raises_one_alarm_for_both_nodes_and_calm_clears_it(
    sandbox: &Sandbox,
) -> Result<()> {
    // It is not about failover, and both cores will be busy.
    let files = Files {
        advertisement_ms: 1_000,
        ..Files::default()
    };
    let (mut pair, active) = Pair::start_all(sandbox, TANDEM, files)?;
    let mut lines = vec![
        THRESHOLDS,
        "alarm-trigger-waiting-window 5",
        "alarm-clear-waiting-window 10",
    ];
    if std::env::var_os(QUIET).is_none() {
        lines.extend(["alarm-trigger-threshold 20", "alarm-clear-threshold 12"]);
    }
    lines.push("commit");
    lines.splice(
        0..0,
        [
            "config authority router pair node a session-setup-scaling false",
            "config authority router pair node b session-setup-scaling false",
        ],
    );
    shell(&pair, active, &lines)?.did("is committed")?;
    let alarms = |side| -> Result<Vec<Value>> {
        let mut alarms = rows(&pair, side, "alarms", "alarms")?;
        alarms.retain(|it| field(it, "/kind") == "session-processing");
        Ok(alarms)
    };

    let node = pair.process_id(Member::Node(active))?;
    // One session, so that the other node has no share in the load; and datagrams in many fragments, which cost who forwards more than who sends.
    let server = sockets::udp(&pair.network.server, SERVER.into())?;
    let (socket, is_over) = (
        sockets::udp_to(&pair.network.client, server.local_addr()?)?,
        AtomicBool::new(false),
    );
    std::thread::scope(|scope| {
        scope.spawn(|| {
            // Or the kernel keeps the two on one core, where each wakes the other.
            if std::env::var_os(QUIET).is_some() {
                part_from(node)
                    .unwrap_or_else(|error| eprintln!("the load has no core of its own: {error}"));
            }
            while !is_over.load(Ordering::Relaxed) {
                let _or_dropped = socket.send(&[0; 16_000]);
            }
        });
        let raised = after_its_window(&pair, active, "pending-trigger", "triggered");
        is_over.store(true, Ordering::Relaxed);
        raised
    })?;
    let id = wait::until("the alarm on both nodes", || {
        let [here, there] = [alarms(active)?, alarms(active.other())?]
            .map(|all| all.iter().map(|it| field(it, "/id")).collect::<Vec<_>>());
        ensure!(here.len() == 1 && here == there, "{here:?}, {there:?}");
        Ok(here.into_iter().next())
    })?;
    shell(&pair, active, &[DETAIL])?.did("alarmTriggered")?;
    shell(
        &pair,
        active.other(),
        &[&format!("request alarms acknowledge {id}")],
    )?
    .did(&id)?;

    after_its_window(&pair, active, "pending-clear", "normal")?;
    wait::until_true("its history on the other node", || {
        let events = rows(&pair, active.other(), "events alarm", "events")?;
        let ours = events
            .iter()
            .filter(|it| field(it, "/category") == "platform-stat");
        let changes: Vec<_> = ours.map(|it| field(it, "/change")).collect();
        ensure!(changes == ["add", "acknowledge", "clear"], "{changes:?}");
        Ok(alarms(active)?.is_empty())
    })?;
    pair.check_running()
}

/// Gives the session processors of the process `node` the first core; its other threads, and this one, the second.
fn part_from(node: u32) -> Result<()> {
    let tie = |thread, core| -> Result<()> {
        let mut cores = CpuSet::new();
        cores.set(core)?;
        Ok(sched_setaffinity(Pid::from_raw(thread), &cores)?)
    };
    for task in std::fs::read_dir(format!("/proc/{node}/task"))?.flatten() {
        let is_processor =
            std::fs::read_to_string(task.path().join("comm"))?.starts_with("SessionProc");
        tie(
            task.file_name().to_string_lossy().parse()?,
            usize::from(!is_processor),
        )?;
    }
    tie(0, 1)
}

/// Waits for the state `next`, which has to come when the time that was told in the state `pending` is over. The node looks once
/// a second, and what it tells may be a second old.
fn after_its_window(pair: &Pair, side: Side, pending: &str, next: &str) -> Result<()> {
    let mut promised = None;
    let late_by = wait::until(next, || {
        // Whoever asks all the time takes the core that is to be busy.
        std::thread::sleep(Duration::from_millis(250));
        let seen = pair.show(side, "processors")?;
        let (state, now) = (
            field(&seen, "/alarm_state"),
            field(&seen, "/unix_ms").parse::<i64>()?,
        );
        if state == pending {
            let left: i64 = field(&seen, "/changes_in_ms").parse()?;
            let earlier = promised.filter(|(_, before)| left <= *before);
            promised = Some((earlier.map_or(now + left, |(at, _)| at), left));
        }
        ensure!(
            state == next,
            "{state} at {} %",
            field(&seen, "/average_percent")
        );
        Ok(Some(promised.map(|(at, _)| now - at)))
    })?;
    ensure!(
        late_by.is_some_and(|ms| (-1_500..3_000).contains(&ms)),
        "{next} came {late_by:?} ms late"
    );
    Ok(())
}

#[expect(clippy::too_many_lines, reason = "one story on one pair")]
pub(crate) fn history_and_events_outlive_their_node_and_are_whole_when_it_is_back(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, first) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    let second = first.other();
    let lines = [
        "config authority router pair system metrics retention short interval 1s",
        "config authority alarm-shelving shelf works category system",
        "commit",
    ];
    shell(&pair, first, &lines)?.did("is committed")?;
    // Of a node, as the other or itself has it: its points, and the gaps between them.
    let history = |pair: &Pair, at: Side, of: Side| -> Result<(Vec<Value>, usize)> {
        let all = rows(
            pair,
            at,
            &format!(
                "stats ha node active --since 10m --points 2000 --node {}",
                of.name()
            ),
            "series",
        )?;
        let list = |name| {
            all.first()
                .and_then(|it| it.get(name)?.as_array().cloned())
                .unwrap_or_default()
        };
        let points = list("points");
        let breaks = points
            .iter()
            .zip(points.iter().skip(1))
            .filter(|(one, next)| field(one, "/to_unix_ms") != field(next, "/from_unix_ms"));
        let breaks = breaks.count();
        ensure!(
            list("gaps").len() > breaks,
            "each is told, and the time before the first point"
        );
        Ok((points, breaks))
    };
    wait::until_true("three samples on the other node", || {
        Ok(history(&pair, second, first)?.0.len() >= 3)
    })?;

    let (before, _) = history(&pair, first, first)?;
    pair.fail(first)?;
    pair.active(second)?;
    let (copy, _) = history(&pair, second, first)?;
    ensure!(
        copy.len() + 4 >= before.len() && !copy.is_empty(),
        "{} of {} points",
        copy.len(),
        before.len()
    );
    shell(&pair, second, &["show version node all"])?.is(6, &["Answered by", "nothing of node"])?;
    let kinds = |pair: &Pair, view| -> Result<Vec<_>> {
        Ok(rows(pair, second, view, "alarms")?
            .iter()
            .map(|it| field(it, "/kind"))
            .collect())
    };
    wait::until_true("an alarm about the node, on the shelf", || {
        Ok(kinds(&pair, "alarms shelved")?.contains(&"peer".to_owned()))
    })?;
    ensure!(!kinds(&pair, "alarms")?.contains(&"peer".to_owned()));

    pair.network.plug_in(first)?;
    pair.start(Member::Node(first))?;
    pair.ready()?;
    let (meanwhile, _) = history(&pair, second, second)?;
    wait::until_true("both histories on both nodes", || {
        let (own, breaks) = history(&pair, first, first)?;
        ensure!(
            own.starts_with(&before) && breaks >= 1,
            "its death is a gap, and costs nothing that it had"
        );
        Ok(history(&pair, second, first)?.0.starts_with(&own)
            && history(&pair, first, second)?.0.starts_with(&meanwhile))
    })?;
    wait::until_true("one log on both nodes, and no alarm about the node", || {
        let [a, b] = Side::BOTH.map(|side| rows(&pair, side, "events --rows all", "events"));
        let (a, b) = (a?, b?);
        let takes_over = |it: &Value| {
            field(it, "/node") == second.name()
                && field(it, "/message")
                    .to_lowercase()
                    .contains("is active here")
        };
        Ok(a == b
            && a.iter().any(takes_over)
            && !kinds(&pair, "alarms shelved")?.contains(&"peer".to_owned()))
    })?;
    pair.check_running()
}
