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
    AgreedRoutes, Batch, ClusterState, Incarnation, Names, Packed, PackedChange, RouteChanges,
    StateCommand, StateOutcome,
};
pub use control::{
    Candidate, Candidates, CertificateRecord, CertificateStatus, Certificates, ConfigRecord,
    ControlCommand, ControlLineage, ControlOutcome, ControlState, Convergence, Convergences,
    Dismissal, DismissalCause, DrillOutcome, DrillReport, DrillReports, FailoverImpact,
    FailoverImpacts, History, JoiningMember, Lineage, LostSessions, Maintenance, Maintenances,
    MemberRecord, MemberStanding, Members, MembersCommand, MembersOutcome, PortBlocks, Remark,
    Remarks, Role, RoleChange, RoleChanges, Standing, Survival, SurvivalReason, Survivals,
    TakeoverPhases, TokenRecord, TokenRefusal, TokenUse, Trial, candidates_of, forgotten,
    port_claims_of, survivals_of, yielding,
};
pub use snapshot::{SnapshotError, Versioned};
