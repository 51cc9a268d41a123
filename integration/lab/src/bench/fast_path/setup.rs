//! `tandem lab bench session-setup`: first packets alone, each of a session that nobody has seen: Tandem's
//! policy, FIB, source NAT, session table and replication record beside what connection tracking of the kernel does on one
//! core; what a second session processor adds; and how long first packets wait.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use comfy_table::Table;
use runtime::Clock;
use serde_json::{Value, json};

use super::delay::{self, Delays};
use super::opening::Opening;
use super::routers::{Router, check_linux};
use crate::bench::forwarding::check_cores;
use crate::bench::report::{Case, Layout, object, verdict};
use crate::failure::Audience;
use crate::progress::Progress;
use crate::sandbox::{self, Sandbox};

/// What two session processors open, by what one does.
const TWO: f64 = 1.7;
/// Of 99 first packets in 100, at four fifths of what the node can open.
const WAIT: Duration = Duration::from_millis(1);

/// What is measured.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Exit status:
  0 every bar was met   1 a bar was missed

Needs root, nftables and two cores.

Examples:
  tandem lab bench session-setup
  tandem lab bench session-setup --sessions 100000 --json")]
pub struct SessionSetupArgs {
    /// Sessions to open.
    #[arg(long, value_name = "N", default_value_t = 200_000, value_parser = clap::value_parser!(u32).range(10_000..=1_000_000))]
    pub sessions: u32,
    /// How tables are printed.
    #[arg(long, value_enum, default_value_t)]
    pub table: Layout,
    /// Print the figures as one JSON object on the last line.
    #[arg(long)]
    pub json: bool,
}

/// Runs the measurement; to be called before the process starts any thread.
pub(crate) fn run(args: &SessionSetupArgs) -> ExitCode {
    sandbox::perform(Audience::of(args.json), |sandbox| perform(args, sandbox))
}

fn perform(args: &SessionSetupArgs, sandbox: &Sandbox) -> anyhow::Result<bool> {
    check_linux(args.sessions)?;
    check_cores()?;
    let clock = Clock::start();
    let progress = Progress::new(clock);
    // First of all: the kernel is busy for a while with what is left of the others' networks.
    progress.step("how long first packets wait");
    let delays = delay::measure(clock, sandbox)?;
    let mut table = Table::new();
    table.set_header(["router", "new sessions", "each"]);
    let mut rates = [0.0; 3];
    let routers = [
        (Router::TandemOnOneCore, 1),
        (Router::Conntrack, 1),
        (Router::TandemOnTwoCores, 2),
    ];
    for (rate, (router, cores)) in rates.iter_mut().zip(routers) {
        progress.step(&format!(
            "{} new sessions: {}",
            args.sessions,
            router.name()
        ));
        *rate = Opening::start(router, clock, sandbox)?.rate(args.sessions, cores, clock)?;
        table.add_row([
            router.name().to_owned(),
            format!("{rate:.0}/s"),
            format!("{:.1} us", 1e6 / *rate),
        ]);
    }
    progress.end();
    args.table.print(table);
    let cases = [
        beside_the_kernel(rates, args.sessions),
        with_a_second(rates, args.sessions),
        waiting(delays),
    ];
    let passed = verdict(&cases);
    if args.json {
        let none = Value::Null;
        println!("{}", object("session-setup", "sessions/s", &cases, &none));
    }
    Ok(passed)
}

fn beside_the_kernel([ours, theirs, _]: [f64; 3], sessions: u32) -> Case {
    let ratio = ours / theirs;
    Case {
        name: "new sessions on one core".to_owned(),
        ours: Some(ours),
        peer: Some(theirs),
        peer_name: Router::Conntrack.name().to_owned(),
        ratio: Some(ratio),
        bar: format!("{ratio:.2} x as many as the kernel tracks (bar 1.0)"),
        pass: Some(ratio >= 1.0),
        details: json!({ "sessions": sessions }),
    }
}

fn with_a_second([one, _, two]: [f64; 3], sessions: u32) -> Case {
    let ratio = two / one;
    Case {
        name: "two session processors on two cores".to_owned(),
        ours: Some(two),
        peer: Some(one),
        peer_name: "Tandem, one processor on one core".to_owned(),
        ratio: Some(ratio),
        bar: format!("{ratio:.2} x as many as one opens (bar {TWO})"),
        pass: Some(ratio >= TWO),
        details: json!({ "sessions": sessions }),
    }
}

fn waiting(delays: Delays) -> Case {
    let Delays {
        most,
        sent,
        lost,
        median,
        p99,
        worst,
    } = delays;
    let millis = |time: Duration| 1e3 * time.as_secs_f64();
    let [median, p99] = [median, p99].map(|time| time.map(millis));
    let text = |time: Option<f64>| time.map_or("never".to_owned(), |time| format!("{time:.2} ms"));
    Case {
        name: format!("first packets at four fifths of {most:.0}/s"),
        ours: Some(most),
        peer: None,
        peer_name: "none".to_owned(),
        ratio: None,
        bar: format!(
            "{} in the median, p99 {} (bar {} ms), worst {:.1} ms, {lost} of {sent} lost",
            text(median),
            text(p99),
            millis(WAIT),
            millis(worst)
        ),
        pass: Some(p99.is_some_and(|p99| p99 < millis(WAIT))),
        details: json!({
            "median_ms": median, "p99_ms": p99, "worst_ms": millis(worst), "sent": sent, "lost": lost,
        }),
    }
}
