//! What the cluster agrees on: commands, the state that they make, and nothing else.
//!
//! [`ControlState::apply`] and [`ClusterState::apply`] are pure and total: the same log gives the same
//! bytes on every node. So there is no clock, no randomness, no float and no hash map in here, and a
//! refusal is an outcome like any other. What goes to a disk or a peer carries a version in front.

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
    Aftermath, Aftermaths, Candidate, Candidates, CertificateRecord, Certificates, ConfigRecord,
    ControlCommand, ControlLineage, ControlOutcome, ControlState, Convergence, Convergences,
    Dismissal, DismissalCause, DrillOutcome, DrillReport, DrillReports, History, Judgement,
    Lineage, LostSessions, Maintenance, Maintenances, MemberRecord, MemberStanding, Members,
    MembersCommand, MembersOutcome, Newcomer, PortBlocks, Remark, Remarks, Role, RoleChange,
    RoleChanges, Standing, Survival, SurvivalReason, Survivals, TakeoverPhases, TokenRecord,
    TokenRefusal, TokenUse, Trial, candidates_of, forgotten, port_claims_of, survivals_of,
    yielding,
};
pub use snapshot::{SnapshotError, Versioned};
