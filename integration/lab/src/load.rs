//! Standard test traffic through the pair: TCP connections, a fast UDP probe and pings, over IPv4 and IPv6.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::ensure;
use runtime::Clock;

use crate::progress::Progress;
use crate::site::{Site, Traffic};
use crate::topology::pair_witness::{SERVER, SERVER_V6};
use crate::topology::{PairNetwork, Side};
use crate::traffic::tcp::FailureCountsByError;
use crate::traffic::{
    EchoServer, Ping, ProbeReport, TcpOptions, TcpReport, TcpTraffic, UdpProbe, unix_nanos,
};
use crate::wait::WAIT_TIMEOUT;

/// The port of the echo protocol (RFC 862).
pub const ECHO_PORT: u16 = 7;
/// Time limit for all TCP connections to open.
const TCP_CONNECT_ALL_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Replies that arrive this long after the end of a measurement window count as lost.
const LATE_PROBE_REPLY_WAIT: Duration = Duration::from_millis(250);
/// Minimum time for which traffic is observed after a failure.
const MIN_OBSERVATION_AFTER_FAILURE: Duration = Duration::from_secs(2);
/// Time limit for every connection to exchange data again after a failure. TCP's retransmission timeout (RFC 6298)
/// doubles from 200 ms, and a connection is abandoned after ten seconds without an echo.
const TRAFFIC_RECOVERY_TIMEOUT: Duration = Duration::from_secs(12);

/// The running test traffic through the pair: TCP connections, UDP probes and pings.
#[derive(Debug)]
pub struct TrafficLoad {
    _server: EchoServer,
    /// The TCP connections that exchange verified data through the pair.
    pub tcp: TcpTraffic,
    udp: UdpProbe,
    udp_v6: UdpProbe,
    pings: [Ping; 2],
    clock: Clock,
    progress: Progress,
}

/// The effect of one fault on a [`TrafficLoad`].
#[derive(Debug)]
pub struct Outage {
    /// The time of the fault in Unix nanoseconds.
    pub failed_at_ns: u64,
    /// The counters of the TCP connections, once they have resumed.
    pub tcp: TcpReport,
    /// The number of TCP connections that exchanged a data block after the fault.
    pub tcp_survivors: u64,
    /// The result of [`TrafficLoad::probe_reports_since`] the fault.
    pub probes: [(ProbeReport, bool); 4],
}

impl Traffic for TrafficLoad {
    type Impact = Outage;

    fn wait_until_replicated(&self, site: &mut Site) -> anyhow::Result<()> {
        site.wait_for_session_count(self.expected_session_count(), WAIT_TIMEOUT)
            .map(drop)
    }

    fn reset(&self) {
        self.tcp.reset_longest_stall();
    }

    fn wait_until_recovered(
        &self,
        site: &mut Site,
        _: Side,
        failed_at_ns: u64,
    ) -> anyhow::Result<Outage> {
        self.tcp.start_liveness_check();
        let tcp =
            self.wait_until_tcp_resumes(self.clock, &self.progress, || site.check_running())?;
        let tcp_survivors = self.tcp.confirmed_alive_count();
        Ok(Outage {
            failed_at_ns,
            tcp,
            tcp_survivors,
            probes: self.probe_reports_since(failed_at_ns),
        })
    }
}

/// The final counters of the traffic.
#[derive(Debug)]
pub struct TrafficTotals {
    /// The final counters of the TCP connections.
    pub tcp: TcpReport,
    /// The number of failed TCP connections, by cause.
    pub tcp_failures: FailureCountsByError,
    /// The final counters of the IPv4 UDP probe.
    pub udp: ProbeReport,
    pub(crate) udp_corrupt: u64,
    pub(crate) udp_duplicates: u64,
}

impl TrafficLoad {
    /// Starts all traffic and waits until it flows.
    pub fn start(
        network: &PairNetwork,
        connections: u32,
        clock: Clock,
        progress: &Progress,
    ) -> anyhow::Result<Self> {
        let options = TcpOptions::new((SERVER, ECHO_PORT).into(), connections);
        Self::start_with_tcp_options(network, options, clock, progress)
    }

