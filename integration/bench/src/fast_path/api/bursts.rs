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

use super::clients::{ClientStats, ReconnectRate, WebSocketClientLoad};
use super::elementwise_mean;
use crate::fast_path::traffic::{FrameSource, Recirculator};
use crate::fast_path::{BenchContext, SESSIONS_IN_NO_ROUTER_BASELINE, interleave};
use crate::forwarding::{GENERATOR_CORE, NODE_CORE, pin_to_core};
use crate::steal::CpuTicks;
use lab::sys;
use lab::topology::SingleNodeNetwork;

/// Mean measurements over consecutive bursts of API clients, each as a pair: without and with clients. Adjacent bursts
/// use the same time slices without clients as their baseline, so together they count as one sample.
pub(super) struct ApiLoadComparison {
    pub(super) burst_count: usize,
    /// The forwarding rate, in packets per second.
    pub(super) pps_without_and_with_clients: [f64; 2],
    /// The steal time of the forwarding core, as a fraction.
    pub(super) cpu_steal_without_and_with_clients: [f64; 2],
}

/// Connects and disconnects all API clients on demand.
struct ClientBurstController<'scope, 'env> {
    scope: &'scope Scope<'scope, 'env>,
    network: &'env SingleNodeNetwork,
    clients: &'env WebSocketClientLoad,
    reconnect_rate: ReconnectRate,
    /// The API clients' thread while they are connected, and the sender whose drop stops it.
    client_thread: Option<(
        ScopedJoinHandle<'scope, Result<ClientStats>>,
        SyncSender<()>,
    )>,
    stats: &'env mut ClientStats,
}

impl BenchContext<'_> {
    /// Measures forwarding with and without the clients. The time spent connecting and disconnecting is excluded.
    pub(super) fn measure_with_and_without_clients(
        &self,
        network: &SingleNodeNetwork,
        (clients, reconnect_rate, seen): (&WebSocketClientLoad, ReconnectRate, &mut ClientStats),
        packets: (&mut FrameSource, &mut Recirculator),
    ) -> Result<ApiLoadComparison> {
        // Connecting and disconnecting take over a second, so steady bursts are made longer. A batch ends without
        // clients.
        let (stretch, seconds) = match reconnect_rate {
            ReconnectRate::Steady => (4, 10),
            ReconnectRate::Storm => (1, 2),
        };
        let bench = BenchContext { seconds, ..*self };
        let before = seen.resumed_websocket_sessions;
        let visit = || {
            std::thread::scope(|scope| {
                let mut visits = ClientBurstController {
                    scope,
                    network,
                    clients,
                    reconnect_rate,
                    client_thread: None,
                    stats: &mut *seen,
                };
                let (mut idle, mut busy, mut since) =
                    (CpuTicks::default(), CpuTicks::default(), None);
                let mut switch = |are_wanted| {
                    let sum = if visits.client_thread.is_some() {
                        &mut busy
                    } else {
                        &mut idle
                    };
                    if let Some((before, after)) = since.zip(CpuTicks::read_core(GENERATOR_CORE)) {
                        sum.add_elapsed_ticks(before, after);
                    }
                    visits.set_connected(are_wanted)?;
                    since = CpuTicks::read_core(GENERATOR_CORE);
                    Ok(())
                };
                let slices = bench.measure_pps_per_time_slice(
                    packets,
                    SESSIONS_IN_NO_ROUTER_BASELINE,
                    |slice| switch(interleave::is_time_slice_under_load(slice / stretch)),
                )?;
                switch(false)?;
                let mean = |rates: &[f64]| elementwise_mean(rates.iter().map(|it| [*it; 2]))[0];
                let slices: Vec<_> = slices.chunks_exact(stretch).map(mean).collect();
                let turns: Vec<_> = interleave::unloaded_and_loaded_rates(&slices).collect();
                Ok(ApiLoadComparison {
                    burst_count: turns.len(),
                    pps_without_and_with_clients: elementwise_mean(turns.iter().copied()),
                    cpu_steal_without_and_with_clients: [idle, busy].map(CpuTicks::stolen_fraction),
                })
            })
        };
        let batch: Result<_> = match reconnect_rate {
            ReconnectRate::Steady => visit(),
            ReconnectRate::Storm => with_core_kept_busy(NODE_CORE, visit)?,
        };
        ensure!(
            batch.is_err() || seen.resumed_websocket_sessions > before,
            "no client has recovered"
        );
        batch
    }
}

/// Runs `work` while a lowest-priority thread spins on `core`, so that the core never idles.
fn with_core_kept_busy<T>(core: usize, work: impl FnOnce() -> T) -> Result<T> {
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let filler = scope.spawn(|| {
            pin_to_core(core)?;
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

impl ClientBurstController<'_, '_> {
    /// Connects all clients if `wanted`, otherwise disconnects them, and waits until that is done. An error during a
    /// burst is returned on disconnect.
    fn set_connected(&mut self, wanted: bool) -> Result<()> {
        if wanted && self.client_thread.is_none() {
            self.connect();
        } else if let Some((thread, stay)) = self.client_thread.take_if(|_| !wanted) {
            drop(stay);
            let seen = thread
                .join()
                .map_err(|_| anyhow!("the client thread exited"))??;
            self.stats.merge(&seen);
        }
        Ok(())
    }

    fn connect(&mut self) {
        let ((coming, have_come), (stay, staying)) =
            (mpsc::sync_channel::<()>(0), mpsc::sync_channel(0));
        let (network, clients, pace) = (self.network, self.clients, self.reconnect_rate);
        let thread = self.scope.spawn(move || {
            network.node.run(move || {
                pin_to_core(NODE_CORE)?;
                clients.run_clients_until(
                    pace,
                    || drop(coming),
                    || staying.try_recv() == Err(TryRecvError::Disconnected),
                )
            })?
        });
        let _hung_up = have_come.recv();
        self.client_thread = Some((thread, stay));
    }
}
