//! The fuzz target bodies. The parent crate's `tests/fuzz_bodies.rs` also runs them.

pub mod agentx;
pub mod environment;
