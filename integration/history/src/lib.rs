//! Checks a recorded history of configuration commits and reads for consistency.
//!
//! ```text
//! call ├─────── commit, base 4 ───────┤ reply: 5      `linearize`, over `register`: one order of all
//!   call ├── commit, base 4 ──┤ reply: stale, 5       commits must explain every reply
//!     call ├── commit, base 5 ── … no reply
//! call ├─ read at a ─┤ 4   call ├─ read at a ─┤ 5     `local_reads`: reads are valid and monotonic
//! ```
//!
//! The checker sees only client calls and replies, not Raft logs or leaders. It has no clock and no
//! I/O, so any test that records a history can use it.

mod linearize;
mod local_reads;
mod record;
mod register;
mod violation;

pub use linearize::{Call, Model, NotLinearizable, linearize};
pub use record::{
    Commit, CommitReply, FinalVersion, History, HistorySummary, Read, ReadSource, Timestamp,
    Version,
};
pub use register::{CasRegister, Operation};
pub use violation::Violation;

#[cfg(test)]
mod tests;
