//! The data plane without a thread or a socket: frames in, frames out, byte for byte.

#![expect(
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    clippy::wildcard_enum_match_arm,
    reason = "a test that panics has failed, which is what it is for"
)]

mod active_active;
mod asymmetric;
mod capacity;
mod first_packets;
mod fragments;
mod listing;
mod session_stats;
mod local;
mod revalidation;
mod migration;
mod nat;
mod next_hops;
mod path;
mod portless;
mod routing;
mod steering;
mod support;
mod svr;
mod takeover;
mod offload;
mod tcp;
mod unresolved;
mod workers;
