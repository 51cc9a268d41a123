//! The gRPC server for members, with its admission control.

mod buffered_body;
mod connection_limits;
mod deadline;
mod listen;
mod own_addresses;
mod request_limits;
mod service;
mod sockets;

pub(crate) use listen::serve_grpc;
pub(crate) use service::GrpcService;
pub(crate) use sockets::{bind_listeners, to_tokio_listeners};
