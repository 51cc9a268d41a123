//! Runs the fuzz body on stable Rust, with its seeds and mutations of them.

#![expect(clippy::unwrap_used, reason = "a test may fail where it stands")]
#![expect(unreachable_pub, reason = "the bodies are public for the targets")]

#[path = "../fuzz/src/dns.rs"]
mod dns;
#[path = "../../../proto/wire/fuzz/src/mutation.rs"]
mod mutation;

#[test]
fn dns_fuzz_target_passes_on_mutated_seeds() {
    mutation::run_on_mutated_seeds("dns", 10_000, dns::run);
}
