//! Connects the clients in sub-second bursts, with no clients before or after.
//!
//! A busy core slows its neighbor through a shared clock rate, cache or hypervisor. To avoid charging that to
//! a storm, the node's core also spins between storms, as with the kernel's `idle=poll`. Steady bursts are
//! compared with an unmodified idle machine.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, SyncSender, TryRecvError};
use std::thread::{Scope, ScopedJoinHandle};

use anyhow::{Result, anyhow, ensure};

use super::clients::{ClientMix, Pace, Seen};
use super::means;
use crate::fast_path::traffic::{Carousel, Offer};
use crate::fast_path::{FEW, Measurement, interleave};
use crate::forwarding::{LAB_CORE, NODE_CORE, pin};
use crate::steal::Ticks;
use lab::sys;
use lab::topology::Single;

/// Some visits in a row, which share the calm between them and so are one turn. Each pair is without any client, and with all.
pub(super) struct Batch {
    pub(super) visits: usize,
    /// Packets a second.
    pub(super) rates: [f64; 2],
    /// The share of the forwarding core's time that the host has taken.
    pub(super) stolen: [f64; 2],
}

/// Lets the crowd in and out.
struct Bursts<'scope, 'env> {
    scope: &'scope Scope<'scope, 'env>,
    network: &'env Single,
    crowd: &'env ClientMix,
    pace: Pace,
    /// The crowd's thread, which stays as long as the sender.
    present: Option<(ScopedJoinHandle<'scope, Result<Seen>>, SyncSender<()>)>,
    seen: &'env mut Seen,
}

impl Measurement<'_> {
    /// Coming and leaving do not count.
    pub(super) fn visits(
        &self,
        network: &Single,
        (crowd, pace, seen): (&ClientMix, Pace, &mut Seen),
        packets: (&mut Offer, &mut Carousel),
    ) -> Result<Batch> {
        // Coming and leaving take over a second: at its pace a steady visit has to be longer to be worth that. A batch ends calm.
        let (stretch, seconds) = match pace {
            Pace::Steady => (4, 10),
            Pace::Storm => (1, 2),
        };
        let bench = Measurement { seconds, ..*self };
        let before = seen.recoveries;
        let visit = || {
            std::thread::scope(|scope| {
                let mut visits = Bursts {
                    scope,
                    network,
                    crowd,
                    pace,
                    present: None,
                    seen: &mut *seen,
                };
                let (mut calm, mut busy, mut since) = (Ticks::default(), Ticks::default(), None);
                let mut switch = |are_wanted| {
                    let sum = if visits.present.is_some() {
                        &mut busy
                    } else {
                        &mut calm
                    };
                    if let Some((before, after)) = since.zip(Ticks::of_core(LAB_CORE)) {
                        sum.add_between(before, after);
                    }
                    visits.are_there(are_wanted)?;
                    since = Ticks::of_core(LAB_CORE);
                    Ok(())
                };
                let slices = bench.slices(packets, FEW, |slice| {
                    switch(interleave::is_disturbed(slice / stretch))
                })?;
                switch(false)?;
                let mean = |rates: &[f64]| means(rates.iter().map(|it| [*it; 2]))[0];
                let slices: Vec<_> = slices.chunks_exact(stretch).map(mean).collect();
                let turns: Vec<_> = interleave::of(&slices).collect();
                Ok(Batch {
                    visits: turns.len(),
                    rates: means(turns.iter().copied()),
                    stolen: [calm, busy].map(Ticks::share_stolen),
                })
            })
        };
        let batch: Result<_> = match pace {
            Pace::Steady => visit(),
            Pace::Storm => without_sleep(NODE_CORE, visit)?,
        };
        ensure!(
            batch.is_err() || seen.recoveries > before,
            "no client has recovered"
        );
        batch
    }
}

/// During `work` a thread takes all the time of `core` that nobody else wants.
fn without_sleep<T>(core: usize, work: impl FnOnce() -> T) -> Result<T> {
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let filler = scope.spawn(|| {
            pin(core)?;
            sys::run_last()?;
            // Not `spin_loop`, at which a hypervisor takes the core away.
            while !std::hint::black_box(is_over.load(Ordering::Relaxed)) {}
            anyhow::Ok(())
        });
        let done = catch_unwind(AssertUnwindSafe(work));
        is_over.store(true, Ordering::Relaxed);
        filler
            .join()
            .map_err(|_| anyhow!("the spin thread exited"))??;
        Ok(done.unwrap_or_else(|panic| resume_unwind(panic)))
    })
}

impl Bursts<'_, '_> {
    /// Returns when all clients are connected, or when the last one has gone. What fails in a visit is the error of its end.
    fn are_there(&mut self, wanted: bool) -> Result<()> {
        if wanted && self.present.is_none() {
            self.come();
        } else if let Some((thread, stay)) = self.present.take_if(|_| !wanted) {
            drop(stay);
            let seen = thread
                .join()
                .map_err(|_| anyhow!("the client thread exited"))??;
            self.seen.add(&seen);
        }
        Ok(())
    }

    fn come(&mut self) {
        let ((coming, have_come), (stay, staying)) =
            (mpsc::sync_channel::<()>(0), mpsc::sync_channel(0));
        let (network, crowd, pace) = (self.network, self.crowd, self.pace);
        let thread = self.scope.spawn(move || {
            network.node.run(move || {
                pin(NODE_CORE)?;
                crowd.visit(
                    pace,
                    || drop(coming),
                    || staying.try_recv() == Err(TryRecvError::Disconnected),
                )
            })?
        });
        let _hung_up = have_come.recv();
        self.present = Some((thread, stay));
    }
}
