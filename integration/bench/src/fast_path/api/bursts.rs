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

use super::clients::{ClientMix, ClientStats, ReconnectRate};
use super::means;
use crate::fast_path::traffic::{FrameSource, Recirculator};
use crate::fast_path::{FEW_SESSIONS, Measurement, interleave};
use crate::forwarding::{LAB_CORE, NODE_CORE, pin};
use crate::steal::CpuTicks;
use lab::sys;
use lab::topology::SingleNodeNetwork;

/// The means over consecutive client bursts. They share their idle slices, so they count as one sample. Each pair is
/// without and with clients.
pub(super) struct Batch {
    pub(super) visits: usize,
    /// The forwarding rate, in packets per second.
    pub(super) rates: [f64; 2],
    /// The steal time of the forwarding core, as a fraction.
    pub(super) stolen: [f64; 2],
}

/// Connects and disconnects all API clients on demand.
struct Bursts<'scope, 'env> {
    scope: &'scope Scope<'scope, 'env>,
    network: &'env SingleNodeNetwork,
    clients: &'env ClientMix,
    pace: ReconnectRate,
    /// The clients' thread while they are connected, and the sender whose drop stops it.
    present: Option<(
        ScopedJoinHandle<'scope, Result<ClientStats>>,
        SyncSender<()>,
    )>,
    seen: &'env mut ClientStats,
}

impl Measurement<'_> {
    /// Measures forwarding with and without the clients. The time spent connecting and disconnecting is excluded.
    pub(super) fn measure_bursts(
        &self,
        network: &SingleNodeNetwork,
        (clients, pace, seen): (&ClientMix, ReconnectRate, &mut ClientStats),
        packets: (&mut FrameSource, &mut Recirculator),
    ) -> Result<Batch> {
        // Connecting and disconnecting take over a second, so steady bursts are made longer. A batch ends without
        // clients.
        let (stretch, seconds) = match pace {
            ReconnectRate::Steady => (4, 10),
            ReconnectRate::Storm => (1, 2),
        };
        let bench = Measurement { seconds, ..*self };
        let before = seen.recoveries;
        let visit = || {
            std::thread::scope(|scope| {
                let mut visits = Bursts {
                    scope,
                    network,
                    clients,
                    pace,
                    present: None,
                    seen: &mut *seen,
                };
                let (mut idle, mut busy, mut since) =
                    (CpuTicks::default(), CpuTicks::default(), None);
                let mut switch = |are_wanted| {
                    let sum = if visits.present.is_some() {
                        &mut busy
                    } else {
                        &mut idle
                    };
                    if let Some((before, after)) = since.zip(CpuTicks::of_core(LAB_CORE)) {
                        sum.add_between(before, after);
                    }
                    visits.set_connected(are_wanted)?;
                    since = CpuTicks::of_core(LAB_CORE);
                    Ok(())
                };
                let slices = bench.slices(packets, FEW_SESSIONS, |slice| {
                    switch(interleave::is_disturbed(slice / stretch))
                })?;
                switch(false)?;
                let mean = |rates: &[f64]| means(rates.iter().map(|it| [*it; 2]))[0];
                let slices: Vec<_> = slices.chunks_exact(stretch).map(mean).collect();
                let turns: Vec<_> = interleave::rate_pairs(&slices).collect();
                Ok(Batch {
                    visits: turns.len(),
                    rates: means(turns.iter().copied()),
                    stolen: [idle, busy].map(CpuTicks::stolen_fraction),
                })
            })
        };
        let batch: Result<_> = match pace {
            ReconnectRate::Steady => visit(),
            ReconnectRate::Storm => with_spinning_core(NODE_CORE, visit)?,
        };
        ensure!(
            batch.is_err() || seen.recoveries > before,
            "no client has recovered"
        );
        batch
    }
}

/// Runs `work` while a lowest-priority thread spins on `core`, so that the core never idles.
fn with_spinning_core<T>(core: usize, work: impl FnOnce() -> T) -> Result<T> {
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let filler = scope.spawn(|| {
            pin(core)?;
            sys::set_idle_priority()?;
            // Not `spin_loop`, which makes a hypervisor deschedule the core.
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
    /// Connects all clients if `wanted`, otherwise disconnects them, and waits until that is done. An error during a
    /// burst is returned on disconnect.
    fn set_connected(&mut self, wanted: bool) -> Result<()> {
        if wanted && self.present.is_none() {
            self.connect();
        } else if let Some((thread, stay)) = self.present.take_if(|_| !wanted) {
            drop(stay);
            let seen = thread
                .join()
                .map_err(|_| anyhow!("the client thread exited"))??;
            self.seen.add(&seen);
        }
        Ok(())
    }

    fn connect(&mut self) {
        let ((coming, have_come), (stay, staying)) =
            (mpsc::sync_channel::<()>(0), mpsc::sync_channel(0));
        let (network, clients, pace) = (self.network, self.clients, self.pace);
        let thread = self.scope.spawn(move || {
            network.node.run(move || {
                pin(NODE_CORE)?;
                clients.run_burst(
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
