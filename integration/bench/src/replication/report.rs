//! Formats the replication results as tables and as JSON cases with targets.

use comfy_table::Table;
use serde_json::json;

use super::super::report::{BenchCase, json_report};
use super::conntrackd::{self, ConntrackdRateResult};
use super::tandem::{
    FullSessionTableResult, SessionRateResult, StandbyDownResult, TARGET_LAG_P99_MS,
};
use super::{ReplicationArgs, ReplicationResults};

/// Target for new sessions per second that the standby keeps up with.
const TARGET_SESSIONS_PER_SECOND: f64 = 100_000.0;
/// Fraction of the target rate that still passes. The generator batches frames for 1 ms, which lengthens a one-second
/// run by 0.1 %.
pub(super) const PASSING_FRACTION_OF_TARGET_RATE: f64 = 0.999;
/// Target time to resynchronise a full table to an empty standby.
const TARGET_RESYNC_SECONDS: f64 = 20.0;
/// Maximum packet loss on the active node during resynchronisation, in percent.
const MAX_RESYNC_PACKET_LOSS_PERCENT: f64 = 1.0;
/// Maximum memory per replicated session on each node.
const TARGET_BYTES_PER_SESSION: f64 = 512.0;
/// The memory target applies only from this many sessions. Below it, fixed costs dominate: the index is sized for a
/// million sessions.
const MIN_SESSIONS_FOR_MEMORY_TARGET: u64 = 1_000_000;
/// Maximum memory use of the witness.
const MAX_WITNESS_MEMORY_MIB: f64 = 100.0;
/// Maximum traffic of the witness, sent plus received, at the highest session rate.
const TARGET_WITNESS_KBIT_PER_SECOND: f64 = 1_000.0;

/// The result for the highest rate that Tandem sustained.
fn best_tandem_result(results: &ReplicationResults) -> Option<&SessionRateResult> {
    let held = results.rate_results.iter().filter(|step| step.holds);
    held.max_by_key(|step| step.offered_per_second)
}

/// The result for the highest rate that conntrackd sustained, in either cache mode.
fn best_conntrackd_result(results: &ReplicationResults) -> Option<&ConntrackdRateResult> {
    let held = results.conntrackd_results.iter().filter(|step| step.holds);
    held.max_by(|one, other| one.created_per_second.total_cmp(&other.created_per_second))
}

/// Prints the results, and returns whether every target is met.
pub(super) fn print_and_check_targets(
    args: &ReplicationArgs,
    results: &ReplicationResults,
) -> bool {
    println!("\n{}", tandem_rate_table(results));
    if !results.packet_rate_results.is_empty() {
        println!("{}", end_to_end_rate_table(results));
    }
    if !results.conntrackd_results.is_empty() {
        println!("{}", conntrackd_table(results));
    }
    let cases = bench_cases(results);
    for case in &cases {
        let word = if case.pass == Some(true) {
            "passed"
        } else {
            "MISSED"
        };
        let figure = case
            .ours
            .map_or_else(String::new, |ours| format!("{ours:.1} "));
        println!("{}: {figure}({}) {word}", case.name, case.bar);
        if let (Some(peer), Some(ratio)) = (case.peer, case.ratio) {
            println!("  {}: {peer:.0}, ratio {ratio:.2}", case.peer_name);
        }
    }
    if args.json {
        let ceiling = json!({
            "steps": results.rate_results, "packet_steps": results.packet_rate_results, "peer_steps": results.conntrackd_results,
        });
        println!(
            "{}",
            json_report("replication", "see each case", &cases, &ceiling)
        );
    }
    cases.iter().all(|case| case.pass == Some(true))
}

