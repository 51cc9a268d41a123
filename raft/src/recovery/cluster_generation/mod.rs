//! Supervises the control group across forced quorums.
//!
//! ```text
//!   empty store ──► join a generation, or bootstrap the first one
//!        ▲                   │
//!        │                   ▼
//!        │          generation runs ◄── one write: next generation, sole voter, all data kept
//!        │                   │                      ▲
//!        │                   ├── force quorum ──────┘
//!        │                   ▼
//!        └── one write: quarantine ◄── another generation wins
//! ```
//!
//! [`ControlGroupSupervisor`] owns and replaces the Raft instance; other modules find it in the instance slot.
//! `raft_state::step_down` decides which side steps down, and `store::StoppedInstanceData` computes the new
//! store. This module has the tasks, messages and sequencing.

mod instance;
mod quarantine;
mod request;
mod supervisor;
mod task;

pub(crate) use instance::ControlStatePublisher;
pub use request::{ClusterGenerationStatus, ForceQuorumError};
pub(crate) use request::{ForceQuorumRequest, StepDownOffer};
pub(crate) use supervisor::{ControlGroupSupervisor, SupervisorInputs};
