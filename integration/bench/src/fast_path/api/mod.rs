//! `tandem lab bench api`: measures the cost of misbehaving WebSocket clients.
//!
//! The fast path forwards continuously on one core while the node and the clients share the other. In long
//! rounds the clients pause every other 200 ms, which isolates the cost of their activity. Short bursts,
//! steady or unthrottled, then measure the cost relative to a node without clients.

mod bursts;
mod clients;
mod connection;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use clap::Args;
use comfy_table::Table;
use runtime::{Clock, watch};
use serde_json::json;

use super::interleave::is_time_slice_under_load;
use super::routers::RunningRouter;
use super::traffic::{FrameSource, Recirculator};
use super::{
    BenchContext, SESSIONS_IN_NO_ROUTER_BASELINE, TrafficProfile, interleave, wait_for_forwarding,
};
use crate::forwarding::session::device_mac;
use crate::forwarding::{Family, FrameSizes, NODE_CORE, pin_to_core, require_two_cpu_cores};
use crate::report::{BenchCase, TableFormat, absolute_target_case, json_report, print_verdicts};
use bursts::ApiLoadComparison;
use clients::{ClientStats, ReconnectRate, WebSocketClientLoad};
use connection::Connector;
use lab::failure::OutputFormat;
use lab::progress::Progress;
use lab::sandbox::{self, Sandbox};
use lab::topology::SingleNodeNetwork;

/// Maximum growth of the node's memory after the second round, by which time the allocator has warmed up.
const MAX_MEMORY_GROWTH_MIB: f64 = 16.0;

/// Options of `tandem lab bench api`.
#[derive(Args, Clone, Debug)]
#[command(
    after_help = "Needs root and two cores, and takes 50 minutes. With few bursts the error margin is too wide to meet the target.

Exit status:
  0 every target is met   1 one is not, or the lab failed

Examples:
  tandem lab bench api
  tandem lab bench api --reconnects 3000 --rounds 3 --bursts 20 --json"
)]
pub struct ApiArgs {
    /// Session recoveries on a new connection: the total for all rounds, and again for the bursts at each
    /// rate.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(..=10_000_000))]
    pub reconnects: u32,
    /// Number of idle clients.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u16).range(..=5_000))]
    pub idle: u16,
    /// Number of long rounds.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(3..=100))]
    pub rounds: u32,
    /// Minimum number of short bursts at each of two rates. More bursts reduce the error margin.
    #[arg(long, visible_alias = "bursts", default_value_t = 600, value_parser = clap::value_parser!(u16).range(10..=5_000))]
    pub visits: u16,
    /// Table format.
    #[arg(long, value_enum, default_value_t)]
    pub table: TableFormat,
    /// Print the results as one JSON object on the last line.
    #[arg(long)]
    pub json: bool,
}

/// The results of one long round, or of all bursts at one rate.
struct RoundResult {
    /// Pairs of forwarding rates in packets per second: with the clients paused or absent, and with the clients active.
    rate_pairs: Vec<[f64; 2]>,
    stats: ClientStats,
    /// The node's memory use after the clients have disconnected.
    memory_mib: f64,
}

impl RoundResult {
    fn new(rate_pairs: Vec<[f64; 2]>, stats: ClientStats, running: &RunningRouter) -> Result<Self> {
        let memory_mib =
            f64::from(u32::try_from(running.resident_memory_bytes()? >> 10)?) / 1_024.0;
        Ok(Self {
            rate_pairs,
            stats,
            memory_mib,
        })
    }
}

/// Runs the benchmark. Must be called before the process starts any thread.
pub(crate) fn run(args: &ApiArgs) -> ExitCode {
    sandbox::run_sandboxed(OutputFormat::from_json_flag(args.json), |sandbox| {
        run_benchmark(args, sandbox)
    })
}

