//! `tandem lab bench svr`: compares SVR, plain forwarding and a kernel tunnel for one-way UDP through two
//! routers, on one core shared with the generator. Also measures path failover
//! time and download recovery after a router loses its state.

mod carrier_loss;
mod chain;
mod downloads;
mod encryption;
mod path_failure;
mod streams;

use std::time::Duration;

use anyhow::Result;
use clap::{Args, ValueEnum};
use comfy_table::Table;
use serde_json::json;

use super::datagram::Endpoints;
use super::traffic::{FrameSource, Recirculator};
use super::{BenchContext, FIRST_CLIENT, final_received_count};
use crate::forwarding::session::device_mac;
use crate::report::{BenchCase, Report};
use crate::runner::{Benchmark, Program, Run};
use chain::RouterChain;
use lab::progress::Progress;
use lab::topology::pair_witness::SERVER;
use lab::topology::svr_peers::SvrOptions;
use path_failure::ProbeSessionPath;

/// Number of sessions during the packet rate measurement.
const RATE_TEST_SESSIONS: u32 = 8_192;
/// Packets per second while traffic takes the slow path, where both routers share two cores with the generator.
const SLOW_PATH_PPS: f64 = 20_000.0;
/// Length of each generated frame, without the FCS.
const FRAME_BYTES: usize = 60;
/// The delay after which a responder acknowledges metadata if no reverse packet has done so.
const ONE_WAY_FLOW_METADATA_ACK_DELAY: Duration = Duration::from_millis(600);

/// Options of `tandem lab bench svr`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Needs root, two cores, ip and tc (iproute2), and nft (nftables).
The encryption part also needs ethtool, iperf3, wireguard-go and wireguard-tools.

Examples:
  tandem lab bench svr
  tandem lab bench svr --part path-failure
  tandem lab bench svr --moved 10000 --downloads 100 --json")]
pub(crate) struct SvrArgs {
    /// Run only this part. May be repeated.
    #[arg(long, value_enum)]
    part: Vec<SvrBenchPart>,
    /// Duration of each packet rate measurement.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=60))]
    seconds: u8,
    /// Sessions on the path that fails.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1_024..=500_000))]
    moved: u32,
    /// TCP downloads through a router that loses its state.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    downloads: u16,
}

/// A part of the SVR benchmark.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(crate) enum SvrBenchPart {
    /// Packet rate and first packets, compared with plain forwarding and a kernel tunnel.
    Forwarding,
    /// Time to move all sessions off a failed path.
    PathFailure,
    /// Interruption of a busy session whose path loses its carrier.
    CarrierLoss,
    /// Time for downloads to resume after a router loses its state.
    Recovery,
    /// Encrypted iperf3, compared with wireguard-go. Runs only if named.
    Encryption,
}

/// The results of one transport: SVR, plain forwarding or a tunnel.
struct ForwardingMethodResult {
    name: &'static str,
    pps: f64,
    /// The additional bytes per frame between the routers.
    overhead_bytes: f64,
    /// The CPU time of both routers' session processors per first packet.
    first_packet_cpu: Option<Duration>,
}

/// A router chain with its traffic generator.
struct ChainWithGenerator {
    recirculator: Recirculator,
    frame_source: FrameSource,
    chain: RouterChain,
}

impl Benchmark for SvrArgs {
    fn programs(&self) -> Vec<Program> {
        let mut programs = vec![("ip", "iproute2"), ("tc", "iproute2"), ("nft", "nftables")];
        if self.part.contains(&SvrBenchPart::Encryption) {
            programs.extend([
                ("ethtool", "ethtool"),
                ("iperf3", "iperf3"),
                ("wg", "wireguard-tools"),
                ("wireguard-go", "wireguard-go"),
            ]);
        }
        programs
    }

    fn needs_two_cores(&self) -> bool {
        true
    }

