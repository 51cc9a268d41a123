//! Runs the fuzz bodies on stable Rust, with their seeds and mutations of them.

#![expect(clippy::unwrap_used, reason = "a test may fail where it stands")]
#![expect(unreachable_pub, reason = "the bodies are public for the targets")]

#[path = "../../../proto/wire/fuzz/src/mutation.rs"]
mod mutation;
#[path = "../fuzz/src/requests.rs"]
mod requests;

#[test]
fn requests_fuzz_target_passes_on_mutated_seeds() {
    mutation::run_on_mutated_seeds("requests", 1_000, requests::run);
}
