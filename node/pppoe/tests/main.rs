//! Tests of the PPPoE client against a scripted provider.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test may fail where it stands"
)]
#![expect(unreachable_pub, reason = "the fuzz bodies are public for the targets")]

#[path = "../fuzz/src/client.rs"]
mod fuzz_client;
#[path = "../fuzz/src/codec.rs"]
mod fuzz_codec;
mod line;
#[path = "../../../proto/wire/fuzz/src/mutation.rs"]
mod mutation;
mod properties;
mod redial;
mod rfc1332_rfc5072;
mod rfc1334_rfc1994;
mod rfc1661;
mod rfc2516;
mod takeover;
mod tolerance;
