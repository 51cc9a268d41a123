//! Reports the first packet forwarded for a group in a new epoch, which ends the failover timeline.

use types::{Epoch, Gates, GroupId, Instant, PerGroup};

use crate::model::event::Event;
use crate::state::shared::Shared;

/// One worker's record of the first packet forwarded in each epoch.
#[derive(Debug, Default)]
pub(crate) struct FirstForwarded {
    /// Epochs whose first packet is to be reported, and when it was given to its device, once that has happened.
    untold: PerGroup<Option<(Epoch, Option<Instant>)>>,
    /// The last epochs of which the fast path's first packet is known.
    noticed: PerGroup<Option<Epoch>>,
}

impl FirstForwarded {
    /// This worker has queued one.
    pub(crate) fn queued(&mut self, group: GroupId, epoch: Epoch) {
        self.untold[group] = Some((epoch, None));
    }

    /// It may be one that no session processor has seen.
    pub(crate) fn notice(&mut self, gates: &Gates, shared: &Shared, now: Instant) {
        let Some(fast_path) = shared.fast_path() else {
            return;
        };
        for (group, gate) in gates.iter() {
            let epoch = gate.epoch();
            if let Some(epoch) = epoch.filter(|_| epoch != self.noticed[group])
                && let Some(ago) = fast_path.first_packet(group, epoch)
            {
                self.noticed[group] = Some(epoch);
                if shared.claim_first_packet(group, epoch) {
                    let ago = u64::try_from(ago.as_nanos()).unwrap_or(u64::MAX);
                    let at = Instant::from_nanos(now.as_nanos().saturating_sub(ago));
                    self.untold[group] = Some((epoch, Some(at)));
                }
            }
        }
    }

    /// What was queued has left: each is offered, until it is taken.
    pub(crate) fn report(&mut self, now: impl Fn() -> Instant, offer: impl Fn(Event) -> bool) {
        for group in GroupId::ALL {
            if let Some((epoch, at)) = self.untold[group] {
                let at = at.unwrap_or_else(&now);
                let is_told = offer(Event::FirstPacket { group, epoch, at });
                self.untold[group] = (!is_told).then_some((epoch, Some(at)));
            }
        }
    }
}
