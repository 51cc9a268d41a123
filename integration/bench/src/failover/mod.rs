//! `tandem lab bench failover`: compares Tandem against keepalived with conntrackd, using the same network,
//! traffic, advertisement interval and faults.

mod dual_active;
mod scenario;
mod script;
pub(super) mod trial;

use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::{Args, ValueEnum};
use serde_json::json;

use super::peer::{KEEPALIVED_PROGRAMS, KEEPALIVED_REPORT_LABEL, KeepalivedPair};
use super::report::{BenchCase, Report};
use lab::host::UnknownUnicastPolicy;
use lab::topology::SiteOptions;

pub(crate) use self::scenario::Scenario;
use self::trial::{
    RoundResult, TrialParameters, all_tcp_survived, append_trial_results, max_value,
    median_outage_ms, median_return_delay_ms, median_takeover_ms, results_table, run_trial,
    v6_outage_in_tolerance,
};
use super::steal::CpuTicks;
use crate::runner::{Benchmark, Program, Run};

/// The target for the median outage and takeover time after a node failure at default timers.
const MAX_NODE_FAILURE_MS: f64 = 50.0;
/// The target for the median delay of traffic while a failed node returns.
const MAX_RETURN_DELAY_MS: f64 = 5.0;

/// Options of `tandem lab bench failover`.
#[derive(Clone, Debug, Args)]
#[command(
    after_help = "Each fault is then repaired, and any outage during recovery is measured too.

Exit status:
  0 in each scenario: Tandem's median outage is not above the peer's, or below one advertisement
    interval, and over IPv6 no longer; every TCP connection survives; no two routers are active for
    longer than an interval; there is no spurious failover, and hosts reach the gateway afterwards;
    in a comparison, a returning node delays traffic by at most 5 ms
  1 a check failed, or the lab failed
  2 a package is missing

Examples:
  tandem lab bench failover
  tandem lab bench failover --scenario lan --scenario wan --rounds 20
  tandem lab bench failover --default-timers --one-ha-link --scenario crash --scenario power
  tandem lab bench failover --every-scenario --advertisement-interval 100 --json
  tandem lab bench failover --scenario random --rounds 100 --seed 7"
)]
#[expect(clippy::struct_excessive_bools, reason = "command-line flags")]
pub(crate) struct FailoverArgs {
    /// Fault to inject. May be repeated.
    #[arg(long, value_enum, default_values_t = [Scenario::Node])]
    scenario: Vec<Scenario>,
    /// Run all scenarios in turn.
    #[arg(long, conflicts_with = "scenario")]
    every_scenario: bool,
    /// Rounds per scenario and implementation.
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..=100))]
    rounds: u8,
    /// Seed of the first random fault sequence. Each round uses the next seed.
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,
    /// TCP connections through the router.
    #[arg(long, value_name = "N", default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..=20_000))]
    connections: u32,
    /// Interval of VRRP advertisements in milliseconds, for both implementations.
    #[arg(long, value_name = "MS", default_value_t = 10, default_value_if("default_timers", "true", "1000"), value_parser = clap::value_parser!(u16).range(10..=40_950))]
    advertisement_interval: u16,
    /// Flood unknown unicast to the routers. A Linux standby then forwards before it has taken over; by default Tandem drops these frames, as RFC 9568 requires.
    #[arg(long)]
    flooding: bool,
    /// Set Tandem's forward-flooded, with --flooding. Its outage must then not exceed the peer's.
    #[arg(long, value_name = "MODE", requires = "flooding", value_parser = ["suspect", "always"])]
    forward_flooded: Option<String>,
    /// Use the default advertisement interval of both implementations, 1 s. Tandem's outage and takeover after a node
    /// failure must then take at most 50 ms.
    #[arg(long, conflicts_with = "advertisement_interval")]
    default_timers: bool,
    /// Give Tandem only its HA link through the switch, as `tandem setup` does, and not the direct cable too.
    #[arg(long)]
    one_ha_link: bool,
    /// Measure one implementation only, without comparing outages.
    #[arg(long, value_enum)]
    only: Option<Implementation>,
}

impl FailoverArgs {
    const fn unknown_unicast(&self) -> UnknownUnicastPolicy {
        if self.flooding {
            UnknownUnicastPolicy::Flood
        } else {
            UnknownUnicastPolicy::Block
        }
    }

    /// The largest allowed ratio of the median outages, where an option sets a stricter target.
    fn max_outage_ratio_to_baseline(&self, scenario: Scenario) -> Option<f64> {
        if self.default_timers && !self.flooding && scenario == Scenario::Node {
            Some(0.1)
        } else {
            let is_flooded = self.flooding && matches!(scenario, Scenario::Node | Scenario::Power);
            (is_flooded || self.forward_flooded.is_some()).then_some(1.0)
        }
    }

