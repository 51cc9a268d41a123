//! Raft consensus for the cluster.
//!
//! Two groups share one process and one transport. The *control* group is durable (configuration,
//! roles, port blocks). The *state* group is in memory (sessions, neighbours). [`Cluster`] hides
//! openraft, and [`test_support`] lets tests replace the store and the transport.
//!
//! An *incarnation* is one run of a member's process. A *cluster generation* is the control group
//! since its bootstrap or its last forced quorum.
//!
//! A module imports only from modules listed above it:
//!
//! ```text
//!   group         openraft types of both groups
//!   plan, error   startup parameters, errors
//!   store         log, state machine, disk
//!   protocol      message encoding and validation
//!   peers         local knowledge of each member
//!   network       outgoing RPCs
//!   consensus     running instances, proposals, voters, quiet groups
//!   replication   session changes, in and out
//!   recovery      bootstrap, forced quorum, generations
//!   handle        the node's handles to both groups
//!   membership    join, removal, certificates
//!   server        incoming RPCs
//!   cluster       all handles together
//!   startup       threads and wiring
//!   test_support  entry points for tests
//! ```

mod cluster;
mod consensus;
mod error;
mod group;
mod handle;
mod membership;
#[cfg(feature = "mutants")]
mod mutants;
mod network;
mod peers;
mod plan;
mod protocol;
mod recovery;
mod replication;
mod server;
mod startup;
mod store;
pub mod test_support;

pub use cluster::Cluster;
pub use consensus::health::Health;
pub use consensus::status::{GroupStatus, MemberRole, MemberStatus};
pub use error::{ChangeQueueFull, ProposeError, StartError, StoreError, UnsupportedFormat};
pub use group::GroupName;
pub use handle::upgrade::{FinalizeError, MemberBuild, SoftwareBuild, UpgradeStatus};
pub use handle::{ControlGroupHandle, StateGroupHandle};
pub use membership::admin::{
    IssuedJoinToken, MembersError, MembershipAdminHandle, UnusedJoinToken,
};
pub use membership::join::client::{JoinError, JoinResult, join};
pub use membership::join::validate::check_address;
pub use membership::maintenance::RenewError;
pub use network::peer_rpc::PeerRpc;
pub use peers::quiet::MAX_PEER_FAILURE_DETECTION_TIME;
pub use peers::removal::RemovalNotice;
pub use peers::roster::MemberListSnapshot;
pub use peers::rpc_handler::PeerRequest;
pub use peers::stats::RaftStats;
pub use plan::{
    ClusterStartupConfig, GroupTiming, IssuerConfig, JoinApplicant, JoinRequestCheck,
    ListenSockets, Member, MemberKind, RaftTiming, ReplicationLimits, StoreKind, TimerSettings,
    TlsFiles,
};
pub use recovery::cluster_generation::{ClusterGenerationStatus, ForceQuorumError};
pub use replication::changes::{AppliedBatch, ChangeStream, CommittedUpdate};
pub use startup::start::{check_tls_identity, quarantined_damaged_store_paths, start_raft_groups};
pub use store::{BlockedWrite, DiskSpace, StorageHealth};
