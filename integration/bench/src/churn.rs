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
use super::report::{BenchCase, json_report, median, print_verdicts};
use lab::cluster::Member;
use lab::demo::testbed::Testbed;
use lab::failure::OutputFormat;
use lab::progress::Progress;
use lab::sandbox::{self, Sandbox};
use lab::topology::pair_witness::SERVER;
use lab::topology::{Side, SiteOptions};
use lab::traffic::{EchoServer, TcpOptions, TcpTraffic};
use leaks::LeakCounts;

/// The port of the echo protocol (RFC 862).
const ECHO_PORT: u16 = 7;
/// The idle timeout of UDP sessions.
const UDP_IDLE_TIMEOUT: Duration = Duration::from_secs(10);
const ADVERT_INTERVAL_MS: u16 = 200;
/// Seconds between two datagrams of one flow. By then its session has expired, and its NAT port was released five
/// seconds after that.
const SECONDS_BETWEEN_FLOW_DATAGRAMS: u32 = 20;
/// Number of TCP connections that open, exchange data and close every `SECONDS_BETWEEN_FLOW_DATAGRAMS` seconds.
const TCP_CONNECTIONS_PER_TRAFFIC_CYCLE: u32 = 200;
/// Number of datagrams in the final burst. It exceeds a device's frame pool, so the burst fails if frames have leaked.
const BUFFER_LEAK_CHECK_PACKETS: u32 = 20_000;
/// Minimum number of sessions that the final burst must open, allowing for 1 % of unrelated loss.
const MIN_SESSIONS_OPENED_BY_FINAL_BURST: u32 = BUFFER_LEAK_CHECK_PACKETS / 100 * 99;
/// Time allowed for both nodes to have the sessions of the final burst.
const LEAK_CHECK_REPLICATION_TIMEOUT: Duration = Duration::from_secs(5);
/// Packets per second of the final burst, fast enough that it ends before its first session expires.
const BUFFER_LEAK_CHECK_PPS: f64 = 10_000.0;
/// Relative memory growth that is not counted as a leak, because allocators retain varying amounts.
const MEMORY_GROWTH_TOLERANCE_FRACTION: f64 = 0.05;
const MEMORY_GROWTH_TOLERANCE_BYTES: f64 = 4.0 * 1024.0 * 1024.0;
const MIB: f64 = 1024.0 * 1024.0;

/// Options of `tandem lab bench churn`.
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

/// Runs the benchmark. Must be called before the process starts any thread.
pub fn run(args: &ChurnArgs) -> ExitCode {
    sandbox::run_sandboxed(OutputFormat::from_json_flag(args.json), |sandbox| {
        run_benchmark(args, sandbox)
    })
}

/// The memory use of one member during the run, in bytes.
struct MemorySamples {
    member: Member,
    samples: Vec<f64>,
}

impl MemorySamples {
    /// The median memory use in the second and in the last quarter of the run.
    fn second_and_last_quarter_medians(&self) -> Option<(f64, f64)> {
        let quarter = self.samples.len() / 4;
        let part = |from: usize| median(self.samples.get(from..from + quarter)?);
        part(quarter).zip(part(self.samples.len() - quarter))
    }

    fn is_stable(&self) -> bool {
        let grown = |(then, now): (f64, f64)| {
            now - then > MEMORY_GROWTH_TOLERANCE_BYTES.max(then * MEMORY_GROWTH_TOLERANCE_FRACTION)
        };
        self.second_and_last_quarter_medians()
            .is_some_and(|both| !grown(both))
    }
}

fn run_benchmark(args: &ChurnArgs, sandbox: &Sandbox) -> anyhow::Result<bool> {
    let clock = Clock::start();
    let progress = Progress::new(clock);
    let options = SiteOptions {
        udp_timeout: Some(UDP_IDLE_TIMEOUT),
        // Use a longer advertisement interval. On a shared machine, a 30 ms stall would cause a spurious takeover,
        // which restarts the timeouts of all sessions.
        vrrp_interval_ms: ADVERT_INTERVAL_MS,
        ..SiteOptions::default()
    };
    let mut testbed = Testbed::build(sandbox, options, clock, &progress)?;
    let active = testbed.wait_until_ready(&progress)?;
    let background = BackgroundSessions::add_hosts(
        testbed.cluster.network(),
        args.rate * SECONDS_BETWEEN_FLOW_DATAGRAMS,
    )?;
    let mut traffic = ChurnTraffic {
        background: background.context("no background sessions to open")?,
        sessions_per_second: f64::from(args.rate),
        server: EchoServer::start(&testbed.cluster.network().server, ECHO_PORT)?,
        clock,
    };
    let mut memories = Member::ALL.map(|member| MemorySamples {
        member,
        samples: Vec::new(),
    });
    let end = clock.now() + Duration::from_secs(u64::from(args.minutes) * 60);
    progress.print_step(&format!(
        "{} new sessions a second for {} minutes",
        args.rate, args.minutes
    ));
    while clock.now() < end {
        traffic.send_one_traffic_cycle(&mut testbed, args.rate * SECONDS_BETWEEN_FLOW_DATAGRAMS)?;
        for memory in &mut memories {
            let bytes = testbed.cluster.memory_bytes(memory.member)?;
            memory
                .samples
                .push(f64::from(u32::try_from(bytes / 1024)?) * 1024.0);
        }
        let minutes = end.saturating_since(clock.now()).as_secs().div_ceil(60);
        let sessions = testbed.ha_status(active)?.installed_session_count;
        let [_witness, nodes @ ..] = &memories;
        let last =
            |memory: &MemorySamples| memory.samples.last().copied().unwrap_or_default() / MIB;
        let [a, b] = nodes.each_ref().map(last);
        progress.set_spinner_message(&format!(
            "{minutes} minutes to go: {sessions} sessions in {a:.0} and {b:.0} MiB"
        ));
    }
    progress.print_step("waiting until the last session has ended");
    let left = LeakCounts::wait_until_zero(&mut testbed, clock, &progress)?;
    progress.print_step("sending a burst larger than the frame pool");
    let opened = traffic.send_buffer_leak_check_burst(&mut testbed, active, &progress)?;
    progress.clear_spinner();
    Ok(print_report(args, &memories, &left, opened))
}

