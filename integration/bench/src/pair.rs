//! The interface that failover benchmarks need from an implementation: readiness, failure and restart.

use std::time::Duration;

use anyhow::Result;
use lab::cluster::Member;
use lab::site::{Fault, RouterSpec, Site, SiteSpec};
use lab::topology::{PairNetwork, Side};
use lab::wait::WAIT_TIMEOUT;

use crate::runner::Run;

/// A pair of routers that can be failed and restarted.
pub(super) trait RouterPair {
    /// The lab network that contains the routers.
    fn network(&self) -> &PairNetwork;
    /// Waits until one router is active and the other could take over, with at least `copies` replicated sessions.
    /// Returns the active router.
    fn wait_for_standby(&mut self, copies: SessionCounts) -> Result<Side>;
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

impl Run<'_> {
    /// The lab's pair with a witness, which runs the binary under test.
    pub(super) fn router(&self, vrrp_interval_ms: u16) -> RouterSpec {
        RouterSpec::new(self.sandbox.program()).vrrp_interval_ms(vrrp_interval_ms)
    }

    /// Builds `site` without starting its members.
    pub(super) fn build_site(&self, site: impl Into<SiteSpec>) -> Result<Site> {
        site.into()
            .progress(&self.progress)
            .build(self.sandbox.directory())
    }

    /// Builds `site` and waits until it is ready.
    pub(super) fn start_site(&self, site: impl Into<SiteSpec>) -> Result<Site> {
        let mut site = self.build_site(site)?;
        site.start_and_wait()?;
        Ok(site)
    }

    /// Polls `condition` until it holds, for at most [`WAIT_TIMEOUT`].
    pub(super) fn wait_until(&self, what: &str, condition: impl Fn() -> bool) -> Result<()> {
        let deadline = self.clock.now() + WAIT_TIMEOUT;
        while !condition() {
            anyhow::ensure!(
                self.clock.now() < deadline,
                "still waiting after {WAIT_TIMEOUT:?} for {what}"
            );
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(())
    }
}

impl RouterPair for Site {
    fn network(&self) -> &PairNetwork {
        &self.network
    }

    fn wait_for_standby(&mut self, copies: SessionCounts) -> Result<Side> {
        let time_limit = copies.extend_timeout_for_replication(WAIT_TIMEOUT);
        let active = self.wait_until_ready_within(time_limit)?;
        self.wait_for_same_epoch()?;
        if copies.total() > 0 {
            self.wait_for_session_count(copies.total().into(), time_limit)?;
        }
        Ok(active)
    }

    fn kill_router(&mut self, side: Side) -> Result<u64> {
        self.inject(side, Fault::PowerCut)
    }

    fn kill_processes(&mut self, side: Side) -> Result<u64> {
        self.inject(side, Fault::Kill)
    }

    fn suspend_router(&mut self, side: Side) -> Result<u64> {
        self.inject(side, Fault::Halt)
    }

    fn switch_over(&mut self, side: Side) -> Result<()> {
        self.inject(side, Fault::Switchover).map(drop)
    }

    fn return_to_standby(&mut self, side: Side) -> Result<()> {
        self.repair(side, Fault::Switchover)
    }

    fn restart(&mut self, side: Side) -> Result<()> {
        self.instance_mut(Member::Node(side)).kill_if_started()?;
        self.power_on(side)
    }

    fn check_running(&mut self) -> Result<()> {
        Site::check_running(self)
    }
}
