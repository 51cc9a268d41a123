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
mod firewall;
mod first_packets;
mod fragments;
mod listing;
mod local;
mod migration;
mod multi_wan;
mod nat;
mod nat_rules;
mod next_hops;
mod offload;
mod path;
mod policy_properties;
mod port_forward;
mod portless;
mod punt;
mod revalidation;
mod routing;
mod session_stats;
mod steering;
mod support;
mod svr;
mod takeover;
mod tcp;
mod unresolved;
mod workers;
