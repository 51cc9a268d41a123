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

use super::{FibArgs, gateway, per_second};
use lab::cluster::{Cluster, Member, MemberFile};
use lab::demo::Deployment;
use lab::demo::testbed::Testbed;
use lab::progress::Progress;
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::SERVER;
use lab::topology::{PairWitness, Side, SiteOptions, files};
use lab::traffic::{EchoServer, UdpProbe, unix_nanos};
use lab::zebra::{Zebra, frames, route, without_frr};

const ECHO: u16 = 7;
/// Between two questions to a node; each is a process.
const LOOK: Duration = Duration::from_millis(100);
/// For a table to arrive.
const TIMEOUT: Duration = Duration::from_mins(2);
/// Routes that flap, and half of the time from one flap to the next.
const FLAPPING: usize = 10_000;
const HALF_A_FLAP: Duration = Duration::from_millis(50);
/// How long the probe is watched without a storm.
const CALM: Duration = Duration::from_secs(10);

/// The figures.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct Figures {
    /// Until the active node forwards by all routes, and the standby would.
    pub(super) loaded_s: f64,
    pub(super) copied_s: f64,
    /// What either has more than before.
    pub(super) memory_mib: [u64; 2],
    pub(super) lost_in_load: u64,
    /// When all routes get another next hop.
    pub(super) updates_per_s: f64,
    /// Withdrawals and announcements that the storm was made of.
    pub(super) storm_per_s: f64,
    pub(super) calm_p99_ms: f64,
    pub(super) storm_p99_ms: f64,
    pub(super) lost_in_storm: u64,
    /// Of both nodes, at the middle of the storm and at its end.
    pub(super) storm_memory_mib: [u64; 2],
}

struct Run<'a> {
    cluster: Cluster,
    active: Side,
    zebra: Zebra,
    probe: UdpProbe,
    clock: Clock,
    progress: &'a Progress,
}

pub(super) fn measure(
    (args, prefixes): (&FibArgs, &[IpNet]),
    sandbox: &Sandbox,
    clock: Clock,
    progress: &Progress,
) -> Result<Figures> {
    let mut stage = start(sandbox, clock)?;
    let active = stage.wait_until_ready(progress)?;
    let network = stage.cluster.network();
    network.take_redirected()?;
    let _server = EchoServer::start(&network.server, ECHO)?;
    let mut run = Run {
        probe: UdpProbe::start(
            &network.client,
            (SERVER, ECHO).into(),
            Duration::from_millis(1),
        )?,
        zebra: Zebra::connect(stage.cluster.process_id(Member::Node(active))?)?,
        cluster: stage.cluster,
        active,
        clock,
        progress,
    };
    let mut figures = Figures::default();
    let before = run.memory()?;
    progress.step("loading the table over FPM");
    let ([loaded, copied], lost) = run.load(prefixes, 11)?;
    (figures.loaded_s, figures.copied_s) = (loaded.as_secs_f64(), copied.as_secs_f64());
    let ([active, standby], [was_active, was_standby]) = (run.memory()?, before);
    figures.memory_mib = [
        active.saturating_sub(was_active),
        standby.saturating_sub(was_standby),
    ];
    progress.step("changing the next hop of every route");
    let ([changed, _], lost_again) = run.load(prefixes, 12)?;
    figures.updates_per_s = per_second(prefixes.len(), changed);
    figures.lost_in_load = lost + lost_again;
    run.storm(prefixes, Duration::from_secs(args.storm), &mut figures)?;
    Ok(figures)
}

fn start(sandbox: &Sandbox, clock: Clock) -> Result<Testbed> {
    // It is not about failover, and both cores will be busy.
    let options = SiteOptions {
        advertisement_ms: 200,
        ..SiteOptions::default()
    };
    let files = |member: Member, home: &std::path::Path| {
        let edit = |MemberFile { name, text }| MemberFile {
            name,
            text: without_frr(name, &text),
        };
        files::files(member, home, options)
            .into_iter()
            .map(edit)
            .collect()
    };
    let network = PairWitness::build()?;
    let mut cluster = Cluster::prepare(network, sandbox.program(), sandbox.directory(), files)?;
    for member in Member::ALL {
        cluster.start(member)?;
    }
    Ok(Testbed {
        cluster,
        clock,
        deployment: Deployment::DualNode,
        takeovers: 0,
    })
}

