//! High-availability decisions and status, as state machines without I/O.
//!
//! - [`readiness`]: the state of one node and why it is not ready.
//! - [`measured`]: the faults of services and shared links.
//! - [`verdict`]: the health of the pair.
//! - [`sync_state`]: whether the session table is complete.
//! - [`port_keeping`]: which source ports a node may keep.
//! - [`uplink`]: whether an uplink carries the users' sessions.
//! - [`quorum_policy`]: whether to force quorum without the peer.
//! - [`explain`]: the predicted effect of a failure.
//! - [`placement`]: whether to switch over to the peer.
//! - [`drill`]: whether the standby forwarded during a drill.
//! - [`timeline`]: the phases of each failover.
//!
//! `vrrp_machine::Group` elects the active node and resolves dual-active conflicts without consulting this crate.

pub mod drift;
pub mod drill;
pub mod explain;
pub mod lag;
pub mod measured;
pub mod placement;
pub mod port_keeping;
pub mod quorum_policy;
pub mod readiness;
pub mod report;
pub mod sync_state;
pub mod timeline;
pub mod uplink;
pub mod verdict;

pub use readiness::{NodeRole, NotReadyReason, ReadinessAssessment, ReadinessFacts};
pub use timeline::{ActiveRoleExit, Failover, FailoverHistory};
