//! The REST API: a JSON mapping of the gRPC services.

pub(super) mod handler;
mod json;
pub(super) mod openapi;
pub(super) mod routes;
