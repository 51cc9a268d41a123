//! Measures the rate of recirculating packets on one core.

use std::time::Duration;

use anyhow::{bail, ensure};

use super::traffic::{FrameSource, Recirculator};
use super::{BenchContext, final_received_count};
use crate::forwarding::{GENERATOR_CORE, pin_to_core};

/// At most one in this many packets may take the slow path, which runs on another core.
const MIN_PACKETS_PER_SLOW_PATH_PACKET: u64 = 100;
/// Maximum number of attempts at one rate measurement, which restarts when packets migrate to another core.
const MAX_MEASUREMENT_ATTEMPTS: u32 = 40;
/// Length of one time slice, after which packets are checked for migration to another core.
const TIME_SLICE_DURATION: Duration = Duration::from_millis(100);
/// Number of frame batches in flight: fewer than a veth device can queue, and enough to fill each NAPI poll.
pub(super) const BATCHES_IN_FLIGHT: usize = 2;
/// Initial period that is not measured, while caches warm up.
const WARM_UP_TIME: Duration = Duration::from_millis(300);

impl BenchContext<'_> {
    /// Measures the forwarding rate in packets per second, with all work on the core that sends the initial packets.
    ///
    /// A packet that takes the slow path, or that the router originates, continues on the session processor's core, and
    /// the other circulating packets then move to that core too. That slice is discarded, and the traffic restarts.
    pub(super) fn measure_pps(
        &self,
        frame_source: &mut FrameSource,
        recirculator: &mut Recirculator,
        sessions: u32,
    ) -> anyhow::Result<f64> {
        pin_to_core(GENERATOR_CORE)?;
        let wanted = Duration::from_secs(self.seconds);
        let (mut rates, mut lasted) = (Vec::new(), Duration::ZERO);
        for _ in 0..MAX_MEASUREMENT_ATTEMPTS {
            recirculator.recirculate(&frame_source.endpoints, sessions, 1)?;
            for _ in 0..BATCHES_IN_FLIGHT {
                frame_source.send_batch()?;
            }
            std::thread::sleep(WARM_UP_TIME);
            while lasted < wanted {
                let Some((packets, time)) = self.count_packets_in_time_slice(recirculator)? else {
                    break;
                };
                rates.push(f64::from(u32::try_from(packets)?) / time.as_secs_f64());
                lasted += time;
            }
            recirculator.stop_recirculating()?;
            if lasted >= wanted {
                ensure!(
                    rates.iter().any(|it| *it > 0.0),
                    "the router lost all packets that were in flight"
                );
                return Ok(rates.iter().sum::<f64>() / f64::from(u32::try_from(rates.len())?));
            }
            eprintln!("packets moved to another core after {lasted:.1?}; restarting");
            // Drain the packets in flight, which would keep the next ones on the wrong core.
            final_received_count(recirculator)?;
        }
        bail!("packets moved to another core in each of {MAX_MEASUREMENT_ATTEMPTS} tries")
    }

    /// Counts the packets received on `GENERATOR_CORE` during one slice, and returns the count with the elapsed time. Returns
    /// `None` if too many arrived on other cores.
    fn count_packets_in_time_slice(
        &self,
        recirculator: &Recirculator,
    ) -> anyhow::Result<Option<(u64, Duration)>> {
        let (started, before) = (self.clock.now(), recirculator.received_per_core()?);
        std::thread::sleep(TIME_SLICE_DURATION);
        let (after, ended) = (recirculator.received_per_core()?, self.clock.now());
        let cores = after.into_iter().zip(before);
        let cores: Vec<_> = cores.map(|(after, before)| after - before).collect();
        let taken = cores.get(GENERATOR_CORE).copied().unwrap_or_default();
        let strays = cores.iter().sum::<u64>() - taken;
        Ok(
            (strays * MIN_PACKETS_PER_SLOW_PATH_PACKET <= taken)
                .then_some((taken, ended - started)),
        )
    }
}
