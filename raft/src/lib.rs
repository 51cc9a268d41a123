//! Agreement: what every node must believe.
//!
//! Two groups in one process over one transport: `control` is durable (configuration, roles, port
//! blocks), `state` lives in memory (sessions, neighbours). The consensus library stays behind
//! [`Cluster`]; sled behind `store`, tonic behind `network::grpc`, and both can be exchanged: see [`seam`].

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
pub mod seam;
mod server;
mod startup;
mod store;

pub use cluster::Cluster;
pub use consensus::health::Health;
pub use consensus::status::{GroupStatus, MemberRole, MemberStatus};
pub use error::{ProposeError, PublishRefused, StartError, StoreError, Unsupported};
pub use group::GroupName;
pub use handle::upgrade::{Build, FinalizeError, MemberBuild, UpgradeStatus};
pub use handle::{Control, StateGroup};
pub use membership::admin::{Invitation, MembersError, Membership, OpenToken};
pub use membership::join::client::{JoinError, Joined, join};
pub use membership::join::validate::check_address;
pub use membership::maintenance::RenewError;
pub use network::peer_rpc::Counsel;
pub use peers::removal::Dismissed;
pub use peers::roster::View;
pub use peers::rpc_handler::Consultation;
pub use peers::stats::Effort;
pub use plan::{
    Applicant, ClusterPlan, GroupTiming, HasPlace, Issuing, Limits, Listen, Member, MemberKind,
    Pace, StoreKind, Timing, TlsFiles,
};
pub use recovery::lineage::{LineageView, SurviveError};
pub use replication::changes::{Changes, Committed};
pub use startup::start::{check_identity, damaged_stores, start};
pub use store::{Headroom, NoRoom, StorageHealth};
