//! The control group's durable data: configuration, roles and port blocks.

mod apply;
mod candidate;
mod command;
mod convergence;
mod divergence;
mod drill;
mod evicted;
mod failover_impact;
mod forced_quorum;
mod hashed;
mod history;
mod lineage;
mod maintenance;
mod members;
mod remark;
mod role_change;
mod state;
mod version1;
mod version2;
mod versions3to9;
pub mod yielding;

pub use candidate::{Candidate, Candidates};
pub use command::{ControlCommand, ControlOutcome};
pub use convergence::{Convergence, Convergences};
pub use divergence::{candidates_of, port_claims_of, survivals_of};
pub use drill::{DrillOutcome, DrillReport, DrillReports};
pub use evicted::forgotten;
pub use failover_impact::{FailoverImpact, FailoverImpacts, LostSessions};
pub use forced_quorum::{Survival, SurvivalReason, Survivals};
pub use hashed::Hashed;
pub use history::History;
pub use lineage::{ControlLineage, Standing};
pub use maintenance::{Maintenance, Maintenances};
pub use members::{
    CertificateRecord, CertificateStatus, Certificates, Dismissal, DismissalCause, JoiningMember,
    MemberRecord, MemberStanding, Members, MembersCommand, MembersOutcome, TokenRecord,
    TokenRefusal, TokenUse,
};
pub use remark::{Remark, Remarks, Trial};
pub use role_change::{RoleChange, RoleChanges, TakeoverPhases};
pub use state::{ConfigRecord, ControlState, Lineage, PortBlocks, Role};
