//! Metrics, alarms and events.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use integration::{Pair, sockets, wait};
use lab::sandbox::Sandbox;
use lab::site::Fault;
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use serde_json::Value;
use types::stat::{Metric, MetricFamily};

use super::{run_shell, show_rows, text_at_pointer};
use crate::router;

pub(crate) const SHOW_UTILIZATION_DETAIL: &str =
    "show system utilization session-processors detail";

#[expect(clippy::too_many_lines, reason = "one scenario on one pair")]
pub(crate) fn example_monitoring_commands_print_the_expected_format(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    let typed: Vec<_> = include_str!("seed.txt").lines().collect();
    run_shell(&pair, active, &typed)?.expect_exit(0, &["Configuration 2 is committed"])?;
    pair.wait_for_same_config()?;
    let other = active.other();
    run_shell(&pair, other, &["show metrics retention"])?.expect_exit(
        0,
        &[
            "180d",
            "long        /stats/process/thread/queue/depth",
            "Length of the queue",
        ],
    )?;

    let usage =
        r#"show stats process thread process-name highway | grep SessionProc | grep "cpu usage""#;
    wait::until_true("the first mean", || {
        let text = run_shell(&pair, active, &[usage])?.text;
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
    run_shell(&pair, active, &[service_area])?.expect_exit(
        0,
        &[
            "Internal Application Traffic Engineering Stats",
            "sent-timeout",
            "Completed in",
        ],
    )?;
    run_shell(
        &pair,
        active,
        &["show system utilization session-processors"],
    )?
    .expect_exit(0, &["peakUsage", "Average"])?;
    let both = [
        " Node: a.pair",
        " Node: b.pair",
        "State:                            Normal",
        "Time In State:                    --",
    ];
    run_shell(
        &pair,
        active,
        &[&format!("{SHOW_UTILIZATION_DETAIL} node all")],
    )?
    .expect_exit(0, &both)?;
    pair.run_cli(other, &["top", "--once"])?.expect_exit(
        0,
        &[
            &format!("{}: active", active.name()),
            &format!("{}: standby", other.name()),
        ],
    )?;

    check_session_lookup_by_id(&pair, active)?;
    check_metrics_match_the_registry(&pair, active)?;
    let sent = || -> Result<f64> {
        let stats = show_rows(&pair, active, "stats ha link sent", "stats")?;
        Ok(text_at_pointer(stats.first().context("a link")?, "/value").parse()?)
    };
    wait::until_true("a hundred heartbeats", || Ok(sent()? > 100.0))?;
    let before = sent()?;
    run_shell(&pair, active, &["clear stats"])?.expect_success("for your user only")?;
    ensure!(sent()? < before, "the counter goes on");
    pair.check_running()
}

fn check_session_lookup_by_id(pair: &Pair, side: Side) -> Result<()> {
    let server = sockets::bind_udp(&pair.network.server, SERVER.into())?;
    for _ in 0..2 {
        sockets::connect_udp(&pair.network.client, server.local_addr()?)?.send(b"")?;
        sockets::receive_datagram(&server)?;
    }
    let id = text_at_pointer(
        show_rows(pair, side, "sessions", "sessions")?
            .last()
            .context("a session")?,
        "/id",
    );
    let found = show_rows(pair, side, &format!("sessions by-id {id}"), "sessions")?;
    ensure!(
        matches!(&found[..], [one] if text_at_pointer(one, "/id") == id),
        "{found:?}"
    );
    Ok(())
}

/// Checks that `show stats` lists exactly the registered metrics, since one with another name is neither shown nor
/// stored. Metrics that need an SVR peer or a routing protocol are tested elsewhere.
fn check_metrics_match_the_registry(pair: &Pair, side: Side) -> Result<()> {
    let of_peers = [
        MetricFamily::Metadata,
        MetricFamily::SessionRecovery,
        MetricFamily::DhcpServer,
        MetricFamily::PeerPaths,
        MetricFamily::DhcpClient,
        MetricFamily::Tunnels,
        MetricFamily::Uplinks,
    ];
    for family in MetricFamily::ALL
        .into_iter()
        .filter(|it| !of_peers.contains(it))
    {
        wait::until_true(family.info().path, || {
            let stats = show_rows(
                pair,
                side,
                &format!("stats {}", family.info().path),
                "stats",
            )?;
            let mut shown: Vec<_> = stats
                .iter()
                .map(|it| text_at_pointer(it, "/metric"))
                .collect();
            shown.dedup();
            let known = family.metrics().map(Metric::display_name);
            let known: Vec<_> = known
                .filter(|it| !["convergence-time", "programming-latency"].contains(&it.as_str()))
                .collect();
            ensure!(shown == known, "{shown:?} instead of {known:?}");
            Ok(true)
        })?;
    }
    Ok(())
}

#[expect(clippy::too_many_lines, reason = "one scenario on one pair")]
pub(crate) fn metric_history_and_events_survive_node_failure_and_resync_on_return(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, first) = Pair::launch(sandbox, router())?;
    let second = first.other();
    let lines = [
        "config authority router pair system metrics retention short interval 1s",
        "config authority router pair system metrics retention intermediate interval 2s",
        "config authority metrics-profile lan metric /stats/interface/up",
        "config authority metrics-profile lan filter interface value lan",
        "config authority router pair system metrics profile lan retention intermediate",
        "config authority alarm-shelving shelf works category system",
        "commit",
    ];
    run_shell(&pair, first, &lines)?.expect_success("is committed")?;
    // The history of the node `of`, as stored on the node `at`: its points and the number of gaps between them.
    let history = |pair: &Pair, at: Side, of: Side| -> Result<(Vec<Value>, usize)> {
        let all = show_rows(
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
            .filter(|(one, next)| {
                text_at_pointer(one, "/to_unix_ms") != text_at_pointer(next, "/from_unix_ms")
            });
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

    wait::until_true("the one series of the profile in its tier", || {
        let mut tiers = show_rows(&pair, first, "metrics retention", "tiers")?;
        tiers.retain(|it| {
            text_at_pointer(it, "/of_node") == first.name()
                && text_at_pointer(it, "/tier") != "short"
        });
        Ok(tiers
            .iter()
            .map(|it| text_at_pointer(it, "/series"))
            .eq(["1", "0"]))
    })?;

    let failover_figures = |pair: &Pair| -> Result<Vec<f64>> {
        let stats = show_rows(pair, second, "stats ha failover", "stats")?;
        let values = stats.iter().filter_map(|it| it.get("value")?.as_f64());
        Ok(values.collect())
    };
    // Of two nodes that start at the same instant, both take the role before one yields.
    let earlier_takeovers = failover_figures(&pair)?.into_iter().next().unwrap_or(0.0);

    let (before, _) = history(&pair, first, first)?;
    pair.fail_over(first, Fault::PowerCut)?;
    let (copy, _) = history(&pair, second, first)?;
    ensure!(
        copy.len() + 4 >= before.len() && !copy.is_empty(),
        "{} of {} points",
        copy.len(),
        before.len()
    );
    wait::until_true("the figures of that takeover", || {
        let figures = failover_figures(&pair)?;
        let [count, detected, all, ..] = figures[..] else {
            return Ok(false);
        };
        ensure!(
            matches!(count - earlier_takeovers, 1.0) && 0.0 < detected && detected < all,
            "{figures:?} after {earlier_takeovers} takeovers"
        );
        Ok(true)
    })?;
    run_shell(&pair, second, &["show version node all"])?
        .expect_exit(6, &["Answered by", "no reply from node"])?;
    let kinds = |pair: &Pair, view| -> Result<Vec<_>> {
        Ok(show_rows(pair, second, view, "alarms")?
            .iter()
            .map(|it| text_at_pointer(it, "/kind"))
            .collect())
    };
    wait::until_true("an alarm about the node, on the shelf", || {
        Ok(kinds(&pair, "alarms shelved")?.contains(&"peer".to_owned()))
    })?;
    ensure!(!kinds(&pair, "alarms")?.contains(&"peer".to_owned()));

    // Only the two configured streams are listed.
    let lagging = |pair: &Pair| -> Result<Vec<bool>> {
        let stats = show_rows(pair, second, "stats ha replication lag", "stats")?;
        let lags = stats
            .iter()
            .map(|it| it.get("value").and_then(Value::as_f64));
        Ok(lags.map(|it| it > Some(0.0)).collect())
    };
    wait::until_true("lag of events and metrics", || {
        Ok(lagging(&pair)? == [true; 2])
    })?;

    pair.power_on(first)?;
    pair.wait_until_ready()?;
    wait::until_true("no lag", || Ok(lagging(&pair)? == [false; 2]))?;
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
    for counted in [
        "ha link bytes",
        "ha raft commit-index",
        "ha raft proposals",
        "ha raft proposal-latency",
        "ha link up-transitions",
    ] {
        let stats = show_rows(&pair, second, &format!("stats {counted}"), "stats")?;
        let least = if counted.ends_with("up-transitions") {
            2.0
        } else {
            1.0
        };
        ensure!(
            stats
                .iter()
                .any(|it| it.get("value").and_then(Value::as_f64) >= Some(least)),
            "{counted}: {stats:?}"
        );
    }
    // The node was either leader throughout and had failed appends, or saw a leader change.
    let counters = ["append-failures", "leader-changes"]
        .map(|it| show_rows(&pair, second, &format!("stats ha raft {it}"), "stats"));
    ensure!(
        counters
            .into_iter()
            .flatten()
            .flatten()
            .any(|it| it.get("value").and_then(Value::as_f64) > Some(0.0))
    );
    wait::until_true("one log on both nodes, and no alarm about the node", || {
        let [a, b] = Side::BOTH.map(|side| show_rows(&pair, side, "events --rows all", "events"));
        let (a, b) = (a?, b?);
        let takes_over = |it: &Value| {
            text_at_pointer(it, "/node") == second.name()
                && text_at_pointer(it, "/message")
                    .to_lowercase()
                    .contains("is active here")
        };
        let numbers: BTreeSet<_> = a
            .iter()
            .map(|it| text_at_pointer(it, "/sequence"))
            .collect();
        ensure!(numbers.len() == a.len(), "a number comes twice: {a:?}");
        Ok(a == b
            && a.iter().any(takes_over)
            && !kinds(&pair, "alarms shelved")?.contains(&"peer".to_owned()))
    })?;
    pair.check_running()
}
