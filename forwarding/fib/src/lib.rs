//! The forwarding information base: where a destination leaves, by longest matching prefix.
//!
//! A [`Fib`] is a tree bitmap whose clones share their nodes. So a version that workers read without a lock costs one
//! pointer, however many routes it has, and a change copies only the nodes on its way. Every node knows what its routes sum
//! up to, by which two tables find their [`Delta`] without looking at what they have in common.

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
