//! Simulation tests of two nodes with two members each and 10 ms advertisements, under node and link faults.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::wildcard_enum_match_arm,
    reason = "tests"
)]

mod drill;
mod fast_detection;
mod faults;
mod fixtures;
mod handover;
mod late_links;
mod links;
mod probes;
mod reconfigure;
mod split;
mod takeover;
mod third_party;
mod tracking;
mod world;
