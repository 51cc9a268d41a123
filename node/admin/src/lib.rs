//! The files of a member and the machine that it runs on: `cluster init` and `join`, backup and restore, closed ports,
//! and `doctor`. Most of it works while no node runs.

#![expect(missing_docs, reason = "only the node uses these items")]

pub mod boot_sysctls;
pub mod bootstrap;
pub mod client_command;
pub mod doctor;
pub mod running_copy;
