//! Shared operating-system support: the clock, supervised tasks and threads, and bounded queues.

pub mod clock;
pub mod mailbox;
pub mod resident;
pub mod scheduling;
pub mod subsystem;
pub mod trace;

pub use clock::Clock;
pub use mailbox::{Mailbox, MailboxSender};
pub use subsystem::{Shutdown, Subsystem, SubsystemEnd};
