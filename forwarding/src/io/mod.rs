//! Network devices, packet sockets and buffers.

pub mod backend;

pub use forwarding_io::port;
pub(crate) use forwarding_io::{device, gso, pool, punt_socket, waker};
