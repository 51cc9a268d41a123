//! Verified TCP connections and a UDP probe for the failover tests.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::{Pair, wait};
use lab::observe::HaView;
use lab::sandbox::Sandbox;
use lab::site::{RouterSpec, Site, SiteSpec, Traffic, scenario};
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use lab::traffic::{EchoServer, TcpOptions, TcpTraffic, UdpProbe, unix_nanos};
use runtime::Clock;

use crate::router;

/// The port of the echo protocol (RFC 862).
pub(crate) const ECHO_PORT: u16 = 7;

/// Time limit for an echo before a connection counts as dead. Longer than TCP's retransmission backoff over any outage
/// here, and shorter than a test.
const ECHO_TIMEOUT: Duration = Duration::from_secs(25);

/// The test traffic through a pair: TCP connections, a UDP probe and their echo server. Stops on drop.
pub(crate) struct TrafficLoad {
    tcp: Vec<TcpTraffic>,
    pub(crate) udp: UdpProbe,
    server: EchoServer,
}

impl TrafficLoad {
    /// Opens `connections` TCP connections through the pair, and starts a UDP probe of 200 datagrams per second.
    pub(crate) fn start(pair: &Pair, connections: u32) -> Result<Self> {
        let server = EchoServer::start(&pair.network.server, ECHO_PORT)?;
        let target = SocketAddr::from((SERVER, ECHO_PORT));
        let (interval, extra_time) = (Duration::from_millis(5), crate::detection::load_duration()?);
        let udp =
            UdpProbe::start_with_extra_time(&pair.network.client, target, interval, extra_time)?;
        let mut load = Self {
            tcp: Vec::new(),
            udp,
            server,
        };
        load.open_connections(pair, connections)?;
        load.wait_for_udp_reply()?;
        Ok(load)
    }

    /// Opens `connections` more TCP connections through the pair. Fails unless all succeed.
    pub(crate) fn open_connections(&mut self, pair: &Pair, connections: u32) -> Result<()> {
        let mut options = TcpOptions::new((SERVER, ECHO_PORT).into(), connections);
        options.connect_or_echo_timeout = ECHO_TIMEOUT;
        let tcp = TcpTraffic::start(&pair.network.client, options, Clock::start())?;
        wait::until_true("all connections to open", || {
            Ok(tcp.are_all_open_or_refused())
        })?;
        let report = tcp.report();
        ensure!(report.opened == u64::from(connections), "{report:?}");
        self.tcp.push(tcp);
        Ok(())
    }

    /// The number of sessions that this traffic needs: one per connection and one for the probe.
    pub(crate) fn session_count(&self) -> u64 {
        self.opened_connections() + 1
    }

    /// Waits until every connection and the probe have completed an exchange that started after this call.
    pub(crate) fn wait_until_flowing(&self) -> Result<()> {
        for tcp in &self.tcp {
            tcp.start_liveness_check();
        }
        wait::until("every connection to go on", || {
            let proven: u64 = self.tcp.iter().map(TcpTraffic::confirmed_alive_count).sum();
            let opened = self.opened_connections();
            ensure!(proven >= opened, "{proven} of {opened} have gone on");
            Ok(Some(()))
        })?;
        self.wait_for_udp_reply()
    }

    /// Waits until the UDP probe receives a new reply.
    pub(crate) fn wait_for_udp_reply(&self) -> Result<()> {
        let since = unix_nanos();
        wait::until_true("an answer to the probe", || {
            Ok(self.udp.timeline().first_reply_time_after(since).is_some())
        })
    }

    /// Stops the traffic. Checks that all connections are alive, no data was corrupted and the server has no other
    /// connections.
    pub(crate) fn stop_and_verify(self) -> Result<()> {
        let (opened, seen) = (
            self.opened_connections(),
            self.server.open_connection_count(),
        );
        ensure!(
            u64::try_from(seen)? == opened,
            "the server has {seen} connections, the client {opened}"
        );
        for tcp in self.tcp {
            let (report, deaths) = tcp.stop()?;
            ensure!(deaths.is_empty(), "{deaths:?}");
            ensure!(
                report.alive == report.opened && report.corrupt == 0,
                "{report:?}"
            );
        }
        let timeline = self.udp.stop();
        ensure!(
            timeline.corrupt_reply_count() == 0,
            "{} wrong datagrams",
            timeline.corrupt_reply_count()
        );
        Ok(())
    }

    fn opened_connections(&self) -> u64 {
        self.tcp.iter().map(|tcp| tcp.report().opened).sum()
    }
}

impl Traffic for TrafficLoad {
    /// The status of the node that has taken over.
    type Impact = HaView;

    fn wait_until_replicated(&self, site: &mut Site) -> Result<()> {
        site.wait_for_replication(self.session_count()).map(drop)
    }

    fn wait_until_recovered(&self, site: &mut Site, failed: Side, _: u64) -> Result<HaView> {
        let view = site.wait_until_active(failed.other())?;
        self.wait_until_flowing().map(|()| view)
    }
}

/// A scenario with a [`TrafficLoad`].
pub(crate) struct UnderLoad {
    site: SiteSpec,
    connections: u32,
}

pub(crate) fn under_load(site: impl Into<SiteSpec>, connections: u32) -> UnderLoad {
    let site = site.into();
    UnderLoad { site, connections }
}

impl UnderLoad {
    /// Runs `script` with the pair, its active side and the load, once both nodes have the load's sessions.
    pub(crate) fn run(
        self,
        sandbox: &Sandbox,
        script: impl FnOnce(&mut Pair, Side, TrafficLoad) -> Result<()>,
    ) -> Result<()> {
        let start_load = |pair: &Pair| TrafficLoad::start(pair, self.connections);
        scenario::run(&mut Pair::build(sandbox, self.site)?, start_load, script)
    }
}

/// Settings for [`Pair::commit_settings`] that add a user with a secret.
pub(crate) const API_USER_SETTINGS: &[&str] = &[
    "access-management role reading capability config-read",
    "access-management user reader role reading",
    "access-management api-key reader user reader",
    "access-management api-key reader scope config-read",
    "access-management api-key reader key-hash sha256:36b25be79ab228d4616570f70a8298442d5a6b0b8a018d5324989f475ac43887",
];

/// The default router without link checks, for tests of other ways to detect a dead port.
pub(crate) fn router_without_link_checks() -> RouterSpec {
    router().node_keys("unchecked-devices = [\"lan0\", \"wan0\"]")
}
