//! Shared-memory control values that apply to all flows.

use core::time::Duration;
use std::io;
use std::os::fd::BorrowedFd;
use std::sync::atomic::{AtomicU64, Ordering};

use nix::time::{ClockId, clock_gettime};
use types::{Epoch, GroupId, Instant, KernelEpochGate, PerGroup};

use crate::layout::{CONTROL_BLOCK_U64_COUNT, EPOCH_FENCE_U64_COUNT};
use crate::syscall::mmap_atomic_u64;

/// A feature whose maps the programs read only while it is in use. The values are the BPF `FEATURE_` flags.
#[derive(Clone, Copy)]
pub(crate) enum Feature {
    Capture = 1,
    Shaping = 2,
}

/// The memory that the XDP program reads for every flow: each group's epoch fence, which enables forwarding, and the
/// configuration generation, a counter that invalidates older flows. Clones share it.
#[derive(Clone, Copy, Debug)]
pub struct SharedControlBlock {
    generation: &'static AtomicU64,
    features: &'static AtomicU64,
    gates: PerGroup<&'static [AtomicU64; EPOCH_FENCE_U64_COUNT]>,
}

impl SharedControlBlock {
    pub(crate) fn from_map(map: BorrowedFd<'_>) -> io::Result<Self> {
        let words = mmap_atomic_u64(map, CONTROL_BLOCK_U64_COUNT)?.split_first_chunk();
        match words.map(|(head, gates)| (head, gates.as_chunks().0)) {
            Some(([generation, features], [first, second, third, fourth])) => Ok(Self {
                generation,
                features,
                gates: PerGroup([first, second, third, fourth]),
            }),
            Some(_) | None => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    pub(crate) fn set_in_use(&self, feature: Feature, is_in_use: bool) {
        if is_in_use {
            self.features.fetch_or(feature as u64, Ordering::Release);
        } else {
            self.features
                .fetch_and(!(feature as u64), Ordering::Release);
        }
    }

    /// Returns the shared-memory copy of `group`'s epoch fence, for its `EpochGate` to write. `now` is on the gate's
    /// clock. The program forwards nothing for the group until the fence is opened.
    pub fn epoch_fence(&self, group: GroupId, now: Instant) -> io::Result<KernelEpochGate> {
        let [epoch, lease_expiry_ns, draining, ..] = self.gates[group];
        Ok(KernelEpochGate {
            epoch,
            draining,
            lease_expiry_ns,
            clock_offset_ns: monotonic_ns()?.saturating_sub(now.as_nanos()),
        })
    }

    /// Makes the program forward only flows of `generation`. Packets of all other flows go to their session processors,
    /// which evaluate them again.
    pub fn set_generation(&self, generation: u16) {
        self.generation.store(generation.into(), Ordering::Release);
    }

    /// The current configuration generation; see [`SharedControlBlock::set_generation`].
    pub fn generation(&self) -> u16 {
        let generation = self.generation.load(Ordering::Acquire);
        u16::try_from(generation).unwrap_or_default()
    }

    /// How long ago the first packet was forwarded for `group` under `epoch`; `None` if none has been.
    pub fn time_since_epoch_first_packet(&self, group: GroupId, epoch: Epoch) -> Option<Duration> {
        let [.., first_epoch, first_at] = self.gates[group];
        if first_epoch.load(Ordering::Acquire) != epoch.0 {
            return None;
        }
        let at = first_at.load(Ordering::Relaxed);
        let now = monotonic_ns().ok()?;
        Some(Duration::from_nanos(now.saturating_sub(at)))
    }
}

/// The `CLOCK_MONOTONIC` time in nanoseconds, which is the clock that the BPF programs read.
pub fn monotonic_ns() -> io::Result<u64> {
    let now = Duration::from(clock_gettime(ClockId::CLOCK_MONOTONIC)?);
    Ok(u64::try_from(now.as_nanos()).unwrap_or(u64::MAX))
}
