//! Measures the rate of recirculating packets on one core.

use std::time::Duration;

use anyhow::{bail, ensure};

use super::traffic::{Carousel, Offer};
use super::{Measurement, all};
use crate::forwarding::{LAB_CORE, pin};

/// Of so many packets one may have taken the long way, which has a core of its own.
const STRAYS: u64 = 100;
/// How often packets are started anew that have left their core.
const TRIES: u32 = 40;
/// Between two looks at whether they have.
const SLICE: Duration = Duration::from_millis(100);
/// Batches of frames that are under way at a time: fewer than a virtual device has room for, and enough to fill each
/// of the kernel's turns.
pub(super) const BATCHES: usize = 2;
/// Not measured: caches warm up.
const WARM_UP: Duration = Duration::from_millis(300);

impl Measurement<'_> {
    /// Packets a second that get through, with everything on one core: that of whoever sends the first ones.
    pub(super) fn measure(
        &self,
        offer: &mut Offer,
        carousel: &mut Carousel,
        sessions: u32,
    ) -> anyhow::Result<f64> {
        let rates = self.slices((offer, carousel), sessions, |_| Ok(()))?;
        Ok(rates.iter().sum::<f64>() / f64::from(u32::try_from(rates.len())?))
    }

    /// The same of each [`SLICE`], before which `prepare` hears its number.
    ///
    /// A packet that takes the long way once goes on where its session processor runs, and draws the others there. So does one
    /// that a router sends by itself. That time does not count, and all start anew.
    pub(super) fn slices(
        &self,
        (offer, carousel): (&mut Offer, &mut Carousel),
        sessions: u32,
        mut prepare: impl FnMut(usize) -> anyhow::Result<()>,
    ) -> anyhow::Result<Vec<f64>> {
        pin(LAB_CORE)?;
        let wanted = Duration::from_secs(self.seconds);
        let (mut rates, mut lasted) = (Vec::new(), Duration::ZERO);
        for _ in 0..TRIES {
            carousel.turn(&offer.ends, sessions, 1)?;
            for _ in 0..BATCHES {
                offer.send()?;
            }
            std::thread::sleep(WARM_UP);
            while lasted < wanted {
                prepare(rates.len())?;
                let Some((packets, time)) = self.slice(carousel)? else {
                    break;
                };
                rates.push(f64::from(u32::try_from(packets)?) / time.as_secs_f64());
                lasted += time;
            }
            carousel.rest()?;
            if lasted >= wanted {
                ensure!(
                    rates.iter().any(|it| *it > 0.0),
                    "the router lost all packets that were in flight"
                );
                return Ok(rates);
            }
            eprintln!("packets moved to another core after {lasted:.1?}; restarting");
            // Those that are still under way would keep the next ones on their core.
            all(carousel)?;
        }
        bail!("packets moved to another core in each of {TRIES} tries")
    }

    /// How many packets came back on the laboratory's core, and in which time; `None` if they came on others too.
    fn slice(&self, carousel: &Carousel) -> anyhow::Result<Option<(u64, Duration)>> {
        let (begun, before) = (self.clock.now(), carousel.count()?);
        std::thread::sleep(SLICE);
        let (after, ended) = (carousel.count()?, self.clock.now());
        let cores = after.into_iter().zip(before);
        let cores: Vec<_> = cores.map(|(after, before)| after - before).collect();
        let taken = cores.get(LAB_CORE).copied().unwrap_or_default();
        let strays = cores.iter().sum::<u64>() - taken;
        Ok((strays * STRAYS <= taken).then_some((taken, ended - begun)))
    }
}
