//! x

pub(crate) mod client;
pub(crate) mod issuer;
pub(crate) mod validate;
