//! Entry points for running members without sockets or disks, in tests and the simulator.
//!
//! [`start_simulated`] starts a member on the current tokio runtime and uses its clock. The member sends
//! through a [`Transport`], receives through its [`Server`] and writes to a [`KvStore`]. [`set_thread_seed`]
//! fixes its random numbers, an [`ApplyObserver`] observes what it applies, and an [`CertificateIssuer`] handles joins.
//! All code in between is production code.

pub use crate::group::async_runtime::set_thread_seed;
pub use crate::group::probe::{AppliedContent, ApplyObserver, LogLocation, StateView};
pub use crate::membership::join::issuer::CertificateIssuer;
pub use crate::membership::leaving::{release_removed_nodes_nat_ports, remove_leaving_members};
pub use crate::protocol::describe::{describe_append_reply, describe_entries};
pub use crate::protocol::transport::{
    ReplyStream, RpcFailure, StreamingTransport, TrafficClass, Transport,
};
pub use crate::protocol::version::PROTOCOL_VERSION;
pub use crate::server::Server;
pub use crate::startup::assembly::{SimulatedEnvironment, start_simulated};
pub use crate::store::{DiskSpace, KvStore, StoreChange, StoreKey, quarantined_configurations};

#[cfg(feature = "mutants")]
pub use crate::mutants::{Mutant, enable_mutant};

/// Whether both Raft groups of the member `cluster` are in quiet (idle) mode.
pub fn are_groups_idle(cluster: &crate::cluster::Cluster) -> bool {
    cluster.control.local.idle_mode.are_both_groups_idle()
}
