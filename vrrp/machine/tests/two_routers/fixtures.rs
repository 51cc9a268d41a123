//! Test timers and a third-party router.

use std::time::Duration;

use vrrp_machine::{Advert, AdvertInterval, Event, MemberId, Priority, TransitionCause};

use crate::two_routers::world::Simulation;

pub(crate) const ADVERT_INTERVAL: Duration = Duration::from_millis(10);
/// The `Active_Down_Interval` at priority 110: three intervals plus the skew time.
pub(crate) const DOWN_INTERVAL: Duration = Duration::from_micros(35_704);
pub(crate) const SKEW_TIME: Duration = Duration::from_micros(5_704);

pub(crate) fn third_party_advert(member: MemberId, priority: u8) -> Event {
    Event::Heard {
        member,
        advert: Advert {
            priority: Priority::from_advert(priority),
            interval: AdvertInterval::from_centiseconds(1).unwrap(),
            source: "192.0.2.77".parse().unwrap(),
        },
    }
}

pub(crate) fn last_transition_cause(world: &Simulation, node: usize) -> TransitionCause {
    world.transitions(node).last().unwrap().cause
}
