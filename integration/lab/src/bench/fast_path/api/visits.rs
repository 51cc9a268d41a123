//! The crowd comes for a fifth of a second and leaves again, so that the node has no client at all before and after.
//!
//! The host of a virtual machine takes more of one core's time while the other one is busy, whatever that does. So what it takes
//! of the forwarding core is counted too, with the crowd and without.

use std::sync::mpsc::{self, SyncSender, TryRecvError};
use std::thread::{Scope, ScopedJoinHandle};

use anyhow::{Result, anyhow};

use super::crowd::{Crowd, Seen};
use super::means;
use crate::bench::fast_path::traffic::{Carousel, Offer};
use crate::bench::fast_path::{FEW, Measurement, turns};
use crate::bench::forwarding::{LAB_CORE, NODE_CORE, pin};
use crate::bench::steal::Ticks;
use crate::topology::Single;

/// Some visits in a row, which share the calm between them and so are one turn. Each pair is without any client, and with all.
pub(super) struct Batch {
    pub(super) visits: usize,
    /// Packets a second.
    pub(super) rates: [f64; 2],
    /// The share of the forwarding core's time that the host has taken.
    pub(super) stolen: [f64; 2],
}

impl Batch {
    /// Packets in each second that the core has had.
    pub(super) fn net_rates(&self) -> [f64; 2] {
        let ([calm, busy], [of_calm, of_busy]) = (self.rates, self.stolen);
        [calm / (1.0 - of_calm), busy / (1.0 - of_busy)]
    }
}

/// Lets the crowd in and out.
struct Visits<'scope, 'env> {
    scope: &'scope Scope<'scope, 'env>,
    network: &'env Single,
    crowd: &'env Crowd,
    /// The crowd's thread, which stays as long as the sender.
    present: Option<(ScopedJoinHandle<'scope, Result<Seen>>, SyncSender<()>)>,
    seen: &'env mut Seen,
}

impl Measurement<'_> {
    /// Coming and leaving do not count.
    pub(super) fn visits(
        &self,
        network: &Single,
        (crowd, seen): (&Crowd, &mut Seen),
        packets: (&mut Offer, &mut Carousel),
    ) -> Result<Batch> {
        std::thread::scope(|scope| {
            let mut visits = Visits {
                scope,
                network,
                crowd,
                present: None,
                seen,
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
            let slices = self.slices(packets, FEW, |slice| switch(turns::is_disturbed(slice)))?;
            switch(false)?;
            let turns: Vec<_> = turns::of(&slices).collect();
            Ok(Batch {
                visits: turns.len(),
                rates: means(turns.iter().copied()),
                stolen: [calm, busy].map(Ticks::share_stolen),
            })
        })
    }
}

impl Visits<'_, '_> {
    /// Returns when all clients are connected, or when the last one has gone. What fails in a visit is the error of its end.
    fn are_there(&mut self, wanted: bool) -> Result<()> {
        if wanted && self.present.is_none() {
            self.come();
        } else if let Some((thread, stay)) = self.present.take_if(|_| !wanted) {
            drop(stay);
            let seen = thread
                .join()
                .map_err(|_| anyhow!("the clients have ended"))??;
            self.seen.add(&seen);
        }
        Ok(())
    }

    fn come(&mut self) {
        let ((coming, have_come), (stay, staying)) =
            (mpsc::sync_channel::<()>(0), mpsc::sync_channel(0));
        let (network, crowd) = (self.network, self.crowd);
        let thread = self.scope.spawn(move || {
            network.node.run(move || {
                pin(NODE_CORE)?;
                crowd.visit(
                    || drop(coming),
                    || staying.try_recv() == Err(TryRecvError::Disconnected),
                )
            })?
        });
        let _hung_up = have_come.recv();
        self.present = Some((thread, stay));
    }
}
