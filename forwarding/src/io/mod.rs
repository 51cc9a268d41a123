//! Network devices, packet sockets and buffers.

pub mod backend;
pub(crate) mod device;
pub(crate) mod gso;
pub(crate) mod pool;
pub mod port;
pub(crate) mod punt_socket;
pub(crate) mod waker;
