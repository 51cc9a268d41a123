//! `tandem lab bench tunnels`: measures the throughput of WireGuard and IPsec, and their outage at a node failure.

mod vpn;

use std::collections::BTreeSet;
use std::net::{SocketAddr, UdpSocket};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::load::ECHO_PORT;
use lab::process::Process;
use lab::site::Site;
use lab::topology::pair_witness::CLIENT;
use lab::topology::{PairNetwork, Side};
use lab::traffic::unix_nanos;
use lab::wait::WAIT_TIMEOUT;
use serde_json::json;

use crate::clients::workload::iperf_mbps;
use crate::clients::{LINUX_ROUTER_LABEL, LinkOffloadMode, build_linux_router};
use crate::pair::{DEFAULT_ADVERT_INTERVAL_MS, RouterPair, SessionCounts};
use crate::peer::program_path;
use crate::report::{BenchCase, Report, median};
use crate::runner::{Benchmark, Program, Run};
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
    peers: u8,
    /// Duration of each transfer.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=60))]
    seconds: u8,
    /// Transfers per direction and router, and node failures. Each target applies to the median.
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..=25))]
    rounds: u8,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, clap::ValueEnum)]
enum Measurement {
    /// One TCP stream in each direction, compared with a Linux router.
    Throughput,
    /// The longest pause of any peer when the active node fails.
    Outage,
}

impl Benchmark for TunnelsArgs {
    fn programs(&self) -> Vec<Program> {
        REQUIRED_PROGRAMS.into()
    }

    fn measure(&self, run: &Run<'_>) -> Result<Report> {
        let bench = Bench { args: self, run };
        let mut cases = Vec::new();
        for &protocol in &self.protocols {
            for measurement in &self.measure {
                match measurement {
                    Measurement::Throughput => cases.extend(bench.compare_throughput(protocol)?),
                    Measurement::Outage => cases.push(bench.measure_outage(protocol)?),
                }
            }
        }
        Ok(Report::new("Mbit/s or ms", cases))
    }
}

struct Bench<'a> {
    args: &'a TunnelsArgs,
    run: &'a Run<'a>,
}

impl Bench<'_> {
    fn start_pair(&self, vpn: &Vpn) -> Result<Site> {
        let router = self.run.router(DEFAULT_ADVERT_INTERVAL_MS);
        let mut pair = self
            .run
            .build_site(router.more_config(&vpn.tandem_config()))?;
        LinkOffloadMode::Offloads.apply(&pair.network)?;
        pair.start_and_wait()?;
        Ok(pair)
    }

    fn compare_throughput(&self, protocol: Protocol) -> Result<Vec<BenchCase>> {
        let (vpn, name) = (Vpn::new(protocol, 1)?, protocol.name());
        self.run.step(&format!("{name} through Tandem"));
        let pair = self.start_pair(&vpn)?;
        let ours = self.measure_rates(&vpn, pair.network())?;
        let implementation = pair
            .node(Side::A)
            .command_client()
            .tunnel_implementation()?;
        drop(pair);
        if !implementation.contains(protocol.user_space_program()) {
            println!(
                "skipped: {name} throughput, because Tandem uses {implementation} and the baseline {}",
                protocol.user_space_program()
            );
            return Ok(Vec::new());
        }
        self.run
            .step(&format!("{name} through {LINUX_ROUTER_LABEL}"));
        let network = build_linux_router()?;
        LinkOffloadMode::Offloads.apply(&network)?;
        let _daemon =
            vpn.start_on_linux_router(&network.node(Side::A).host, self.run.sandbox.directory())?;
        let rates = ours.into_iter().zip(self.measure_rates(&vpn, &network)?);
        let cases = rates
            .zip(["upload", "download"])
            .map(|((ours, linux), direction)| {
                let name = format!("{name} {direction}, Mbit/s");
                BenchCase::rates(
                    &name,
                    &ours,
                    LINUX_ROUTER_LABEL,
                    &linux,
                    MIN_THROUGHPUT_RATIO,
                )
            });
        Ok(cases.collect())
    }

    /// The rates of each round from the LAN to the peer, and those of the other direction.
    fn measure_rates(&self, vpn: &Vpn, network: &PairNetwork) -> Result<[Vec<f64>; 2]> {
        let remotes = vpn.start_remotes(&network.server, self.run.sandbox.directory())?;
        self.probe_until_all_answer(&probe_socket(network)?, &remotes)?;
        let remote = remotes.first().context("no peer")?;
        let log = self.run.sandbox.directory().join("iperf3.log");
        std::fs::write(&log, "")?;
        let mut command = Command::new(program_path("iperf3")?);
        command.args(["--server", "--forceflush"]);
        let server = Process::start(&remote.host, "iperf3", command, &log)?;
        let directions = [[].as_slice(), &["--reverse"]];
        self.run.alternate(self.args.rounds, directions, |options| {
            self.run.wait_until("iperf3 to listen", || {
                server.log_tail(2).contains("listening")
            })?;
            iperf_mbps(
                &network.client,
                remote.inner_address,
                self.args.seconds,
                options,
            )
        })
    }

    /// Probes each peer until it answers. Steady probes of hundreds of peers would load the cores that the pair needs.
    fn probe_until_all_answer(&self, socket: &UdpSocket, remotes: &[Remote]) -> Result<()> {
        let mut silent: BTreeSet<SocketAddr> = remotes
            .iter()
            .map(|it| (it.inner_address, ECHO_PORT).into())
            .collect();
        // The payload tells the replies from those of an earlier call.
        let (payload, mut reply) = (unix_nanos().to_be_bytes(), [0; 8]);
        let (mut send_at, deadline) = (self.run.clock.now(), self.run.clock.now() + WAIT_TIMEOUT);
        while !silent.is_empty() {
            if self.run.clock.now() >= send_at {
                ensure!(send_at < deadline, "{} peers do not answer", silent.len());
                for peer in &silent {
                    socket.send_to(&payload, peer)?;
                }
                send_at = self.run.clock.now() + PROBE_INTERVAL;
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
        self.run.step(&name);
        let vpn = Vpn::new(protocol, peers)?;
        let mut pair = self.start_pair(&vpn)?;
        let remotes = vpn.start_remotes(&pair.network().server, self.run.sandbox.directory())?;
        let fail = || self.fail_active_node(&mut pair, &remotes);
        let outages = self.run.rounds(self.args.rounds, fail)?;
        drop_in_parallel(remotes);
        let ours = median(&outages).context("no round was measured")?;
        let target = format!("{ours:.0} ms (target under {target_ms})");
        let case = BenchCase::new(name, ours).target(target, ours < target_ms);
        Ok(case.details(json!({ "ours": outages })))
    }

    /// Fails and restarts the active node. Returns the milliseconds until the last peer has answered again.
    fn fail_active_node(&self, pair: &mut Site, remotes: &[Remote]) -> Result<f64> {
        let sessions = SessionCounts::udp(u32::try_from(remotes.len())?);
        let active = pair.wait_for_standby(sessions)?;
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