fn tandem_rate_table(results: &ReplicationResults) -> Table {
    let mut table = Table::new();
    table.set_header([
        "offered",
        "created",
        "held after 1 s",
        "lag p50",
        "lag p99",
        "lag worst",
        "processor time a session",
        "witness",
        "",
    ]);
    for step in &results.rate_results {
        let [active, standby, witness] = step.processor_us;
        table.add_row([
            format!("{}/s", step.offered_per_second),
            format!("{:.0}/s", step.created_per_second),
            format!("{} of {}", step.held_after_a_second, step.created),
            format!("{:.1} ms", step.lag.p50_ms),
            format!("{:.1} ms", step.lag.p99_ms),
            format!("{:.1} ms", step.lag.worst_ms),
            format!("{active:.1} + {standby:.1} + {witness:.2} us"),
            format!("{:.0} kbit/s", step.witness_kbit_per_second),
            if step.holds { "holds" } else { "does not hold" }.to_owned(),
        ]);
    }
    table
}

fn end_to_end_rate_table(results: &ReplicationResults) -> Table {
    let mut table = Table::new();
    table.set_header([
        "opened by packets",
        "created",
        "held after 1 s",
        "lag p99",
        "",
    ]);
    for step in &results.packet_rate_results {
        table.add_row([
            format!("{}/s", step.offered_per_second),
            format!("{:.0}/s", step.created_per_second),
            format!("{} of {}", step.held_after_a_second, step.created),
            format!("{:.0} ms", step.lag_p99_ms),
            if step.holds { "holds" } else { "does not hold" }.to_owned(),
        ]);
    }
    table
}

fn conntrackd_table(results: &ReplicationResults) -> Table {
    let mut table = Table::new();
    table.set_header([
        conntrackd::CONNTRACKD_REPORT_LABEL,
        "offered",
        "created",
        "held after 1 s",
        "",
    ]);
    for step in &results.conntrackd_results {
        table.add_row([
            step.keeps.description().to_owned(),
            format!("{}/s", step.offered_per_second),
            format!("{:.0}/s", step.created_per_second),
            format!("{} of {}", step.held_after_a_second, step.created),
            if step.holds { "holds" } else { "does not hold" }.to_owned(),
        ]);
    }
    table
}

fn bench_cases(results: &ReplicationResults) -> Vec<BenchCase> {
    let best = best_tandem_result(results);
    let mut cases = Vec::new();
    if !results.rate_results.is_empty() {
        cases.push(sustained_session_rate_case(results, best));
        let witness = best.map_or(f64::INFINITY, |step| step.witness_kbit_per_second);
        cases.push(upper_limit_case(
            "kbit/s of the witness beside the highest rate",
            (witness, TARGET_WITNESS_KBIT_PER_SECOND),
            true,
            json!({}),
        ));
    }
    cases.extend(results.full_table.iter().flat_map(full_session_table_cases));
    if !results.packet_rate_results.is_empty() {
        cases.push(end_to_end_rate_case(results));
    }
    cases.extend(
        results
            .without_standby
            .iter()
            .flat_map(standby_down_witness_cases),
    );
    cases
}

fn standby_down_witness_cases(alone: &StandbyDownResult) -> [BenchCase; 2] {
    let rate = alone.offered_per_second;
    let suffix = if alone.keeps_up {
        ""
    } else {
        ", which did not hold"
    };
    [
        (
            "kbit/s",
            alone.witness_kbit_per_second,
            TARGET_WITNESS_KBIT_PER_SECOND,
        ),
        ("MiB at most", alone.witness_mib, MAX_WITNESS_MEMORY_MIB),
    ]
    .map(|(unit, figure, bar)| {
        let name =
            format!("{unit} of the witness beside {rate} sessions/s without a standby{suffix}");
        upper_limit_case(&name, (figure, bar), alone.keeps_up, json!(alone))
    })
}

