//! `tandem lab bench shaping`: loads a shaped uplink in both directions from one host, and measures the throughput and
//! another host's round-trip time. The Linux router has the same qdiscs directly on its devices.

use std::net::{Ipv4Addr, UdpSocket};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::host::{Host, NetChange};
use lab::sandbox::Sandbox;
use lab::topology::SingleNodeNetwork;
use lab::topology::pair_witness::{CLIENT, SERVER, ip_prefix};
use lab::traffic::bulk::BulkTransfer;
use runtime::Clock;
use serde::Serialize;
use serde_json::json;
use types::shaping::LinkDirection::{Download, Upload};

use super::routers::{RouterVariant, RunningRouter};
use crate::forwarding::NODE_CORE;
use crate::peer::{program_path, run_to_completion};
use crate::report::{BenchCase, Report, median, median_of};
use crate::runner::{Benchmark, Program, Run};

const PROBING_HOST: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 101);
const PROBE_INTERVAL: Duration = Duration::from_millis(7);
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
const START_TIMEOUT: Duration = Duration::from_secs(30);
const WARM_UP: Duration = Duration::from_secs(2);
const CONNECTIONS_PER_DIRECTION: usize = 4;
const MIN_PERCENT_OF_RATE: f64 = 90.0;
/// The rate counts a full TCP segment with its headers and the Ethernet overhead.
const LINE_BYTES_PER_PAYLOAD_BYTE: f64 = 1_538.0 / 1_448.0;
/// Delays that differ by less than this count as equal.
const DELAY_RESOLUTION_MS: f64 = 0.1;

/// Options of `tandem lab bench shaping`.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Exit status:
  0 every target was met   1 a target was missed, or the lab failed

Needs root, two cores, ip and tc (iproute2), and nft (nftables).

Examples:
  tandem lab bench shaping --mbits 200 --json")]
pub(crate) struct ShapingArgs {
    /// The rate of each direction, in Mbit/s.
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u32).range(12..=800))]
    mbits: u32,
    /// Duration of each measurement.
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=30))]
    seconds: u64,
    /// Number of rounds. Each target applies to the median.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=25))]
    rounds: u8,
}

/// One round's TCP payload as a share of the rate, and the round-trip time above its idle median.
#[derive(Serialize)]
struct Measurement {
    upload_percent: f64,
    download_percent: f64,
    added_median_ms: f64,
    added_p99_ms: f64,
}

impl Benchmark for ShapingArgs {
    fn programs(&self) -> Vec<Program> {
        vec![("tc", "iproute2"), ("nft", "nftables")]
    }

    fn needs_two_cores(&self) -> bool {
        true
    }

    fn measure(&self, run: &Run<'_>) -> Result<Report> {
        let shaping = "config authority router single node a device-interface wan network-interface wan shaping";
        let settings = format!(
            "{shaping} upload-rate {0}mbit\n{shaping} download-rate {0}mbit\n",
            self.mbits
        );
        let mut qdisc = "";
        let routers = [RouterVariant::Tandem, RouterVariant::Linux];
        let [tandem, linux] = run.alternate(self.rounds, routers, |router| {
            let network = SingleNodeNetwork::build()?;
            let _router = if router == RouterVariant::Tandem {
                RunningRouter::start_tandem_node(&network, run.sandbox, &[NODE_CORE], &settings)?
            } else {
                let linux = RunningRouter::start(router, &network, run.sandbox)?;
                qdisc = shape_linux(&network.node, self.mbits, run.sandbox)?;
                linux
            };
            measure(&network, self, run.clock)
        })?;
        Ok(Report::new("% and ms", compare(&tandem, &linux, qdisc)))
    }
}

fn compare(tandem: &[Measurement], linux: &[Measurement], qdisc: &str) -> [BenchCase; 3] {
    let medians = |value: fn(&Measurement) -> f64| {
        [tandem, linux].map(|it| median_of(it, value).unwrap_or_default())
    };
    let throughput = |name: &str, [ours, peer]: [f64; 2]| {
        let with_headers = ours * LINE_BYTES_PER_PAYLOAD_BYTE;
        let target = format!(
            "payload {ours:.1} % of the rate ({with_headers:.1} % with headers), Linux {peer:.1} % \
             (target {MIN_PERCENT_OF_RATE} to 100 %)"
        );
        let is_met = (MIN_PERCENT_OF_RATE..=100.0).contains(&ours);
        BenchCase::new(name, ours)
            .against("Linux", peer)
            .target(target, is_met)
    };
    let ([ours, peer], [our_p99, peer_p99]) = (
        medians(|it| it.added_median_ms),
        medians(|it| it.added_p99_ms),
    );
    let target = format!(
        "{ours:.2} ms (p99 {our_p99:.2}), Linux {peer:.2} ms (p99 {peer_p99:.2}), with {qdisc} \
         (target: Linux, within {DELAY_RESOLUTION_MS} ms)"
    );
    let is_met = ours <= peer + DELAY_RESOLUTION_MS;
    [
        throughput("upload", medians(|it| it.upload_percent)),
        throughput("download", medians(|it| it.download_percent)),
        BenchCase::new("added delay", ours)
            .against("Linux", peer)
            .target(target, is_met)
            .details(json!({ "qdisc": qdisc, "tandem": tandem, "linux": linux })),
    ]
}

