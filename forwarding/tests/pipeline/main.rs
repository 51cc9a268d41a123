//! The data plane without a thread or a socket: frames in, frames out, byte for byte.

#![expect(
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    clippy::wildcard_enum_match_arm,
    reason = "a test that panics has failed, which is what it is for"
)]

mod apart;
mod asymmetric;
mod capacity;
mod first_packets;
mod fragments;
mod listing;
mod lives;
mod local;
mod modify;
mod moving;
mod nat;
mod next_hops;
mod path;
mod portless;
mod routing;
mod steering;
mod support;
mod svr;
mod takeover;
mod taught;
mod tcp;
mod waiting;
mod workers;
