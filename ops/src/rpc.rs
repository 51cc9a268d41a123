//! The gRPC services and their dispatcher, shared by the Unix socket and HTTPS.

mod diagnostics;
pub(crate) mod dispatch;
mod drill;
pub(crate) mod error;
mod flows;
mod management;
mod members;
pub(crate) mod operator;
pub(crate) mod relay;
