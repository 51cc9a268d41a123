//! Runs the rounds of one failover scenario and records outage and loss.

use std::time::Duration;

use comfy_table::Table;
use runtime::Clock;
use serde::Serialize;

use super::dual_active::AdvertMonitor;
use super::scenario::Scenario;
use super::script::Script;
use crate::background::BackgroundSessions;
use crate::pair::{Copies, Pair};
use crate::report::median;
use lab::load::Load;
use lab::progress::Progress;
use lab::topology::Side;

/// Two probes, a millisecond apart each, that wait for the same cores see the same outage so differently.
const PROBES_DIFFER_MS: f64 = 3.0;
/// The same in a single round.
const ROUNDS_DIFFER_MS: f64 = 40.0;
/// Calm before something happens.
const CALM: Duration = Duration::from_millis(500);

/// What a pair is put to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Trial {
    /// What happens.
    pub(crate) scenario: Scenario,
    /// How often.
    pub(crate) rounds: u8,
    /// TCP connections that exchange data.
    pub(crate) connections: u32,
    /// Other sessions that both routers hold.
    pub(crate) crowd: u32,
    /// There is a lot in the tables, and a dead router's memory is left alone.
    pub(crate) at_scale: bool,
    /// Time between two advertisements.
    pub(crate) interval: Duration,
    /// For what is random in the first round; the next one has the next number.
    pub(crate) seed: u64,
}

/// What it cost once.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct Cost {
    /// The longest time without an answer while it lasted.
    pub(crate) outage_ms: f64,
    /// The same over IPv6.
    pub(crate) outage_v6_ms: f64,
    /// The longest time without an answer after it was mended.
    pub(crate) mending_ms: f64,
    /// For how long both routers said that they are active.
    pub(crate) both_active_ms: f64,
    pub(crate) lost: u64,
    pub(crate) tcp_before: u64,
    pub(crate) tcp_after: u64,
    pub(crate) tcp_stall_ms: u64,
    /// The other router had the role afterwards.
    pub(crate) moved: bool,
    /// Hosts of both networks reached each other when it was over, in both families: neighbours and
    /// switches know where the active router is.
    pub(crate) is_found: bool,
}

/// Puts a pair to `trial`, each time the router that is active then.
pub(crate) fn measure(
    pair: &mut impl Pair,
    trial: Trial,
    clock: Clock,
    progress: &Progress,
) -> anyhow::Result<Vec<Cost>> {
    let mut costs = Vec::new();
    measure_into(&mut costs, pair, trial, clock, progress)?;
    Ok(costs)
}

/// The same; the rounds before a failure are kept.
pub(super) fn measure_into(
    costs: &mut Vec<Cost>,
    pair: &mut impl Pair,
    mut trial: Trial,
    clock: Clock,
    progress: &Progress,
) -> anyhow::Result<()> {
    pair.wait_until_ready(Copies::default(), progress)?;
    let claims = AdvertMonitor::listen(pair.network())?;
    let load = Load::start(pair.network(), trial.connections, clock, progress)?;
    let mut crowd = BackgroundSessions::gather(pair.network(), trial.crowd)?;
    for number in 1..=trial.rounds {
        let copies = Copies {
            tcp: u32::try_from(load.tcp.report().alive).unwrap_or(u32::MAX),
            crowd: trial.crowd,
        };
        if let Some(crowd) = &mut crowd {
            // Else the connections take the session processors' time from it.
            pair.network().take_redirected()?;
            crowd.speak(clock, progress)?;
        }
        let active = pair.wait_until_ready(copies, progress)?;
        // As network cards do: known sessions stay in the kernel.
        pair.network().take_redirected()?;
        std::thread::sleep(CALM);
        if trial.scenario == Scenario::Random {
            progress.step(&format!("seed {}, {}", trial.seed, Script::of(trial.seed)));
        }
        let (begun, mut cost) = once(pair, active, trial, &load, clock, progress)?;
        trial.seed += 1;
        // A router that comes back may claim the role late.
        cost.moved = pair.wait_until_ready(copies, progress)? != active;
        cost.both_active_ms = claims.by_both_since(begun, trial.interval * 3);
        progress.step(&format!(
            "round {number}, {} at router {}: {:.1} ms outage, {:.1} ms on recovery, {} of {} TCP connections survive",
            trial.scenario.name(),
            active.name(),
            cost.outage_ms,
            cost.mending_ms,
            cost.tcp_after,
            cost.tcp_before
        ));
        costs.push(cost);
    }
    Ok(())
}

