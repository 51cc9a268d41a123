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
mod machines;
mod memory;
mod room;
mod support;

mod admission;
mod bad_input;
mod cluster;
mod cut_off;
mod disks;
mod entrance;
mod far_witness;
mod full_disk;
mod fuzz_bodies;
mod late_witness;
mod left_behind;
mod membership;
mod older_witness;
mod put_back;
mod replacement;
mod snapshot;
mod survived_twice;
mod survivor;
mod time_alone;
mod transport;
mod two_lineages;
mod two_tries;
mod witness_traffic;
