//! Sends a router only first packets, as fast as it accepts them.

use std::time::Duration;

use anyhow::ensure;
use runtime::Clock;

use super::datagram::Ends;
use super::rate::BATCHES;
use super::routers::{Router, Running};
use super::traffic::{Carousel, Offer};
use super::{FIRST_CLIENT, begin};
use crate::forwarding::session::own_mac;
use crate::forwarding::{LAB_CORE, NODE_CORE, pin};
use lab::sandbox::Sandbox;
use lab::topology::Single;
use lab::topology::pair_witness::SERVER;

/// Bytes of a frame without its check sequence.
pub(super) const LENGTH: usize = 60;
/// Between two looks at how many there are.
const LOOK: Duration = Duration::from_millis(2);
/// For all of them.
const TIMEOUT: Duration = Duration::from_mins(1);
const QUERY_INTERVAL: Duration = Duration::from_millis(20);
/// Replication has ended when its count is constant for this long.
const STALLED: Duration = Duration::from_secs(3);

/// The router, and what is around it.
pub(super) struct Opening {
    pub(super) running: Running,
    pub(super) offer: Offer,
    pub(super) carousel: Carousel,
    pub(super) network: Single,
}

impl Opening {
    /// Returns when packets get through.
    pub(super) fn start(router: Router, clock: Clock, sandbox: &Sandbox) -> anyhow::Result<Self> {
        Self::start_with(|network| Running::start(router, network, sandbox), clock)
    }

    /// The same with the router that `start` runs.
    pub(super) fn start_with(
        start: impl FnOnce(&Single) -> anyhow::Result<Running>,
        clock: Clock,
    ) -> anyhow::Result<Self> {
        let network = Single::build()?;
        let carousel = Carousel::start(&network.sink, "wan0", &network.generator)?;
        let mut running = start(&network)?;
        let mut offer = Offer::new(&network.generator, ends(&network)?, 64, &[LENGTH])?;
        begin(&mut offer, &carousel, &mut running, clock)?;
        Ok(Self {
            running,
            offer,
            carousel,
            network,
        })
    }

    /// Opens about so many sessions, with numbers below twice as much, on so many cores; how many a second.
    pub(super) fn rate(&mut self, sessions: u32, cores: u8, clock: Clock) -> anyhow::Result<f64> {
        pin(LAB_CORE)?;
        // Each is a session's first packet, until their numbers begin anew.
        self.carousel
            .turn(&self.offer.ends, sessions * 2, cores.into())?;
        let (begun, before) = (clock.now(), self.carousel.total()?);
        for _ in 0..BATCHES * usize::from(cores) {
            self.offer.send()?;
        }
        let mut opened = 0;
        while opened < u64::from(sessions) {
            self.running.check()?;
            ensure!(
                clock.now() - begun < TIMEOUT,
                "only {opened} sessions were opened within {TIMEOUT:?}"
            );
            std::thread::sleep(LOOK);
            opened = self.carousel.total()? - before;
        }
        let seconds = (clock.now() - begun).as_secs_f64();
        self.carousel.rest()?;
        Ok(f64::from(u32::try_from(opened)?) / seconds)
    }

    /// Returns the one-core [`Self::rate`], and the rate up to the moment when `replicated` counts all sessions.
    /// Sessions that replication loses do not count towards the second.
    pub(super) fn replicated_rate(
        &mut self,
        sessions: u32,
        clock: Clock,
        replicated: impl Fn(&Self) -> anyhow::Result<u64>,
    ) -> anyhow::Result<(f64, f64)> {
        let start = clock.now();
        let forwarded = self.rate(sessions, 1, clock)?;
        // The queries must not take time from the measured core.
        pin(NODE_CORE)?;
        let (mut count, mut counted_at) = (0, clock.now());
        while count < sessions.into() && clock.now() - counted_at < STALLED {
            let latest = replicated(self)?;
            if latest > count {
                (count, counted_at) = (latest, clock.now());
            }
            std::thread::sleep(QUERY_INTERVAL);
        }
        pin(LAB_CORE)?;
        ensure!(count > 0, "no session was replicated");
        if count < sessions.into() {
            eprintln!("only {count} of {sessions} sessions were replicated");
        }
        Ok((
            forwarded,
            f64::from(u32::try_from(count)?) / (counted_at - start).as_secs_f64(),
        ))
    }
}

/// Between whom first packets go there.
pub(super) fn ends(network: &Single) -> anyhow::Result<Ends> {
    Ok(Ends {
        client_mac: own_mac(&network.generator, "lan0")?,
        router_mac: own_mac(&network.node, "lan0")?,
        client: FIRST_CLIENT.into(),
        server: SERVER.into(),
    })
}
