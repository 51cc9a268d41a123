//! Two nodes with two members each, 10 ms adverts, and everything that can happen between them.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::wildcard_enum_match_arm,
    reason = "tests"
)]

mod drill;
mod faults;
mod handover;
mod links;
mod pace;
mod probes;
mod reconfigure;
mod split;
mod takeover;
mod third_party;
mod tracking;
mod world;