fn new_client_mix(args: &ApiArgs, sandbox: &Sandbox, clock: Clock) -> Result<WebSocketClientLoad> {
    Ok(WebSocketClientLoad {
        connector: Connector::with_node_certificate(&sandbox.directory().join("a"))?,
        idle_clients: args.idle.into(),
        reconnects_per_round: args.reconnects.div_ceil(args.rounds),
        clock,
        paused: watch::Sender::new(false),
    })
}

fn run_benchmark(args: &ApiArgs, sandbox: &Sandbox) -> Result<bool> {
    require_two_cpu_cores()?;
    runtime::resident::raise_descriptor_limit();
    let clock = Clock::start();
    let progress = Progress::new(clock);
    let bench = BenchContext {
        sandbox,
        clock,
        seconds: 2,
    };
    progress.print_step("starting the node");
    let network = SingleNodeNetwork::build()?;
    let mut carousel =
        Recirculator::start(&network.traffic_sink, "wan0", &network.traffic_generator)?;
    let config = connection::api_config_lines();
    let mut running =
        RunningRouter::start_tandem_node(&network, sandbox, (&[NODE_CORE], 1), &config)?;
    let mut offer = new_frame_source(&network)?;
    wait_for_forwarding(&mut offer, &carousel, &mut running, clock)?;
    let sessions = SESSIONS_IN_NO_ROUTER_BASELINE;
    bench.establish_sessions(&mut offer, sessions)?;
    let client_mix = new_client_mix(args, sandbox, clock)?;
    let mut rounds = Vec::new();
    for number in 1..=args.rounds {
        progress.print_step(&format!("round {number} of {}", args.rounds));
        let switch = |slice| {
            client_mix.paused.send(!is_time_slice_under_load(slice));
            Ok(())
        };
        let slices =
            || bench.measure_pps_per_time_slice((&mut offer, &mut carousel), sessions, switch);
        let round = measure_under_full_client_mix(&network, &running, &client_mix, slices)?;
        rounds.push(round);
        running.check_running()?;
    }
    let closed = running.metric("websocket", "slow-disconnects")?;
    let (mut cases, mut visited) = (Vec::new(), Vec::new());
    for pace in [ReconnectRate::Steady, ReconnectRate::Storm] {
        let (mut batches, mut stats) = (Vec::<ApiLoadComparison>::new(), ClientStats::default());
        while let made = batches.iter().map(|it| it.burst_count).sum::<usize>()
            && (made < args.visits.into() || stats.resumed_websocket_sessions < args.reconnects)
        {
            let resumed = stats.resumed_websocket_sessions;
            progress.print_step(&burst_progress_line(args, pace, made, resumed));
            let clients = (&client_mix, pace, &mut stats);
            let traffic = (&mut offer, &mut carousel);
            batches.push(bench.measure_with_and_without_clients(&network, clients, traffic)?);
        }
        running.check_running()?;
        let detached = bench.detached_websocket_sessions(&running)?;
        let pace_cases = reconnect_load_bench_cases(pace, &batches, &stats, detached)?;
        cases.extend(pace_cases);
        let rates = batches.iter().map(|it| it.pps_without_and_with_clients);
        visited.push((pace, RoundResult::new(rates.collect(), stats, &running)?));
    }
    cases.extend(client_mix_bench_cases(&rounds, &visited, closed)?);
    progress.clear_spinner();
    args.table.print(results_table(&rounds, &visited));
    Ok(report_cases(args, &cases))
}

/// Prints the verdicts, and the JSON report if requested. Returns whether the run passed.
fn report_cases(args: &ApiArgs, cases: &[BenchCase]) -> bool {
    let passed = print_verdicts(cases);
    if args.json {
        println!("{}", json_report("api", "by case", cases, &json!(null)));
    }
    passed
}

fn burst_progress_line(args: &ApiArgs, pace: ReconnectRate, made: usize, recovered: u32) -> String {
    let (who, visits, reconnects) = (reconnect_rate_label(pace), args.visits, args.reconnects);
    format!("{who}: {made} ({visits} at least) with {recovered} recoveries ({reconnects} at least)")
}

