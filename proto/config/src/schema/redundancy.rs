//! `authority router redundancy-group`: what fails over together, and when.

use core::time::Duration;
use std::net::IpAddr;

use types::Name;

use super::ChangeImpact::Failover;
use super::authority::NAME;
use super::declare::{choice, flag, leaf, number};
use super::{DESCRIPTION, Kind};
use crate::candidate::Block;
use crate::problem::Problem;

section! {
    /// Device-interfaces of both nodes that fail over together.
    #[non_exhaustive]
    pub struct RedundancyGroup(block);

    /// Shared device-interfaces that move together: one node is active for all of them. A router has up to four groups,
    /// which may be active on different nodes. A single group without members contains all shared device-interfaces,
    /// and is the default.
    REDUNDANCY_GROUP = list("redundancy-group") {
        NAME => name: Name;
        DESCRIPTION;
        /// If the standby has not taken over for this long, 'show ha' is degraded and recommends 'tandem request ha
        /// drill'; off by default.
        FAILOVER_DRILL_INTERVAL = number("drill-interval", 1, 365).unit("d")
            => failover_drill_interval_days: Option<u16>;
        /// When the standby forwards frames of established sessions that a switch floods to it: never, while the active
        /// node's heartbeat is overdue (suspect), or always. This shortens an outage, but can duplicate packets.
        STANDBY_FORWARDS_FLOODED_FRAMES = choice::<StandbyFloodForwarding>("forward-flooded").default("never")
            .disturbs(Failover) => standby_flood_forwarding: StandbyFloodForwarding;
        /// Subtracted from a node's priority while it lacks FRR for a configured protocol, or, with 'prefer both', has
        /// the routes of no BGP neighbor.
        ROUTING_DOWN_PENALTY = number("routing-weight", 0, 253).default("100").disturbs(Failover);
        /// Subtracted from the standby's priority until it is verified to have all sessions, which delays preemption
        /// until then.
        UNSYNCED_SESSIONS_PENALTY = number("sessions-weight", 0, 253).default("0").disturbs(Failover);
        MEMBER => members: Vec<RedundancyGroupMember>;
        INTER_NODE_BFD;
        TRACKED_HOST => tracked_hosts: Vec<TrackedHost>;
        TRACK_INTERFACE;
        TRACK_PROCESS;
        REVERT_SETTINGS => revert: Option<RevertSettings>;
    }

    derived {
        /// The timers of BFD between the two nodes; `None` if it is disabled.
        bfd: Option<Bfd> = block.enabled_block(&INTER_NODE_BFD, &BFD_ENABLED).map(Bfd::from_block).transpose()?;
        /// Tracked local conditions, each with the priority penalty (1 to 253) that applies while it is not met.
        tracked_condition_penalties: Vec<(TrackedCondition, u8)> = read_condition_penalties(block)?;
    }
}

keywords! {
    /// When the standby forwards frames for the virtual MAC address.
    pub enum StandbyFloodForwarding {
        /// The standby drops frames for the virtual MAC address (RFC 9568 §6.4.2).
        Never = "never",
        /// The standby forwards frames for the virtual MAC address while the active node's heartbeat is overdue.
        Suspect = "suspect",
        /// The standby always forwards frames for the virtual MAC address.
        Always = "always",
    }
}

section! {
    /// A device-interface in a redundancy-group.
    #[non_exhaustive]
    pub struct RedundancyGroupMember(block);

    /// A device-interface in the group; its half on the other node must be a member as well.
    MEMBER = list("member").keys(2) {
        /// The node that has the device-interface.
        MEMBER_NODE = leaf("node", Kind::Reference("node")).disturbs(Failover) => node: Name;
        /// The device-interface on that node; vrrp must be enabled on it.
        MEMBER_DEVICE = leaf("device-id", Kind::Reference("device-interface")).disturbs(Failover)
            => device_interface: Name;
        DESCRIPTION;
    }
}

