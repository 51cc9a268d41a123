//! Runs the rounds of one failover scenario and records outage and loss.

use std::time::Duration;

use comfy_table::Table;
use serde::Serialize;

use super::dual_active::AdvertMonitor;
use super::scenario::Scenario;
use super::script::FaultSequence;
use crate::background::BackgroundSessions;
use crate::pair::{RouterPair, SessionCounts};
use crate::report::median_of;
use crate::runner::Run;
use lab::load::TrafficLoad;
use lab::topology::Side;

/// Tolerance between the median IPv4 and IPv6 outages. The two probes send every millisecond and compete for the same
/// cores.
const MAX_EXTRA_V6_MEDIAN_OUTAGE_MS: f64 = 3.0;
/// Tolerance between the IPv4 and IPv6 outages of a single round.
const MAX_EXTRA_V6_OUTAGE_PER_ROUND_MS: f64 = 40.0;
/// Quiet period before each fault is injected.
const QUIET_TIME_BEFORE_FAULT: Duration = Duration::from_millis(500);

/// The parameters of one failover measurement.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TrialParameters {
    /// The fault scenario to run.
    pub(crate) scenario: Scenario,
    /// The number of times that the fault is injected and repaired.
    pub(crate) rounds: u8,
    /// The number of TCP connections that exchange data.
    pub(crate) connections: u32,
    /// The number of background sessions that both routers hold.
    pub(crate) background_sessions: u32,
    /// Whether the session tables are large. The router is then halted instead of killed, so that its memory is not
    /// freed during the measurement.
    pub(crate) has_large_session_tables: bool,
    /// Whether a round counts although the repaired router does not regain all sessions in time.
    pub(crate) allows_incomplete_resync: bool,
    /// The VRRP advertisement interval.
    pub(crate) advert_interval: Duration,
    /// The seed of the first round's random faults. Each later round adds one.
    pub(crate) seed: u64,
}

/// The measurements of one failover round.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct RoundResult {
    /// The longest gap in IPv4 probe replies during the fault.
    pub(crate) outage_ms: f64,
    /// The longest gap in IPv6 probe replies during the fault.
    pub(crate) outage_v6_ms: f64,
    /// The longest gap in probe replies after the fault was repaired, in milliseconds.
    pub(crate) mending_ms: f64,
    /// The longest gap in probe replies from the repair until both routers are ready again.
    pub(crate) return_delay_ms: f64,
    /// The time from the fault to the other router's first advertisement, if it took over. A kernel can forward
    /// established sessions after a crash, so this may exceed the outage.
    pub(crate) takeover_ms: Option<f64>,
    /// How long both routers advertised as active.
    pub(crate) both_active_ms: f64,
    pub(crate) lost: u64,
    pub(crate) tcp_before: u64,
    pub(crate) tcp_after: u64,
    pub(crate) tcp_stall_ms: u64,
    /// Whether the active role had moved to the other router after the round.
    pub(crate) moved: bool,
    /// Whether LAN and WAN hosts reached each other afterwards over IPv4 and IPv6, which shows that neighbours and
    /// switches have learned the active router.
    pub(crate) is_found: bool,
}

/// Runs all rounds of `trial` on `pair`, each against the router that is active at the time.
pub(crate) fn run_trial(
    pair: &mut impl RouterPair,
    trial: TrialParameters,
    run: &Run<'_>,
) -> anyhow::Result<Vec<RoundResult>> {
    let mut results = Vec::new();
    append_trial_results(&mut results, pair, trial, run)?;
    Ok(results)
}

