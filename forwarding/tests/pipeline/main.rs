//! Tests of the packet pipeline without threads or sockets, which compare the output frames byte for byte.

#![expect(
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    clippy::wildcard_enum_match_arm,
    reason = "tests panic on failure"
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
