//! Sends a router only first packets, as fast as it accepts them.

use std::time::Duration;

use anyhow::{anyhow, ensure};
use runtime::Clock;

use super::datagram::Endpoints;
use super::rate::BATCHES_IN_FLIGHT;
use super::routers::{RouterVariant, RunningRouter};
use super::traffic::{FrameSource, Recirculator};
use super::{FIRST_CLIENT, wait_for_forwarding};
use crate::forwarding::session::device_mac;
use crate::forwarding::{GENERATOR_CORE, NODE_CORE, pin_to_core};
use lab::sandbox::Sandbox;
use lab::topology::SingleNodeNetwork;
use lab::topology::pair_witness::SERVER;

/// Length of each generated frame, without the FCS.
pub(super) const FRAME_BYTES: usize = 60;
/// Interval for polling the number of opened sessions.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// Time allowed for opening all sessions.
const SESSION_OPEN_TIMEOUT: Duration = Duration::from_mins(1);
const REPLICATION_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Replication counts as finished when the number of replicated sessions has not changed for this long.
const REPLICATION_STALL_TIMEOUT: Duration = Duration::from_secs(3);

/// A router with its network and traffic generator, for measuring the session setup rate.
pub(super) struct SessionSetupRig {
    pub(super) router: RunningRouter,
    pub(super) frame_source: FrameSource,
    pub(super) recirculator: Recirculator,
    pub(super) network: SingleNodeNetwork,
}

impl SessionSetupRig {
    /// Builds the network, starts `router` and waits until it forwards packets.
    pub(super) fn start(
        router: RouterVariant,
        clock: Clock,
        sandbox: &Sandbox,
    ) -> anyhow::Result<Self> {
        Self::start_with(
            |network| RunningRouter::start(router, network, sandbox),
            clock,
        )
    }

    /// Builds the network, starts a router with the closure `start` and waits until it forwards packets.
    pub(super) fn start_with(
        start: impl FnOnce(&SingleNodeNetwork) -> anyhow::Result<RunningRouter>,
        clock: Clock,
    ) -> anyhow::Result<Self> {
        let network = SingleNodeNetwork::build()?;
        let recirculator =
            Recirculator::start(&network.traffic_sink, "wan0", &network.traffic_generator)?;
        let mut router = start(&network)?;
        let mut frame_source = FrameSource::new(
            &network.traffic_generator,
            traffic_endpoints(&network)?,
            64,
            &[FRAME_BYTES],
        )?;
        wait_for_forwarding(&mut frame_source, &recirculator, &mut router, clock)?;
        Ok(Self {
            router,
            frame_source,
            recirculator,
            network,
        })
    }

    /// Opens about `sessions` sessions on `cores` cores, and returns the rate per second. Uses session numbers below
    /// `2 * sessions`.
    pub(super) fn measure_setup_rate(
        &mut self,
        sessions: u32,
        cores: u8,
        clock: Clock,
    ) -> anyhow::Result<f64> {
        // Linux forwards in softirqs, which can keep a thread on that core from stopping the generator until the
        // conntrack table has overflowed.
        let is_linux = self.router.0.is_none();
        pin_to_core(if is_linux { NODE_CORE } else { GENERATOR_CORE })?;
        // Every recirculated packet opens a new session, until the session numbers wrap.
        self.recirculator
            .recirculate(&self.frame_source.endpoints, sessions * 2, cores.into())?;
        let (started, before) = (clock.now(), self.recirculator.total_received()?);
        std::thread::scope(|scope| {
            let sender = scope.spawn(|| {
                pin_to_core(GENERATOR_CORE)?;
                (0..BATCHES_IN_FLIGHT * usize::from(cores))
                    .try_for_each(|_| self.frame_source.send_batch().map(drop))
            });
            let mut opened = 0;
            while opened < u64::from(sessions) {
                self.router.check_running()?;
                ensure!(
                    clock.now() - started < SESSION_OPEN_TIMEOUT,
                    "only {opened} sessions were opened within {SESSION_OPEN_TIMEOUT:?}"
                );
                std::thread::sleep(POLL_INTERVAL);
                opened = self.recirculator.total_received()? - before;
            }
            let seconds = (clock.now() - started).as_secs_f64();
            self.recirculator.stop_recirculating()?;
            sender
                .join()
                .map_err(|_| anyhow!("the generator panicked"))??;
            pin_to_core(GENERATOR_CORE)?;
            Ok(f64::from(u32::try_from(opened)?) / seconds)
        })
    }

    /// Opens `sessions` sessions on one core. Returns their rate per second, timed until `replicated` has counted all
    /// of them. Sessions that replication loses do not count.
    pub(super) fn measure_replicated_rate(
        &mut self,
        sessions: u32,
        clock: Clock,
        replicated: impl Fn() -> anyhow::Result<u64>,
    ) -> anyhow::Result<f64> {
        let start = clock.now();
        self.measure_setup_rate(sessions, 1, clock)?;
        // The queries must not take time from the measured core.
        pin_to_core(NODE_CORE)?;
        let (mut count, mut counted_at) = (0, clock.now());
        while count < sessions.into() && clock.now() - counted_at < REPLICATION_STALL_TIMEOUT {
            let latest = replicated()?;
            if latest > count {
                (count, counted_at) = (latest, clock.now());
            }
            std::thread::sleep(REPLICATION_POLL_INTERVAL);
        }
        pin_to_core(GENERATOR_CORE)?;
        ensure!(count > 0, "no session was replicated");
        if count < sessions.into() {
            eprintln!("only {count} of {sessions} sessions were replicated");
        }
        Ok(f64::from(u32::try_from(count)?) / (counted_at - start).as_secs_f64())
    }
}

/// The addresses of the first packets in `network`.
pub(super) fn traffic_endpoints(network: &SingleNodeNetwork) -> anyhow::Result<Endpoints> {
    Ok(Endpoints {
        client_mac: device_mac(&network.traffic_generator, "lan0")?,
        router_mac: device_mac(&network.node, "lan0")?,
        client: FIRST_CLIENT.into(),
        server: SERVER.into(),
    })
}
