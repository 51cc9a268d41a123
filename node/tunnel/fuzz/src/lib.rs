//! The fuzz target bodies. The parent crate's `tests/fuzz_bodies.rs` also runs them in CI on stable Rust.

pub mod openvpn;
pub mod radius;
pub mod vici;
pub mod wg_dump;
