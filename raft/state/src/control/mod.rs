//! The control group's durable data: configuration, roles and port blocks.

mod apply;
mod candidate;
mod cluster_generation;
mod command;
mod commit_annotation;
mod convergence;
mod divergence;
mod drill;
mod evicted;
mod failover_impact;
mod forced_quorum;
mod hashed;
mod history;
mod maintenance;
mod members;
mod older_snapshots;
mod role_change;
mod state;
pub mod step_down;

pub use candidate::{Candidate, CandidateConfigs};
pub use cluster_generation::{ClusterGeneration, GenerationRank};
pub use command::{ControlCommand, ControlOutcome};
pub use commit_annotation::{CommitAnnotation, CommitAnnotations, ConfirmationState};
pub use convergence::{RoutingConvergence, RoutingConvergences};
pub use divergence::{
    commands_to_copy_forced_quorums, commands_to_reclaim_port_blocks, commands_to_save_lost_configs,
};
pub use drill::{DrillOutcome, DrillReport, DrillReports};
pub use evicted::recover_evicted_configs;
pub use failover_impact::{FailoverImpact, FailoverImpacts, LostSessions};
pub use forced_quorum::{ForcedQuorum, ForcedQuorumReason, ForcedQuorums};
pub use hashed::Hashed;
pub use history::ConfigHistory;
pub use maintenance::{MaintenanceWindow, MaintenanceWindows};
pub use members::{
    CertificateRecord, CertificateStatus, CertificateUpdate, ClusterMembers, JoiningMember,
    MemberRecord, MemberRemoval, MembersCommand, MembersOutcome, MembershipState, RemovalCause,
    TokenRecord, TokenRedemption, TokenRefusal,
};
pub use role_change::{RoleChange, RoleChanges, TakeoverPhases};
pub use state::{ActiveRole, ConfigRecord, ControlState, PortBlocks, StateGeneration};

/// The longest prefix of `text` that fits in `max_bytes`.
fn truncated(text: &str, max_bytes: usize) -> String {
    let end = text.floor_char_boundary(max_bytes);
    text.get(..end).unwrap_or_default().to_owned()
}
