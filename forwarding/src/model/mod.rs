//! The inputs and outputs of the data plane: plan, routes, events and errors.

pub(crate) mod error;
pub(crate) mod event;
pub(crate) mod flow;
pub(crate) mod martian;
pub mod plan;
pub(crate) mod routing;
pub(crate) mod scope;
pub(crate) mod shaping;
pub mod site_networks;
pub mod trace;
pub mod tunnel;
