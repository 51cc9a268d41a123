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
use runtime::Clock;
use serde_json::json;
use tokio::sync::watch;

use super::interleave::is_disturbed;
use super::routers::Running;
use super::traffic::{Carousel, Offer};
use super::{FEW, Measurement, Traffic, begin, interleave};
use crate::forwarding::session::own_mac;
use crate::forwarding::{Family, Frames, NODE_CORE, check_cores, pin};
use crate::report::{Case, Layout, case, object, verdict};
use bursts::Batch;
use clients::{ClientMix, Pace, Seen};
use connection::Connector;
use lab::failure::Audience;
use lab::progress::Progress;
use lab::sandbox::{self, Sandbox};
use lab::topology::Single;

/// By so much the node may grow after its second round, when the allocator has seen it all.
const GROWTH_MIB: f64 = 16.0;

/// Benchmark options.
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
    pub table: Layout,
    /// Print the results as one JSON object on the last line.
    #[arg(long)]
    pub json: bool,
}

/// One round, or all visits of one pace.
struct Round {
    /// Packets a second, while the crowd stands still or is away, and while it is busy.
    turns: Vec<[f64; 2]>,
    seen: Seen,
    /// Of the node, when the crowd has gone.
    memory_mib: f64,
}

impl Round {
    fn of(turns: Vec<[f64; 2]>, seen: Seen, running: &Running) -> Result<Self> {
        let memory_mib = f64::from(u32::try_from(running.memory()? >> 10)?) / 1_024.0;
        Ok(Self {
            turns,
            seen,
            memory_mib,
        })
    }
}

/// Runs the measurement; to be called before the process starts any thread.
pub(crate) fn run(args: &ApiArgs) -> ExitCode {
    sandbox::perform(Audience::of(args.json), |sandbox| perform(args, sandbox))
}

fn perform(args: &ApiArgs, sandbox: &Sandbox) -> Result<bool> {
    check_cores()?;
    runtime::resident::most_descriptors();
    let clock = Clock::start();
    let progress = Progress::new(clock);
    let bench = Measurement {
        sandbox,
        clock,
        seconds: 2,
    };
    progress.step("starting the node");
    let network = Single::build()?;
    let mut carousel = Carousel::start(&network.sink, "wan0", &network.generator)?;
    let config = connection::configuration();
    let mut running = Running::tandem(&network, sandbox, (&[NODE_CORE], 1), &config)?;
    let mut offer = offer(&network)?;
    begin(&mut offer, &carousel, &mut running, clock)?;
    bench.establish(&mut offer, FEW)?;
    let crowd = ClientMix {
        door: Connector::of(&sandbox.directory().join("a"))?,
        idle: args.idle.into(),
        reconnects: args.reconnects.div_ceil(args.rounds),
        clock,
        stands_still: watch::Sender::new(false),
    };
    let mut rounds = Vec::new();
    for number in 1..=args.rounds {
        progress.step(&format!("round {number} of {}", args.rounds));
        let switch = |slice| {
            crowd.stands_still.send_replace(!is_disturbed(slice));
            Ok(())
        };
        let slices = || bench.slices((&mut offer, &mut carousel), FEW, switch);
        rounds.push(round(&network, &running, &crowd, slices)?);
        running.check()?;
    }
    let closed = running.figure("websocket", "slow-disconnects")?;
    let (mut cases, mut visited) = (Vec::new(), Vec::new());
    for pace in [Pace::Steady, Pace::Storm] {
        let (mut batches, mut seen) = (Vec::<Batch>::new(), Seen::default());
        while let made = batches.iter().map(|it| it.visits).sum::<usize>()
            && (made < args.visits.into() || seen.recoveries < args.reconnects)
        {
            progress.step(&so_far(args, pace, made, seen.recoveries));
            let packets = (&mut offer, &mut carousel);
            batches.push(bench.visits(&network, (&crowd, pace, &mut seen), packets)?);
        }
        running.check()?;
        let detached = bench.left_behind(&running)?;
        cases.extend(of_visits(pace, &batches, &seen, detached)?);
        let rates = batches.iter().map(|it| it.rates).collect();
        visited.push((pace, Round::of(rates, seen, &running)?));
    }
    cases.extend(of_rounds(&rounds, &visited, closed)?);
    progress.end();
    args.table.print(table(&rounds, &visited));
    let passed = verdict(&cases);
    if args.json {
        println!("{}", object("api", "by case", &cases, &json!(null)));
    }
    Ok(passed)
}

fn so_far(args: &ApiArgs, pace: Pace, made: usize, recovered: u32) -> String {
    let (who, visits, reconnects) = (name(pace), args.visits, args.reconnects);
    format!("{who}: {made} ({visits} at least) with {recovered} recoveries ({reconnects} at least)")
}

fn offer(network: &Single) -> Result<Offer> {
    let traffic = Traffic {
        family: Family::Ipv4,
        frames: Frames::Of([64]),
    };
    let ends = traffic.ends(
        own_mac(&network.generator, "lan0")?,
        own_mac(&network.node, "lan0")?,
    );
    Offer::new(&network.generator, ends, FEW, &traffic.lengths())
}