section! {
    /// A tracked neighbour on a shared interface, or a host behind one. A node's priority is reduced while it cannot reach
    /// the host.
    #[non_exhaustive]
    pub struct TrackedHost(block);

    /// A neighbour that the active node should reach, such as the provider's gateway, or a host behind one.
    TRACKED_HOST = list("track") {
        /// The neighbour, in a subnet of a shared interface of the group or a gateway of one; both nodes probe it by
        /// ARP or Neighbor Discovery. With gateway-ip any host.
        TRACKED_HOST_ADDRESS = leaf("ip-address", Kind::Address).disturbs(Failover) => address: IpAddr;
        DESCRIPTION;
        /// Subtracted from a node's priority while the neighbour is unreachable. The other node becomes active,
        /// regardless of preempt, if it then has better reachability and the higher priority.
        TRACKED_HOST_PRIORITY_PENALTY = number("weight", 1, 253).default("100").disturbs(Failover)
            => priority_penalty: u8;
        /// The neighbour behind which the host is. Both nodes ping the host through it once a second, each from its own
        /// address.
        TRACKED_HOST_GATEWAY = leaf("gateway-ip", Kind::Address).disturbs(Failover) => gateway: Option<IpAddr>;
        /// A service of the tracked address: both nodes open a connection to it once a second, each from its own
        /// address, and close it at once. It counts as reached while connections are accepted.
        TRACKED_HOST_TCP_PORT = number("tcp-port", 1, 65_535).disturbs(Failover) => tcp_port: Option<u16>;
        /// A page that is asked for on that connection, by GET and without TLS. The service counts as reached while the
        /// status is 200 to 399.
        TRACKED_HOST_HTTP_PATH = leaf("http-path", Kind::Path).disturbs(Failover) => http_path: Option<String>;
        /// It is the one other router that has the virtual addresses on that interface, and has no weight: when its BFD
        /// falls silent, this one takes over without waiting for advertisements.
        TRACKED_HOST_IS_VRRP_PEER = flag("other-router").default("false").disturbs(Failover) => is_vrrp_peer: bool;
        BFD;
    }

    derived {
        /// The timers of BFD with the host; `None` if BFD is not used.
        bfd: Option<Bfd> = block.enabled_block(&BFD, &BFD_ENABLED).map(Bfd::from_block).transpose()?;
    }
}

branches! {
    /// Both nodes speak BFD with each other on the group's interfaces, between their utility addresses, and their
    /// heartbeats use the same timers: a dead node is replaced after the detection time, however slow advertisements
    /// are, and also without HA links.
    INTER_NODE_BFD = container("bfd") {
        BFD_SETTINGS;
    }

    /// Bidirectional Forwarding Detection (RFC 5880), with a host behind a gateway-ip over several hops (RFC 5883):
    /// detects failures sooner, and in both directions.
    BFD = container("bfd") {
        BFD_SETTINGS;
    }
}

section! {
    /// The timers of a BFD session (RFC 5880) with a neighbour.
    #[derive(Copy)]
    #[non_exhaustive]
    pub struct Bfd(block);

    /// The settings of BFD with a tracked neighbour or the other node.
    BFD_SETTINGS = group() {
        /// Whether both nodes speak BFD. A tracked neighbour has to know both.
        BFD_ENABLED = flag("enabled").default("true").disturbs(Failover);
        /// Desired interval between BFD packets sent to the neighbour.
        DESIRED_TX_INTERVAL = number("desired-tx-interval", 10, 5_000).default("100").unit("ms").disturbs(Failover)
            => desired_tx_interval: Duration;
        /// Minimum interval between BFD packets received from the neighbour.
        REQUIRED_MIN_RX_INTERVAL = number("required-min-rx-interval", 10, 5_000).default("100").unit("ms")
            .disturbs(Failover) => required_min_rx_interval: Duration;
        /// Consecutive packets that the neighbour may miss; the neighbour sets the multiplier for the other direction.
        BFD_MULTIPLIER = number("multiplier", 2, 20).default("3").disturbs(Failover) => multiplier: u8;
    }
}

