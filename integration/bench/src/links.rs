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

use super::operators::{Clients, DEADLINE, LOOK, Recorder, explain};
use super::report::{Case, median, object, verdict};
use lab::demo::testbed::Testbed;
use lab::failure::Audience;
use lab::host::Change;
use lab::link::Cut;
use lab::progress::Progress;
use lab::sandbox::{self, Sandbox};
use lab::topology::files::Listening;
use lab::topology::{Side, SiteOptions};

/// The shortest silence after which a group may elect another leader. Nobody is to wait for as long.
const ELECTION_TIMEOUT_MS: u16 = 150;
/// How long a link stays cut, and how long commits are watched before that.
const WATCH: Duration = Duration::from_millis(700);

/// Benchmark options.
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

/// What came out.
struct Outcome {
    /// The slowest commit before each cut.
    before_ms: Vec<f64>,
    /// The slowest one while each lasted.
    during_ms: Vec<f64>,
    /// Whatever else was felt, in words.
    felt: Vec<String>,
}

/// Runs the measurement; to be called before the process starts any thread.
pub fn run(args: &LinksArgs) -> ExitCode {
    sandbox::perform(Audience::of(args.json), |sandbox| {
        Ok(print(args, &measure(args, sandbox)?))
    })
}

fn measure(args: &LinksArgs, sandbox: &Sandbox) -> anyhow::Result<Outcome> {
    let clock = Clock::start();
    let progress = Progress::new(clock);
    let options = SiteOptions {
        advertisement_ms: args.interval,
        election_timeout_ms: Some(ELECTION_TIMEOUT_MS),
        listening: Listening::OnBothLinks,
        ..SiteOptions::default()
    };
    let mut stage = Testbed::build(sandbox, options, clock, &progress)?;
    let active = stage.wait_until_ready(&progress)?;
    let first = stage.cluster.operator(active).config()?;
    let notebook = Arc::new(Recorder::default());
    let clients = Clients::start(&stage.cluster, 2, &first.text, clock, &notebook)?;
    let stood = standing(&stage, active)?;
    let (mut before, mut during) = (Vec::new(), Vec::new());
    for number in 0..args.cuts {
        progress.step(&format!("cut {} of {}", number + 1, args.cuts));
        let quiet = watch(clock);
        // A commit that the cut has held up is not of the time before it.
        before.push(notebook.slowest(&quiet));
        during.push(cut(&stage, number)?);
    }
    clients.stop()?;
    let stands = standing(&stage, active)?;
    let mut felt = Vec::new();
    felt.extend((stands != stood).then(|| format!("{stood} became {stands}")));
    match explain(&notebook, &first, &mut stage, sandbox)? {
        Ok(summary) => {
            let failed = summary.unknown + notebook.not_done();
            felt.extend((failed > 0).then(|| format!("{failed} commits failed or had no answer")));
        }
        Err(violation) => felt.push(violation.to_string()),
    }
    progress.end();
    Ok(Outcome {
        before_ms: milliseconds(before)?,
        during_ms: milliseconds(during.iter().map(|cut| notebook.slowest(cut)))?,
        felt,
    })
}

fn milliseconds(slowest: impl IntoIterator<Item = Option<Duration>>) -> anyhow::Result<Vec<f64>> {
    let each = slowest
        .into_iter()
        .map(|took| Some(took?.as_secs_f64() * 1e3));
    each.collect::<Option<_>>()
        .context("no commit completed in a measurement window")
}

/// Lets the load go on, and says from when to when.
fn watch(clock: Clock) -> Range<Instant> {
    let begun = clock.now();
    std::thread::sleep(WATCH);
    begun..clock.now()
}

/// Cuts either link at either node, by `number`, and mends it again; says when.
fn cut(stage: &Testbed, number: u16) -> anyhow::Result<Range<Instant>> {
    let side = if number % 4 < 2 { Side::B } else { Side::A };
    let network = stage.cluster.network();
    let node = network.node(side);
    let begun = stage.clock.now();
    if number.is_multiple_of(2) {
        network.cut(side, &node.ha, Cut::Silent)?;
    } else {
        node.host.apply(&[Change::Down("ha1")])?;
    }
    let ended = watch(stage.clock).end;
    network.restore_ha(side)?;
    both_carry(stage)?;
    Ok(begun..ended)
}

/// Waits until heartbeats come on both links at both nodes. After a lost ARP request that takes a second, and the next cut
/// would leave no link at all.
fn both_carry(stage: &Testbed) -> anyhow::Result<()> {
    let deadline = stage.clock.now() + DEADLINE;
    for side in Side::BOTH {
        let heard = || figures(stage, side, "ha links", ("links", "heard"));
        let before = heard()?;
        while heard()?
            .iter()
            .zip(&before)
            .any(|(now, before)| now == before)
        {
            ensure!(
                stage.clock.now() < deadline,
                "a restored link carries no traffic"
            );
            std::thread::sleep(LOOK);
        }
    }
    Ok(())
}

/// One `field` of each entry of a `list` that a node shows.
fn figures(
    stage: &Testbed,
    side: Side,
    view: &str,
    (list, field): (&str, &str),
) -> anyhow::Result<Vec<u64>> {
    let shown = stage.cluster.observer(side).show(view)?;
    let entries = shown.get(list).and_then(Value::as_array);
    let figures = entries.and_then(|all| all.iter().map(|one| one.get(field)?.as_u64()).collect());
    figures.with_context(|| format!("'show {view}' has no {list} with '{field}'"))
}

/// All that counts elections and takeovers.
fn standing(stage: &Testbed, side: Side) -> anyhow::Result<String> {
    let terms = figures(stage, side, "cluster", ("groups", "term"))?;
    Ok(format!(
        "terms {terms:?} and epoch {}",
        stage.ha(side)?.epoch
    ))
}

/// Prints everything; whether all is well.
fn print(args: &LinksArgs, outcome: &Outcome) -> bool {
    let worst = |figures: &[f64]| figures.iter().copied().fold(0.0, f64::max);
    let Outcome {
        before_ms,
        during_ms,
        felt,
    } = outcome;
    let mut table = Table::new();
    table.set_header(["the slowest commit", "median", "worst"]);
    for (name, figures) in [
        ("with both links", before_ms),
        ("while one fails", during_ms),
    ] {
        let [median, worst] =
            [median(figures).unwrap_or_default(), worst(figures)].map(|ms| format!("{ms:.0} ms"));
        table.add_row([name.to_owned(), median, worst]);
    }
    println!("\n{table}");
    for line in felt {
        println!("{line}");
    }
    let (ours, before) = (worst(during_ms), worst(before_ms));
    let cases = [Case {
        name: format!("slowest commit, {} cuts", args.cuts),
        ours: Some(ours),
        peer: Some(before),
        peer_name: "with both links".to_owned(),
        ratio: Some(ours / before),
        bar: format!("ours < {ELECTION_TIMEOUT_MS} ms; no commit fails, no election, no takeover"),
        pass: Some(ours < f64::from(ELECTION_TIMEOUT_MS) && felt.is_empty()),
        details: json!({ "before_ms": before_ms, "during_ms": during_ms, "felt": felt }),
    }];
    let passed = verdict(&cases);
    if args.json {
        println!("{}", object("links", "ms", &cases, &Value::Null));
    }
    passed
}
