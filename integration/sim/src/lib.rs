//! Deterministic cluster simulator: the real consensus code on one thread, with simulated clock,
//! network and disks.
//!
//! ```text
//!   seed ─► world ─┬─ members   the Raft groups, each member on a paused runtime
//!                  ├─ network   delay, loss, duplication, partitions
//!                  ├─ disks     lost unsynced writes, latency, no space
//!                  ├─ fault     the fault schedule
//!                  ├─ detector  the failure detector, with late and false verdicts
//!                  ├─ policy    the forced-quorum policy, on simulated inputs
//!                  ├─ workload  commits, roles, port blocks, sessions
//!                  └─ invariant the checks
//! ```
//!
//! A seed determines a run exactly: [`run`] replays it with a [`Trace`]. [`campaign`] runs many
//! seeds in parallel, and [`shrink()`] minimizes the faults of a failing run.

pub mod campaign;
pub mod clock;
mod detector;
pub mod disk;
pub mod fault;
pub mod invariant;
mod member;
pub mod network;
mod operator;
mod policy;
pub mod random;
mod seeds;
mod shrink;
mod topology;
mod trace;
mod workload;
mod world;

pub use clock::Millis;
pub use seeds::{SeedRange, SeedRangeOverflow};
pub use shrink::{MinimalFailure, shrink};
pub use topology::{Topology, UnknownTopology};
pub use trace::Trace;
pub use workload::{OpenedSession, Request, RequestId, RequestOutcome};
pub use world::{RunResult, Violation, run, run_random_faults_only, run_with_faults};
