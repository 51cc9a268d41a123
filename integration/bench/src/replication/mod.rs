//! `tandem lab bench replication`: measures session replication rate and lag, through
//! the product's session processors and its state group, compared with conntrackd.
//!
//! ```text
//!  generator ─► SessionProc ─► replicate ─► state group ═══ state group ─► program ─► SessionProc
//!               (member 1)                      ╚════════ witness           (member 2)
//! ```
//! Each member is a process in a network namespace of its own. The baseline's routers are kernels in such
//! namespaces, with the daemons that Debian packages.

mod bridge;
pub(crate) mod conntrackd;
pub(super) use conntrackd::most_connections;
mod cluster;
mod frames;
mod generator;
mod lag;
mod member;
mod network;
mod packets;
mod protocol;
mod remote;
mod report;
mod site;
mod tandem;

use std::process::ExitCode;

use clap::{Args, ValueEnum};
use runtime::Clock;

use conntrackd::{CacheMode, PeerStep};
use lab::progress::Progress;
use lab::sandbox::{self, Place, Sandbox};
use network::Network;
use packets::{PacketStep, Packets};
use tandem::{Alone, Full, Ours, Step};

pub use member::{MemberArgs, run as run_member};

/// How long sessions are opened by packets at each rate.
const PACKET_SECONDS: u64 = 2;
/// New sessions a second beside which the witness's bars have to hold, also while the standby is dead.
const WITNESS_RATE: u64 = 100_000;
/// How often a rate is offered before it is said not to hold: the machine has other work.
const TRIES: usize = 2;

/// Benchmark options.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Exit status:
  0 every target is met   1 one is not, or the lab failed   2 a package is missing

Examples:
  tandem lab bench replication
  tandem lab bench replication --only ours --rates 100000 --json")]
pub struct ReplicationArgs {
    /// Sessions in the table when memory and resynchronisation are measured; below a million memory is not judged.
    #[arg(long, value_name = "N", default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1_000..=1_100_000))]
    pub sessions: u64,
    /// Increasing session rates per second. Stops at the first rate that is not sustained.
    #[arg(long, value_name = "N", value_delimiter = ',', default_values_t = [50_000, 100_000, 125_000, 150_000, 175_000, 200_000, 250_000, 300_000])]
    pub rates: Vec<u64>,
    /// How long each rate is offered.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=10))]
    pub seconds: u64,
    /// Increasing session rates per second for the test with real packets through a full pair.
    #[arg(long, value_name = "N", value_delimiter = ',', default_values_t = [25_000, 50_000, 100_000, 125_000], value_parser = clap::value_parser!(u64).range(1..=150_000))]
    pub packet_rates: Vec<u64>,
    /// Increasing session rates per second for conntrackd.
    #[arg(long, value_name = "N", value_delimiter = ',', default_values_t = [20_000, 40_000, 60_000, 80_000, 100_000, 120_000])]
    pub peer_rates: Vec<u64>,
    /// Print the results as one JSON object on the last line.
    #[arg(long)]
    pub json: bool,
    /// Measure one side only; then there is no ratio.
    #[arg(long, value_enum)]
    pub only: Option<Implementation>,
}

/// Implementation under test.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum Implementation {
    /// Tandem.
    Ours,
    /// conntrackd.
    Peer,
}

/// Runs the comparison; to be called before the process starts any thread.
pub fn run(args: &ReplicationArgs) -> ExitCode {
    if args.only != Some(Implementation::Ours)
        && let Err(missing) = conntrackd::check_installed()
    {
        eprintln!("error: {missing}");
        return ExitCode::from(super::MISSING);
    }
    let outcome = match sandbox::enter() {
        Ok(Place::Outside(code)) => return code,
        Ok(Place::Inside(sandbox)) => compare(args, &sandbox),
        Err(error) => Err(error.into()),
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn compare(args: &ReplicationArgs, sandbox: &Sandbox) -> anyhow::Result<bool> {
    let clock = Clock::start();
    let progress = Progress::new(clock);
    let mut figures = Figures::default();
    if args.only != Some(Implementation::Ours) {
        figures.peer = measure_peer(args, sandbox, clock, &progress)?;
    }
    if args.only != Some(Implementation::Peer) {
        let network = Network::build()?;
        let ours = Ours {
            network: &network,
            sandbox,
            clock,
            progress: &progress,
        };
        figures.steps = measure_ours(args, &ours)?;
        let rate = args
            .rates
            .iter()
            .max()
            .map_or(WITNESS_RATE, |most| WITNESS_RATE.min(*most));
        figures.alone = Some(ours.alone(rate, args.seconds)?);
        figures.full = Some(ours.full(args.sessions)?);
        figures.packets = measure_packets(args, sandbox, clock, &progress)?;
    }
    progress.end();
    Ok(report::tell(args, &figures))
}

/// What came out.
#[derive(Default)]
struct Figures {
    steps: Vec<Step>,
    alone: Option<Alone>,
    full: Option<Full>,
    packets: Vec<PacketStep>,
    peer: Vec<PeerStep>,
}

fn measure_ours(args: &ReplicationArgs, ours: &Ours<'_>) -> anyhow::Result<Vec<Step>> {
    let mut steps = Vec::new();
    rising(&args.rates, |rate, turn| {
        let seconds = args.seconds.min(site::MOST_SESSIONS / rate);
        let step = ours.step(&format!("rate-{rate}-{turn}"), rate, seconds)?;
        let holds = step.holds;
        steps.push(step);
        Ok(holds)
    })?;
    Ok(steps)
}

fn measure_packets(
    args: &ReplicationArgs,
    sandbox: &Sandbox,
    clock: Clock,
    progress: &Progress,
) -> anyhow::Result<Vec<PacketStep>> {
    let mut steps = Vec::new();
    rising(&args.packet_rates, |rate, _| {
        // A pair of its own: nodes tell how late their latest changes were, and those must all be of this try.
        let pair = Packets::build(rate * PACKET_SECONDS, sandbox, clock, progress)?;
        let step = pair.step(rate, PACKET_SECONDS, progress)?;
        let holds = step.holds;
        steps.push(step);
        Ok(holds)
    })?;
    Ok(steps)
}

fn measure_peer(
    args: &ReplicationArgs,
    sandbox: &Sandbox,
    clock: Clock,
    progress: &Progress,
) -> anyhow::Result<Vec<PeerStep>> {
    // The kernel's table must not be what ends the race.
    let most = conntrackd::most_connections()? / 10 * 9;
    let mut steps = Vec::new();
    for keeps in [CacheMode::Cache, CacheMode::Kernel] {
        rising(&args.peer_rates, |rate, turn| {
            let count = (rate * args.seconds).min(most);
            let home = sandbox.directory().join(format!("{keeps:?}-{rate}-{turn}"));
            let step = conntrackd::step(home, keeps, (rate, count), clock, progress)?;
            let holds = step.holds;
            steps.push(step);
            Ok(holds)
        })?;
    }
    Ok(steps)
}

/// Tries each rate, up to the first that does not hold.
fn rising(
    rates: &[u64],
    mut holds: impl FnMut(u64, usize) -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    for rate in rates {
        let mut held = false;
        for turn in 0..TRIES {
            held = holds(*rate, turn)?;
            if held {
                break;
            }
        }
        if !held {
            break;
        }
    }
    Ok(())
}
