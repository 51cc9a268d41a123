//! The REST API: a JSON mapping of the gRPC services.

pub(crate) mod handler;
pub(crate) mod openapi;
pub(crate) mod routes;
