//! `tandem lab observe`: runs a failover while Debian's Prometheus scrapes the pair from the witness host.

mod prometheus;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::bail;
use clap::Args;
use comfy_table::{Table, presets};
use runtime::Clock;
use serde_json::json;

use super::{Deployment, build_site, keep, round};
use crate::failure::EXIT_MISSING_PACKAGE;
use crate::failure::OutputFormat;
use crate::load::TrafficLoad;
use crate::progress::Progress;
use crate::sandbox::{self, Sandbox};
use crate::site::{RouterSpec, Site};
use crate::topology::pair_witness::WITNESS_ADDRESS;
use crate::wait::{WAIT_TIMEOUT, monotonic_now};
use prometheus::Prometheus;

const TCP_CONNECTION_COUNT: u32 = 50;
/// Interval between Prometheus queries while waiting for a result.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The queries that show a failover, each as label, `PromQL` expression and minimum sum over both nodes.
#[rustfmt::skip]
const FAILOVER_PROMQL_CHECKS: [(&str, &str, f64); 7] = [
    ("Answers now", "up", 2.0),
    ("Was away", "min_over_time(up[1h]) == bool 0", 1.0),
    ("Finds the pair protected", r#"tandem_ha_verdict{state="protected"}"#, 2.0),
    ("Is active", "tandem_ha_node_active", 1.0),
    ("Sessions", "sum without (network_transport) (tandem_session_active)", 2.0 * TCP_CONNECTION_COUNT as f64),
    ("Takeovers", r#"tandem_ha_failover_duration_seconds_count{tandem_failover_phase="total"}"#, 1.0),
    ("Outage, ms", "1000 * sum without (tandem_failover_cause) (tandem_ha_outage_duration_seconds_sum)", f64::MIN_POSITIVE),
];

/// Options of `tandem lab observe`.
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

/// Runs `tandem lab observe`. Must be called before the process starts any thread.
pub fn run(args: &ObserveArgs) -> ExitCode {
    let audience = OutputFormat::from_json_flag(args.json);
    if let Err(missing) = prometheus::check_installed() {
        return audience.report_error(&missing.to_string(), EXIT_MISSING_PACKAGE);
    }
    sandbox::run_sandboxed(audience, |sandbox| {
        run_in_sandbox(args, sandbox).map(|()| true)
    })
}

fn run_in_sandbox(args: &ObserveArgs, sandbox: &Sandbox) -> anyhow::Result<()> {
    let clock = Clock::start();
    let progress = Progress::new(clock);
    let router = RouterSpec::new(sandbox.program());
    let mut site = build_site(router, Deployment::DualNode, sandbox, &progress)?;
    site.start_and_wait()?;
    progress.print_step("starting Prometheus, which scrapes both nodes each second");
    let collector = format!("http://{WITNESS_ADDRESS}:4318");
    let mut settings = vec!["system api prometheus true".to_owned()];
    settings.extend(
        args.keep
            .then(|| format!("system opentelemetry endpoint {collector}")),
    );
    let key = keep::enable_api(&site, sandbox, &settings)?;
    let _prometheus = Prometheus::start(&site, &sandbox.directory().join("prometheus"), &key)?;
    wait_until_query_sum_reached(&site, FAILOVER_PROMQL_CHECKS[0])?;

    let traffic = TrafficLoad::start(&site.network, TCP_CONNECTION_COUNT, clock, &progress)?;
    let mut rounds = [round::run_round(&mut site, &traffic, 1, &progress)?];
    progress.print_step("waiting for Prometheus to mark the node down");
    wait_until_query_sum_reached(&site, ("Is away", "up == bool 0", 1.0))?;
    round::restart_killed_node(&mut site, &mut rounds, &progress)?;
    progress.print_step("querying Prometheus");
    let answers =
        FAILOVER_PROMQL_CHECKS.map(|request| wait_until_query_sum_reached(&site, request));
    let answers = answers.into_iter().collect::<anyhow::Result<Vec<_>>>()?;
    progress.clear_spinner();
    print_query_results(&answers, args.json);
    if args.keep {
        let more = format!(
            "Prometheus is at http://{} there. Traces and logs go to {collector}: they are queued, \
             including the failover's, until a\n\
             collector runs in that shell, such as otel-tui.",
            prometheus::LISTEN_ADDRESS
        );
        keep::wait_for_ctrl_c(&site, sandbox, Some((&key, &more)))?;
    }
    traffic.stop().map(drop)
}

/// Repeats a query until the sum over both nodes reaches its minimum, and returns each node's value.
fn wait_until_query_sum_reached(
    site: &Site,
    (_, query, least): (&str, &str, f64),
) -> anyhow::Result<[f64; 2]> {
    let deadline = monotonic_now() + WAIT_TIMEOUT;
    loop {
        match Prometheus::query(site, query) {
            Ok([a, b]) if a + b >= least => return Ok([a, b]),
            _ if monotonic_now() < deadline => std::thread::sleep(POLL_INTERVAL),
            Ok([a, b]) => {
                bail!("Prometheus still returns {a} and {b} for '{query}' after {WAIT_TIMEOUT:?}")
            }
            Err(error) => {
                return Err(error.context(format!("Prometheus query '{query}' failed")));
            }
        }
    }
}

fn print_query_results(answers: &[[f64; 2]], is_json: bool) {
    let rows = FAILOVER_PROMQL_CHECKS.iter().zip(answers);
    if is_json {
        let rows = rows.map(|((label, query, _), [a, b])| json!({ "question": label, "query": query, "a": a, "b": b }));
        return println!("{}", json!({ "answers": rows.collect::<Vec<_>>() }));
    }
    let mut table = Table::new();
    table
        .load_style(presets::NOTHING)
        .set_header(["", "a", "b", "PromQL"]);
    for ((label, query, _), values) in rows {
        let [a, b] = values.map(|it| ((it * 10.0).round() / 10.0).to_string());
        table.add_row([*label, &a, &b, query]);
    }
    println!("\nRecorded by Prometheus:\n{}", table.trim_fmt());
}
