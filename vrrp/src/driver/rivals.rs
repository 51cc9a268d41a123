//! The other node announces our addresses by ARP or Neighbor Discovery while no heartbeat gets through. It may not hear our
//! adverts, since something between us drops multicast; broadcast passes, as its announcement shows.
//!
//! So adverts go out in broadcast frames from then on. They settle it as any adverts do, and keep the loser Backup, until
//! heartbeats do that again.

use types::Instant;
use vrrp_machine::Event as MachineEvent;

use super::Driver;

impl Driver {
    pub(super) fn listen_for_rivals(&mut self, now: Instant) {
        let mut is_rivalled = false;
        for member in &mut self.members {
            is_rivalled |= member.hears_rival(&mut self.buffer);
        }
        let is_in_touch = self.peer.is_some_and(|claim| claim.hears_us);
        let is_apart = self.orders.peer().is_some() && !is_in_touch;
        let shouted = self.members.iter().any(|member| member.shouts);
        let shouts = (shouted || is_rivalled) && is_apart && self.speaks();
        for member in &mut self.members {
            member.shouts = shouts;
        }
        if shouts && !shouted {
            tracing::warn!(
                group = %self.plan.group,
                "the other node is active too, and hears no heartbeat: advertisements are broadcast until it does"
            );
            self.give(MachineEvent::Rivalled, now);
        }
    }
}