fn new_frame_source(network: &SingleNodeNetwork) -> Result<FrameSource> {
    let traffic = TrafficProfile {
        family: Family::Ipv4,
        frames: FrameSizes::Fixed([64]),
    };
    let ends = traffic.endpoints(
        device_mac(&network.traffic_generator, "lan0")?,
        device_mac(&network.node, "lan0")?,
    );
    FrameSource::new(
        &network.traffic_generator,
        ends,
        SESSIONS_IN_NO_ROUTER_BASELINE,
        &traffic.frame_lengths(),
    )
}

/// Runs one long round. Each call of `slices` measures the forwarding rate in a series of time slices.
fn measure_under_full_client_mix(
    network: &SingleNodeNetwork,
    running: &RunningRouter,
    client_mix: &WebSocketClientLoad,
    mut slices: impl FnMut() -> Result<Vec<f64>>,
) -> Result<RoundResult> {
    let (rate_pairs, stats) = std::thread::scope(|scope| {
        let clients = scope.spawn(|| {
            network
                .node
                .run(|| pin_to_core(NODE_CORE).and_then(|()| client_mix.run_round()))?
        });
        let mut rates = Vec::new();
        while !clients.is_finished() {
            let counted = slices();
            client_mix.paused.send(false);
            // Discard the slices in which the clients had finished, which would understate the cost.
            rates.extend(
                interleave::unloaded_and_loaded_rates(&counted?).filter(|_| !clients.is_finished()),
            );
        }
        let stats = clients
            .join()
            .map_err(|_| anyhow!("the client thread exited"))??;
        anyhow::Ok((rates, stats))
    })?;
    RoundResult::new(rate_pairs, stats, running)
}

impl BenchContext<'_> {
    /// The number of detached sessions, once the node's metrics show that the last client has disconnected.
    fn detached_websocket_sessions(&self, running: &RunningRouter) -> Result<f64> {
        let figure = |name| running.metric("websocket", name);
        self.wait_until("the clients to disconnect", || {
            Ok(figure("sessions attached")? < 1.0)
        })?;
        figure("sessions detached")
    }
}

fn elementwise_mean(pairs: impl Iterator<Item = [f64; 2]>) -> [f64; 2] {
    let (count, calm, busy) = pairs.fold((0.0, 0.0, 0.0), |sums, [calm, busy]| {
        (sums.0 + 1.0, sums.1 + calm, sums.2 + busy)
    });
    [calm / count, busy / count]
}

const fn reconnect_rate_label(pace: ReconnectRate) -> &'static str {
    match pace {
        ReconnectRate::Steady => "steady bursts",
        ReconnectRate::Storm => "storms",
    }
}

fn results_table(rounds: &[RoundResult], visits: &[(ReconnectRate, RoundResult)]) -> Table {
    let mut table = Table::new();
    table.set_header([
        "",
        "clients paused or absent",
        "clients busy",
        "recoveries",
        "slowest pong",
        "memory afterwards",
    ]);
    let named = (1..)
        .map(|number: u32| format!("round {number}"))
        .zip(rounds);
    let visits = visits
        .iter()
        .map(|(pace, all)| (reconnect_rate_label(*pace).to_owned(), all));
    for (name, round) in named.chain(visits) {
        let [calm, beside] = elementwise_mean(round.rate_pairs.iter().copied()).map(|it| it / 1e3);
        table.add_row([
            name,
            format!("{calm:.0} kpps"),
            format!("{beside:.0} kpps"),
            format!(
                "{} in {:.1?}",
                round.stats.resumed_websocket_sessions, round.stats.total_resumption_time
            ),
            format!("{:.1?}", round.stats.max_ping_round_trip),
            format!("{:.1} MiB", round.memory_mib),
        ]);
    }
    table
}