    /// Starts all traffic with custom TCP `options`, and waits until it flows.
    pub fn start_with_tcp_options(
        network: &PairNetwork,
        options: TcpOptions,
        clock: Clock,
        progress: &Progress,
    ) -> anyhow::Result<Self> {
        let connections = options.connections;
        progress.print_step(&format!(
            "opening {connections} TCP connections, half through the NAT and half over IPv6; 1 kHz UDP probes, pings"
        ));
        let server = EchoServer::start(&network.server, ECHO_PORT)?;
        let options = TcpOptions {
            every_other_connection_target: Some((SERVER_V6, ECHO_PORT).into()),
            ..options
        };
        let tcp = TcpTraffic::start(&network.client, options, clock)?;
        let deadline = clock.now() + TCP_CONNECT_ALL_TIMEOUT;
        while !tcp.are_all_open_or_refused() {
            progress.set_spinner_message(&format!(
                "{} of {connections} connections open",
                tcp.report().opened
            ));
            ensure!(
                clock.now() < deadline,
                "only {} of {connections} connections opened within {TCP_CONNECT_ALL_TIMEOUT:?}",
                tcp.report().opened
            );
            std::thread::sleep(POLL_INTERVAL);
        }
        let probe = |server: IpAddr| {
            UdpProbe::start(
                &network.client,
                (server, ECHO_PORT).into(),
                Duration::from_millis(1),
            )
        };
        let (udp, udp_v6) = (probe(SERVER.into())?, probe(SERVER_V6.into())?);
        let ping =
            |target: IpAddr| Ping::start(&network.client, target, Duration::from_millis(20), clock);
        let pings = [ping(SERVER.into())?, ping(SERVER_V6.into())?];
        Ok(Self {
            _server: server,
            tcp,
            udp,
            udp_v6,
            pings,
            clock,
            progress: progress.clone(),
        })
    }

    /// Waits until every live TCP connection has exchanged data since the last liveness request, and for at least the
    /// minimum observation time. An error from `check` ends the wait.
    pub fn wait_until_tcp_resumes(
        &self,
        clock: Clock,
        progress: &Progress,
        mut check: impl FnMut() -> anyhow::Result<()>,
    ) -> anyhow::Result<TcpReport> {
        let started = clock.now();
        loop {
            check()?;
            let (report, proven) = (self.tcp.report(), self.tcp.confirmed_alive_count());
            progress.set_spinner_message(&format!(
                "{proven} of {} connections have resumed",
                report.opened
            ));
            let elapsed = clock.now().saturating_since(started);
            let settled = proven >= report.alive && elapsed >= MIN_OBSERVATION_AFTER_FAILURE;
            if settled || elapsed >= TRAFFIC_RECOVERY_TIMEOUT {
                return Ok(report);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Waits for late replies, then returns the statistics since the Unix time `from` of the IPv4 and IPv6 UDP probes,
    /// followed by those of both pings. Each flag says whether that probe or ping received a reply recently.
    pub fn probe_reports_since(&self, from: u64) -> [(ProbeReport, bool); 4] {
        let until = unix_nanos();
        std::thread::sleep(LATE_PROBE_REPLY_WAIT);
        let late = until.saturating_sub(
            u64::try_from(MIN_OBSERVATION_AFTER_FAILURE.as_nanos() / 4).unwrap_or(0),
        );
        let [v4, v6] = &self.pings;
        [
            self.udp.timeline(),
            self.udp_v6.timeline(),
            v4.timeline(),
            v6.timeline(),
        ]
        .map(|timeline| {
            (
                timeline.report_between(from, until),
                timeline.first_reply_time_after(late).is_some(),
            )
        })
    }

    /// The number of sessions that this traffic needs on a router: one per live connection, probe and ping.
    pub fn expected_session_count(&self) -> u64 {
        self.tcp.report().alive + 4
    }

    /// Stops all traffic and returns the final counters.
    pub fn stop(self) -> anyhow::Result<TrafficTotals> {
        let Self {
            _server, tcp, udp, ..
        } = self;
        let udp = udp.stop();
        let (tcp, tcp_failures) = tcp.stop()?;
        Ok(TrafficTotals {
            tcp,
            tcp_failures,
            udp: udp.overall_report(),
            udp_corrupt: udp.corrupt_reply_count(),
            udp_duplicates: udp.duplicate_reply_count(),
        })
    }
}
