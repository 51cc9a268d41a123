//! The bodies of the fuzz targets, each in a file of its own. `tests/fuzz_bodies.rs` of the crate
//! beside runs the same files with the stable compiler, so that the gate keeps them alive.

pub mod arp;
pub mod bfd;
pub mod extensions;
pub mod fabric;
pub mod fpm;
pub mod heartbeat;
pub mod icmp_error;
pub mod mutation;
pub mod ndp;
pub mod packet;
pub mod shared;
pub mod svr;
pub mod vrrp;
