//! The common report format of the benchmarks, including a description of the machine.

use clap::ValueEnum;
use comfy_table::Table;
use comfy_table::presets::ASCII_MARKDOWN;
use serde::Serialize;
use serde_json::{Value, json};

/// Table format.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, ValueEnum)]
pub enum Layout {
    /// For a terminal.
    #[default]
    Text,
    /// For a document, with the machine described.
    Markdown,
}

impl Layout {
    pub(super) fn print(self, mut table: Table) {
        match self {
            Self::Text => println!("\n{table}"),
            Self::Markdown => {
                let Machine { cores, cpu, kernel } = machine();
                table.load_style(ASCII_MARKDOWN);
                println!("\nOn {cores} cores ({cpu}), Linux {kernel}:\n\n{table}\n");
            }
        }
    }
}

/// One comparison.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Case {
    #[serde(rename = "case")]
    pub(super) name: String,
    /// `None` when only the peer was measured.
    pub(super) ours: Option<f64>,
    pub(super) peer: Option<f64>,
    pub(super) peer_name: String,
    /// Ours divided by the peer's.
    pub(super) ratio: Option<f64>,
    pub(super) bar: String,
    /// `None` when one side was not measured, and so nothing was compared.
    pub(super) pass: Option<bool>,
    /// Figures beside the compared ones.
    pub(super) details: Value,
}

/// One whose bar is a figure of its own, with or without another one beside it.
pub(super) fn case(
    name: &str,
    ours: f64,
    peer: Option<(&str, f64)>,
    (bar, pass): (&str, bool),
) -> Case {
    Case {
        name: name.to_owned(),
        ours: Some(ours),
        peer: peer.map(|(_, figure)| figure),
        peer_name: peer.map_or("", |(name, _)| name).to_owned(),
        ratio: peer.map(|(_, figure)| ours / figure),
        bar: bar.to_owned(),
        pass: Some(pass),
        details: Value::Null,
    }
}

/// Compares the medians of two series of rates. Ours must reach `target` times the peer's.
pub(super) fn at_least(
    name: &str,
    ours: &[f64],
    (peer_name, peer): (&str, &[f64]),
    target: f64,
) -> Case {
    let [own, other] = [ours, peer].map(|rates| median(rates).unwrap_or_default());
    let ratio = own / other;
    let bar = format!("{own:.0} against {other:.0}, {ratio:.2} x {peer_name} (target {target:.2})");
    Case {
        details: json!({ "ours": ours, "peer": peer }),
        ..case(
            name,
            own,
            Some((peer_name, other)),
            (&bar, ratio.is_finite() && ratio >= target),
        )
    }
}

/// Prints the verdict, and the JSON object if requested. Returns whether every target was met.
pub(super) fn conclude(bench: &str, unit: &str, cases: &[Case], json: bool) -> bool {
    let passed = verdict(cases);
    if json {
        println!("{}", object(bench, unit, cases, &Value::Null));
    }
    passed
}

/// The object of a benchmark.
pub(super) fn object(bench: &str, unit: &str, cases: &[Case], ceiling: &Value) -> Value {
    json!({
        "bench": bench, "unit": unit, "cases": cases, "machine": machine(), "ceiling": ceiling,
        "pass": cases.iter().map(|case| case.pass).collect::<Option<Vec<_>>>().map(|all| all.iter().all(|pass| *pass)),
    })
}

/// Says of each comparison whether its bar was met; whether all were.
pub(super) fn verdict(cases: &[Case]) -> bool {
    let met = |case: &Case| case.pass == Some(true);
    for case in cases {
        let said = if met(case) { "passed" } else { "MISSED" };
        println!("{}: {}: {said}", case.name, case.bar);
    }
    cases.iter().all(met)
}

/// The machine, as far as its figures depend on it.
#[derive(Serialize)]
struct Machine {
    cores: usize,
    cpu: String,
    kernel: String,
}

fn machine() -> Machine {
    let read = |file: &str| std::fs::read_to_string(file).unwrap_or_default();
    let processors = read("/proc/cpuinfo");
    let model = processors
        .lines()
        .find_map(|line| line.strip_prefix("model name")?.split_once(": "))
        .map_or("unknown", |(_, name)| name);
    // The process itself may be tied to fewer.
    let cores = processors
        .lines()
        .filter(|line| line.starts_with("processor"))
        .count();
    Machine {
        cores,
        cpu: model.to_owned(),
        kernel: read("/proc/sys/kernel/osrelease").trim().to_owned(),
    }
}

/// The middle one, or the mean of the two middle ones; `None` of nothing.
pub(super) fn median(figures: &[f64]) -> Option<f64> {
    let mut sorted = figures.to_vec();
    sorted.sort_by(f64::total_cmp);
    let upper = sorted.get(sorted.len() / 2).copied()?;
    let lower = sorted.get((sorted.len() - 1) / 2).copied()?;
    Some(f64::midpoint(lower, upper))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_of_an_even_number_lies_between_the_middle_two() {
        assert_eq!(median(&[]), None);
        assert_eq!(median(&[3.0, 1.0, 2.0]), Some(2.0));
        assert_eq!(median(&[4.0, 1.0, 2.0, 3.0]), Some(2.5));
    }
}
