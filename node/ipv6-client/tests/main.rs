//! The tests of the IPv6 client, against the simulated provider of its fuzz target.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test may fail where it stands"
)]
#![expect(unreachable_pub, reason = "the fuzz body is public for its target")]

mod checkpoints;
mod fuzz_bodies;
mod messages;
#[path = "../../../proto/wire/fuzz/src/mutation.rs"]
mod mutation;
mod properties;
#[path = "../fuzz/src/provider.rs"]
mod provider;
mod rfc4861;
mod rfc8415;
mod tolerance;
