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
    Batch, ClusterState, CommittedRoutes, Incarnation, NameInterner, PackedChange, PackedChanges,
    RouteChanges, StateCommand, StateOutcome,
};
pub use control::{
    Candidate, Candidates, CertificateRecord, CertificateStatus, CertificateUpdate,
    ClusterGeneration, CommitAnnotation, CommitAnnotations, ConfigRecord, ConfirmationState,
    ControlCommand, ControlOutcome, ControlState, Convergence, Convergences, DrillOutcome,
    DrillReport, DrillReports, FailoverImpact, FailoverImpacts, ForcedQuorum, ForcedQuorumReason,
    ForcedQuorums, GenerationRank, History, JoiningMember, LostSessions, Maintenance,
    MaintenanceWindows, MemberRecord, MemberRemoval, Members, MembersCommand, MembersOutcome,
    MembershipState, PortBlocks, RemovalCause, Role, RoleChange, RoleChanges, StateGeneration,
    TakeoverPhases, TokenRecord, TokenRefusal, TokenUse, candidate_commands, evicted_configs,
    forced_quorum_commands, port_claims_of, step_down,
};
pub use snapshot::{SnapshotError, Versioned};
