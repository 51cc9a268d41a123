//! The gRPC client transport, with failover between HA links.

pub(crate) mod cancellable;
mod channel;
pub(crate) mod dial;
mod link_failure;
pub(crate) mod peer;
pub(crate) mod status;
pub(crate) mod tls;
mod transport;

pub(crate) use tls::TlsContext;
pub(crate) use transport::{GrpcTransport, send_join_request};
