//! The gRPC dispatcher, shared by the Unix socket and HTTPS.

mod bundle;
pub(crate) mod dispatch;
pub(crate) mod error;
mod execute;
pub(crate) mod json;
pub(crate) mod reflect;
mod relay;
#[cfg(test)]
mod tests;

/// Maximum size of a request: the largest configuration, plus space for the other fields.
pub const MAX_REQUEST_BYTES: usize = types::MAX_CONFIGURATION_BYTES + 64 * 1024;
