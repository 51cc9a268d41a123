//! Network devices, packet sockets and buffers of the data plane.

pub mod device;
pub mod gso;
pub mod pool;
pub mod port;
pub mod punt_socket;
pub mod waker;