    /// The limit on the median outage and takeover time that applies whatever the peer achieves.
    fn max_outage_ms(&self, scenario: Scenario) -> Option<f64> {
        (self.default_timers && scenario.is_node_failure()).then_some(MAX_NODE_FAILURE_MS)
    }

    fn scenarios(&self) -> &[Scenario] {
        if self.every_scenario {
            Scenario::value_variants()
        } else {
            &self.scenario
        }
    }

    fn trial_for(&self, scenario: Scenario) -> TrialParameters {
        TrialParameters {
            scenario,
            rounds: self.rounds,
            connections: self.connections,
            background_sessions: 0,
            has_large_session_tables: false,
            allows_incomplete_resync: false,
            seed: self.seed,
            advert_interval: Duration::from_millis(self.advertisement_interval.into()),
        }
    }
}

/// Implementation under test.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(crate) enum Implementation {
    /// Tandem.
    Ours,
    /// keepalived with conntrackd.
    Peer,
}

impl Implementation {
    /// The programs that a benchmark needs with this value of `--only`.
    pub(crate) fn programs(only: Option<Self>) -> Vec<Program> {
        match only {
            Some(Self::Ours) => Vec::new(),
            Some(Self::Peer) | None => KEEPALIVED_PROGRAMS.into(),
        }
    }
}

/// The results of one scenario, per round, for Tandem and for keepalived. A list is empty if that implementation was
/// not measured.
struct ScenarioResults {
    scenario: Scenario,
    tandem_rounds: Vec<RoundResult>,
    keepalived_rounds: Vec<RoundResult>,
}

impl ScenarioResults {
    fn table_rows(&self) -> [(String, &Vec<RoundResult>); 2] {
        let name = self.scenario.name();
        [
            (format!("{name}: Tandem"), &self.tandem_rounds),
            (
                format!("{name}: {KEEPALIVED_REPORT_LABEL}"),
                &self.keepalived_rounds,
            ),
        ]
    }
}

impl Benchmark for FailoverArgs {
    fn programs(&self) -> Vec<Program> {
        Implementation::programs(self.only)
    }

    fn measure(&self, run: &Run<'_>) -> Result<Report> {
        let before = CpuTicks::read_all_cores();
        let empty = |scenario: &Scenario| ScenarioResults {
            scenario: *scenario,
            tandem_rounds: Vec::new(),
            keepalived_rounds: Vec::new(),
        };
        let mut outcomes: Vec<_> = self.scenarios().iter().map(empty).collect();
        if self.only != Some(Implementation::Peer) {
            run.step("Tandem");
            let options = SiteOptions {
                vrrp_interval_ms: self.advertisement_interval,
                tracks_server_reachability: true,
                tracks_client_reachability: self.scenarios().contains(&Scenario::Halves),
                ..SiteOptions::default()
            };
            let setting = |mode| {
                format!(
                    "config authority router pair redundancy-group pair forward-flooded {mode}\n"
                )
            };
            let more = self.forward_flooded.as_ref().map_or_default(setting);
            let mut router = run
                .router(self.advertisement_interval)
                .options(options)
                .more_config(&more);
            if self.one_ha_link {
                router = router.switched_ha_link_only();
            }
            let mut pair = run.start_site(router.site().unknown_unicast(self.unknown_unicast()))?;
            for outcome in &mut outcomes {
                let trial = self.trial_for(outcome.scenario);
                outcome.tandem_rounds = run_trial(&mut pair, trial, run).context("Tandem")?;
            }
        }
        if self.only != Some(Implementation::Ours) {
            measure_keepalived(self, &mut outcomes, run)?;
        }
        CpuTicks::warn_of_steal_time_since(before, "gaps and false takeovers");
        let rows: Vec<_> = outcomes
            .iter()
            .flat_map(ScenarioResults::table_rows)
            .collect();
        let outages = outcomes.iter().map(|it| evaluate_scenario(self, it));
        let cases: Vec<_> = outages
            .chain(outcomes.iter().filter_map(evaluate_return_delay))
            .collect();
        let ceiling = json!({
            "active_down_interval_ms": 3.6 * f64::from(self.advertisement_interval),
            "meaning": "RFC 9568 detection time at priority 100",
        });
        Ok(Report::new("ms", cases)
            .with_table(results_table(&rows))
            .with_ceiling(ceiling))
    }
}

