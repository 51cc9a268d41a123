//! Integration tests of complete members, on loopback or in memory.
//!
//! They share one executable because openraft takes a minute to compile. Tests that need their own
//! process are separate targets.

#![expect(
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test may fail where it stands"
)]

mod bad;
mod disk_fixture;
mod machines;
mod memory;
mod support;

mod bad_input;
mod cluster;
mod disks;
mod far_witness;
mod force_quorum;
mod force_quorum_twice;
mod full_disk;
mod fuzz_bodies;
mod join_validation;
mod late_witness;
mod membership;
mod partition;
mod quiet;
mod replacement;
mod request_limits;
mod restored_sole_voter;
mod restored_store;
mod restored_witness;
mod retried_commit;
mod snapshot;
mod transport;
mod two_cluster_generations;
mod witness_ahead;
mod witness_traffic;
