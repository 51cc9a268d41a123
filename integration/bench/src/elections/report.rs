//! Formats the election results as text and JSON.

use comfy_table::Table;
use serde_json::{Value, json};

use super::kill::KillResult;
use super::{ElectionResults, ElectionsArgs};
use crate::report::{BenchCase, json_report, median, print_verdicts};

/// The benchmark's target: every Raft leader election must take less than this.
const ELECTION_TARGET_MS: f64 = 1_000.0;

/// Formats the result of one kill as a progress line.
pub(super) fn progress_line(number: u16, of: u16, kill: &KillResult) -> String {
    let needed = if kill.needed_the_dead {
        " (no leader until it restarted)"
    } else {
        ""
    };
    format!(
        "kill {number} of {of}: {} died; another leader after {:.0} ms{needed}, a commit after {:.0} ms; back \
         in {:.0} ms",
        kill.killed, kill.election_ms, kill.first_commit_ms, kill.return_ms
    )
}

/// Prints the results, and returns whether all targets were met.
pub(super) fn print_results(args: &ElectionsArgs, outcome: &ElectionResults) -> bool {
    println!("\n{}", results_table(outcome));
    match &outcome.history {
        Ok(summary) => println!(
            "the history is linearizable: {} commits acknowledged, {} rejected as stale, {} without an \
             answer (of which {} took effect), {} failed, {} reads, up to revision {}",
            summary.acknowledged_commits,
            summary.commits_refused_as_stale,
            summary.unknown_outcome_commits,
            summary.applied_unacknowledged_commits,
            outcome.failed_commits,
            summary.read_count,
            summary.last_revision
        ),
        Err(violation) => println!("the history is NOT linearizable: {violation}"),
    }
    println!(
        "{} sessions opened; the witness had {} MiB of memory at most; {:.0} s in all",
        outcome.sessions_opened,
        outcome.witness_peak_bytes >> 20,
        outcome.duration_s
    );
    let cases = bench_cases(args, outcome);
    let passed = print_verdicts(&cases);
    if args.json {
        let timeout = f64::from(args.election_timeout);
        let ceiling = json!({
            "soonest_ms": 3.0 * timeout, "latest_ms": 4.0 * timeout,
            "meaning": "timer-only delay from the leader's last message, sent up to half a timeout before the \
             kill, to the start of an election",
        });
        println!("{}", json_report("elections", "ms", &cases, &ceiling));
    }
    passed
}

fn results_table(outcome: &ElectionResults) -> Table {
    let mut table = Table::new();
    table.set_header(["since the SIGKILL", "best", "median", "p90", "worst"]);
    for (name, values) in [
        ("the other node leads", election_times_ms(&outcome.kills)),
        (
            "it acknowledges a commit",
            first_commit_times_ms(&outcome.kills),
        ),
        (
            "both nodes ready (since the restart)",
            rejoin_times_ms(&outcome.kills),
        ),
    ] {
        let shown =
            |value: Option<f64>| value.map_or_else(String::new, |value| format!("{value:.0} ms"));
        table.add_row([
            name.to_owned(),
            shown(quantile(&values, 0)),
            shown(median(&values)),
            shown(quantile(&values, 90)),
            shown(quantile(&values, 100)),
        ]);
    }
    table
}

fn bench_cases(args: &ElectionsArgs, outcome: &ElectionResults) -> [BenchCase; 2] {
    let is_linearizable = outcome.history.is_ok();
    let summary = outcome.history.unwrap_or_default();
    [
        election_time_case(args, outcome),
        BenchCase {
            name: "history of commits".to_owned(),
            ours: Some(if is_linearizable { 0.0 } else { 1.0 }),
            peer: None,
            peer_name: "none".to_owned(),
            ratio: None,
            bar: "linearizable, and nothing acknowledged is lost".to_owned(),
            pass: Some(is_linearizable),
            details: json!({
                "unit": "violations",
                "violation": outcome.history.err().map(|violation| violation.to_string()),
                "committed": summary.acknowledged_commits, "stale": summary.commits_refused_as_stale, "unknown": summary.unknown_outcome_commits,
                "unknown_done": summary.applied_unacknowledged_commits, "not_done": outcome.failed_commits,
                "reads": summary.read_count, "last_revision": summary.last_revision,
                "sessions": outcome.sessions_opened, "witness_bytes": outcome.witness_peak_bytes,
            }),
        },
    ]
}

