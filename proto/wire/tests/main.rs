//! The integration tests of `wire`, linked as one executable.

mod answering;
mod fpm;
mod fuzz_bodies;
mod naive;
mod neighbours;
mod parsing;
mod properties;
mod rfc9568;
mod svr;
