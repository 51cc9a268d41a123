//! The forwarding information base: longest-prefix match for IPv4 and IPv6.
//!
//! A [`Fib`] is a tree bitmap whose clones share nodes. A lock-free snapshot costs one pointer, and an update copies
//! only the nodes on its path. Each node has a checksum of its routes, so computing a [`Delta`] skips equal subtrees.

mod delta;
mod node;
mod path;
mod position;
mod sparse;
mod table;
mod walk;

pub use delta::Delta;
pub use path::{NextHop, Origin, Path, Target};
pub use table::{Fib, Route};
