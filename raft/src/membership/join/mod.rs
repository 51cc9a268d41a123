//! Joining with a token: `client` sends the request, `validate` checks it, and `issuer` adds the member.

pub(crate) mod client;
pub(crate) mod issuer;
pub(crate) mod validate;
