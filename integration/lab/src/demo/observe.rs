//! `tandem lab observe`: runs a failover while Debian's Prometheus scrapes the pair from the witness host.

mod prometheus;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::bail;
use clap::Args;
use comfy_table::{Table, presets};
use runtime::Clock;
use serde_json::json;

use super::testbed::{READY_DEADLINE, Testbed};
use super::{keep, round};
use crate::failure::Audience;
use crate::failure::MISSING;
use crate::load::Load;
use crate::progress::Progress;
use crate::sandbox::{self, Sandbox};
use crate::topology::SiteOptions;
use crate::topology::pair_witness::WITNESS;
use prometheus::Prometheus;

const CONNECTIONS: u32 = 50;
/// Between two looks at what Prometheus has.
const LOOK: Duration = Duration::from_millis(500);

/// What an operator would ask after a night with a failover: words, query, and the least that the answers' sum can be.
#[rustfmt::skip]
const QUESTIONS: [(&str, &str, f64); 7] = [
    ("Answers now", "up", 2.0),
    ("Was away", "min_over_time(up[1h]) == bool 0", 1.0),
    ("Finds the pair protected", r#"tandem_ha_verdict{state="protected"}"#, 2.0),
    ("Is active", "tandem_ha_node_active", 1.0),
    ("Sessions", "sum without (network_transport) (tandem_session_active)", 2.0 * CONNECTIONS as f64),
    ("Takeovers", r#"tandem_ha_failover_duration_seconds_count{tandem_failover_phase="total"}"#, 1.0),
    ("Outage, ms", "1000 * sum without (tandem_failover_cause) (tandem_ha_outage_duration_seconds_sum)", f64::MIN_POSITIVE),
];

/// Command-line options.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Requires Prometheus: sudo apt-get install prometheus

Exit status:
  0 Prometheus recorded the failover   1 it did not, or the lab failed   2 it is not installed

Examples:
  tandem lab observe
  tandem lab observe --keep          keep the lab running and export traces and logs to your collector")]
pub struct ObserveArgs {
    /// Print one JSON object instead of the table.
    #[arg(long)]
    pub json: bool,
    /// Leave the lab and Prometheus up afterwards, until Ctrl-C.
    #[arg(long)]
    pub keep: bool,
}

/// Runs it; to be called before the process starts any thread.
pub fn run(args: &ObserveArgs) -> ExitCode {
    let audience = Audience::of(args.json);
    if let Err(missing) = prometheus::check_installed() {
        return audience.told(&missing.to_string(), MISSING);
    }
    sandbox::perform(audience, |sandbox| perform(args, sandbox).map(|()| true))
}

fn perform(args: &ObserveArgs, sandbox: &Sandbox) -> anyhow::Result<()> {
    let clock = Clock::start();
    let progress = Progress::new(clock);
    let mut stage = Testbed::build(sandbox, SiteOptions::default(), clock, &progress)?;
    stage.wait_until_ready(&progress)?;
    progress.step("starting Prometheus, which scrapes both nodes each second");
    let collector = format!("http://{WITNESS}:4318");
    let mut settings = vec!["system api prometheus true".to_owned()];
    settings.extend(
        args.keep
            .then(|| format!("system opentelemetry endpoint {collector}")),
    );
    let key = keep::serve_page(&stage, sandbox, &settings)?;
    let _prometheus = Prometheus::start(&stage, &sandbox.directory().join("prometheus"), &key)?;
    answer(&stage, QUESTIONS[0])?;

    let traffic = Load::start(stage.cluster.network(), CONNECTIONS, clock, &progress)?;
    let mut rounds = [round::play(&mut stage, &traffic, 1, &progress)?];
    progress.step("waiting for Prometheus to mark the node down");
    answer(&stage, ("Is away", "up == bool 0", 1.0))?;
    round::bring_back(&mut stage, &mut rounds, &progress)?;
    progress.step("querying Prometheus");
    let answers = QUESTIONS.map(|question| answer(&stage, question));
    let answers = answers.into_iter().collect::<anyhow::Result<Vec<_>>>()?;
    progress.end();
    print(&answers, args.json);
    if args.keep {
        let more = format!(
            "Prometheus is at http://{} there. Traces and logs go to {collector}: they are queued, \
             including the failover's, until a\n\
             collector runs in that shell, such as otel-tui.",
            prometheus::ADDRESS
        );
        keep::stay(&stage, sandbox, Some((&key, &more)))?;
    }
    traffic.stop().map(drop)
}

/// Of both nodes, as soon as Prometheus has caught up with what has happened.
fn answer(stage: &Testbed, (_, query, least): (&str, &str, f64)) -> anyhow::Result<[f64; 2]> {
    let clock = stage.clock;
    let deadline = clock.now() + READY_DEADLINE;
    loop {
        match Prometheus::ask(stage, query) {
            Ok([a, b]) if a + b >= least => return Ok([a, b]),
            _ if clock.now() < deadline => std::thread::sleep(LOOK),
            Ok([a, b]) => {
                bail!("Prometheus still returns {a} and {b} for '{query}' after {READY_DEADLINE:?}")
            }
            Err(error) => {
                return Err(error.context(format!("Prometheus query '{query}' failed")));
            }
        }
    }
}

fn print(answers: &[[f64; 2]], is_json: bool) {
    let rows = QUESTIONS.iter().zip(answers);
    if is_json {
        let rows = rows.map(|((words, query, _), [a, b])| json!({ "question": words, "query": query, "a": a, "b": b }));
        return println!("{}", json!({ "answers": rows.collect::<Vec<_>>() }));
    }
    let mut table = Table::new();
    table
        .load_style(presets::NOTHING)
        .set_header(["", "a", "b", "PromQL"]);
    for ((words, query, _), values) in rows {
        let [a, b] = values.map(|it| ((it * 10.0).round() / 10.0).to_string());
        table.add_row([*words, &a, &b, query]);
    }
    println!("\nRecorded by Prometheus:\n{}", table.trim_fmt());
}