/// The report case for the session rate through a full pair, where interfaces, fast path and generator share this
/// machine's cores.
fn end_to_end_rate_case(results: &ReplicationResults) -> BenchCase {
    let held = results.packet_rate_results.iter().filter(|step| step.holds);
    let best = held.max_by_key(|step| step.offered_per_second);
    let ours = best.map_or(0.0, |step| step.created_per_second);
    let peer = best_conntrackd_result(results).map(|step| step.created_per_second);
    BenchCase {
        name: "sessions/s opened by packets that the standby holds 1 s later".to_owned(),
        ours: Some(ours),
        peer,
        peer_name: conntrackd::CONNTRACKD_REPORT_LABEL.to_owned(),
        ratio: peer.map(|peer| ours / peer),
        bar: format!("ours >= {TARGET_SESSIONS_PER_SECOND}, lag p99 < {TARGET_LAG_P99_MS} ms"),
        pass: Some(ours >= TARGET_SESSIONS_PER_SECOND * PASSING_FRACTION_OF_TARGET_RATE),
        details: json!({ "unit": "sessions/s", "best": best }),
    }
}

fn sustained_session_rate_case(
    results: &ReplicationResults,
    best: Option<&SessionRateResult>,
) -> BenchCase {
    let ours = best.map_or(0.0, |step| step.created_per_second);
    let peer = best_conntrackd_result(results).map(|step| step.created_per_second);
    BenchCase {
        name: "sessions/s that the standby holds 1 s later".to_owned(),
        ours: Some(ours),
        peer,
        peer_name: best_conntrackd_result(results).map_or_else(
            || conntrackd::CONNTRACKD_REPORT_LABEL.to_owned(),
            |step| {
                format!(
                    "{}, {}",
                    conntrackd::CONNTRACKD_REPORT_LABEL,
                    step.keeps.description()
                )
            },
        ),
        ratio: peer.map(|peer| ours / peer),
        bar: format!("ours >= {TARGET_SESSIONS_PER_SECOND}, lag p99 < {TARGET_LAG_P99_MS} ms"),
        pass: Some(ours >= TARGET_SESSIONS_PER_SECOND * PASSING_FRACTION_OF_TARGET_RATE),
        details: json!({ "unit": "sessions/s", "best": best }),
    }
}

fn full_session_table_cases(full: &FullSessionTableResult) -> Vec<BenchCase> {
    let [active, standby] = full.bytes_a_session;
    let mut cases = vec![
        upper_limit_case(
            &format!(
                "seconds until a standby with nothing holds {} sessions",
                full.sessions
            ),
            (full.resync_seconds, TARGET_RESYNC_SECONDS),
            full.equal,
            json!({
                "new_per_second": full.new_per_second,
                "packets_per_second": full.packets_per_second,
                "dropped": full.dropped,
                "reasons": full.reasons,
                "longest_wait_ms": full.longest_wait_ms,
                "tables_equal": full.equal,
            }),
        ),
        upper_limit_case(
            "percent of the active node's packets that were missing meanwhile",
            (full.missing_percent, MAX_RESYNC_PACKET_LOSS_PERCENT),
            true,
            json!({}),
        ),
        upper_limit_case(
            "MiB of memory of the witness, at most",
            (full.witness_mib, MAX_WITNESS_MEMORY_MIB),
            true,
            json!({}),
        ),
    ];
    if full.sessions >= MIN_SESSIONS_FOR_MEMORY_TARGET {
        cases.push(upper_limit_case(
            "bytes of memory for each replicated session, on the node that needs more",
            (active.max(standby), TARGET_BYTES_PER_SESSION),
            true,
            json!({ "active": active, "standby": standby }),
        ));
    }
    cases
}

/// A report case without a baseline. It passes if the value is below its target and `precondition_met` is true.
fn upper_limit_case(
    name: &str,
    (ours, bar): (f64, f64),
    precondition_met: bool,
    details: serde_json::Value,
) -> BenchCase {
    BenchCase {
        name: name.to_owned(),
        ours: Some(ours),
        peer: None,
        peer_name: "none".to_owned(),
        ratio: Some(ours / bar),
        bar: format!("ours < {bar}"),
        pass: Some(precondition_met && ours < bar),
        details,
    }
}
