//! `tandem lab bench churn`: opens and expires sessions for half an hour and checks for leaks of memory, NAT
//! ports, XDP flows and frames.

mod leaks;

use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::Args;
use comfy_table::Table;
use runtime::Clock;
use serde_json::{Value, json};

use super::background::BackgroundSessions;
use super::report::{Case, median, object, verdict};
use lab::cluster::Member;
use lab::demo::testbed::Testbed;
use lab::failure::Audience;
use lab::progress::Progress;
use lab::sandbox::{self, Sandbox};
use lab::topology::pair_witness::SERVER;
use lab::topology::{Side, SiteOptions};
use lab::traffic::{EchoServer, TcpOptions, TcpTraffic};
use leaks::Leaks;

/// The echo protocol's own port (RFC 862).
const ECHO: u16 = 7;
/// How long a silent UDP session stays.
const TIMEOUT: Duration = Duration::from_secs(10);
const ADVERTISEMENTS_MS: u16 = 200;
/// Seconds until a session's next datagram. By then it is forgotten, and its port, five seconds later, anybody's.
const PERIOD: u32 = 20;
/// Connections that open, talk and close within a period.
const CONNECTIONS: u32 = 200;
/// Datagrams behind the end: more than a device has frames for, so that none would pass if those had been lost.
const LAST_BURST: u32 = 20_000;
/// One in a hundred may be lost for other reasons.
const ENOUGH: u32 = LAST_BURST / 100 * 99;
/// For both nodes to have them.
const SETTLING: Duration = Duration::from_secs(5);
/// Their number a second: all of them are there before the first one is forgotten.
const LAST_PACE: f64 = 10_000.0;
/// How much more memory counts as none: what allocators keep differs by this much.
const TOLERANCE: f64 = 0.05;
const TOLERANCE_BYTES: f64 = 4.0 * 1024.0 * 1024.0;
const MIB: f64 = 1024.0 * 1024.0;

/// Benchmark options.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Exit status:
  0 memory is stable and nothing leaks   1 a check failed, or the lab failed

As root, sessions are also offloaded to XDP and its flow entries are counted.

Examples:
  tandem lab bench churn
  tandem lab bench churn --minutes 4 --rate 5000 --json")]
pub struct ChurnArgs {
    /// Duration of the run. The first quarter is warm-up, because connections last four minutes.
    #[arg(long, value_name = "N", default_value_t = 30, value_parser = clap::value_parser!(u16).range(2..=1440))]
    pub minutes: u16,
    /// New sessions per second. The default is about half the `session-setup` result on a 2.5 GHz core.
    #[arg(long, value_name = "N", default_value_t = 50_000, value_parser = clap::value_parser!(u32).range(100..=50_000))]
    pub rate: u32,
    /// Print the results as one JSON object on the last line.
    #[arg(long)]
    pub json: bool,
}

/// Runs the measurement; to be called before the process starts any thread.
pub fn run(args: &ChurnArgs) -> ExitCode {
    sandbox::perform(Audience::of(args.json), |sandbox| perform(args, sandbox))
}

/// Memory of a member while sessions come and go, in bytes.
struct Memory {
    member: Member,
    samples: Vec<f64>,
}

impl Memory {
    /// In the second quarter of the time, and in the last one.
    fn both(&self) -> Option<(f64, f64)> {
        let quarter = self.samples.len() / 4;
        let part = |from: usize| median(self.samples.get(from..from + quarter)?);
        part(quarter).zip(part(self.samples.len() - quarter))
    }

    fn is_flat(&self) -> bool {
        let grown = |(then, now): (f64, f64)| now - then > TOLERANCE_BYTES.max(then * TOLERANCE);
        self.both().is_some_and(|both| !grown(both))
    }
}

fn perform(args: &ChurnArgs, sandbox: &Sandbox) -> anyhow::Result<bool> {
    let clock = Clock::start();
    let progress = Progress::new(clock);
    let options = SiteOptions {
        udp_timeout: Some(TIMEOUT),
        // Each takeover gives all sessions their whole time again, and half an hour on a machine that does something else
        // as well has some, where 30 ms of silence are enough.
        advertisement_ms: ADVERTISEMENTS_MS,
        ..SiteOptions::default()
    };
    let mut stage = Testbed::build(sandbox, options, clock, &progress)?;
    let active = stage.wait_until_ready(&progress)?;
    let crowd = BackgroundSessions::gather(stage.cluster.network(), args.rate * PERIOD)?;
    let mut traffic = Traffic {
        crowd: crowd.context("no background sessions to open")?,
        pace: f64::from(args.rate),
        server: EchoServer::start(&stage.cluster.network().server, ECHO)?,
        clock,
    };
    let mut memories = Member::ALL.map(|member| Memory {
        member,
        samples: Vec::new(),
    });
    let end = clock.now() + Duration::from_secs(u64::from(args.minutes) * 60);
    progress.step(&format!(
        "{} new sessions a second for {} minutes",
        args.rate, args.minutes
    ));
    while clock.now() < end {
        traffic.one_period(&mut stage, args.rate * PERIOD)?;
        for memory in &mut memories {
            let bytes = stage.cluster.memory(memory.member)?;
            memory
                .samples
                .push(f64::from(u32::try_from(bytes / 1024)?) * 1024.0);
        }
        let minutes = end.saturating_since(clock.now()).as_secs().div_ceil(60);
        let sessions = stage.ha(active)?.sessions;
        let [_witness, nodes @ ..] = &memories;
        let last = |memory: &Memory| memory.samples.last().copied().unwrap_or_default() / MIB;
        let [a, b] = nodes.each_ref().map(last);
        progress.detail(&format!(
            "{minutes} minutes to go: {sessions} sessions in {a:.0} and {b:.0} MiB"
        ));
    }
    progress.step("waiting until the last session has ended");
    let left = Leaks::wait_for_none(&mut stage, clock, &progress)?;
    progress.step("sending a burst larger than the frame pool");
    let opened = traffic.last_burst(&mut stage, active, &progress)?;
    progress.end();
    Ok(report(args, &memories, &left, opened))
}

