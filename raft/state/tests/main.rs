//! The integration tests of `raft-state`, linked as one executable.

mod packed;
mod properties;
mod yielding;
