//! The REST API: a JSON mapping of the gRPC services.

pub(super) mod handler;
pub(super) mod openapi;
pub(super) mod routes;