fn measure_keepalived(
    args: &FailoverArgs,
    outcomes: &mut [ScenarioResults],
    run: &Run<'_>,
) -> Result<()> {
    run.step(KEEPALIVED_REPORT_LABEL);
    let interval = args.advertisement_interval;
    let mut pair = KeepalivedPair::build(run, args.unknown_unicast(), interval, 0)?;
    for outcome in outcomes {
        let trial = args.trial_for(outcome.scenario);
        let completed = &mut outcome.keepalived_rounds;
        let measured = append_trial_results(completed, &mut pair, trial, run);
        // keepalived with conntrackd does not always recover all connections. Keep its completed rounds and
        // Tandem's results.
        if let (Err(error), rounds @ 1..) = (&measured, outcome.keepalived_rounds.len()) {
            let why = error.to_string();
            let why = why.lines().next().unwrap_or_default();
            run.step(&format!(
                "stopped measuring {KEEPALIVED_REPORT_LABEL} after {rounds} rounds: {why}"
            ));
            break;
        }
        measured.context(KEEPALIVED_REPORT_LABEL)?;
    }
    Ok(())
}

/// Lists the targets that Tandem missed in `outcome`.
fn missed_targets(args: &FailoverArgs, outcome: &ScenarioResults) -> Vec<&'static str> {
    let rounds = &outcome.tandem_rounds;
    let Some(ours) = median_outage_ms(rounds) else {
        return Vec::new();
    };
    let interval = f64::from(args.advertisement_interval);
    let is_short = median_outage_ms(&outcome.keepalived_rounds).is_none_or(|peer| {
        match args.max_outage_ratio_to_baseline(outcome.scenario) {
            Some(ratio) => ours <= ratio * peer,
            None => ours <= peer || ours < interval,
        }
    });
    let both_active = max_value(rounds.iter().map(|cost| cost.both_active_ms)).unwrap_or(0.0);
    let has_reason =
        outcome.scenario.is_failover_acceptable() || rounds.iter().all(|cost| !cost.moved);
    let limit = args.max_outage_ms(outcome.scenario);
    let is_within_limit = |ms: f64| limit.is_none_or(|limit| ms <= limit);
    let takeover = median_takeover_ms(rounds).unwrap_or(f64::INFINITY);
    let conditions = [
        (
            is_short && is_within_limit(ours),
            "the median outage is above the target",
        ),
        (
            is_within_limit(takeover),
            "the median takeover time is above the target",
        ),
        (
            v6_outage_in_tolerance(rounds),
            "the outage is longer over IPv6 than over IPv4",
        ),
        (all_tcp_survived(rounds), "a TCP connection has died"),
        (
            both_active <= interval,
            "both routers were active for longer than one interval",
        ),
        (has_reason, "a spurious failover occurred"),
        (
            rounds.iter().all(|cost| cost.is_found),
            "hosts did not find the gateway afterwards",
        ),
    ];
    let missed = conditions.into_iter().filter(|(holds, _)| !holds);
    missed.map(|(_, what)| what).collect()
}

fn evaluate_scenario(args: &FailoverArgs, outcome: &ScenarioResults) -> BenchCase {
    let ScenarioResults {
        scenario,
        tandem_rounds: our_rounds,
        keepalived_rounds: peer_rounds,
    } = outcome;
    let [ours, peer] = [our_rounds, peer_rounds].map(|rounds| median_outage_ms(rounds));
    let interval = f64::from(args.advertisement_interval);
    let missed = missed_targets(args, outcome);
    let limit = args.max_outage_ms(*scenario);
    let limit = limit.map_or_else(String::new, |ms| {
        format!("median outage and takeover <= {ms} ms, ")
    });
    let bar = format!(
        "{limit}{} no longer over IPv6, no TCP connection dies, never two active for longer than one \
             interval, no spurious failover, gateway reachable afterwards",
        match (peer, args.max_outage_ratio_to_baseline(*scenario)) {
            (None, _) => "median outage".to_owned(),
            (Some(_), None) => "median outage <= the peer's or < one interval,".to_owned(),
            (Some(_), Some(ratio)) => format!("median outage <= {ratio} x the peer's,"),
        }
    );
    let details = json!({
        "statistic": "median outage",
        "switch": if args.flooding { "floods unknown unicast to routers" } else { "keeps unknown unicast from routers" },
        "missed": missed,
        "takeover_ms": { "ours": median_takeover_ms(our_rounds), "peer": median_takeover_ms(peer_rounds) },
        "forward_flooded": args.forward_flooded,
        "ours": our_rounds,
        "peer": peer_rounds,
    });
    BenchCase::new(format!("{}, {interval} ms adverts", scenario.name()), ours)
        .against(KEEPALIVED_REPORT_LABEL, peer)
        .target(bar, ours.and(Some(missed.is_empty())))
        .details(details)
}

