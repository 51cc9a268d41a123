//! The durable group: what must survive everything (configuration, roles, port blocks).

mod aftermath;
mod apply;
mod candidate;
mod command;
mod convergence;
mod divergence;
mod drill;
mod forgotten;
mod history;
mod lineage;
mod maintenance;
mod members;
mod remark;
mod role_change;
mod sealed;
mod shorter;
mod state;
mod survival;
mod version1;
mod version2;
pub mod yielding;

pub use aftermath::{Aftermath, Aftermaths, LostSessions};
pub use candidate::{Candidate, Candidates};
pub use command::{ControlCommand, ControlOutcome};
pub use convergence::{Convergence, Convergences};
pub use divergence::{candidates_of, port_claims_of, survivals_of};
pub use drill::{DrillOutcome, DrillReport, DrillReports};
pub use forgotten::forgotten;
pub use history::History;
pub use lineage::{ControlLineage, Standing};
pub use maintenance::{Maintenance, Maintenances};
pub use members::{
    CertificateRecord, Certificates, Dismissal, DismissalCause, Judgement, MemberRecord,
    MemberStanding, Members, MembersCommand, MembersOutcome, Newcomer, TokenRecord, TokenRefusal,
    TokenUse,
};
pub use remark::{Remark, Remarks, Trial};
pub use role_change::{RoleChange, RoleChanges, TakeoverPhases};
pub use sealed::Sealed;
pub use state::{ConfigRecord, ControlState, Lineage, PortBlocks, Role};
pub use survival::{Survival, SurvivalReason, Survivals};
