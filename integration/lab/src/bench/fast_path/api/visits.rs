//! The crowd comes for a fifth of a second and leaves again, so that the node has no client at all before and after.

use std::sync::mpsc::{self, SyncSender, TryRecvError};
use std::thread::{Scope, ScopedJoinHandle};

use anyhow::{Result, anyhow};

use super::crowd::{Crowd, Seen};
use crate::bench::fast_path::traffic::{Carousel, Offer};
use crate::bench::fast_path::{FEW, Measurement, turns};
use crate::bench::forwarding::{NODE_CORE, pin};
use crate::topology::Single;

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
    /// Packets a second in each of some visits: without any client, and with all. Coming and leaving do not count.
    pub(super) fn visits(
        &self,
        network: &Single,
        (crowd, seen): (&Crowd, &mut Seen),
        packets: (&mut Offer, &mut Carousel),
    ) -> Result<Vec<[f64; 2]>> {
        std::thread::scope(|scope| {
            let mut visits = Visits {
                scope,
                network,
                crowd,
                present: None,
                seen,
            };
            let slices = self.slices(packets, FEW, |slice| {
                visits.are_there(turns::is_disturbed(slice))
            })?;
            visits.are_there(false)?;
            Ok(turns::of(&slices).collect())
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
