//! The interface that failover benchmarks need from an implementation: readiness, failure and restart.

use std::time::Duration;

use lab::cluster::{Cluster, Member};
use lab::demo::Deployment;
use lab::demo::testbed::{READY_DEADLINE, Testbed};
use lab::progress::Progress;
use lab::sandbox::Sandbox;
use lab::topology::{PairWitness, Side, SiteOptions, files};
use runtime::Clock;

/// A pair of routers that can fail and come back.
pub(super) trait Pair {
    /// The network.
    fn network(&self) -> &PairWitness;
    /// Waits until one router is active and the other could take over, with at least `copies` of sessions; gives the
    /// active one.
    fn wait_until_ready(&mut self, copies: Copies, progress: &Progress) -> anyhow::Result<Side>;
    /// Takes a router away; gives the moment in nanoseconds of Unix time.
    fn fail(&mut self, side: Side) -> anyhow::Result<u64>;
    /// The same where much memory goes with it, which nobody may have to free while others are watched.
    fn halt(&mut self, side: Side) -> anyhow::Result<u64> {
        self.fail(side)
    }
    /// Tells the active router to give its role away; returns when it was told, or has done it.
    fn hand_over(&mut self, side: Side) -> anyhow::Result<()>;
    /// A router that gave its role away is to be ready again.
    fn stand_by(&mut self, side: Side) -> anyhow::Result<()>;
    /// Brings it back.
    fn bring_back(&mut self, side: Side) -> anyhow::Result<()>;
    /// Fails when a process has ended that nobody killed.
    fn check_running(&mut self) -> anyhow::Result<()>;
}

/// Sessions that both routers must have.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Copies {
    /// Established TCP connections.
    pub(super) tcp: u32,
    /// Others.
    pub(super) crowd: u32,
}

impl Copies {
    /// All of them.
    pub(super) const fn all(self) -> u32 {
        self.tcp.saturating_add(self.crowd)
    }

    /// How long a router that has just started may take to get them.
    pub(super) fn time_limit(self, time_limit: Duration) -> Duration {
        time_limit + Duration::from_micros(COPYING * u64::from(self.all()))
    }
}

/// Microseconds that the copy of a session may take, on a machine that has two cores for everything.
const COPYING: u64 = 50;

/// The default advertisement interval of both Tandem and keepalived.
pub(super) const DEFAULT_INTERVAL_MS: u16 = 1_000;

/// The lab's site with default timers.
pub(super) fn default_timers() -> SiteOptions {
    SiteOptions {
        advertisement_ms: DEFAULT_INTERVAL_MS,
        ..SiteOptions::default()
    }
}

/// Starts a new cluster on `network`, with `more` lines of configuration.
pub(super) fn start_tandem(
    network: PairWitness,
    sandbox: &Sandbox,
    options: SiteOptions,
    more: &str,
    clock: Clock,
) -> anyhow::Result<Testbed> {
    let mut cluster = Cluster::prepare(
        network,
        sandbox.program(),
        sandbox.directory(),
        |member, home| {
            let mut files = files::files(member, home, options);
            for file in files.iter_mut().filter(|it| it.name == "site.conf") {
                file.text += more;
            }
            files
        },
    )?;
    for member in Member::ALL {
        let data = cluster.home(member).join("data");
        if data.exists() {
            std::fs::remove_dir_all(data)?;
        }
        cluster.start(member)?;
    }
    Ok(Testbed {
        cluster,
        clock,
        deployment: Deployment::DualNode,
        takeovers: 0,
    })
}

impl Pair for Testbed {
    fn network(&self) -> &PairWitness {
        Cluster::network(&self.cluster)
    }

    fn wait_until_ready(&mut self, copies: Copies, progress: &Progress) -> anyhow::Result<Side> {
        let time_limit = copies.time_limit(READY_DEADLINE);
        let active = self.wait_until_ready_for(time_limit, progress)?;
        self.agree_on_epoch(progress)?;
        if copies.all() > 0 {
            self.wait_for_copies(active, copies.all().into(), time_limit, progress)?;
        }
        Ok(active)
    }

    fn fail(&mut self, side: Side) -> anyhow::Result<u64> {
        Ok(self.cluster.fail(side)?)
    }

    fn halt(&mut self, side: Side) -> anyhow::Result<u64> {
        Ok(self.cluster.halt(side)?)
    }

    fn hand_over(&mut self, side: Side) -> anyhow::Result<()> {
        Ok(self.cluster.operator(side).switch_over()?)
    }

    fn stand_by(&mut self, _side: Side) -> anyhow::Result<()> {
        Ok(())
    }

    fn bring_back(&mut self, side: Side) -> anyhow::Result<()> {
        Ok(self.cluster.revive(side)?)
    }

    fn check_running(&mut self) -> anyhow::Result<()> {
        Ok(self.cluster.check_running()?)
    }
}