impl Run<'_> {
    /// Gives all routes the next hop `host`. Gives when each node had them, and how many probes were lost.
    fn load(&mut self, prefixes: &[IpNet], host: u8) -> Result<([Duration; 2], u64)> {
        let (frames, checksum) = (self.announcing(prefixes, host), checksum(prefixes, host));
        let (begun, from) = (self.clock.now(), unix_nanos());
        self.zebra.stream.write_all(&frames)?;
        let times = self.arrival(&checksum, begun)?;
        Ok((times, self.watched(from).1))
    }

    fn storm(&mut self, prefixes: &[IpNet], time: Duration, figures: &mut Figures) -> Result<()> {
        self.progress.step("probing without route flaps");
        let from = unix_nanos();
        std::thread::sleep(CALM);
        figures.calm_p99_ms = self.watched(from).0;
        self.progress
            .step("ten thousand routes flap ten times a second");
        let flapping = prefixes.iter().step_by((prefixes.len() / FLAPPING).max(1));
        let flapping: Vec<_> = flapping.take(FLAPPING).copied().collect();
        let gone = frames(flapping.iter().copied().map(Message::Withdrawal));
        let halves = [gone, self.announcing(&flapping, 12)];
        let (begun, from, mut count) = (self.clock.now(), unix_nanos(), 0);
        for (part, memory) in (1..).zip(&mut figures.storm_memory_mib) {
            while self.clock.now() < begun + time * part / 2 {
                for half in &halves {
                    self.zebra.stream.write_all(half)?;
                    count += 1;
                    std::thread::sleep(self.clock.until(begun + HALF_A_FLAP * count));
                }
            }
            *memory = self.memory()?.iter().sum();
        }
        figures.storm_per_s = per_second(flapping.len(), (self.clock.now() - begun) / count.max(1));
        (figures.storm_p99_ms, figures.lost_in_storm) = self.watched(from);
        self.arrival(&checksum(prefixes, 12), self.clock.now())
            .map(drop)
    }

    fn announcing(&self, prefixes: &[IpNet], host: u8) -> Vec<u8> {
        let prefixes = prefixes.iter();
        frames(prefixes.map(|prefix| route(*prefix, self.zebra.wan, gateway(*prefix, host))))
    }

    /// How long after `begun` the active node and the standby have exactly the routes of this checksum.
    fn arrival(&mut self, checksum: &str, begun: Instant) -> Result<[Duration; 2]> {
        let mut times = [Duration::ZERO; 2];
        for (side, time) in [self.active, self.active.other()]
            .into_iter()
            .zip(&mut times)
        {
            loop {
                self.cluster.check_running()?;
                let fib = self.cluster.observer(side).show("fib --rows 1")?;
                *time = self.clock.now() - begun;
                if fib
                    .get("learnt_checksum")
                    .is_some_and(|found| found == checksum)
                {
                    break;
                }
                ensure!(
                    *time < TIMEOUT,
                    "node {} did not install the routes in time: {fib}",
                    side.name()
                );
                std::thread::sleep(LOOK);
            }
        }
        Ok(times)
    }

    /// The 99th percentile of the probe's round trips since `from`, and how many were lost.
    fn watched(&self, from: u64) -> (f64, u64) {
        let to = unix_nanos();
        // For the last answers.
        std::thread::sleep(LOOK * 5);
        let timeline = self.probe.timeline();
        let times = timeline.round_trips(from, to);
        let p99 = times.get(times.len() * 99 / 100).copied();
        (p99.unwrap_or(f64::INFINITY), timeline.window(from, to).lost)
    }

    /// Of the active node and of the standby, in MiB.
    fn memory(&self) -> Result<[u64; 2]> {
        let [active, standby] =
            [self.active, self.active.other()].map(|side| self.cluster.memory(Member::Node(side)));
        Ok([active? >> 20, standby? >> 20])
    }
}

/// What a node shows that has these routes, by way of `host` on its WAN.
fn checksum(prefixes: &[IpNet], host: u8) -> String {
    let mut fib = Fib::default();
    for prefix in prefixes {
        let target = Target::hop(Giid(2), Some(gateway(*prefix, host)));
        fib.set(*prefix, Some(Arc::new(Path::new(Origin::Bgp, 20, target))));
    }
    format!("{:016x}", fib.checksum())
}
