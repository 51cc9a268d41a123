//! The bodies of the fuzz targets. `raft/tests/fuzz_bodies.rs` also runs them in CI with the stable compiler.

#[path = "../../tests/bad/mod.rs"]
mod bad;
mod input;
#[path = "../../tests/memory/mod.rs"]
mod memory;
/// The production code with which a node decodes its peer's status messages.
#[path = "../../../node/context/src/peer/status_message.rs"]
#[expect(dead_code, reason = "a node also sends them")]
mod notice;

pub mod backup;
pub mod hellos;
pub mod members;
pub mod notices;
pub mod rpc;
pub mod snapshot;
pub mod yields;