/// Everything that comes and goes.
struct Traffic {
    crowd: BackgroundSessions,
    pace: f64,
    server: EchoServer,
    clock: Clock,
}

impl Traffic {
    /// Datagrams of as many sessions, beside connections that open, talk and close.
    fn one_period(&mut self, stage: &mut Testbed, sessions: u32) -> anyhow::Result<()> {
        let options = TcpOptions::new(SocketAddr::from((SERVER, ECHO)), CONNECTIONS);
        let client = &stage.cluster.network().client;
        let tcp = TcpTraffic::start(client, options, self.clock)?;
        self.crowd.come_and_go(sessions, self.pace, self.clock)?;
        stage.cluster.check_running()?;
        let (report, deaths) = tcp.stop()?;
        ensure!(
            report.alive == u64::from(CONNECTIONS) && report.corrupt == 0,
            "connections died: {report:?} {deaths:?}, {} at the server",
            self.server.connections()
        );
        Ok(())
    }

    /// How many of some last datagrams have opened a session, once both nodes have nearly all of them or time is up.
    fn last_burst(
        &mut self,
        stage: &mut Testbed,
        active: Side,
        progress: &Progress,
    ) -> anyhow::Result<u32> {
        self.crowd.come_and_go(LAST_BURST, LAST_PACE, self.clock)?;
        let wanted = u64::from(ENOUGH);
        let copied = stage.wait_for_copies(active, wanted, SETTLING, progress);
        let sessions = match copied {
            Ok([a, _]) => a.sessions,
            Err(_) => stage.ha(active)?.sessions,
        };
        Ok(u32::try_from(sessions)?)
    }
}

fn report(args: &ChurnArgs, memories: &[Memory], left: &Leaks, opened: u32) -> bool {
    let mut table = Table::new();
    table.set_header(["member", "memory, second quarter", "memory, last quarter"]);
    let mut cases = Vec::new();
    for memory in memories {
        let name = memory.member.name();
        let (then, now) = memory.both().unwrap_or_default();
        let [then, now] = [then, now].map(|bytes| bytes / MIB);
        table.add_row([
            name.to_owned(),
            format!("{then:.1} MiB"),
            format!("{now:.1} MiB"),
        ]);
        cases.push(case(
            format!("memory of {name}"),
            now,
            "at most 5 % or 4 MiB more than in the second quarter".to_owned(),
            memory.is_flat(),
            json!({ "second_quarter_mib": then, "last_quarter_mib": now }),
        ));
    }
    println!("\n{table}");
    cases.push(case(
        "left behind".to_owned(),
        f64::from(left.all()),
        format!("nothing: {left}"),
        left.all() == 0,
        left.as_json(),
    ));
    cases.push(case(
        "packets after it all".to_owned(),
        f64::from(opened),
        format!("at least {ENOUGH} of {LAST_BURST} open a session"),
        opened >= ENOUGH,
        Value::Null,
    ));
    let passed = verdict(&cases);
    if args.json {
        println!("{}", object("churn", "see each case", &cases, &Value::Null));
    }
    passed
}

fn case(name: String, ours: f64, bar: String, pass: bool, details: Value) -> Case {
    Case {
        name,
        ours: Some(ours),
        peer: None,
        peer_name: "none".to_owned(),
        ratio: None,
        bar,
        pass: Some(pass),
        details,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn memory(samples: impl IntoIterator<Item = f64>) -> Memory {
        Memory {
            member: Member::Witness,
            samples: samples.into_iter().map(|mib| mib * MIB).collect(),
        }
    }

    #[test]
    fn what_is_filled_once_is_no_leak_and_what_grows_is_one() {
        let filled = (0..40).map(|number| f64::from(number.min(10)) * 20.0);
        assert!(memory(filled).is_flat());
        let leaks = (0..40).map(|number| 200.0 + f64::from(number));
        assert!(!memory(leaks).is_flat());
        let noise = (0..40).map(|number| 10.0 + f64::from(number % 3));
        assert!(memory(noise).is_flat());
        assert!(!memory([]).is_flat(), "nothing was seen");
    }
}
