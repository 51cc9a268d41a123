//! The integration tests of `nat`, linked as one executable.

mod properties;
mod rfc4787;
mod sharing;