/// The result for election time, judged by the slowest election.
fn election_time_case(args: &ElectionsArgs, outcome: &ElectionResults) -> BenchCase {
    let values = election_times_ms(&outcome.kills);
    let worst = quantile(&values, 100);
    let needed_the_dead = outcome.kills.iter().filter(|kill| kill.needed_the_dead);
    BenchCase {
        name: format!(
            "election, {} kills at {} ms timeouts",
            args.kills, args.election_timeout
        ),
        ours: worst,
        peer: None,
        peer_name: "none".to_owned(),
        ratio: worst.map(|worst| worst / ELECTION_TARGET_MS),
        bar: format!("ours < {ELECTION_TARGET_MS} ms"),
        pass: Some(worst.is_some_and(|worst| worst < ELECTION_TARGET_MS)),
        details: json!({
            "statistic": "worst",
            "election": statistics_json(&values),
            "first_commit": statistics_json(&first_commit_times_ms(&outcome.kills)),
            "return": statistics_json(&rejoin_times_ms(&outcome.kills)),
            "needed_the_dead": needed_the_dead.count(),
            "clients": args.clients,
            "seconds": outcome.duration_s,
            "kills": outcome.kills,
        }),
    }
}

fn statistics_json(values: &[f64]) -> Value {
    json!({
        "best_ms": quantile(values, 0), "median_ms": median(values),
        "p90_ms": quantile(values, 90), "worst_ms": quantile(values, 100),
    })
}

fn election_times_ms(kills: &[KillResult]) -> Vec<f64> {
    kills.iter().map(|kill| kill.election_ms).collect()
}

fn first_commit_times_ms(kills: &[KillResult]) -> Vec<f64> {
    kills.iter().map(|kill| kill.first_commit_ms).collect()
}

fn rejoin_times_ms(kills: &[KillResult]) -> Vec<f64> {
    kills.iter().map(|kill| kill.return_ms).collect()
}

/// The measured value that `percent` percent of `values` do not exceed.
fn quantile(values: &[f64], percent: usize) -> Option<f64> {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let last = sorted.len().checked_sub(1)?;
    sorted.get((last * percent).div_ceil(100)).copied()
}

#[cfg(test)]
mod tests {
    use history::HistorySummary;

    use super::*;

    #[test]
    fn quantile_returns_a_measured_value_without_interpolation() {
        let values: Vec<_> = (1..=10).rev().map(f64::from).collect();
        assert_eq!(quantile(&values, 0), Some(1.0));
        assert_eq!(quantile(&values, 90), Some(10.0));
        assert_eq!(quantile(&values, 50), Some(6.0));
        assert_eq!(quantile(&values, 100), Some(10.0));
        assert_eq!(quantile(&[], 50), None);
    }

    #[test]
    fn one_slow_election_misses_the_target() {
        let kill = |election_ms| KillResult {
            killed: "a",
            election_ms,
            first_commit_ms: 1_200.0,
            needed_the_dead: false,
            return_ms: 2_000.0,
        };
        let args = ElectionsArgs {
            kills: 2,
            clients: 2,
            election_timeout: 150,
            json: true,
        };
        let case = |kills: &[f64]| {
            let outcome = ElectionResults {
                kills: kills.iter().copied().map(kill).collect(),
                history: Ok(HistorySummary::default()),
                failed_commits: 0,
                sessions_opened: 0,
                duration_s: 1.0,
                witness_peak_bytes: 18 << 20,
            };
            election_time_case(&args, &outcome)
        };
        assert_eq!(case(&[200.0, 999.9]).pass, Some(true));
        assert_eq!(case(&[200.0, 1_000.0]).pass, Some(false));
        assert_eq!(case(&[]).pass, Some(false));
    }
}
