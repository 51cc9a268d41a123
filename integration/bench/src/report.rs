//! The common report format of the benchmarks, including a description of the machine.

use clap::ValueEnum;
use comfy_table::Table;
use comfy_table::presets::ASCII_MARKDOWN;
use serde::Serialize;
use serde_json::{Value, json};

/// Table format.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, ValueEnum)]
pub(crate) enum TableFormat {
    /// Plain text for a terminal.
    #[default]
    Text,
    /// Markdown, with a description of the machine.
    Markdown,
}

impl TableFormat {
    pub(super) fn print(self, mut table: Table) {
        match self {
            Self::Text => println!("\n{table}"),
            Self::Markdown => {
                let MachineInfo { cores, cpu, kernel } = read_machine_info();
                table.load_style(ASCII_MARKDOWN);
                println!("\nOn {cores} cores ({cpu}), Linux {kernel}:\n\n{table}\n");
            }
        }
    }
}

/// One benchmark result: Tandem's value, the baseline's value and the target.
#[derive(Clone, Debug, Serialize)]
pub(super) struct BenchCase {
    #[serde(rename = "case")]
    pub(super) name: String,
    /// Tandem's value, or `None` if only the baseline was measured.
    pub(super) ours: Option<f64>,
    pub(super) peer: Option<f64>,
    pub(super) peer_name: String,
    /// Tandem's value divided by the baseline's.
    pub(super) ratio: Option<f64>,
    pub(super) bar: String,
    /// Whether the target was met, or `None` if a side needed for the comparison was not measured.
    pub(super) pass: Option<bool>,
    /// Additional measurements for the JSON output.
    pub(super) details: Value,
}

/// Builds a case with an absolute target, and optionally a baseline value for comparison.
pub(super) fn absolute_target_case(
    name: &str,
    ours: f64,
    peer: Option<(&str, f64)>,
    (bar, pass): (&str, bool),
) -> BenchCase {
    BenchCase {
        name: name.to_owned(),
        ours: Some(ours),
        peer: peer.map(|(_, value)| value),
        peer_name: peer.map_or("", |(name, _)| name).to_owned(),
        ratio: peer.map(|(_, value)| ours / value),
        bar: bar.to_owned(),
        pass: Some(pass),
        details: Value::Null,
    }
}

/// Builds a case that compares two series of rates. Tandem's median must reach `target` times the baseline's.
pub(super) fn ratio_to_baseline_case(
    name: &str,
    ours: &[f64],
    (peer_name, peer): (&str, &[f64]),
    target: f64,
) -> BenchCase {
    let [own, other] = [ours, peer].map(|rates| median(rates).unwrap_or_default());
    let ratio = own / other;
    let bar = format!("{own:.0} against {other:.0}, {ratio:.2} x {peer_name} (target {target:.2})");
    BenchCase {
        details: json!({ "ours": ours, "peer": peer }),
        ..absolute_target_case(
            name,
            own,
            Some((peer_name, other)),
            (&bar, ratio.is_finite() && ratio >= target),
        )
    }
}

/// Prints the verdict, and the JSON object if requested. Returns whether every target was met.
pub(super) fn print_verdicts_and_json(
    bench: &str,
    unit: &str,
    cases: &[BenchCase],
    json: bool,
) -> bool {
    let passed = print_verdicts(cases);
    if json {
        println!("{}", json_report(bench, unit, cases, &Value::Null));
    }
    passed
}

/// Builds the JSON result object of a benchmark.
pub(super) fn json_report(bench: &str, unit: &str, cases: &[BenchCase], ceiling: &Value) -> Value {
    json!({
        "bench": bench, "unit": unit, "cases": cases, "machine": read_machine_info(), "ceiling": ceiling,
        "profile": measured_profile(),
        "pass": cases.iter().map(|case| case.pass).collect::<Option<Vec<_>>>().map(|all| all.iter().all(|pass| *pass)),
    })
}

/// The build profile of the binary under test, which is known only for the one that was built beside this program.
fn measured_profile() -> &'static str {
    let sibling = std::env::current_exe().map(|this| this.with_file_name("tandem"));
    let program = std::env::var_os(lab::sandbox::PROGRAM_ENV_VAR);
    match (sibling, program) {
        (Ok(sibling), Some(program)) if sibling == program => env!("TANDEM_PROFILE"),
        _ => "unknown",
    }
}

/// Prints whether each case met its target, and returns whether all did.
pub(super) fn print_verdicts(cases: &[BenchCase]) -> bool {
    let met = |case: &BenchCase| case.pass == Some(true);
    for case in cases {
        let outcome = if met(case) { "passed" } else { "MISSED" };
        println!("{}: {}: {outcome}", case.name, case.bar);
    }
    cases.iter().all(met)
}

/// The properties of the machine that affect benchmark results.
#[derive(Serialize)]
struct MachineInfo {
    cores: usize,
    cpu: String,
    kernel: String,
}

fn read_machine_info() -> MachineInfo {
    let read = |file: &str| std::fs::read_to_string(file).unwrap_or_default();
    let processors = read("/proc/cpuinfo");
    let model = processors
        .lines()
        .find_map(|line| line.strip_prefix("model name")?.split_once(": "))
        .map_or("unknown", |(_, name)| name);
    // Count all CPUs, since the affinity mask of this process may allow fewer.
    let cores = processors
        .lines()
        .filter(|line| line.starts_with("processor"))
        .count();
    MachineInfo {
        cores,
        cpu: model.to_owned(),
        kernel: read("/proc/sys/kernel/osrelease").trim().to_owned(),
    }
}

/// The median of `values`, or `None` if the slice is empty.
pub(super) fn median(values: &[f64]) -> Option<f64> {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let upper = sorted.get(sorted.len() / 2).copied()?;
    let lower = sorted.get((sorted.len() - 1) / 2).copied()?;
    Some(f64::midpoint(lower, upper))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn median_handles_empty_odd_and_even_lengths() {
        assert_eq!(median(&[]), None);
        assert_eq!(median(&[3.0, 1.0, 2.0]), Some(2.0));
        assert_eq!(median(&[4.0, 1.0, 2.0, 3.0]), Some(2.5));
    }
}
