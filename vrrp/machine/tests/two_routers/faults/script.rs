//! The faults that a script can inject.

use proptest::prelude::*;

use crate::two_routers::world::MEMBER_COUNT;

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// A switch restarts: both nodes lose the link or get it back, one right after the other.
    SwitchRestart {
        first: usize,
        member: u8,
        up: bool,
    },
    KillNode(usize),
    StartNode(usize),
    SetLink {
        node: usize,
        member: u8,
        up: bool,
    },
    /// Sets which of the two nodes receive nothing on this member's LAN.
    BlockLan {
        member: u8,
        rx_blocked: [bool; 2],
    },
    /// Sets which of the two nodes receive nothing on the HA link.
    BlockHaLink {
        rx_blocked: [bool; 2],
    },
    StallNode {
        node: usize,
        millis: u64,
    },
    /// Sets the packet loss of all links, in percent.
    PacketLoss(u64),
    /// Sets whether the LANs drop advertisements and probes.
    LanFilter {
        adverts: bool,
        probes: bool,
    },
    /// An operator requests a switchover.
    Switchover,
    /// The Active node simulates its own failure.
    SimulatedFailure,
    /// A node enters or leaves maintenance mode.
    Maintenance {
        node: usize,
        begins: bool,
    },
}

pub(super) fn arb_fault() -> impl Strategy<Value = Fault> {
    let node = || 0_usize..2;
    let member = || 0..MEMBER_COUNT;
    let rx_blocked = || prop_oneof![2 => Just([false; 2]), 3 => any::<[bool; 2]>()];
    prop_oneof![
        1 => node().prop_map(Fault::KillNode),
        2 => node().prop_map(Fault::StartNode),
        3 => (node(), member(), any::<bool>())
            .prop_map(|(node, member, up)| Fault::SetLink { node, member, up }),
        2 => (member(), rx_blocked()).prop_map(|(member, rx_blocked)| Fault::BlockLan { member, rx_blocked }),
        2 => rx_blocked().prop_map(|rx_blocked| Fault::BlockHaLink { rx_blocked }),
        1 => (node(), 1_u64..80).prop_map(|(node, millis)| Fault::StallNode { node, millis }),
        2 => (node(), member(), any::<bool>())
            .prop_map(|(first, member, up)| Fault::SwitchRestart { first, member, up }),
        1 => prop_oneof![Just(0), Just(10), Just(40)].prop_map(Fault::PacketLoss),
        1 => (prop::bool::weighted(0.3), prop::bool::weighted(0.3))
            .prop_map(|(adverts, probes)| Fault::LanFilter { adverts, probes }),
        1 => Just(Fault::Switchover),
        1 => Just(Fault::SimulatedFailure),
        1 => (node(), any::<bool>())
            .prop_map(|(node, begins)| Fault::Maintenance { node, begins }),
    ]
}
