//! The common report format of the benchmarks, including a description of the machine.

use clap::{Args, ValueEnum};
use comfy_table::Table;
use comfy_table::presets::ASCII_MARKDOWN;
use serde::Serialize;
use serde_json::{Value, json};

#[derive(Debug, Args)]
pub(crate) struct OutputArgs {
    /// Table format.
    #[arg(long, global = true, value_enum, default_value_t)]
    table: TableFormat,
    /// Print the results as one JSON object on the last line.
    #[arg(long, global = true)]
    pub(crate) json: bool,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, ValueEnum)]
enum TableFormat {
    /// Plain text for a terminal.
    #[default]
    Text,
    /// Markdown, with a description of the machine.
    Markdown,
}

/// The results of one benchmark.
pub(crate) struct Report {
    unit: &'static str,
    cases: Vec<BenchCase>,
    table: Option<Table>,
    /// What the lab or the protocol allows at best.
    ceiling: Value,
}

impl Report {
    pub(crate) fn new(unit: &'static str, cases: impl Into<Vec<BenchCase>>) -> Self {
        Self {
            unit,
            cases: cases.into(),
            table: None,
            ceiling: Value::Null,
        }
    }

    pub(crate) fn with_table(self, table: Table) -> Self {
        Self {
            table: Some(table).filter(|it| !it.is_empty()),
            ..self
        }
    }

    pub(crate) fn with_ceiling(self, ceiling: Value) -> Self {
        Self { ceiling, ..self }
    }

    /// Prints the table, the verdicts and the JSON object. Returns false if a target was missed.
    pub(crate) fn print(self, bench: &str, output: &OutputArgs) -> bool {
        let Self {
            unit,
            cases,
            table,
            ceiling,
        } = self;
        let machine = read_machine_info();
        match (table, output.table) {
            (None, _) => {}
            (Some(table), TableFormat::Text) => println!("\n{table}"),
            (Some(mut table), TableFormat::Markdown) => {
                let MachineInfo { cores, cpu, kernel } = &machine;
                table.load_style(ASCII_MARKDOWN);
                println!("\nOn {cores} cores ({cpu}), Linux {kernel}:\n\n{table}\n");
            }
        }
        for verdict in cases.iter().filter_map(BenchCase::verdict) {
            println!("{verdict}");
        }
        let is_met = cases.iter().all(|case| case.pass != Some(false));
        if output.json {
            let pass = cases
                .iter()
                .all(|case| case.pass.is_some())
                .then_some(is_met);
            let object = json!({
                "bench": bench, "unit": unit, "cases": cases, "machine": machine, "ceiling": ceiling,
                "profile": measured_profile(), "pass": pass,
            });
            println!("{object}");
        }
        is_met
    }
}

/// One result: Tandem's value, the baseline's value and the target.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct BenchCase {
    #[serde(rename = "case")]
    pub(crate) name: String,
    /// `None` if only the baseline was measured.
    ours: Option<f64>,
    peer: Option<f64>,
    peer_name: String,
    /// Tandem's value divided by the baseline's.
    pub(crate) ratio: Option<f64>,
    /// The result and its target, in words.
    pub(crate) bar: String,
    /// `None` if a side that the target needs was not measured.
    pub(crate) pass: Option<bool>,
    /// Further measurements. The list `missed` names the conditions that did not hold.
    pub(crate) details: Value,
}

impl BenchCase {
    pub(crate) fn new(name: impl Into<String>, ours: impl Into<Option<f64>>) -> Self {
        Self {
            name: name.into(),
            ours: ours.into(),
            ..Self::default()
        }
    }

    /// Compares two series of rates. Tandem's median must reach `target` times the baseline's.
    pub(crate) fn rates(
        name: &str,
        ours: &[f64],
        peer_name: &str,
        peer: &[f64],
        target: f64,
    ) -> Self {
        let [own, other] = [ours, peer].map(|rates| median(rates).unwrap_or_default());
        let ratio = own / other;
        let bar =
            format!("{own:.0} against {other:.0}, {ratio:.2} x {peer_name} (target {target:.2})");
        Self::new(name, own)
            .against(peer_name, other)
            .target(bar, ratio.is_finite() && ratio >= target)
            .details(json!({ "ours": ours, "peer": peer }))
    }

    /// Compares two series of times. Tandem's median must not exceed `limit` times the baseline's.
    pub(crate) fn times(
        name: &str,
        ours: &[f64],
        peer_name: &str,
        peer: &[f64],
        limit: f64,
    ) -> Self {
        let [own, other] = [ours, peer].map(|times| median(times).unwrap_or_default());
        let ratio = own / other;
        let bar = format!(
            "{own:.1} against {other:.1}, {ratio:.2} x {peer_name} (target at most {limit:.2})"
        );
        Self::rates(name, ours, peer_name, peer, limit).target(bar, ratio <= limit)
    }

    pub(crate) fn against(mut self, peer_name: &str, peer: impl Into<Option<f64>>) -> Self {
        (self.peer_name, self.peer) = (peer_name.to_owned(), peer.into());
        self.ratio = self.ours.zip(self.peer).map(|(ours, peer)| ours / peer);
        self
    }

    pub(crate) fn target(self, bar: impl Into<String>, pass: impl Into<Option<bool>>) -> Self {
        Self {
            bar: bar.into(),
            pass: pass.into(),
            ..self
        }
    }

    pub(crate) fn details(self, details: Value) -> Self {
        Self { details, ..self }
    }

    fn verdict(&self) -> Option<String> {
        let Self { name, bar, .. } = self;
        let missed = self.details.get("missed").and_then(Value::as_array);
        Some(match (self.pass?, missed) {
            (true, _) => format!("{name}: {bar}: passed"),
            (false, None) => format!("{name}: {bar}: MISSED"),
            (false, Some(missed)) => {
                let missed: Vec<_> = missed.iter().filter_map(Value::as_str).collect();
                format!("{name}: MISSED: {}", missed.join("; "))
            }
        })
    }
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

/// The median of one figure of `rounds`, without the rounds that lack it.
pub(crate) fn median_of<T, F: Into<Option<f64>>>(
    rounds: &[T],
    figure: impl Fn(&T) -> F,
) -> Option<f64> {
    let values: Vec<_> = rounds
        .iter()
        .filter_map(|round| figure(round).into())
        .collect();
    median(&values)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_must_reach_their_target_and_times_stay_within_it() {
        let rates = |peer| BenchCase::rates("", &[1.0, 6.0, 7.0], "", &[peer], 1.5).pass;
        assert_eq!([4.0, 4.1, 0.0].map(rates), [true, false, false].map(Some));
        let times = |peer| BenchCase::times("", &[1.0, 6.0, 7.0], "", &[peer], 1.5).pass;
        assert_eq!([4.0, 3.9, 0.0].map(times), [true, false, false].map(Some));
    }

    #[test]
    fn only_a_missed_target_fails_the_report() {
        let output = OutputArgs {
            table: TableFormat::Text,
            json: false,
        };
        let passes = |pass: Option<bool>| {
            let cases = [Some(true), pass].map(|pass| BenchCase::new("", 1.0).target("", pass));
            Report::new("", cases).print("", &output)
        };
        assert_eq!(
            [Some(true), None, Some(false)].map(passes),
            [true, true, false]
        );
    }

    #[test]
    fn median_handles_empty_odd_and_even_lengths() {
        assert_eq!(median(&[]), None);
        assert_eq!(median(&[3.0, 1.0, 2.0]), Some(2.0));
        assert_eq!(median(&[4.0, 1.0, 2.0, 3.0]), Some(2.5));
    }
}