    fn measure(&self, run: &Run<'_>) -> Result<Report> {
        let bench = BenchContext::new(run, self.seconds);
        let wants = |part| self.part.is_empty() || self.part.contains(&part);
        let (mut cases, mut transports) = (Vec::new(), Vec::new());
        if wants(SvrBenchPart::Forwarding) {
            run.step("Tandem, plain forwarding");
            let plain = bench.measure_tandem(None)?;
            run.step("Linux, plain and with a tunnel");
            let [routed, tunnel] = bench.measure_linux()?;
            run.step("Tandem, between waypoints");
            let ours = bench.measure_tandem(Some(SvrOptions::default()))?;
            cases.push(tunnel_comparison_case(&ours, &plain, &tunnel));
            transports.extend([ours, plain, routed, tunnel]);
        }
        if wants(SvrBenchPart::PathFailure) {
            cases.extend(bench.measure_path_failures(self.moved, &run.progress)?);
        }
        if wants(SvrBenchPart::CarrierLoss) {
            run.step("a path loses its carrier");
            cases.push(bench.measure_carrier_loss()?);
        }
        if wants(SvrBenchPart::Recovery) {
            for recovery in ["packet-based", "inactivity-based"] {
                run.step(&format!("a router loses its downloads, {recovery}"));
                cases.extend(bench.measure_restarts_and_takeover(self.downloads, recovery)?);
            }
        }
        if self.part.contains(&SvrBenchPart::Encryption) {
            run.step("encrypted iperf3: Tandem, then wireguard-go");
            for has_router_tso in [false, true] {
                cases.push(bench.encrypted_throughput(has_router_tso)?);
            }
        }
        Ok(Report::new("by case", cases).with_table(results_table(&transports)))
    }
}

fn results_table(transports: &[ForwardingMethodResult]) -> Table {
    let mut table = Table::new();
    table.set_header([
        "two routers, 64 bytes",
        "forwarded",
        "overhead per frame",
        "a first packet",
    ]);
    for result in transports {
        table.add_row([
            result.name.to_owned(),
            format!("{:.0} kpps", result.pps / 1e3),
            format!("{:.0} bytes", result.overhead_bytes),
            result
                .first_packet_cpu
                .map_or_default(|it| format!("{it:.1?}")),
        ]);
    }
    table
}

fn tunnel_comparison_case(
    ours: &ForwardingMethodResult,
    plain: &ForwardingMethodResult,
    tunnel: &ForwardingMethodResult,
) -> BenchCase {
    let ratio = ours.pps / tunnel.pps;
    let micros =
        |result: &ForwardingMethodResult| result.first_packet_cpu.map(|it| it.as_secs_f64() * 1e6);
    let bar = format!(
        "{ratio:.2} x the tunnel's packets (target 2.5), with {:.0} bytes more in each (target 0)",
        ours.overhead_bytes
    );
    let pass = ratio >= 2.5 && ours.overhead_bytes < 0.5;
    let details = json!({
        "plain_pps": plain.pps, "overhead_bytes": ours.overhead_bytes, "peer_overhead_bytes": tunnel.overhead_bytes,
        "first_packet_us": micros(ours), "plain_first_packet_us": micros(plain),
    });
    BenchCase::new("established sessions", ours.pps)
        .against(tunnel.name, tunnel.pps)
        .target(bar, pass)
        .details(details)
}

