//! `tandem lab bench tunnels`: measures the throughput of WireGuard and IPsec, and their outage at a node failure.

mod vpn;

use std::collections::BTreeSet;
use std::net::{SocketAddr, UdpSocket};
use std::process::{Command, ExitCode};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::demo::testbed::{READY_TIMEOUT, Testbed};
use lab::failure::OutputFormat;
use lab::load::ECHO_PORT;
use lab::process::Process;
use lab::progress::Progress;
use lab::sandbox::{self, Sandbox};
use lab::topology::pair_witness::CLIENT;
use lab::topology::{PairNetwork, Side};
use lab::traffic::unix_nanos;
use runtime::Clock;
use serde_json::json;

use crate::clients::workload::iperf_mbps;
use crate::clients::{LINUX_ROUTER_LABEL, LinkOffloadMode, build_linux_router};
use crate::pair::{RouterPair, SessionCounts, default_vrrp_site_options, start_tandem, wait_until};
use crate::peer::{check_programs, program_path};
use crate::report::{
    BenchCase, absolute_target_case, median, print_verdicts_and_json, ratio_to_baseline_case,
};
use vpn::{Protocol, Remote, Vpn};

const MIN_THROUGHPUT_RATIO: f64 = 0.85;
/// The time between two probes of a peer that has not answered yet.
const PROBE_INTERVAL: Duration = Duration::from_millis(25);
/// The time in which the sessions of the last probes reach the standby.
const PAUSE_BEFORE_FAILURE: Duration = Duration::from_secs(1);
const REQUIRED_PROGRAMS: [(&str, &str); 6] = [
    ("ethtool", "ethtool"),
    ("iperf3", "iperf3"),
    ("nft", "nftables"),
    (
        "swanctl",
        "strongswan-swanctl strongswan-charon libcharon-extra-plugins",
    ),
    ("wg", "wireguard-tools"),
    ("wireguard-go", "wireguard-go"),
];

/// Options of `tandem lab bench tunnels`.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Exit status:
  0 every target was met   1 a target was missed, or the lab failed   2 a package is missing

Needs root.

Examples:
  tandem lab bench tunnels
  tandem lab bench tunnels --protocols wireguard --measure outage --peers 50 --json")]
pub(crate) struct TunnelsArgs {
    /// VPN protocols to measure.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [Protocol::Wireguard, Protocol::Ipsec])]
    protocols: Vec<Protocol>,
    /// What to measure.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [Measurement::Throughput, Measurement::Outage])]
    measure: Vec<Measurement>,
    /// WireGuard peers during the node failures.
    #[arg(long, value_name = "N", default_value_t = 200, value_parser = clap::value_parser!(u8).range(1..=250))]
    pub(crate) peers: u8,
    /// Duration of each transfer.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=60))]
    pub(crate) seconds: u8,
    /// Transfers per direction and router, and node failures. Each target applies to the median.
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..=25))]
    pub(crate) rounds: u8,
    /// Print the results as one JSON object on the last line.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, clap::ValueEnum)]
enum Measurement {
    /// One TCP stream in each direction, compared with a Linux router.
    Throughput,
    /// The longest pause of any peer when the active node fails.
    Outage,
}

/// Runs the benchmark. The process must not have started a thread.
pub(crate) fn run(args: &TunnelsArgs) -> ExitCode {
    let audience = OutputFormat::from_json_flag(args.json);
    if let Err(missing) = check_programs(&REQUIRED_PROGRAMS) {
        return audience.report_error(&missing.to_string(), crate::EXIT_MISSING_PACKAGE);
    }
    sandbox::run_sandboxed(audience, |sandbox| {
        let clock = Clock::start();
        let bench = Bench {
            args,
            sandbox,
            clock,
            progress: Progress::new(clock),
        };
        let mut cases = Vec::new();
        for &protocol in &args.protocols {
            for measurement in &args.measure {
                match measurement {
                    Measurement::Throughput => cases.extend(bench.compare_throughput(protocol)?),
                    Measurement::Outage => cases.push(bench.measure_outage(protocol)?),
                }
            }
        }
        bench.progress.clear_spinner();
        Ok(print_verdicts_and_json(
            "tunnels",
            "Mbit/s or ms",
            &cases,
            args.json,
        ))
    })
}

struct Bench<'a> {
    args: &'a TunnelsArgs,
    sandbox: &'a Sandbox,
    clock: Clock,
    progress: Progress,
}

