//! Injects a link failure for a drill. The state machine receives the same event as for a real one.

use types::{Giid, Instant, PeerState};
use vrrp_machine::{Event as MachineEvent, REHEARSAL};

use super::Driver;

/// Which link, and until when at the latest.
#[derive(Clone, Copy, Debug)]
pub(super) struct Feint {
    pub(super) interface: Giid,
    ends_at: Instant,
}

impl Driver {
    pub(super) fn begin_feint(&mut self, interface: Giid, now: Instant) {
        if self.speaks() && self.feint.is_none() {
            let ends_at = now + self.plan.interval * REHEARSAL;
            self.feint = Some(Feint { interface, ends_at });
            self.give(MachineEvent::Feint(true), now);
            self.check_devices(now);
        }
    }

    /// The other node has the role, or will not take it.
    pub(super) fn end_feint_if_over(&mut self, now: Instant) {
        let is_taken = self.peer.is_none_or(|peer| peer.state == PeerState::Active);
        if self
            .feint
            .take_if(|feint| is_taken || now >= feint.ends_at)
            .is_some()
        {
            self.give(MachineEvent::Feint(false), now);
            self.check_devices(now);
        }
    }
}
