//! The replicated state machines and their commands.
//!
//! [`ControlState::apply`] and [`ClusterState::apply`] are pure and total: the same log gives the
//! same bytes on every node. The crate therefore uses no clock, randomness, floats or hash maps,
//! and a rejection is an ordinary outcome. All stored and transmitted data starts with a version.

pub mod checksum;
pub mod cluster;
pub mod control;
pub mod port_block;
pub mod snapshot;

pub use checksum::Checksum;
pub use cluster::{
    Batch, ClusterState, CommittedRoutes, Incarnation, NameInterner, OwnedPackedChange,
    PackedChange, PackedChanges, RouteChanges, StateCommand, StateOutcome,
};
pub use control::{
    ActiveRole, Candidate, CandidateConfigs, CertificateRecord, CertificateStatus,
    CertificateUpdate, ClusterGeneration, ClusterMembers, CommitAnnotation, CommitAnnotations,
    ConfigHistory, ConfigRecord, ConfirmationState, ControlCommand, ControlOutcome, ControlState,
    DrillOutcome, DrillReport, DrillReports, FailoverImpact, FailoverImpacts, ForcedQuorum,
    ForcedQuorumReason, ForcedQuorums, GenerationRank, JoiningMember, LostSessions,
    MaintenanceWindow, MaintenanceWindows, MemberRecord, MemberRemoval, MembersCommand,
    MembersOutcome, MembershipState, PortBlocks, RemovalCause, RoleChange, RoleChanges,
    RoutingConvergence, RoutingConvergences, StateGeneration, TakeoverPhases, TokenRecord,
    TokenRedemption, TokenRefusal, commands_to_copy_forced_quorums,
    commands_to_reclaim_port_blocks, commands_to_save_lost_configs, recover_evicted_configs,
    step_down,
};
pub use snapshot::{SnapshotError, VersionedEncoding};
