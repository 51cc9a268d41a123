//! Entry points for running members without sockets or disks, in tests and the simulator.
//!
//! [`start_in`] starts a member on the current tokio runtime and uses its clock. The member sends
//! through a [`Transport`], receives through its [`Server`] and writes to a [`KvStore`]. [`seed`]
//! fixes its random numbers, a [`Probe`] observes what it applies, and an [`Issuer`] handles joins.
//! All code in between is production code.

pub use crate::group::async_runtime::seed;
pub use crate::group::probe::{AppliedContent, LogLocation, Probe, StateView};
pub use crate::membership::join::issuer::Issuer;
pub use crate::membership::leaving::{release_removed_port_blocks, remove_leaving};
pub use crate::protocol::describe::{describe_entries, describe_progress};
pub use crate::protocol::transport::{Replies, RpcFailure, Streaming, TrafficClass, Transport};
pub use crate::protocol::version::PROTOCOL;
pub use crate::server::Server;
pub use crate::startup::assembly::{Environment, start_in};
pub use crate::store::{Change, Headroom, Key, KvStore, quarantined_configurations};

#[cfg(feature = "mutants")]
pub use crate::mutants::{Mutant, choose};

/// Whether both groups are quiet on the member with these handles.
pub fn is_quiet(cluster: &crate::Cluster) -> bool {
    cluster.control.local.quiet.is_idle()
}
