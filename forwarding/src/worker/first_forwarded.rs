//! Reports the first packet forwarded for a group in a new epoch, which ends the failover timeline.

use types::{Epoch, GroupGates, GroupId, Instant, PerGroup};

use crate::model::event::Event;
use crate::state::shared::Shared;
use crate::stats::counters::nanos;

/// One worker's record of the first packet forwarded in each epoch.
#[derive(Debug, Default)]
pub(crate) struct FirstForwarded {
    /// The epochs whose first packet is still to be reported, with its transmit time once known.
    unreported: PerGroup<Option<(Epoch, Option<Instant>)>>,
    /// The latest epochs for which the fast path's first packet has been seen.
    seen_in_fast_path: PerGroup<Option<Epoch>>,
}

impl FirstForwarded {
    /// Records that this worker has queued the first packet of `group` in `epoch`.
    pub(crate) fn on_queued(&mut self, group: GroupId, epoch: Epoch) {
        self.unreported[group] = Some((epoch, None));
    }

    /// Checks whether the fast path has forwarded an epoch's first packet, which no session processor would see.
    pub(crate) fn poll_fast_path(&mut self, gates: &GroupGates, shared: &Shared, now: Instant) {
        let Some(fast_path) = shared.fast_path() else {
            return;
        };
        for (group, gate) in gates.iter() {
            let epoch = gate.epoch();
            if let Some(epoch) = epoch.filter(|_| epoch != self.seen_in_fast_path[group])
                && let Some(ago) = fast_path.first_packet(group, epoch)
            {
                self.seen_in_fast_path[group] = Some(epoch);
                if shared.claim_first_packet(group, epoch) {
                    let at = Instant::from_nanos(now.as_nanos().saturating_sub(nanos(ago)));
                    self.unreported[group] = Some((epoch, Some(at)));
                }
            }
        }
    }

    /// Whether the node has refused an event, which must be offered again.
    pub(crate) fn has_unreported(&self) -> bool {
        self.unreported.0.iter().any(Option::is_some)
    }

    /// Offers an event for each unreported first packet, and keeps those that are refused. Call this after a flush.
    pub(crate) fn report(&mut self, now: impl Fn() -> Instant, offer: impl Fn(Event) -> bool) {
        for group in GroupId::ALL {
            if let Some((epoch, at)) = self.unreported[group] {
                let at = at.unwrap_or_else(&now);
                let is_accepted = offer(Event::FirstPacket { group, epoch, at });
                self.unreported[group] = (!is_accepted).then_some((epoch, Some(at)));
            }
        }
    }
}
