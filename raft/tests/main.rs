//! Whole members in one program: with their consensus, stores and network, on loopback or in memory.
//!
//! One crate for all of them, because the consensus takes a minute to compile. What must be a process of its own, to be
//! measured or attacked, is beside it.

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
mod replacement;
mod request_limits;
mod restored_sole_voter;
mod restored_store;
mod restored_witness;
mod retried_commit;
mod snapshot;
mod transport;
mod two_lineages;
mod witness_ahead;
mod witness_traffic;
