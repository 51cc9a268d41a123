//! Proof on real kernels: what the tests of this folder share.
//!
//! The tests themselves are targets of the `node` package, because they drive its binary; here is how
//! they start a [`Pair`] of nodes, wait for what must come ([`wait`]), ask about agreement ([`agreement`])
//! and hear what the kernels at both ends say ([`sockets`], [`icmp`]).

pub mod agreement;
pub mod api;
pub mod capture;
pub mod disk;
pub mod founding;
pub mod frr;
pub mod icmp;
pub mod memory;
pub mod packages;
pub mod pair;
pub mod partition;
pub mod release;
pub mod reply;
pub mod routes;
pub mod show;
pub mod sockets;
pub mod svr;
pub mod wait;

pub use disk::Disk;
pub use pair::{ALONE_ON_THE_LAN_MS, Files, Pair};
