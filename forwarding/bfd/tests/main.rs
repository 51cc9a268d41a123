//! The integration tests of `bfd`, linked as one executable.

mod rfc5880;
mod two_systems;