/// Builds the benchmark case for the forwarding rate lost to the clients labelled `who`, from rates without and with
/// them. `against` labels the baseline.
fn forwarding_slowdown_bench_case(
    who: &str,
    rate_pairs: impl Iterator<Item = [f64; 2]>,
    against: &str,
) -> Result<BenchCase> {
    let (cost, margin) =
        interleave::slowdown_and_margin_percent(rate_pairs).context("too few samples")?;
    let name = format!("{who} cost {cost:.1} ± {margin:.1} % of forwarding, against {against}");
    Ok(absolute_target_case(
        &name,
        cost,
        None,
        ("within 3", cost + margin < 3.0),
    ))
}

fn reconnect_load_bench_cases(
    pace: ReconnectRate,
    batches: &[ApiLoadComparison],
    stats: &ClientStats,
    detached: f64,
) -> Result<[BenchCase; 2]> {
    let [calm, busy] = elementwise_mean(
        batches
            .iter()
            .map(|it| it.cpu_steal_without_and_with_clients),
    )
    .map(|it| it * 100.0);
    let (awake, least) = match pace {
        ReconnectRate::Steady => ("", clients::STEADY_RECONNECTS_PER_SECOND * 9 / 10),
        ReconnectRate::Storm => (
            " whose core is kept awake",
            2 * clients::STEADY_RECONNECTS_PER_SECOND,
        ),
    };
    let against = format!(
        "a node without clients{awake} (the machine's host took {busy:.1} % beside them, {calm:.1} % without)"
    );
    let (who, visits) = (
        reconnect_rate_label(pace),
        batches.iter().map(|it| it.burst_count).sum::<usize>(),
    );
    let recoveries = stats.resumed_websocket_sessions;
    let rate = f64::from(recoveries) / stats.total_resumption_time.as_secs_f64();
    // The stalled client of the last round may still have a detached session.
    let are_real = rate >= f64::from(least) && detached < 2.0;
    Ok([
        forwarding_slowdown_bench_case(
            who,
            batches.iter().map(|it| it.pps_without_and_with_clients),
            &against,
        )?,
        absolute_target_case(
            &format!(
                "{visits} {who} have {recoveries} recoveries, {rate:.0} a second, and leave {detached} sessions"
            ),
            detached,
            None,
            (
                &format!("{least} a second at least, and one at most"),
                are_real,
            ),
        ),
    ])
}

fn client_mix_bench_cases(
    rounds: &[RoundResult],
    visits: &[(ReconnectRate, RoundResult)],
    closed: f64,
) -> Result<Vec<BenchCase>> {
    let all = rounds.iter().flat_map(|it| it.rate_pairs.iter().copied());
    let every = || rounds.iter().chain(visits.iter().map(|(_, all)| all));
    let second = rounds.get(1).context("too few rounds")?.memory_mib;
    let later = every().skip(2).map(|it| it.memory_mib);
    let grown = later.fold(second, f64::max) - second;
    let slowest = every()
        .map(|it| it.stats.max_ping_round_trip)
        .max()
        .unwrap_or_default();
    let has_closed = closed >= f64::from(u32::try_from(rounds.len())?);
    Ok(vec![
        forwarding_slowdown_bench_case("the rounds", all, "paused clients")?,
        absolute_target_case(
            &format!("the node grows by {grown:.1} MiB after the second round"),
            grown,
            None,
            ("below 16", grown < MAX_MEMORY_GROWTH_MIB),
        ),
        absolute_target_case(
            &format!("a good client waits {slowest:.0?} at most"),
            slowest.as_secs_f64() * 1e3,
            None,
            ("below 1 s", slowest < Duration::from_secs(1)),
        ),
        absolute_target_case(
            &format!("{closed} clients that read nothing are closed"),
            closed,
            None,
            ("one in each round", has_closed),
        ),
    ])
}
