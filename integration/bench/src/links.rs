//! `tandem lab bench links`: fails the HA links in turn while clients commit on both nodes and hosts open
//! sessions, and measures commit latency.

use std::ops::Range;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::Args;
use comfy_table::Table;
use runtime::Clock;
use serde_json::{Value, json};
use types::Instant;

use super::operators::{
    CLUSTER_WAIT_TIMEOUT, CommitAndSessionLoad, HistoryRecorder, POLL_INTERVAL,
    check_history_is_linearizable,
};
use super::report::{BenchCase, json_report, median, print_verdicts};
use lab::demo::testbed::Testbed;
use lab::failure::OutputFormat;
use lab::host::NetChange;
use lab::link::LinkFault;
use lab::progress::Progress;
use lab::sandbox::{self, Sandbox};
use lab::topology::files::RaftListenLinks;
use lab::topology::{Side, SiteOptions};

/// The shortest silence after which a Raft group may elect another leader. No commit may take this long.
const ELECTION_TIMEOUT_MS: u16 = 150;
/// How long a link stays cut, and how long commits are measured before the cut.
const COMMIT_MEASUREMENT_WINDOW: Duration = Duration::from_millis(700);

/// Options of `tandem lab bench links`.
#[derive(Clone, Debug, Args)]
#[command(
    after_help = "The pair has two HA links. In turn one of them silently drops every frame, and the other one loses its
carrier; connections are then on the one that fails next. A client on each node commits continuously. For each cut
the slowest commit (total run time of the CLI) is compared with the slowest one before the cut.

Exit status:
  0 no commit failed or waited for an election timeout, no election or failover occurred   1 a check or the lab failed

Examples:
  tandem lab bench links
  tandem lab bench links --cuts 4 --interval 10 --json"
)]
pub struct LinksArgs {
    /// Number of link cuts.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    pub cuts: u16,
    /// Interval of VRRP advertisements.
    #[arg(long, value_name = "MS", default_value_t = 1_000, value_parser = clap::value_parser!(u16).range(10..=2_000))]
    pub interval: u16,
    /// Print the results as one JSON object on the last line.
    #[arg(long)]
    pub json: bool,
}

/// The results of the links benchmark.
struct LinkCutResults {
    /// The latency of the slowest commit before each cut.
    slowest_before_ms: Vec<f64>,
    /// The latency of the slowest commit during each cut.
    slowest_during_ms: Vec<f64>,
    /// Descriptions of the link cuts' effects other than latency, such as elections or failed commits.
    disruptions: Vec<String>,
}

/// Runs the benchmark. Must be called before the process starts any thread.
pub fn run(args: &LinksArgs) -> ExitCode {
    sandbox::run_sandboxed(OutputFormat::from_json_flag(args.json), |sandbox| {
        Ok(print_and_check_targets(
            args,
            &measure_link_cuts(args, sandbox)?,
        ))
    })
}

fn measure_link_cuts(args: &LinksArgs, sandbox: &Sandbox) -> anyhow::Result<LinkCutResults> {
    let clock = Clock::start();
    let progress = Progress::new(clock);
    let options = SiteOptions {
        vrrp_interval_ms: args.interval,
        election_timeout_ms: Some(ELECTION_TIMEOUT_MS),
        raft_links: RaftListenLinks::OnBothLinks,
        ..SiteOptions::default()
    };
    let mut testbed = Testbed::build(sandbox, options, clock, &progress)?;
    let active = testbed.wait_until_ready(&progress)?;
    let first = testbed.cluster.command_client(active).running_config()?;
    let recorder = Arc::new(HistoryRecorder::default());
    let clients = CommitAndSessionLoad::start(&testbed.cluster, 2, &first.text, clock, &recorder)?;
    let state_before = describe_raft_terms_and_epoch(&testbed, active)?;
    let (mut before, mut during) = (Vec::new(), Vec::new());
    for number in 0..args.cuts {
        progress.print_step(&format!("cut {} of {}", number + 1, args.cuts));
        let quiet = sleep_for_measurement_window(clock);
        // Evaluate now, so that a commit delayed by the cut does not count for the time before it.
        before.push(recorder.longest_commit_duration(&quiet));
        during.push(cut_and_restore_link(&testbed, number)?);
    }
    clients.stop_and_count_opened_sessions()?;
    let state_after = describe_raft_terms_and_epoch(&testbed, active)?;
    let mut disruptions = Vec::new();
    disruptions.extend(
        (state_after != state_before).then(|| format!("{state_before} became {state_after}")),
    );
    match check_history_is_linearizable(&recorder, &first, &mut testbed, sandbox)? {
        Ok(summary) => {
            let failed = summary.unknown_outcome_commits + recorder.failed_commit_count();
            disruptions
                .extend((failed > 0).then(|| format!("{failed} commits failed or had no answer")));
        }
        Err(violation) => disruptions.push(violation.to_string()),
    }
    progress.clear_spinner();
    Ok(LinkCutResults {
        slowest_before_ms: commit_times_to_ms(before)?,
        slowest_during_ms: commit_times_to_ms(
            during
                .iter()
                .map(|cut| recorder.longest_commit_duration(cut)),
        )?,
        disruptions,
    })
}