/// Installs CAKE, or else the qdiscs of Tandem's fallback with one FIFO for each of the two hosts. Returns which.
fn shape_linux(router: &Host, mbits: u32, sandbox: &Sandbox) -> Result<&'static str> {
    let tc = |lines: String| {
        lines.lines().try_for_each(|line| {
            let words: Vec<_> = line.split_whitespace().collect();
            run_to_completion(
                router,
                "tc",
                Command::new(program_path("tc")?),
                &words,
                sandbox.directory(),
            )
        })
    };
    let cake = format!("root cake bandwidth {mbits}mbit diffserv3 overhead 38");
    if tc(format!(
        "qdisc add dev wan0 {cake} nat dual-srchost\nqdisc add dev lan0 {cake} dual-dsthost ingress"
    ))
    .is_ok()
    {
        return Ok("cake");
    }
    let (burst, limit) = (mbits * 250, mbits * 2_500);
    let class = "htb rate 400gbit burst 100m cburst 100m quantum 1514";
    for device in ["wan0", "lan0"] {
        // Only the probing host sends UDP.
        tc(format!(
            "qdisc add dev {device} root handle 1: tbf rate {mbits}mbit burst {burst} limit {limit} overhead 24
             qdisc add dev {device} parent 1:1 handle 2: htb default 1
             class add dev {device} parent 2: classid 2:1 {class}
             class add dev {device} parent 2: classid 2:2 {class}
             qdisc add dev {device} parent 2:1 bfifo limit {limit}
             qdisc add dev {device} parent 2:2 bfifo limit {limit}
             filter add dev {device} parent 2: protocol ip u32 match ip protocol 17 0xff classid 2:2"
        ))?;
    }
    Ok("htb")
}

fn measure(network: &SingleNodeNetwork, args: &ShapingArgs, clock: Clock) -> Result<Measurement> {
    let (client, server) = (&network.traffic_generator, &network.traffic_sink);
    let probe = Probe::open(client, server, clock)?;
    let idle_ms = median(&probe.round_trips_ms(Duration::from_secs(1))).context("no probe")?;
    let start = |direction| {
        BulkTransfer::start(
            (client, CLIENT.into()),
            (server, SERVER.into()),
            direction,
            CONNECTIONS_PER_DIRECTION,
        )
    };
    let (upload, download) = (start(Upload)?, start(Download)?);
    std::thread::sleep(WARM_UP);
    let (uploaded, downloaded, started) = (
        upload.received_bytes(),
        download.received_bytes(),
        clock.now(),
    );
    let loaded_ms = probe.round_trips_ms(Duration::from_secs(args.seconds));
    let capacity_kib =
        (clock.now() - started).as_secs_f64() * f64::from(args.mbits) * 1e6 / 8_192.0;
    let percent =
        |bytes: u64| u32::try_from(bytes >> 10).map(|kib| 100.0 * f64::from(kib) / capacity_kib);
    let added_ms = |percentile: usize| {
        loaded_ms
            .get(loaded_ms.len() * percentile / 100)
            .map(|it| it - idle_ms)
            .context("no probe")
    };
    Ok(Measurement {
        upload_percent: percent(upload.received_bytes() - uploaded)?,
        download_percent: percent(download.received_bytes() - downloaded)?,
        added_median_ms: added_ms(50)?,
        added_p99_ms: added_ms(99)?,
    })
}

/// Both ends of a UDP echo through the router.
struct Probe {
    client: UdpSocket,
    server: UdpSocket,
    clock: Clock,
}

impl Probe {
    /// Opens the sockets, and waits until the router forwards.
    fn open(client: &Host, server: &Host, clock: Clock) -> Result<Self> {
        client.apply(&[NetChange::Address("lan0", ip_prefix(PROBING_HOST, 24))])?;
        let client = client.run(|| UdpSocket::bind((PROBING_HOST, 0)))??;
        let server = server.run(|| UdpSocket::bind((SERVER, 0)))??;
        client.set_read_timeout(Some(PROBE_TIMEOUT))?;
        server.set_read_timeout(Some(PROBE_TIMEOUT))?;
        let (probe, deadline) = (
            Self {
                client,
                server,
                clock,
            },
            clock.now() + START_TIMEOUT,
        );
        while probe.round_trip().is_err() {
            ensure!(clock.now() < deadline, "the router forwards nothing");
        }
        Ok(probe)
    }

    fn round_trip(&self) -> std::io::Result<Duration> {
        let started = self.clock.now();
        let payload = started.as_nanos().to_be_bytes();
        let receive = |socket: &UdpSocket| loop {
            let mut received = [0; 8];
            let (_, from) = socket.recv_from(&mut received)?;
            if received == payload {
                return std::io::Result::Ok(from);
            }
        };
        self.client.send_to(&payload, self.server.local_addr()?)?;
        self.server.send_to(&payload, receive(&self.server)?)?;
        receive(&self.client)?;
        Ok(self.clock.now() - started)
    }

    /// Probes for `span`, and returns the sorted times. A lost probe counts with its timeout.
    fn round_trips_ms(&self, span: Duration) -> Vec<f64> {
        let (until, mut times) = (self.clock.now() + span, Vec::new());
        while self.clock.now() < until {
            times.push(self.round_trip().unwrap_or(PROBE_TIMEOUT).as_secs_f64() * 1e3);
            std::thread::sleep(PROBE_INTERVAL);
        }
        times.sort_by(f64::total_cmp);
        times
    }
}