impl Bench<'_> {
    fn start_pair(&self, vpn: &Vpn) -> Result<Testbed> {
        let network = PairNetwork::build()?;
        LinkOffloadMode::Offloads.apply(&network)?;
        let mut pair = start_tandem(
            network,
            self.sandbox,
            default_vrrp_site_options(),
            &vpn.tandem_config(),
            self.clock,
        )?;
        pair.wait_until_ready(&self.progress)?;
        Ok(pair)
    }

    fn compare_throughput(&self, protocol: Protocol) -> Result<Vec<BenchCase>> {
        let (vpn, name) = (Vpn::new(protocol, 1)?, protocol.name());
        self.progress.print_step(&format!("{name} through Tandem"));
        let pair = self.start_pair(&vpn)?;
        let ours = self.measure_rates(&vpn, pair.network())?;
        let implementation = pair
            .cluster
            .command_client(Side::A)
            .tunnel_implementation()?;
        drop(pair);
        if !implementation.contains(protocol.user_space_program()) {
            println!(
                "skipped: {name} throughput, because Tandem uses {implementation} and the baseline {}",
                protocol.user_space_program()
            );
            return Ok(Vec::new());
        }
        self.progress
            .print_step(&format!("{name} through {LINUX_ROUTER_LABEL}"));
        let network = build_linux_router()?;
        LinkOffloadMode::Offloads.apply(&network)?;
        let _daemon =
            vpn.start_on_linux_router(&network.node(Side::A).host, self.sandbox.directory())?;
        let rates = ours.into_iter().zip(self.measure_rates(&vpn, &network)?);
        let cases = rates
            .zip(["upload", "download"])
            .map(|((ours, linux), direction)| {
                ratio_to_baseline_case(
                    &format!("{name} {direction}, Mbit/s"),
                    &ours,
                    (LINUX_ROUTER_LABEL, &linux),
                    MIN_THROUGHPUT_RATIO,
                )
            });
        Ok(cases.collect())
    }

    /// The rates of each round from the LAN to the peer, and those of the other direction.
    fn measure_rates(&self, vpn: &Vpn, network: &PairNetwork) -> Result<[Vec<f64>; 2]> {
        let remotes = vpn.start_remotes(&network.server, self.sandbox.directory())?;
        self.probe_until_all_answer(&probe_socket(network)?, &remotes)?;
        let remote = remotes.first().context("no peer")?;
        let log = self.sandbox.directory().join("iperf3.log");
        std::fs::write(&log, "")?;
        let mut command = Command::new(program_path("iperf3")?);
        command.args(["--server", "--forceflush"]);
        let server = Process::start(&remote.host, "iperf3", command, &log)?;
        let [mut upload, mut download] = [Vec::new(), Vec::new()];
        for _ in 0..self.args.rounds {
            for (rates, options) in [
                (&mut upload, [].as_slice()),
                (&mut download, &["--reverse"]),
            ] {
                wait_until(self.clock, "iperf3 to listen", || {
                    server.log_tail(2).contains("listening")
                })?;
                rates.push(iperf_mbps(
                    &network.client,
                    remote.inner_address,
                    self.args.seconds,
                    options,
                )?);
            }
        }
        Ok([upload, download])
    }

    /// Probes each peer until it answers. Steady probes of hundreds of peers would load the cores that the pair needs.
    fn probe_until_all_answer(&self, socket: &UdpSocket, remotes: &[Remote]) -> Result<()> {
        let mut silent: BTreeSet<SocketAddr> = remotes
            .iter()
            .map(|it| (it.inner_address, ECHO_PORT).into())
            .collect();
        // The payload tells the replies from those of an earlier call.
        let (payload, mut reply) = (unix_nanos().to_be_bytes(), [0; 8]);
        let (mut send_at, deadline) = (self.clock.now(), self.clock.now() + READY_TIMEOUT);
        while !silent.is_empty() {
            if self.clock.now() >= send_at {
                ensure!(send_at < deadline, "{} peers do not answer", silent.len());
                for peer in &silent {
                    socket.send_to(&payload, peer)?;
                }
                send_at = self.clock.now() + PROBE_INTERVAL;
            }
            if let Ok((_, peer)) = socket.recv_from(&mut reply)
                && reply == payload
            {
                silent.remove(&peer);
            }
        }
        Ok(())
    }

    fn measure_outage(&self, protocol: Protocol) -> Result<BenchCase> {
        let (peers, target_ms) = match protocol {
            Protocol::Wireguard => (self.args.peers, 500.0),
            Protocol::Ipsec => (1, 2_000.0),
        };
        let name = format!("{} outage, {peers} connected", protocol.name());
        self.progress.print_step(&name);
        let vpn = Vpn::new(protocol, peers)?;
        let mut pair = self.start_pair(&vpn)?;
        let remotes = vpn.start_remotes(&pair.network().server, self.sandbox.directory())?;
        let mut outages = Vec::new();
        for round in 1..=self.args.rounds {
            let outage_ms = self.fail_active_node(&mut pair, &remotes)?;
            self.progress
                .print_step(&format!("failure {round}: {outage_ms:.0} ms"));
            outages.push(outage_ms);
        }
        drop_in_parallel(remotes);
        let ours = median(&outages).context("no round was measured")?;
        let target = format!("{ours:.0} ms (target under {target_ms})");
        Ok(BenchCase {
            details: json!({ "ours": outages }),
            ..absolute_target_case(&name, ours, None, (&target, ours < target_ms))
        })
    }

    /// Fails and restarts the active node. Returns the milliseconds until the last peer has answered again.
    fn fail_active_node(&self, pair: &mut Testbed, remotes: &[Remote]) -> Result<f64> {
        let sessions = SessionCounts {
            tcp_connections: 0,
            idle_udp_sessions: u32::try_from(remotes.len())?,
        };
        let active = RouterPair::wait_until_ready(pair, sessions, &self.progress)?;
        let socket = probe_socket(pair.network())?;
        self.probe_until_all_answer(&socket, remotes)?;
        std::thread::sleep(PAUSE_BEFORE_FAILURE);
        // Killing the node would delay the first probe until its process has exited.
        let failed_at = pair.suspend_router(active)?;
        self.probe_until_all_answer(&socket, remotes)?;
        let outage = Duration::from_nanos(unix_nanos().saturating_sub(failed_at));
        pair.restart(active)?;
        Ok(outage.as_secs_f64() * 1e3)
    }
}

fn probe_socket(network: &PairNetwork) -> Result<UdpSocket> {
    let socket = network.client.run(|| UdpSocket::bind((CLIENT, 0)))??;
    socket.set_read_timeout(Some(Duration::from_millis(2)))?;
    Ok(socket)
}

/// Drops values that each wait for their threads to stop.
fn drop_in_parallel<T: Send>(values: Vec<T>) {
    std::thread::scope(|scope| {
        for value in values {
            scope.spawn(|| drop(value));
        }
    });
}
