//! Reports the first packet forwarded for a group in a new epoch, which ends the failover timeline.

use runtime::Clock;
use types::{Epoch, GroupEpochGates, GroupId, Instant, PerGroup};

use crate::model::event::Event;
use crate::state::shared::SharedState;
use crate::stats::counters::saturating_nanos;

/// Tracks, for one worker, the first packet forwarded in each epoch until it is reported to the node.
#[derive(Debug, Default)]
pub(crate) struct EpochFirstPacketTracker {
    /// For each redundancy group, the epoch whose first packet is still to be reported, with the transmit time once
    /// known.
    unreported: PerGroup<Option<(Epoch, Option<Instant>)>>,
    /// The latest epochs for which the fast path's first packet has been seen.
    seen_in_fast_path: PerGroup<Option<Epoch>>,
}

impl EpochFirstPacketTracker {
    pub(crate) fn on_first_packet_queued(&mut self, group: GroupId, epoch: Epoch) {
        self.unreported[group] = Some((epoch, None));
    }

    /// Checks whether the fast path has forwarded an epoch's first packet, which no session processor would see.
    pub(crate) fn poll_fast_path(
        &mut self,
        gates: &GroupEpochGates,
        shared: &SharedState,
        clock: &Clock,
    ) {
        let Some(fast_path) = shared.fast_path() else {
            return;
        };
        for (group, gate) in gates.iter() {
            let epoch = gate.epoch();
            if let Some(epoch) = epoch.filter(|_| epoch != self.seen_in_fast_path[group])
                && let Some(ago) = fast_path.time_since_first_packet_of_epoch(group, epoch)
            {
                self.seen_in_fast_path[group] = Some(epoch);
                if shared.should_report_epoch_first_packet(group, epoch) {
                    // Read the clock after the age. An earlier reading would date the packet before the takeover.
                    let now = clock.now();
                    let at =
                        Instant::from_nanos(now.as_nanos().saturating_sub(saturating_nanos(ago)));
                    self.unreported[group] = Some((epoch, Some(at)));
                }
            }
        }
    }

    /// Whether a first-packet event has not been accepted by the node's event queue yet, and must be sent again.
    pub(crate) fn has_unreported_event(&self) -> bool {
        self.unreported.0.iter().any(Option::is_some)
    }

    /// Passes an event for each unreported first packet to `offer`, and keeps those that it refuses. Call this after
    /// the frames are transmitted.
    pub(crate) fn report_first_packets(
        &mut self,
        now: impl Fn() -> Instant,
        offer: impl Fn(Event) -> bool,
    ) {
        for group in GroupId::ALL {
            if let Some((epoch, at)) = self.unreported[group] {
                let at = at.unwrap_or_else(&now);
                let is_accepted = offer(Event::FirstPacket { group, epoch, at });
                self.unreported[group] = (!is_accepted).then_some((epoch, Some(at)));
            }
        }
    }
}
