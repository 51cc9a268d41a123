//! FIB measurements on a running pair under a 1 kHz probe, with the benchmark acting as zebra.

use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use fib::{Fib, Origin, Path, Target};
use ipnet::IpNet;
use runtime::Clock;
use serde::Serialize;
use types::{Giid, Instant};
use wire::fpm::Message;

use super::{FibArgs, per_second, wan_next_hop};
use lab::cluster::{Cluster, Member, MemberFile};
use lab::demo::Deployment;
use lab::demo::testbed::Testbed;
use lab::progress::Progress;
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::SERVER;
use lab::topology::{PairNetwork, Side, SiteOptions, files};
use lab::traffic::{EchoServer, UdpProbe, unix_nanos};
use lab::zebra::{MockZebra, bgp_route_message, config_without_frr, encode_fpm_frames};

const ECHO_PORT: u16 = 7;
/// Interval between two queries of a node. Each query starts a process.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time allowed for a node to install the whole table.
const TABLE_INSTALL_TIMEOUT: Duration = Duration::from_mins(2);
/// Number of routes that flap during the route flap storm.
const FLAPPING_ROUTES: usize = 10_000;
const FLAP_HALF_PERIOD: Duration = Duration::from_millis(50);
/// How long the probe's baseline latency is measured, without route flaps.
const BASELINE_LATENCY_RUN_TIME: Duration = Duration::from_secs(10);

/// The results of the FIB measurements on a pair.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct FibResults {
    /// Seconds until the active node has installed all routes.
    pub(super) loaded_s: f64,
    pub(super) copied_s: f64,
    /// The memory growth of the active node and of the standby.
    pub(super) memory_mib: [u64; 2],
    pub(super) lost_in_load: u64,
    /// The route update rate when every route gets a new next hop.
    pub(super) updates_per_s: f64,
    /// The rate of withdrawals and announcements during the flap storm.
    pub(super) storm_per_s: f64,
    pub(super) calm_p99_ms: f64,
    pub(super) storm_p99_ms: f64,
    pub(super) lost_in_storm: u64,
    /// The total memory use of both nodes, at the middle and at the end of the storm.
    pub(super) storm_memory_mib: [u64; 2],
}

struct FibBenchRun<'a> {
    cluster: Cluster,
    active: Side,
    zebra: MockZebra,
    probe: UdpProbe,
    clock: Clock,
    progress: &'a Progress,
}

pub(super) fn measure_route_load_on_ha_pair(
    (args, prefixes): (&FibArgs, &[IpNet]),
    sandbox: &Sandbox,
    clock: Clock,
    progress: &Progress,
) -> Result<FibResults> {
    let mut testbed = start_cluster(sandbox, clock)?;
    let active = testbed.wait_until_ready(progress)?;
    let network = testbed.cluster.network();
    network.enable_xdp_redirect()?;
    let _server = EchoServer::start(&network.server, ECHO_PORT)?;
    let mut run = FibBenchRun {
        probe: UdpProbe::start(
            &network.client,
            (SERVER, ECHO_PORT).into(),
            Duration::from_millis(1),
        )?,
        zebra: MockZebra::connect(testbed.cluster.process_id(Member::Node(active))?)?,
        cluster: testbed.cluster,
        active,
        clock,
        progress,
    };
    let mut results = FibResults::default();
    let before = run.memory_mib()?;
    progress.print_step("loading the table over FPM");
    let ([loaded, copied], lost) = run.announce_routes(prefixes, 11)?;
    (results.loaded_s, results.copied_s) = (loaded.as_secs_f64(), copied.as_secs_f64());
    let ([active, standby], [was_active, was_standby]) = (run.memory_mib()?, before);
    results.memory_mib = [
        active.saturating_sub(was_active),
        standby.saturating_sub(was_standby),
    ];
    progress.print_step("changing the next hop of every route");
    let ([changed, _], lost_again) = run.announce_routes(prefixes, 12)?;
    results.updates_per_s = per_second(prefixes.len(), changed);
    results.lost_in_load = lost + lost_again;
    run.measure_flap_storm(prefixes, Duration::from_secs(args.storm), &mut results)?;
    Ok(results)
}

fn start_cluster(sandbox: &Sandbox, clock: Clock) -> Result<Testbed> {
    // Use a long advertisement interval: failover is not measured, and both cores will be busy.
    let options = SiteOptions {
        vrrp_interval_ms: 200,
        ..SiteOptions::default()
    };
    let files = |member: Member, home: &std::path::Path| {
        let edit = |MemberFile { name, text }| MemberFile {
            name,
            text: config_without_frr(name, &text),
        };
        files::member_files(member, home, options)
            .into_iter()
            .map(edit)
            .collect()
    };
    let network = PairNetwork::build()?;
    let mut cluster = Cluster::create_without_starting(
        network,
        sandbox.current_executable(),
        sandbox.directory(),
        files,
    )?;
    for member in Member::ALL {
        cluster.start(member)?;
    }
    Ok(Testbed {
        cluster,
        clock,
        deployment: Deployment::DualNode,
        takeovers_so_far: 0,
    })
}

