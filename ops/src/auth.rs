//! Authorization and auditing of API calls. The `access` crate authenticates callers.

pub(crate) mod audit;
pub(crate) mod authorize;
