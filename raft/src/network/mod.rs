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

pub(crate) use client::ClientFactory;
pub(crate) use leadership::LeadershipWatcher;
pub(crate) use raft_network::GroupNetworkFactory;
pub(crate) use requests::{
    GroupJoinReply, ProposeReply, RpcOutcome, find_node_at_unsupported_version, forward_proposal,
    has_control_group_status, query_incarnations, request_group_join, send_hello_to_all_members,
    send_step_down_request,
};
pub(crate) use witness_order::WitnessSendGate;
