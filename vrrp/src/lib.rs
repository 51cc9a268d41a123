//! Runs `vrrp-machine` on real sockets.
//!
//! A dedicated thread named `heartbeat` owns all sockets of a redundancy group. It turns frames, datagrams,
//! link changes and deadlines into state machine events, and performs the resulting actions. No other part of
//! the node can block it, and it reports its own scheduling delay.
//!
//! ```text
//!  LAN, WAN ── AF_PACKET (VRRP only) ──┐                        ┌──► EpochGate
//!  HA links ── UDP heartbeats ─────────┤   heartbeat thread     ├──► adverts, heartbeats
//!  kernel ──── netlink: link changes ──┼──► vrrp_machine::Group ┼──► gratuitous ARP, unsolicited NA
//!  neighbours ─ ARP, ND, BFD ──────────┤                        ├──► probes and BFD to tracked neighbours
//!  Handle ──── eventfd ────────────────┘                        └──► Event, GroupStatus
//! ```

pub mod announce;
pub mod event;
pub mod frame;
pub mod handle;
pub mod link;
pub mod plan;
pub mod status;

mod bfd;
mod bound_member;
mod carrier;
mod driver;
mod filter;
mod ha_links;
mod line_probe;
mod link_checks;
mod liveness;
mod member;
mod monitor;
mod neighbors;
mod peer_socket;
mod signer;
mod socket;
mod unicast;

pub use ::bfd::Status as BfdStatus;
pub use event::{Event, Transition};
pub use handle::{VrrpGroupHandle, start};
pub use link_checks::{LinkCheckPlan, LinkCheckStatus, NetworkPlan};
pub use liveness::LivenessPathState;
pub use plan::{
    BfdPlan, FloodedFrameForwarding, GroupPlan, GroupSettings, HaLinkPlan, MemberPlan,
    PEER_ALIVE_TIMEOUT, StartError, TrackedNeighborPlan, VirtualAddresses, virtual_link_local,
};
pub use socket::Device;
pub use status::{
    GroupStatus, Handover, LinkStatus, MemberStateChange, MemberStatus, NeighborStatus, PeerStatus,
    ThreadScheduling, Vrrpv2Router,
};
pub use vrrp_machine::admission::IgnoredRouter;
pub use vrrp_machine::frame_tests::FrameKind;
pub use vrrp_machine::link_check::{Connectivity, NetworkKind};
pub use vrrp_machine::{
    CONFIG_CHANGE_GRACE_PERIOD, DualActive, Family, GroupState,
    MAX_SIMULATED_FAILURE_ADVERT_INTERVALS, MemberId, NeighborPenaltyInput, NeighborReachability,
    NeighborTracker, Priority, PriorityPenalty, Standing, StateName,
    TAKEOVER_BLOCK_AFTER_CONFLICT_PROBE, TransitionCause,
};
