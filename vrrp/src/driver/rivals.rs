//! The other node announces our addresses by ARP or Neighbor Discovery while no heartbeat gets through. It may not hear our
//! adverts, since something between us drops multicast; broadcast passes, as its announcement shows.
//!
//! So adverts go out in broadcast frames from then on. They settle it as any adverts do, and keep the loser Backup, until
//! heartbeats do that again. Announcements become rare with time, so a node that is out of touch calls once a second that way.

use std::time::Duration;

use types::Instant;
use vrrp_machine::Event as MachineEvent;

use super::Driver;

/// Between two broadcast adverts while no rival is known.
const CALL: Duration = Duration::from_secs(1);

impl Driver {
    pub(super) fn listen_for_rivals(&mut self, now: Instant) {
        let mut is_rivalled = false;
        for member in &mut self.members {
            is_rivalled |= member.hears_rival(&mut self.buffer);
        }
        let is_in_touch = self.peer.is_some_and(|claim| claim.hears_us);
        let is_apart = self.orders.peer().is_some() && !is_in_touch;
        let shouted = self.members.iter().any(|member| member.shouts);
        let is_alone = is_apart && self.speaks();
        let shouts = is_alone && (shouted || is_rivalled);
        if shouts && !shouted {
            tracing::warn!(
                group = %self.plan.group,
                "the other node is active too, and hears no heartbeat: until it does, advertisements need no multicast"
            );
        }
        if !is_alone {
            self.next_call_at = now + CALL;
        } else if !shouted && (shouts || now >= self.next_call_at) {
            self.next_call_at = now + CALL;
            self.shout(true);
            self.give(MachineEvent::OtherWay, now);
        }
        self.shout(shouts);
    }

    fn shout(&mut self, shouts: bool) {
        for member in &mut self.members {
            member.shouts = shouts;
        }
    }
}
