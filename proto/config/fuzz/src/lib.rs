//! The fuzz target bodies. The parent crate's `tests/fuzz_bodies.rs` also runs them in CI on stable Rust.

pub mod bootstrap;
pub mod fetched;
pub mod grammar;
pub mod invitation;
pub mod set_line;
