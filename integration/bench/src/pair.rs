//! The interface that failover benchmarks need from an implementation: readiness, failure and restart.

use std::time::Duration;

use anyhow::Result;
use lab::cluster::{Cluster, Member};
use lab::demo::Deployment;
use lab::demo::testbed::{READY_TIMEOUT, Testbed};
use lab::progress::Progress;
use lab::topology::{PairNetwork, Side, SiteOptions, files};

use crate::runner::Run;

/// A pair of routers that can be failed and restarted.
pub(super) trait RouterPair {
    /// The lab network that contains the routers.
    fn network(&self) -> &PairNetwork;
    /// Waits until one router is active and the other could take over, with at least `copies` replicated sessions.
    /// Returns the active router.
    fn wait_until_ready(&mut self, copies: SessionCounts, progress: &Progress) -> Result<Side>;
    /// Kills the router `side`, and returns the time in Unix nanoseconds.
    fn kill_router(&mut self, side: Side) -> Result<u64>;
    /// Kills the processes of the router `side` and leaves its links up. Returns the time in Unix nanoseconds.
    fn kill_processes(&mut self, side: Side) -> Result<u64>;
    /// Stops the router `side` as a failure would, but without freeing its memory, which would load the measured cores.
    /// Returns the time in Unix nanoseconds.
    fn suspend_router(&mut self, side: Side) -> Result<u64> {
        self.kill_router(side)
    }
    /// Requests a switchover from the active router `side`. Returns once the request is delivered or completed.
    fn switch_over(&mut self, side: Side) -> Result<()>;
    /// Makes the router `side` a standby again after it has handed over the active role.
    fn return_to_standby(&mut self, side: Side) -> Result<()>;
    /// Restarts the failed router `side`.
    fn restart(&mut self, side: Side) -> Result<()>;
    /// Fails if a process has exited unexpectedly.
    fn check_running(&mut self) -> Result<()>;
}

/// The numbers of sessions that both routers must have.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SessionCounts {
    /// The number of established TCP connections.
    pub(super) tcp_connections: u32,
    /// The number of idle UDP sessions that fill the session table.
    pub(super) idle_udp_sessions: u32,
}

impl SessionCounts {
    pub(super) const fn tcp(tcp_connections: u32) -> Self {
        Self {
            tcp_connections,
            idle_udp_sessions: 0,
        }
    }

    pub(super) const fn udp(idle_udp_sessions: u32) -> Self {
        Self {
            tcp_connections: 0,
            idle_udp_sessions,
        }
    }

    pub(super) const fn total(self) -> u32 {
        self.tcp_connections.saturating_add(self.idle_udp_sessions)
    }

    /// Extends `time_limit` by the time that a restarted router may need to receive these sessions.
    pub(super) fn extend_timeout_for_replication(self, time_limit: Duration) -> Duration {
        time_limit + Duration::from_micros(REPLICATION_US_PER_SESSION * u64::from(self.total()))
    }
}

/// Microseconds allowed to replicate one session, on a machine with two cores in total.
const REPLICATION_US_PER_SESSION: u64 = 50;

/// The default advertisement interval of both Tandem and keepalived.
pub(super) const DEFAULT_ADVERT_INTERVAL_MS: u16 = 1_000;

/// The lab's site with VRRP advertisements every `vrrp_interval_ms`.
pub(super) fn site_options(vrrp_interval_ms: u16) -> SiteOptions {
    SiteOptions {
        vrrp_interval_ms,
        ..SiteOptions::default()
    }
}

impl Run<'_> {
    /// Starts a new cluster on `network`, with `more` lines of configuration.
    pub(super) fn start_pair(
        &self,
        network: PairNetwork,
        options: SiteOptions,
        more: &str,
    ) -> Result<Testbed> {
        self.start_pair_with_config(network, options, |site| [site, more].concat())
    }

    /// Starts a new cluster on `network`, with the configuration that `rewrite` makes of the lab's.
    pub(super) fn start_pair_with_config(
        &self,
        network: PairNetwork,
        options: SiteOptions,
        rewrite: impl Fn(&str) -> String,
    ) -> Result<Testbed> {
        let mut cluster = Cluster::create_without_starting(
            network,
            self.sandbox.program(),
            self.sandbox.directory(),
            |member, home| {
                let mut files = files::member_files(member, home, options);
                for file in files.iter_mut().filter(|it| it.name == "site.conf") {
                    file.text = rewrite(&file.text);
                }
                files
            },
        )?;
        for member in Member::ALL {
            let data = cluster.member_directory(member).join("data");
            if data.exists() {
                std::fs::remove_dir_all(data)?;
            }
            cluster.start(member)?;
        }
        Ok(Testbed {
            cluster,
            clock: self.clock,
            deployment: Deployment::DualNode,
            takeovers_so_far: 0,
        })
    }

    /// Polls `condition` until it holds, for at most [`READY_TIMEOUT`].
    pub(super) fn wait_until(&self, what: &str, condition: impl Fn() -> bool) -> Result<()> {
        let deadline = self.clock.now() + READY_TIMEOUT;
        while !condition() {
            anyhow::ensure!(
                self.clock.now() < deadline,
                "still waiting after {READY_TIMEOUT:?} for {what}"
            );
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(())
    }
}

impl RouterPair for Testbed {
    fn network(&self) -> &PairNetwork {
        Cluster::network(&self.cluster)
    }

    fn wait_until_ready(&mut self, copies: SessionCounts, progress: &Progress) -> Result<Side> {
        let time_limit = copies.extend_timeout_for_replication(READY_TIMEOUT);
        let active = self.wait_until_ready_within(time_limit, progress)?;
        self.wait_for_same_epoch(progress)?;
        if copies.total() > 0 {
            self.wait_for_replication(active, copies.total().into(), time_limit, progress)?;
        }
        Ok(active)
    }

    fn kill_router(&mut self, side: Side) -> Result<u64> {
        Ok(self.cluster.kill_and_cut_links(side)?)
    }

    fn kill_processes(&mut self, side: Side) -> Result<u64> {
        Ok(self.cluster.kill(Member::Node(side))?)
    }

    fn suspend_router(&mut self, side: Side) -> Result<u64> {
        Ok(self.cluster.suspend_and_cut_links(side)?)
    }

    fn switch_over(&mut self, side: Side) -> Result<()> {
        Ok(self.cluster.command_client(side).switch_over()?)
    }

    fn return_to_standby(&mut self, _side: Side) -> Result<()> {
        Ok(())
    }

    fn restart(&mut self, side: Side) -> Result<()> {
        Ok(self.cluster.restart_and_restore_links(side)?)
    }

    fn check_running(&mut self) -> Result<()> {
        Ok(self.cluster.check_running()?)
    }
}
