//! The integration tests of `neighbor`, linked as one executable.

mod properties;
mod rfc4861;