/// `slices` counts the packets of some turns.
fn round(
    network: &Single,
    running: &Running,
    crowd: &ClientMix,
    mut slices: impl FnMut() -> Result<Vec<f64>>,
) -> Result<Round> {
    let (turns, seen) = std::thread::scope(|scope| {
        let clients = scope.spawn(|| {
            network
                .node
                .run(|| pin(NODE_CORE).and_then(|()| crowd.come_and_go()))?
        });
        let mut rates = Vec::new();
        while !clients.is_finished() {
            let counted = slices();
            crowd.stands_still.send_replace(false);
            // Those in which the crowd has left would flatter the node.
            rates.extend(interleave::of(&counted?).filter(|_| !clients.is_finished()));
        }
        let seen = clients
            .join()
            .map_err(|_| anyhow!("the client thread exited"))??;
        anyhow::Ok((rates, seen))
    })?;
    Round::of(turns, seen, running)
}

impl Measurement<'_> {
    /// Detached sessions, once the node's figures have caught up with the last client's leaving.
    fn left_behind(&self, running: &Running) -> Result<f64> {
        let figure = |name| running.figure("websocket", name);
        self.until("the clients to disconnect", || {
            Ok(figure("sessions attached")? < 1.0)
        })?;
        figure("sessions detached")
    }
}

fn means(pairs: impl Iterator<Item = [f64; 2]>) -> [f64; 2] {
    let (count, calm, busy) = pairs.fold((0.0, 0.0, 0.0), |sums, [calm, busy]| {
        (sums.0 + 1.0, sums.1 + calm, sums.2 + busy)
    });
    [calm / count, busy / count]
}

const fn name(pace: Pace) -> &'static str {
    match pace {
        Pace::Steady => "steady bursts",
        Pace::Storm => "storms",
    }
}

fn table(rounds: &[Round], visits: &[(Pace, Round)]) -> Table {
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
        .map(|(pace, all)| (name(*pace).to_owned(), all));
    for (name, round) in named.chain(visits) {
        let [calm, beside] = means(round.turns.iter().copied()).map(|it| it / 1e3);
        table.add_row([
            name,
            format!("{calm:.0} kpps"),
            format!("{beside:.0} kpps"),
            format!("{} in {:.1?}", round.seen.recoveries, round.seen.took),
            format!("{:.1?}", round.seen.slowest_pong),
            format!("{:.1} MiB", round.memory_mib),
        ]);
    }
    table
}

/// What `who` costs of forwarding in these turns, and `against` what.
fn cost(who: &str, turns: impl Iterator<Item = [f64; 2]>, against: &str) -> Result<Case> {
    let (cost, doubt) = interleave::cost(turns).context("too few samples")?;
    let name = format!("{who} cost {cost:.1} ± {doubt:.1} % of forwarding, against {against}");
    Ok(case(&name, cost, None, ("within 3", cost + doubt < 3.0)))
}

fn of_visits(pace: Pace, batches: &[Batch], seen: &Seen, detached: f64) -> Result<[Case; 2]> {
    let [calm, busy] = means(batches.iter().map(|it| it.stolen)).map(|it| it * 100.0);
    let (awake, least) = match pace {
        Pace::Steady => ("", clients::STEADY * 9 / 10),
        Pace::Storm => (" whose core is kept awake", 2 * clients::STEADY),
    };
    let against = format!(
        "a node without clients{awake} (the machine's host took {busy:.1} % beside them, {calm:.1} % without)"
    );
    let (who, visits) = (
        name(pace),
        batches.iter().map(|it| it.visits).sum::<usize>(),
    );
    let recoveries = seen.recoveries;
    let rate = f64::from(recoveries) / seen.took.as_secs_f64();
    // The stuck one of the last round may still be waited for.
    let are_real = rate >= f64::from(least) && detached < 2.0;
    Ok([
        cost(who, batches.iter().map(|it| it.rates), &against)?,
        case(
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

fn of_rounds(rounds: &[Round], visits: &[(Pace, Round)], closed: f64) -> Result<Vec<Case>> {
    let all = rounds.iter().flat_map(|it| it.turns.iter().copied());
    let every = || rounds.iter().chain(visits.iter().map(|(_, all)| all));
    let second = rounds.get(1).context("too few rounds")?.memory_mib;
    let later = every().skip(2).map(|it| it.memory_mib);
    let grown = later.fold(second, f64::max) - second;
    let slowest = every()
        .map(|it| it.seen.slowest_pong)
        .max()
        .unwrap_or_default();
    let has_closed = closed >= f64::from(u32::try_from(rounds.len())?);
    Ok(vec![
        cost("the rounds", all, "paused clients")?,
        case(
            &format!("the node grows by {grown:.1} MiB after the second round"),
            grown,
            None,
            ("below 16", grown < GROWTH_MIB),
        ),
        case(
            &format!("a good client waits {slowest:.0?} at most"),
            slowest.as_secs_f64() * 1e3,
            None,
            ("below 1 s", slowest < Duration::from_secs(1)),
        ),
        case(
            &format!("{closed} clients that read nothing are closed"),
            closed,
            None,
            ("one in each round", has_closed),
        ),
    ])
}
