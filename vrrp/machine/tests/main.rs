//! The integration tests of `vrrp-machine`, linked as one executable.

mod properties;
mod rfc9568;
mod two_routers;