/// Runs all rounds of `trial` on `pair` and appends to `results`, so that completed rounds are kept if a later one
/// fails.
pub(super) fn append_trial_results(
    results: &mut Vec<RoundResult>,
    pair: &mut impl RouterPair,
    mut trial: TrialParameters,
    run: &Run<'_>,
) -> anyhow::Result<()> {
    pair.wait_for_standby(SessionCounts::default())?;
    let monitor = AdvertMonitor::listen(pair.network())?;
    let load = TrafficLoad::start(pair.network(), trial.connections, run.clock, &run.progress)?;
    let mut background_sessions =
        BackgroundSessions::add_hosts(pair.network(), trial.background_sessions)?;
    for number in 1..=trial.rounds {
        let copies = SessionCounts {
            tcp_connections: u32::try_from(load.tcp.report().alive).unwrap_or(u32::MAX),
            idle_udp_sessions: trial.background_sessions,
        };
        if let Some(background_sessions) = &mut background_sessions {
            // Keep the TCP connections in the fast path, so that they leave the session processors' time to the
            // background sessions.
            pair.network().enable_xdp_redirect()?;
            background_sessions.send_keepalive_per_session(run.clock, &run.progress)?;
        }
        let active = pair.wait_for_standby(copies)?;
        // Accept XDP-redirected frames as a NIC would, so that established sessions stay in the kernel.
        pair.network().enable_xdp_redirect()?;
        std::thread::sleep(QUIET_TIME_BEFORE_FAULT);
        if trial.scenario == Scenario::Random {
            run.step(&format!(
                "seed {}, {}",
                trial.seed,
                FaultSequence::from_seed(trial.seed)
            ));
        }
        let ([started, repaired_at], mut cost) =
            run_round(pair, active, trial, &load, &monitor, run)?;
        trial.seed += 1;
        let mut ready = pair.wait_for_standby(copies);
        if ready.is_err() && trial.allows_incomplete_resync {
            ready = Ok(pair.wait_for_standby(SessionCounts::default())?);
            run.step("the repaired router did not regain all sessions");
        }
        // A recovering router may take the active role late.
        cost.moved = ready? != active;
        let [(since_repair, _), ..] = load.probe_reports_since(repaired_at);
        cost.return_delay_ms = since_repair.longest_gap_ms;
        cost.both_active_ms = monitor.dual_active_ms_since(started, trial.advert_interval * 3);
        run.step(&format!(
            "round {number}, {} at router {}: {:.1} ms outage, {:.1} ms on recovery, {} of {} TCP connections survive",
            trial.scenario.name(),
            active.name(),
            cost.outage_ms,
            cost.return_delay_ms,
            cost.tcp_after,
            cost.tcp_before
        ));
        results.push(cost);
    }
    Ok(())
}

/// Runs one round: injects the fault, measures, repairs it and measures again. Also returns the times of the fault
/// and of the repair in Unix nanoseconds.
fn run_round(
    pair: &mut impl RouterPair,
    active: Side,
    trial: TrialParameters,
    load: &TrafficLoad,
    monitor: &AdvertMonitor,
    run: &Run<'_>,
) -> anyhow::Result<([u64; 2], RoundResult)> {
    let before = load.tcp.report();
    load.tcp.reset_longest_stall();
    let started = if trial.has_large_session_tables {
        pair.suspend_router(active)?
    } else {
        trial.scenario.inject(pair, active, trial.seed)?
    };
    let takeover_ms = || monitor.first_advert_ms_since(started, active.other());
    if trial.scenario == Scenario::Crash {
        run.wait_until("the takeover", || takeover_ms().is_some())?;
    }
    load.tcp.start_liveness_check();
    let after = load.wait_until_tcp_resumes(run.clock, &run.progress, || pair.check_running())?;
    let survivors = load.tcp.confirmed_alive_count().min(after.alive);
    let [(probe, _), (v6, _), ..] = load.probe_reports_since(started);
    let repaired_at = lab::traffic::unix_nanos();
    trial.scenario.repair(pair, active, trial.seed)?;
    load.tcp.start_liveness_check();
    let whole = load.wait_until_tcp_resumes(run.clock, &run.progress, || pair.check_running())?;
    let probes @ [(again, _), ..] = load.probe_reports_since(repaired_at);
    let cost = RoundResult {
        outage_ms: probe.longest_gap_ms,
        outage_v6_ms: v6.longest_gap_ms,
        mending_ms: again.longest_gap_ms,
        takeover_ms: takeover_ms(),
        // Filled in by the caller once both routers are ready again.
        return_delay_ms: 0.0,
        both_active_ms: 0.0,
        lost: probe.lost,
        tcp_before: before.alive,
        tcp_after: survivors
            .min(load.tcp.confirmed_alive_count())
            .min(whole.alive),
        tcp_stall_ms: after.longest_stall_ms,
        moved: false,
        is_found: probes.iter().all(|(_, is_answered)| *is_answered),
    };
    Ok(([started, repaired_at], cost))
}

