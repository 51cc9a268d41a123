//! The gRPC schemas in `schema/` and the code generated from them.
//!
//! The lints that generated code breaks change with the schema, hence `allow` where we otherwise expect.
//! Generated types stop at the transport (`raft`) and at the operators' API (`ops`, `cli`, `node`); state machines
//! never see them.

/// Peers of a cluster talking about agreement: `schema/raft.proto`.
#[allow(
    missing_docs,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated code; the schema is its documentation"
)]
pub mod raft {
    tonic::include_proto!("tandem.raft");
}

/// Operators asking a node: `schema/ops.proto`, `members.proto` and `management.proto`.
#[allow(
    missing_docs,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated code; the schema is its documentation"
)]
pub mod ops {
    tonic::include_proto!("tandem.ops");
}

pub mod badge;
mod connection;
pub mod socket_path;
mod stamp;

pub use connection::AdmittedConnection;
pub use stamp::{Stamp, Stamped};

/// All schemas as an encoded `FileDescriptorSet`, for reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
