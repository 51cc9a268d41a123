//! Outgoing RPCs of both groups. Incoming ones are handled by `server`.
//!
//! ```text
//!   openraft ──► Client (target, channel) ──► Transport ── grpc ──► wire
//! ```

mod client;
mod entries;
pub(crate) mod grpc;
mod heartbeat_stream;
mod leadership;
mod log_gap;
pub(crate) mod peer_rpc;
mod raft_network;
pub(crate) mod requests;
mod revocable;
mod snapshot;
pub(crate) mod tls_files;
mod witness_order;

pub(crate) use client::Clients;
pub(crate) use leadership::Leadership;
pub(crate) use raft_network::Network;
pub(crate) use requests::{
    JoinReply, ProposeReply, RpcOutcome, hello, join, known_lives, may_yield, propose_to,
    speaks_of_control,
};
pub(crate) use witness_order::WitnessOrder;