pub(crate) fn all_tcp_survived(results: &[RoundResult]) -> bool {
    results.iter().all(|cost| cost.tcp_after >= cost.tcp_before)
}

/// Whether the IPv6 outage was no longer than the IPv4 outage, within the tolerances.
pub(super) fn v6_outage_in_tolerance(results: &[RoundResult]) -> bool {
    let over_v4 = median_outage_ms(results);
    let is_near =
        |cost: &RoundResult| cost.outage_v6_ms <= cost.outage_ms + MAX_EXTRA_V6_OUTAGE_PER_ROUND_MS;
    results.iter().all(is_near)
        && median_of(results, |it| it.outage_v6_ms)
            <= over_v4.map(|ms| ms + MAX_EXTRA_V6_MEDIAN_OUTAGE_MS)
}

pub(crate) fn median_outage_ms(results: &[RoundResult]) -> Option<f64> {
    median_of(results, |it| it.outage_ms)
}

pub(super) fn median_takeover_ms(results: &[RoundResult]) -> Option<f64> {
    median_of(results, |it| it.takeover_ms)
}

pub(super) fn median_return_delay_ms(results: &[RoundResult]) -> Option<f64> {
    median_of(results, |it| it.return_delay_ms)
}

/// The maximum of `values`, or `None` if there are none.
pub(crate) fn max_value(values: impl IntoIterator<Item = f64>) -> Option<f64> {
    values.into_iter().reduce(f64::max)
}

pub(crate) fn results_table(rows: &[(String, &Vec<RoundResult>)]) -> Table {
    let mut table = Table::new();
    table.set_header([
        "",
        "outage median",
        "worst",
        "IPv6 median",
        "worst",
        "takeover median",
        "on recovery, median",
        "worst",
        "both active, worst",
        "probes lost, worst",
        "TCP survivors",
        "longest TCP stall",
        "role moved",
        "reachable afterwards",
    ]);
    let ms = |figure: Option<f64>| figure.map_or_else(String::new, |ms| format!("{ms:.1} ms"));
    for (name, results) in rows.iter().filter(|(_, results)| !results.is_empty()) {
        let of = |figure: fn(&RoundResult) -> f64| ms(max_value(results.iter().map(figure)));
        let most = |figure: fn(&RoundResult) -> u64| results.iter().map(figure).max().unwrap_or(0);
        let sum = |figure: fn(&RoundResult) -> u64| results.iter().map(figure).sum::<u64>();
        table.add_row([
            name.clone(),
            ms(median_outage_ms(results)),
            of(|cost| cost.outage_ms),
            ms(median_of(results, |it| it.outage_v6_ms)),
            of(|cost| cost.outage_v6_ms),
            ms(median_takeover_ms(results)),
            ms(median_return_delay_ms(results)),
            of(|cost| cost.return_delay_ms),
            of(|cost| cost.both_active_ms),
            most(|cost| cost.lost).to_string(),
            format!(
                "{} of {}",
                sum(|cost| cost.tcp_after),
                sum(|cost| cost.tcp_before)
            ),
            format!("{} ms", most(|cost| cost.tcp_stall_ms)),
            format!("{} of {}", sum(|cost| cost.moved.into()), results.len()),
            format!("{} of {}", sum(|cost| cost.is_found.into()), results.len()),
        ]);
    }
    table
}
