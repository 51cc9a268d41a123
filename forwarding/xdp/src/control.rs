//! Shared-memory control values that apply to all flows.

use core::time::Duration;
use std::io;
use std::os::fd::BorrowedFd;
use std::sync::atomic::{AtomicU64, Ordering};

use nix::time::{ClockId, clock_gettime};
use types::{Epoch, GateCopy, GroupId, Instant, PerGroup};

use crate::layout::{CONTROL, GATE};
use crate::syscall::share_u64;

/// The epoch fence and configuration generation that the XDP program reads. Clones share the same memory.
#[derive(Clone, Copy, Debug)]
pub struct Control {
    generation: &'static AtomicU64,
    gates: PerGroup<&'static [AtomicU64; GATE]>,
}

impl Control {
    pub(crate) fn share(map: BorrowedFd<'_>) -> io::Result<Self> {
        let words = share_u64(map, CONTROL)?.split_first();
        match words.map(|(generation, gates)| (generation, gates.as_chunks().0)) {
            Some((generation, [first, second, third, fourth])) => Ok(Self {
                generation,
                gates: PerGroup([first, second, third, fourth]),
            }),
            Some(_) | None => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    /// The words that say whether this node forwards for `group`, for its gate to write; `now` is by the gate's clock. Before
    /// that the program forwards nothing of it.
    pub fn gate(&self, group: GroupId, now: Instant) -> io::Result<GateCopy> {
        let [epoch, until, lingers, ..] = self.gates[group];
        Ok(GateCopy {
            epoch,
            lingers,
            until,
            origin: monotonic()?.saturating_sub(now.as_nanos()),
        })
    }

    /// From now on only flows of `generation` are repeated; packets of all others go to their session processors,
    /// which decide anew.
    pub fn set_generation(&self, generation: u16) {
        self.generation
            .store(u64::from(generation), Ordering::Release);
    }

    /// See [`Control::set_generation`].
    pub fn generation(&self) -> u16 {
        let generation = self.generation.load(Ordering::Acquire);
        u16::try_from(generation).unwrap_or_default()
    }

    /// How long ago the first packet was forwarded for `group` under `epoch`; `None` if none has been.
    pub fn first_packet(&self, group: GroupId, epoch: Epoch) -> Option<Duration> {
        let [.., first_epoch, first_at] = self.gates[group];
        if first_epoch.load(Ordering::Acquire) != epoch.0 {
            return None;
        }
        let at = first_at.load(Ordering::Relaxed);
        Some(Duration::from_nanos(monotonic().ok()?.saturating_sub(at)))
    }
}

/// The clock that the program reads, in nanoseconds.
pub fn monotonic() -> io::Result<u64> {
    let now = Duration::from(clock_gettime(ClockId::CLOCK_MONOTONIC)?);
    Ok(u64::try_from(now.as_nanos()).unwrap_or(u64::MAX))
}