/// The delay of traffic while the failed router returns, for the `node` scenario. It has a verdict only in a comparison,
/// where the peer's figure shows how much of the delay is due to the machine.
fn evaluate_return_delay(outcome: &ScenarioResults) -> Option<BenchCase> {
    let ours = median_return_delay_ms(&outcome.tandem_rounds);
    let peer = median_return_delay_ms(&outcome.keepalived_rounds);
    let pass = peer.and(ours).map(|ms| ms <= MAX_RETURN_DELAY_MS);
    let details =
        json!({ "statistic": "median of the longest gap between the restart and readiness" });
    let case = BenchCase::new("delay when a node returns", ours)
        .against(KEEPALIVED_REPORT_LABEL, peer)
        .target(format!("median <= {MAX_RETURN_DELAY_MS} ms"), pass);
    (outcome.scenario == Scenario::Node).then(|| case.details(details))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct TestCommandLine {
        #[command(flatten)]
        args: FailoverArgs,
    }

    fn passes_targets(ours: RoundResult, peer: RoundResult) -> Option<bool> {
        let args = TestCommandLine::parse_from(["failover"]).args;
        let outcome = ScenarioResults {
            scenario: Scenario::Lan,
            tandem_rounds: vec![ours],
            keepalived_rounds: vec![peer],
        };
        evaluate_scenario(&args, &outcome).pass
    }

    #[test]
    fn verdict_checks_outage_tcp_survival_dual_active_and_reachability() {
        let good = RoundResult {
            outage_ms: 20.0,
            tcp_before: 200,
            tcp_after: 200,
            is_found: true,
            ..RoundResult::default()
        };
        let slow = RoundResult {
            outage_ms: 21.0,
            ..good
        };
        assert_eq!(passes_targets(good, slow), Some(true));
        assert_eq!(passes_targets(slow, good), Some(false));
        let unnoticed = RoundResult {
            outage_ms: 9.0,
            ..good
        };
        let less = RoundResult {
            outage_ms: 2.0,
            ..good
        };
        assert_eq!(passes_targets(unnoticed, less), Some(true));
        let dead = RoundResult {
            tcp_after: 199,
            ..good
        };
        assert_eq!(passes_targets(dead, slow), Some(false));
        let two = RoundResult {
            both_active_ms: 11.0,
            ..good
        };
        assert_eq!(passes_targets(two, slow), Some(false));
        let lost = RoundResult {
            is_found: false,
            ..good
        };
        assert_eq!(passes_targets(lost, slow), Some(false));
        let v6 = |ms| RoundResult {
            outage_v6_ms: ms,
            ..good
        };
        assert_eq!(passes_targets(v6(22.0), slow), Some(true));
        assert_eq!(passes_targets(v6(24.0), slow), Some(false));
    }

    #[test]
    fn slow_takeover_after_a_crash_fails_even_without_an_outage() {
        let args = TestCommandLine::parse_from(["failover", "--default-timers"]).args;
        for (takeover_ms, passes) in [(Some(49.0), true), (Some(51.0), false), (None, false)] {
            let outcome = ScenarioResults {
                scenario: Scenario::Crash,
                tandem_rounds: vec![RoundResult {
                    takeover_ms,
                    is_found: true,
                    ..RoundResult::default()
                }],
                keepalived_rounds: Vec::new(),
            };
            assert_eq!(evaluate_scenario(&args, &outcome).pass, Some(passes));
        }
    }

    #[test]
    fn spurious_failover_fails_the_scenario() {
        let args = TestCommandLine::parse_from(["failover"]).args;
        let moved = RoundResult {
            moved: true,
            is_found: true,
            ..RoundResult::default()
        };
        let of = |scenario| {
            let (tandem_rounds, keepalived_rounds) = (vec![moved], Vec::new());
            evaluate_scenario(
                &args,
                &ScenarioResults {
                    scenario,
                    tandem_rounds,
                    keepalived_rounds,
                },
            )
            .pass
        };
        assert_eq!(of(Scenario::Lan), Some(true));
        assert_eq!(of(Scenario::Busy), Some(false));
    }

    #[test]
    fn default_scenario_is_node_failure_and_options_override_it() {
        let parse = |words: &[&str]| TestCommandLine::parse_from(words).args;
        assert_eq!(parse(&["failover"]).scenarios(), [Scenario::Node]);
        let two = parse(&["failover", "--scenario", "lan", "--scenario", "one-way"]);
        assert_eq!(two.scenarios(), [Scenario::Lan, Scenario::OneWay]);
        let all = parse(&["failover", "--every-scenario"]);
        assert_eq!(all.scenarios().len(), Scenario::value_variants().len());
    }
}
