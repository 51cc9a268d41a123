//! VRRP state machines without sockets, threads or clocks.
//!
//! [`VirtualRouter`] implements RFC 9568 §6.4 for one VRID and address family. [`Group`] makes a gateway's virtual
//! routers fail over together, and adds HA link heartbeats and epochs for dual-active resolution. Time comes in as
//! [`types::Instant`]; effects go out as enums.
//!
//! ```text
//!   neighbours' replies ──► Tracker ─ penalty ──┐
//!   adverts, probes, heartbeats, links, ticks ► Group ──► gate, adverts, announcements, probes, heartbeats
//!                                                │ owns
//!                                  VirtualRouter × members (LAN v4, LAN v6, WAN v4, WAN v6 …)
//! ```

pub mod admission;
pub mod advert;
pub mod election;
pub mod fast_detection;
pub mod frame_tests;
pub mod group;
pub mod link_check;
pub mod replay;
pub mod router;
pub mod timers;
pub mod tracking;

pub use advert::{Advert, Family, Priority, ReservedPriorityError};
pub use group::{
    Action, CONFIG_CHANGE_GRACE_PERIOD, DetectionSource, DualActive, Event, Group, GroupPlan,
    GroupReport, GroupState, HeartbeatState, InvalidGroup, KeptOrAddedMember,
    MAX_SIMULATED_FAILURE_ADVERT_INTERVALS, MemberId, MemberPlan, Standing, StateName,
    TAKEOVER_BLOCK_AFTER_CONFLICT_PROBE, Transition, TransitionCause,
};
pub use router::{RouterAction, RouterEvent, RouterPlan, RouterState, VirtualRouter};
pub use timers::{AdvertInterval, InvalidInterval};
pub use tracking::{NeighborPenaltyInput, NeighborReachability, NeighborTracker, PriorityPenalty};
