//! The faults that a script can inject.

use proptest::prelude::*;

use crate::two_routers::world::MEMBERS;

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// A switch restarts: both nodes lose the link or get it back, one right after the other.
    Switch {
        first: usize,
        member: u8,
        up: bool,
    },
    Kill(usize),
    Start(usize),
    Link {
        node: usize,
        member: u8,
        up: bool,
    },
    /// Who gets nothing on this LAN.
    Lan {
        member: u8,
        deaf: [bool; 2],
    },
    /// Who gets nothing on the HA link.
    Ha {
        deaf: [bool; 2],
    },
    Sleep {
        node: usize,
        millis: u64,
    },
    /// What all wires lose, in percent.
    Loss(u64),
    /// What the LANs drop.
    Filter {
        adverts: bool,
        probes: bool,
    },
    /// An operator moves the role.
    Switchover,
    /// Whoever has the role plays dead.
    Rehearsal,
    /// Somebody works on a node, or no longer.
    Maintenance {
        node: usize,
        begins: bool,
    },
}

pub(super) fn fault() -> impl Strategy<Value = Fault> {
    let node = || 0_usize..2;
    let member = || 0..MEMBERS;
    let deaf = || prop_oneof![2 => Just([false; 2]), 3 => any::<[bool; 2]>()];
    prop_oneof![
        1 => node().prop_map(Fault::Kill),
        2 => node().prop_map(Fault::Start),
        3 => (node(), member(), any::<bool>())
            .prop_map(|(node, member, up)| Fault::Link { node, member, up }),
        2 => (member(), deaf()).prop_map(|(member, deaf)| Fault::Lan { member, deaf }),
        2 => deaf().prop_map(|deaf| Fault::Ha { deaf }),
        1 => (node(), 1_u64..80).prop_map(|(node, millis)| Fault::Sleep { node, millis }),
        2 => (node(), member(), any::<bool>())
            .prop_map(|(first, member, up)| Fault::Switch { first, member, up }),
        1 => prop_oneof![Just(0), Just(10), Just(40)].prop_map(Fault::Loss),
        1 => (prop::bool::weighted(0.3), prop::bool::weighted(0.3))
            .prop_map(|(adverts, probes)| Fault::Filter { adverts, probes }),
        1 => Just(Fault::Switchover),
        1 => Just(Fault::Rehearsal),
        1 => (node(), any::<bool>())
            .prop_map(|(node, begins)| Fault::Maintenance { node, begins }),
    ]
}
