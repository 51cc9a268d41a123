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
mod bfd;
mod capacity;
mod delegation;
mod destination_nat;
mod fairness;
mod firewall;
mod first_packets;
mod fragments;
mod gateways;
mod listing;
mod local;
mod merged;
mod migration;
mod multi_wan;
mod nat;
mod nat_rules;
mod next_hops;
mod offload;
mod ordered_nat;
mod outbound;
mod path;
mod policy_properties;
mod port_forward;
mod portless;
mod punt;
mod redirect;
mod revalidation;
mod routing;
mod session_stats;
mod shaping;
mod source_ports;
mod steering;
mod support;
mod svr;
mod takeover;
mod tcp;
mod tunnel_routes;
mod tunnel_uplinks;
mod unresolved;
mod uplink_move;
mod workers;
