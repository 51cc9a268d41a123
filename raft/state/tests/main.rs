//! The integration tests of `raft-state`, linked as one executable.

mod cluster_version;
mod packed;
mod properties;
mod step_down;