fn commit_times_to_ms(
    slowest: impl IntoIterator<Item = Option<Duration>>,
) -> anyhow::Result<Vec<f64>> {
    let each = slowest
        .into_iter()
        .map(|took| Some(took?.as_secs_f64() * 1e3));
    each.collect::<Option<_>>()
        .context("no commit completed in a measurement window")
}

/// Sleeps for one measurement window, and returns its time range.
fn sleep_for_measurement_window(clock: Clock) -> Range<Instant> {
    let started = clock.now();
    std::thread::sleep(COMMIT_MEASUREMENT_WINDOW);
    started..clock.now()
}

/// Cuts one HA link at one node, both selected by `number`, and restores it. Returns the time range of the cut.
fn cut_and_restore_link(testbed: &Testbed, number: u16) -> anyhow::Result<Range<Instant>> {
    let side = if number % 4 < 2 { Side::B } else { Side::A };
    let network = testbed.cluster.network();
    let node = network.node(side);
    let started = testbed.clock.now();
    if number.is_multiple_of(2) {
        network.cut(side, &node.ha_switch_port, LinkFault::SilentDrop)?;
    } else {
        node.host.apply(&[NetChange::Down("ha1")])?;
    }
    let ended = sleep_for_measurement_window(testbed.clock).end;
    network.restore_ha_links(side)?;
    wait_for_both_ha_links(testbed)?;
    Ok(started..ended)
}

/// Waits until both nodes receive heartbeats on both HA links.
///
/// A restored link needs a second to recover if an ARP request was lost. Cutting the other link during that second
/// would leave the nodes without a working link.
fn wait_for_both_ha_links(testbed: &Testbed) -> anyhow::Result<()> {
    let deadline = testbed.clock.now() + CLUSTER_WAIT_TIMEOUT;
    for side in Side::BOTH {
        let received = || numbers_from_show_output(testbed, side, "ha links", ("links", "heard"));
        let before = received()?;
        while received()?
            .iter()
            .zip(&before)
            .any(|(now, before)| now == before)
        {
            ensure!(
                testbed.clock.now() < deadline,
                "a restored link carries no traffic"
            );
            std::thread::sleep(POLL_INTERVAL);
        }
    }
    Ok(())
}

/// Reads the numeric `field` of each entry of `list` in the node's `show` output for `view`.
fn numbers_from_show_output(
    testbed: &Testbed,
    side: Side,
    view: &str,
    (list, field): (&str, &str),
) -> anyhow::Result<Vec<u64>> {
    let shown = testbed.cluster.show_client(side).show(view)?;
    let entries = shown.get(list).and_then(Value::as_array);
    let figures = entries.and_then(|all| all.iter().map(|one| one.get(field)?.as_u64()).collect());
    figures.with_context(|| format!("'show {view}' has no {list} with '{field}'"))
}

/// Describes the Raft terms and the epoch, which change with every election or takeover.
fn describe_raft_terms_and_epoch(testbed: &Testbed, side: Side) -> anyhow::Result<String> {
    let terms = numbers_from_show_output(testbed, side, "cluster", ("groups", "term"))?;
    Ok(format!(
        "terms {terms:?} and epoch {}",
        testbed.ha_status(side)?.epoch
    ))
}

/// Prints the results, and returns whether all targets were met.
fn print_and_check_targets(args: &LinksArgs, outcome: &LinkCutResults) -> bool {
    let worst = |figures: &[f64]| figures.iter().copied().fold(0.0, f64::max);
    let LinkCutResults {
        slowest_before_ms,
        slowest_during_ms,
        disruptions,
    } = outcome;
    let mut table = Table::new();
    table.set_header(["the slowest commit", "median", "worst"]);
    for (name, figures) in [
        ("with both links", slowest_before_ms),
        ("while one fails", slowest_during_ms),
    ] {
        let [median, worst] =
            [median(figures).unwrap_or_default(), worst(figures)].map(|ms| format!("{ms:.0} ms"));
        table.add_row([name.to_owned(), median, worst]);
    }
    println!("\n{table}");
    for line in disruptions {
        println!("{line}");
    }
    let (ours, before) = (worst(slowest_during_ms), worst(slowest_before_ms));
    let cases = [BenchCase {
        name: format!("slowest commit, {} cuts", args.cuts),
        ours: Some(ours),
        peer: Some(before),
        peer_name: "with both links".to_owned(),
        ratio: Some(ours / before),
        bar: format!("ours < {ELECTION_TIMEOUT_MS} ms; no commit fails, no election, no takeover"),
        pass: Some(ours < f64::from(ELECTION_TIMEOUT_MS) && disruptions.is_empty()),
        details: json!({ "before_ms": slowest_before_ms, "during_ms": slowest_during_ms, "felt": disruptions }),
    }];
    let passed = print_verdicts(&cases);
    if args.json {
        println!("{}", json_report("links", "ms", &cases, &Value::Null));
    }
    passed
}
