//! Shared operating-system support: the clock, actors and their channels, and supervised tasks and threads.

pub mod actor;
pub mod blocking;
pub mod clock;
pub mod daemon;
pub mod files;
pub mod mailbox;
pub mod resident;
pub mod scheduling;
pub mod subsystem;
pub mod trace;
pub mod watch;

pub use actor::{Actor, ActorHealthRegistry};
pub use clock::Clock;
pub use mailbox::{Mailbox, MailboxSender};
pub use subsystem::{Shutdown, Subsystem, TaskExit};