impl BenchContext<'_> {
    fn measure_path_failures(&self, sessions: u32, progress: &Progress) -> Result<Vec<BenchCase>> {
        let mut cases = Vec::new();
        for probe in [
            ProbeSessionPath::OnSurvivingPath,
            ProbeSessionPath::OnFailingPath,
        ] {
            let load = probe.as_str();
            progress.print_step(&format!("a path with {sessions} sessions fails, {load}"));
            cases.push(self.measure_path_failure(sessions, probe)?);
        }
        progress.print_step("the same with traffic in all of them");
        cases.push(self.measure_path_failure_under_load(sessions)?);
        Ok(cases)
    }

    fn measure_restarts_and_takeover(
        &self,
        downloads: u16,
        session_recovery_detection: &'static str,
    ) -> Result<[BenchCase; 3]> {
        let options = SvrOptions {
            session_recovery_detection,
            ..SvrOptions::default()
        };
        Ok([
            self.measure_hub_restart(downloads, options)?,
            self.measure_hub_restart_via_nat(downloads, options)?,
            self.measure_takeover(downloads, options)?,
        ])
    }

    fn measure_tandem(&self, peers: Option<SvrOptions>) -> Result<ForwardingMethodResult> {
        let mut chain = RouterChain::build(self.sandbox)?;
        chain.start(peers)?;
        let mut loaded = self.attach_generator(chain, RATE_TEST_SESSIONS)?;
        let time = |chain: &RouterChain| {
            anyhow::Ok(
                chain.branch.session_processor_cpu_time()?
                    + chain.hub.session_processor_cpu_time()?,
            )
        };
        let before = time(&loaded.chain)?;
        loaded
            .frame_source
            .send_paced(RATE_TEST_SESSIONS, SLOW_PATH_PPS, self.clock)?;
        final_received_count(&loaded.recirculator)?;
        let first = time(&loaded.chain)?.saturating_sub(before) / RATE_TEST_SESSIONS;
        self.finish_svr_handshakes(&mut loaded, RATE_TEST_SESSIONS)?;
        loaded.chain.branch.move_threads_off_forwarding_core()?;
        loaded.chain.hub.move_threads_off_forwarding_core()?;
        let name = peers.map_or("Tandem, plain forwarding", |_| "Tandem, between waypoints");
        let result = self.measure_forwarding_method(name, &mut loaded)?;
        Ok(ForwardingMethodResult {
            first_packet_cpu: Some(first),
            ..result
        })
    }

    /// Measures Linux without a tunnel, which is the upper bound for any tunnel, and with one.
    fn measure_linux(&self) -> Result<[ForwardingMethodResult; 2]> {
        let chain = RouterChain::build(self.sandbox)?;
        chain.configure_linux()?;
        let mut loaded = self.attach_generator(chain, RATE_TEST_SESSIONS)?;
        let routed = self.measure_forwarding_method("Linux, plain forwarding", &mut loaded)?;
        Ok([
            routed,
            self.measure_forwarding_method(loaded.chain.configure_tunnel()?, &mut loaded)?,
        ])
    }

    /// Attaches the generator for `sessions` sessions, and waits until the chain forwards. The probe packets use a
    /// separate session.
    fn attach_generator(&self, chain: RouterChain, sessions: u32) -> Result<ChainWithGenerator> {
        let recirculator = Recirculator::start(&chain.sink, "wan0", &chain.generator)?;
        let ends = Endpoints {
            client_mac: device_mac(&chain.generator, "lan0")?,
            router_mac: device_mac(&chain.branch.host, "lan0")?,
            client: FIRST_CLIENT.into(),
            server: SERVER.into(),
        };
        let probe_socket = chain
            .generator
            .run(|| std::net::UdpSocket::bind("0.0.0.0:0"))??;
        self.wait_until("the routers to forward", || {
            probe_socket.send_to(&[0; FRAME_BYTES], (SERVER, 9))?;
            Ok(recirculator.total_received()? > 0)
        })?;
        // A router checks once a second which devices accept XDP-redirected frames.
        std::thread::sleep(Duration::from_millis(1_500));
        let frame_source = FrameSource::new(&chain.generator, ends, sessions, &[FRAME_BYTES])?;
        Ok(ChainWithGenerator {
            recirculator,
            frame_source,
            chain,
        })
    }

    /// Sends more packets in the opened sessions until one pass over all of them adds no SVR metadata.
    fn finish_svr_handshakes(&self, loaded: &mut ChainWithGenerator, sessions: u32) -> Result<()> {
        let (frame_source, branch) = (
            &mut loaded.frame_source,
            loaded.chain.branch.node()?.show_client(),
        );
        std::thread::sleep(ONE_WAY_FLOW_METADATA_ACK_DELAY);
        frame_source.send_paced(sessions * 2, SLOW_PATH_PPS, self.clock)?;
        self.wait_until("sessions without metadata", || {
            let before = branch.metric("metadata", "added")?;
            frame_source.send_paced(sessions * 2, SLOW_PATH_PPS * 2.0, self.clock)?;
            final_received_count(&loaded.recirculator)?;
            Ok(branch.metric("metadata", "added")? == before)
        })
    }

    fn measure_forwarding_method(
        &self,
        name: &'static str,
        loaded: &mut ChainWithGenerator,
    ) -> Result<ForwardingMethodResult> {
        let ChainWithGenerator {
            recirculator,
            frame_source,
            chain,
        } = loaded;
        let received = || {
            anyhow::Ok([
                chain.branch.rx_bytes_and_frames("lan0")?,
                chain.hub.rx_bytes_and_frames("net0")?,
            ])
        };
        let before = received()?;
        let pps = self.measure_pps(frame_source, recirculator, RATE_TEST_SESSIONS)?;
        let mut sizes = received()?
            .into_iter()
            .zip(before)
            .map(|(now, then)| (now.0 - then.0) / (now.1 - then.1));
        let (inside, between) = sizes.next().zip(sizes.next()).unwrap_or_default();
        Ok(ForwardingMethodResult {
            name,
            pps,
            overhead_bytes: (between - inside).abs(),
            first_packet_cpu: None,
        })
    }
}
