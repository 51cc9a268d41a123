//! Injects a link failure for a drill. The state machine receives the same event as for a real one.

use types::{Giid, Instant, PeerState};
use vrrp_machine::{Event as MachineEvent, MAX_SIMULATED_FAILURE_ADVERT_INTERVALS};

use super::Driver;

#[derive(Clone, Copy, Debug)]
pub(super) struct InjectedFault {
    pub(super) interface: Giid,
    ends_at: Instant,
}

impl Driver {
    pub(super) fn inject_fault(&mut self, interface: Giid, now: Instant) {
        if self.is_advertising() && self.injected_fault.is_none() {
            let ends_at =
                now + self.plan.settings.advert_interval * MAX_SIMULATED_FAILURE_ADVERT_INTERVALS;
            self.injected_fault = Some(InjectedFault { interface, ends_at });
            self.dispatch(MachineEvent::InjectedFault(true), now);
            self.dispatch_link_state_changes(now);
        }
    }

    /// Ends the injected link fault once the peer has taken the active role or is gone, or the deadline has passed.
    pub(super) fn clear_expired_fault(&mut self, now: Instant) {
        let is_taken = self.peer.is_none_or(|peer| peer.state == PeerState::Active);
        let has_ended = |fault: &mut InjectedFault| is_taken || now >= fault.ends_at;
        if self.injected_fault.take_if(has_ended).is_some() {
            self.dispatch(MachineEvent::InjectedFault(false), now);
            self.dispatch_link_state_changes(now);
        }
    }
}