/// Lets it happen, watches, has it mended, and watches again. Returns also when it began, in nanoseconds of Unix time.
fn once(
    pair: &mut impl Pair,
    active: Side,
    trial: Trial,
    load: &Load,
    clock: Clock,
    progress: &Progress,
) -> anyhow::Result<(u64, Cost)> {
    let before = load.tcp.report();
    load.tcp.forget_stalls();
    let begun = if trial.at_scale {
        pair.halt(active)?
    } else {
        trial.scenario.strike(pair, active, trial.seed)?
    };
    load.tcp.demand_proof();
    let after = load.watch(clock, progress, || pair.check_running())?;
    let survivors = load.tcp.proven().min(after.alive);
    let [(probe, _), (v6, _), ..] = load.since(begun);
    let mended = lab::traffic::unix_nanos();
    trial.scenario.repair(pair, active, trial.seed)?;
    load.tcp.demand_proof();
    let whole = load.watch(clock, progress, || pair.check_running())?;
    let probes @ [(again, _), ..] = load.since(mended);
    let cost = Cost {
        outage_ms: probe.longest_gap_ms,
        outage_v6_ms: v6.longest_gap_ms,
        mending_ms: again.longest_gap_ms,
        // Known when everything is well again.
        both_active_ms: 0.0,
        lost: probe.lost,
        tcp_before: before.alive,
        tcp_after: survivors.min(load.tcp.proven()).min(whole.alive),
        tcp_stall_ms: after.longest_stall_ms,
        moved: false,
        is_found: probes.iter().all(|(_, is_answered)| *is_answered),
    };
    Ok((begun, cost))
}

pub(crate) fn all_survived(costs: &[Cost]) -> bool {
    costs.iter().all(|cost| cost.tcp_after >= cost.tcp_before)
}

/// Whether IPv6 was without an answer for no longer than IPv4.
pub(super) fn v6_keeps_up(costs: &[Cost]) -> bool {
    let over_v4 = median(&outages(costs));
    let is_near = |cost: &Cost| cost.outage_v6_ms <= cost.outage_ms + ROUNDS_DIFFER_MS;
    costs.iter().all(is_near)
        && median(&outages_v6(costs)) <= over_v4.map(|ms| ms + PROBES_DIFFER_MS)
}

fn outages_v6(costs: &[Cost]) -> Vec<f64> {
    costs.iter().map(|cost| cost.outage_v6_ms).collect()
}

pub(crate) fn outages(costs: &[Cost]) -> Vec<f64> {
    costs.iter().map(|cost| cost.outage_ms).collect()
}

/// The longest of some times; none of nothing.
pub(crate) fn worst(figures: impl IntoIterator<Item = f64>) -> Option<f64> {
    figures.into_iter().reduce(f64::max)
}

pub(crate) fn table(rows: &[(String, &Vec<Cost>)]) -> Table {
    let mut table = Table::new();
    table.set_header([
        "",
        "outage median",
        "worst",
        "IPv6 median",
        "worst",
        "on recovery, worst",
        "both active, worst",
        "probes lost, worst",
        "TCP survivors",
        "longest TCP stall",
        "role moved",
        "reachable afterwards",
    ]);
    let ms = |figure: Option<f64>| figure.map_or_else(String::new, |ms| format!("{ms:.1} ms"));
    for (name, costs) in rows.iter().filter(|(_, costs)| !costs.is_empty()) {
        let of = |figure: fn(&Cost) -> f64| ms(worst(costs.iter().map(figure)));
        let most = |figure: fn(&Cost) -> u64| costs.iter().map(figure).max().unwrap_or(0);
        let sum = |figure: fn(&Cost) -> u64| costs.iter().map(figure).sum::<u64>();
        table.add_row([
            name.clone(),
            ms(median(&outages(costs))),
            of(|cost| cost.outage_ms),
            ms(median(&outages_v6(costs))),
            of(|cost| cost.outage_v6_ms),
            of(|cost| cost.mending_ms),
            of(|cost| cost.both_active_ms),
            most(|cost| cost.lost).to_string(),
            format!(
                "{} of {}",
                sum(|cost| cost.tcp_after),
                sum(|cost| cost.tcp_before)
            ),
            format!("{} ms", most(|cost| cost.tcp_stall_ms)),
            format!("{} of {}", sum(|cost| cost.moved.into()), costs.len()),
            format!("{} of {}", sum(|cost| cost.is_found.into()), costs.len()),
        ]);
    }
    table
}
