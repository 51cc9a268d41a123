//! Support for the end-to-end tests: a [`Pair`] of nodes, polling ([`wait`]), cluster commands ([`consensus`]) and traffic
//! ([`sockets`], [`icmp`]). The tests are targets of the `node` package, because they run its binary.

pub mod api;
pub mod bootstrap;
pub mod capture;
pub mod consensus;
pub mod disk;
pub mod flows;
pub mod frr;
pub mod icmp;
pub mod memory;
pub mod packages;
pub mod pair;

pub mod release;
pub mod reply;
pub mod routes;
pub mod show;
pub mod sockets;
pub mod svr;

pub mod wall_clock;

pub use disk::TestFileSystem;
pub use lab::wait;
pub use pair::{
    Pair, PairOptions, STATIC_UPLINK_SETUP, VRRP_INTERVAL_MS, VRRP_INTERVAL_WITHOUT_HA_LINK_MS,
    router_running,
};
