//! The gRPC schemas in `schema/` and the code generated from them.
//!
//! The lints that generated code breaks change with the schema, hence `allow` where we otherwise expect.
//! Generated types stop at the transport (`raft`) and at the operators' API (`ops`, `cli`, `node`); state machines
//! never see them.

/// The RPCs between cluster members: `schema/raft.proto`.
#[allow(
    missing_docs,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated code; the schema is its documentation"
)]
pub mod raft {
    tonic::include_proto!("tandem.raft");
}

/// The operator API: `schema/ops.proto` and the other schemas of its package.
#[allow(
    missing_docs,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated code; the schema is its documentation"
)]
pub mod ops {
    tonic::include_proto!("tandem.ops");
}

pub mod call;
pub mod call_metadata;
mod connection;
pub mod socket_path;
mod stamp;

pub use connection::AdmittedConnection;
pub use stamp::{HasReplyHeader, ReplyHeader};

/// All schemas as an encoded `FileDescriptorSet`, for reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
