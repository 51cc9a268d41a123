//! The integration tests of `wire`, linked as one executable.

mod fpm;
mod fuzz_bodies;
mod generated_packets;
mod merged;
mod naive;
mod neighbours;
mod parsing;
mod properties;
mod rfc9568;
mod svr;