/// The generators of the short-lived UDP sessions and TCP connections.
struct ChurnTraffic {
    background: BackgroundSessions,
    sessions_per_second: f64,
    server: EchoServer,
    clock: Clock,
}

impl ChurnTraffic {
    /// Sends datagrams for `sessions` sessions, while TCP connections open, exchange data and close.
    fn send_one_traffic_cycle(
        &mut self,
        testbed: &mut Testbed,
        sessions: u32,
    ) -> anyhow::Result<()> {
        let options = TcpOptions::new(
            SocketAddr::from((SERVER, ECHO_PORT)),
            TCP_CONNECTIONS_PER_TRAFFIC_CYCLE,
        );
        let client = &testbed.cluster.network().client;
        let tcp = TcpTraffic::start(client, options, self.clock)?;
        self.background
            .send_next_datagrams(sessions, self.sessions_per_second, self.clock)?;
        testbed.cluster.check_running()?;
        let (report, deaths) = tcp.stop()?;
        ensure!(
            report.alive == u64::from(TCP_CONNECTIONS_PER_TRAFFIC_CYCLE) && report.corrupt == 0,
            "connections died: {report:?} {deaths:?}, {} at the server",
            self.server.open_connection_count()
        );
        Ok(())
    }

    /// Sends the final burst and returns the number of sessions it opened, once both nodes have nearly all of them or
    /// the timeout expires.
    fn send_buffer_leak_check_burst(
        &mut self,
        testbed: &mut Testbed,
        active: Side,
        progress: &Progress,
    ) -> anyhow::Result<u32> {
        self.background.send_next_datagrams(
            BUFFER_LEAK_CHECK_PACKETS,
            BUFFER_LEAK_CHECK_PPS,
            self.clock,
        )?;
        let wanted = u64::from(MIN_SESSIONS_OPENED_BY_FINAL_BURST);
        let copied =
            testbed.wait_for_replication(active, wanted, LEAK_CHECK_REPLICATION_TIMEOUT, progress);
        let sessions = match copied {
            Ok([a, _]) => a.installed_session_count,
            Err(_) => testbed.ha_status(active)?.installed_session_count,
        };
        Ok(u32::try_from(sessions)?)
    }
}

fn print_report(
    args: &ChurnArgs,
    memories: &[MemorySamples],
    left: &LeakCounts,
    opened: u32,
) -> bool {
    let mut table = Table::new();
    table.set_header(["member", "memory, second quarter", "memory, last quarter"]);
    let mut cases = Vec::new();
    for memory in memories {
        let name = memory.member.name();
        let (then, now) = memory.second_and_last_quarter_medians().unwrap_or_default();
        let [then, now] = [then, now].map(|bytes| bytes / MIB);
        table.add_row([
            name.to_owned(),
            format!("{then:.1} MiB"),
            format!("{now:.1} MiB"),
        ]);
        cases.push(bench_case(
            format!("memory of {name}"),
            now,
            "at most 5 % or 4 MiB more than in the second quarter".to_owned(),
            memory.is_stable(),
            json!({ "second_quarter_mib": then, "last_quarter_mib": now }),
        ));
    }
    println!("\n{table}");
    cases.push(bench_case(
        "left behind".to_owned(),
        f64::from(left.total()),
        format!("nothing: {left}"),
        left.total() == 0,
        left.as_json(),
    ));
    cases.push(bench_case(
        "packets after it all".to_owned(),
        f64::from(opened),
        format!("at least {MIN_SESSIONS_OPENED_BY_FINAL_BURST} of {BUFFER_LEAK_CHECK_PACKETS} open a session"),
        opened >= MIN_SESSIONS_OPENED_BY_FINAL_BURST,
        Value::Null,
    ));
    let passed = print_verdicts(&cases);
    if args.json {
        println!(
            "{}",
            json_report("churn", "see each case", &cases, &Value::Null)
        );
    }
    passed
}

fn bench_case(name: String, ours: f64, target: String, pass: bool, details: Value) -> BenchCase {
    BenchCase {
        name,
        ours: Some(ours),
        peer: None,
        peer_name: "none".to_owned(),
        ratio: None,
        bar: target,
        pass: Some(pass),
        details,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn memory_samples(samples: impl IntoIterator<Item = f64>) -> MemorySamples {
        MemorySamples {
            member: Member::Witness,
            samples: samples.into_iter().map(|mib| mib * MIB).collect(),
        }
    }

    #[test]
    fn initial_memory_growth_is_not_a_leak_but_steady_growth_is() {
        let filled = (0..40).map(|number| f64::from(number.min(10)) * 20.0);
        assert!(memory_samples(filled).is_stable());
        let leaks = (0..40).map(|number| 200.0 + f64::from(number));
        assert!(!memory_samples(leaks).is_stable());
        let noise = (0..40).map(|number| 10.0 + f64::from(number % 3));
        assert!(memory_samples(noise).is_stable());
        assert!(!memory_samples([]).is_stable(), "nothing was seen");
    }
}