impl FibBenchRun<'_> {
    /// Announces all routes with the next hop `host`. Returns the time until each node had them, and the number of lost
    /// probes.
    fn announce_routes(&mut self, prefixes: &[IpNet], host: u8) -> Result<([Duration; 2], u64)> {
        let (frames, checksum) = (
            self.announcement_frames(prefixes, host),
            expected_fib_checksum(prefixes, host),
        );
        let (started, from) = (self.clock.now(), unix_nanos());
        self.zebra.stream.write_all(&frames)?;
        let times = self.wait_for_routes(&checksum, started)?;
        Ok((times, self.probe_p99_ms_and_losses(from).1))
    }

    fn measure_flap_storm(
        &mut self,
        prefixes: &[IpNet],
        time: Duration,
        results: &mut FibResults,
    ) -> Result<()> {
        self.progress.print_step("probing without route flaps");
        let from = unix_nanos();
        std::thread::sleep(BASELINE_LATENCY_RUN_TIME);
        results.calm_p99_ms = self.probe_p99_ms_and_losses(from).0;
        self.progress
            .print_step("ten thousand routes flap ten times a second");
        let flapping = prefixes
            .iter()
            .step_by((prefixes.len() / FLAPPING_ROUTES).max(1));
        let flapping: Vec<_> = flapping.take(FLAPPING_ROUTES).copied().collect();
        let gone = encode_fpm_frames(flapping.iter().copied().map(Message::Withdrawal));
        let halves = [gone, self.announcement_frames(&flapping, 12)];
        let (started, from, mut count) = (self.clock.now(), unix_nanos(), 0);
        for (part, memory) in (1..).zip(&mut results.storm_memory_mib) {
            while self.clock.now() < started + time * part / 2 {
                for half in &halves {
                    self.zebra.stream.write_all(half)?;
                    count += 1;
                    std::thread::sleep(self.clock.time_until(started + FLAP_HALF_PERIOD * count));
                }
            }
            *memory = self.memory_mib()?.iter().sum();
        }
        results.storm_per_s =
            per_second(flapping.len(), (self.clock.now() - started) / count.max(1));
        (results.storm_p99_ms, results.lost_in_storm) = self.probe_p99_ms_and_losses(from);
        self.wait_for_routes(&expected_fib_checksum(prefixes, 12), self.clock.now())
            .map(drop)
    }

    fn announcement_frames(&self, prefixes: &[IpNet], host: u8) -> Vec<u8> {
        let prefixes = prefixes.iter();
        encode_fpm_frames(prefixes.map(|prefix| {
            bgp_route_message(*prefix, self.zebra.wan_ifindex, wan_next_hop(*prefix, host))
        }))
    }

    /// Waits until the FIBs of the active node and the standby have `checksum`, and returns each one's time since
    /// `started`.
    fn wait_for_routes(&mut self, checksum: &str, started: Instant) -> Result<[Duration; 2]> {
        let mut times = [Duration::ZERO; 2];
        for (side, time) in [self.active, self.active.other()]
            .into_iter()
            .zip(&mut times)
        {
            loop {
                self.cluster.check_running()?;
                let fib = self.cluster.show_client(side).show("fib --rows 1")?;
                *time = self.clock.now() - started;
                if fib
                    .get("learnt_checksum")
                    .is_some_and(|found| found == checksum)
                {
                    break;
                }
                ensure!(
                    *time < TABLE_INSTALL_TIMEOUT,
                    "node {} did not install the routes in time: {fib}",
                    side.name()
                );
                std::thread::sleep(POLL_INTERVAL);
            }
        }
        Ok(times)
    }

    /// The 99th percentile of the probe's round-trip time since `from`, and the number of lost probes.
    fn probe_p99_ms_and_losses(&self, from: u64) -> (f64, u64) {
        let to = unix_nanos();
        // Wait for the last replies.
        std::thread::sleep(POLL_INTERVAL * 5);
        let timeline = self.probe.timeline();
        let times = timeline.round_trips_ms(from, to);
        let p99 = times.get(times.len() * 99 / 100).copied();
        (
            p99.unwrap_or(f64::INFINITY),
            timeline.report_between(from, to).lost,
        )
    }

    /// The memory use of the active node and of the standby, in MiB.
    fn memory_mib(&self) -> Result<[u64; 2]> {
        let [active, standby] = [self.active, self.active.other()]
            .map(|side| self.cluster.memory_bytes(Member::Node(side)));
        Ok([active? >> 20, standby? >> 20])
    }
}

/// The FIB checksum of a node that has `prefixes` with the next hop `host` on its WAN.
fn expected_fib_checksum(prefixes: &[IpNet], host: u8) -> String {
    let mut fib = Fib::default();
    for prefix in prefixes {
        let target = Target::single_hop(Giid(2), Some(wan_next_hop(*prefix, host)));
        fib.set(*prefix, Some(Arc::new(Path::new(Origin::Bgp, 20, target))));
    }
    format!("{:016x}", fib.checksum())
}