section! {
    /// Whether and when the active role returns to the node with the higher priority after a takeover.
    #[derive(Copy)]
    #[non_exhaustive]
    pub struct RevertSettings(block);

    /// Whether and when the node with the higher priority gets the role back after a takeover.
    REVERT_SETTINGS = container("revert") {
        /// When the node with the higher priority becomes active again: not automatically (never, manual), as soon as
        /// it can, even without all sessions (immediate), after being ready for the hold time (when-ready), or the same
        /// within a daily window (at-window).
        REVERT_POLICY = choice::<RevertPolicy>("policy").default("never").disturbs(Failover) => policy: RevertPolicy;
        /// How long it must have been ready: sessions, configuration, interfaces, tracked neighbours.
        REVERT_DELAY = number("hold-time", 0, 86_400).default("60").unit("s").disturbs(Failover)
            => revert_delay: Duration;
        /// The first hour of the day, in UTC, for at-window.
        REVERT_WINDOW_START_HOUR = number("window-start", 0, 23).default("2").disturbs(Failover)
            => window_start_utc_hour: u8;
        /// How many hours the window is open, for at-window.
        REVERT_WINDOW_HOURS = number("window-hours", 1, 24).default("2").unit("h").disturbs(Failover)
            => window_hours: u8;
    }
}

keywords! {
    /// When the active role reverts to the node with the higher priority.
    pub enum RevertPolicy {
        /// The active role never reverts automatically.
        Never = "never",
        /// The active role reverts only on an operator's request.
        Manual = "manual",
        /// The active role reverts as soon as the higher-priority node can become active.
        Immediate = "immediate",
        /// The active role reverts when the higher-priority node has been ready for the hold time.
        WhenReady = "when-ready",
        /// Like `WhenReady`, but only within a daily time window.
        AtWindow = "at-window",
    }
}

branches! {
    /// An unshared interface, such as an uplink; the node's priority is reduced while its link is down.
    TRACK_INTERFACE = list("track-interface").keys(2) {
        /// The node that has the device-interface.
        TRACKED_NODE = leaf("node", Kind::Reference("node")).disturbs(Failover);
        /// The device-interface on that node, which is not shared.
        TRACKED_DEVICE = leaf("device-id", Kind::Reference("device-interface")).disturbs(Failover);
        DESCRIPTION;
        /// Subtracted from the node's priority while the tracked object is down.
        PRIORITY_PENALTY = number("weight", 1, 253).default("100").disturbs(Failover);
    }

    /// A process required on the active node; a node's priority is reduced while it is absent or stopped.
    TRACK_PROCESS = list("track-process") {
        /// As 'ps -e' prints it; the first 15 characters count.
        PROCESS_NAME = leaf("name", Kind::DottedName).disturbs(Failover);
        DESCRIPTION;
        PRIORITY_PENALTY;
    }
}

/// A tracked local condition; the node's priority is reduced while it is not met.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum TrackedCondition {
    /// The node's routing stack can run and has the expected routes. Ignored if no routing protocol is configured.
    Routing,
    /// The node has all replicated sessions.
    Sessions,
    /// The link of this interface is up. Applies only to the interface's node.
    Interface(RedundancyGroupMember),
    /// A process of this name runs.
    Process(Name),
}

fn read_condition_penalties(group: &Block) -> Result<Vec<(TrackedCondition, u8)>, Problem> {
    let mut all = vec![
        (TrackedCondition::Routing, group.get(&ROUTING_DOWN_PENALTY)?),
        (
            TrackedCondition::Sessions,
            group.get(&UNSYNCED_SESSIONS_PENALTY)?,
        ),
    ];
    all.retain(|(_, weight)| *weight > 0);
    for block in group.blocks(&TRACK_INTERFACE) {
        let interface = RedundancyGroupMember {
            node: block.get(&TRACKED_NODE)?,
            device_interface: block.get(&TRACKED_DEVICE)?,
        };
        all.push((
            TrackedCondition::Interface(interface),
            block.get(&PRIORITY_PENALTY)?,
        ));
    }
    for block in group.blocks(&TRACK_PROCESS) {
        let process = TrackedCondition::Process(block.get(&PROCESS_NAME)?);
        all.push((process, block.get(&PRIORITY_PENALTY)?));
    }
    Ok(all)
}
