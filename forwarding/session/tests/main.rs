//! The integration tests of `session`, linked as one executable.

mod convergence;
mod properties;
mod repair;
mod rfc9293;
