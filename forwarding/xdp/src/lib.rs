//! The fast path: XDP and TC programs that forward the flows which workers have offloaded.
//!
//! ```text
//!   driver ─► XDP program ────► socket filter ──claim──► TC program
//!              │       │              │                      │
//!              ▼       ▼              ▼                      ▼
//!          redirect  Receiver    packet socket            redirect
//! ```
//!
//! Both levels read the same maps: [`FlowMapWriter`], [`NextHopTable`] and [`SharedControlBlock`]. [`Program`] loads and
//! attaches them. Forwarding stops when this process exits for any reason.
//!
//! The programs make no policy or routing decisions. They pass unmatched frames on unchanged, so
//! the router works without them, only slower.

mod capture;
mod control;
mod device;
mod error;
mod features;
mod flow;
mod flow_table;
mod flows;
mod interfaces;
mod ip_socket;
mod layout;
mod next_hops;
mod program;
mod qdiscs;
mod receiver;
mod reports;
mod segmenter;
mod shaper_cache;
mod syscall;
mod tag_check;
mod tc;
mod tunnel_join;

pub use capture::{Capture, CapturedFrame};
pub use control::{SharedControlBlock, monotonic_ns};
pub use device::{AttachMode, InterfaceSlot};
pub use error::LoadError;
pub use features::{XdpFeatures, has_netlink_family, xdp_features};
pub use flow::{Flow, FlowRedundancyGroups, FlowUsage};
pub use flows::{FlowMapWriter, FlowWriteError};
pub use interfaces::{InterfaceTable, InterfaceTraffic};
pub use ip_socket::IpPacketSocket;
pub use next_hops::{NextHop, NextHopSlot, NextHopTable};
pub use program::Program;
pub use qdiscs::{
    FilterParent, Qdisc, QdiscCounters, has_shaper, list_filter_priorities, list_qdiscs,
};
pub use receiver::Receiver;
pub use reports::{ReportRing, SegmentReport, SynAckPath};
pub use shaper_cache::ShaperCache;
pub use tc::remove_stale_filter;
pub use tunnel_join::join_vpn_device;
