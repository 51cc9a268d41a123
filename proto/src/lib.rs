//! The gRPC schemas in `schema/` and the code generated from them.
//!
//! Generated code uses `allow` instead of `expect`, because the lints that it violates change with the schema.
//! Generated types are used only by the transport (`raft`) and the operator API (`ops`, `cli`, `node`), never by state
//! machines.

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
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
