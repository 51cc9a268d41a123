//! The `model` subsystem.

pub(crate) mod error;
pub(crate) mod event;
pub mod plan;
pub(crate) mod routing;

