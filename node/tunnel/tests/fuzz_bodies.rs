//! Runs the fuzz bodies on stable Rust, with their seeds and mutations of them.

#![expect(clippy::unwrap_used, reason = "a test may fail where it stands")]
#![expect(unreachable_pub, reason = "the bodies are public for the targets")]

#[path = "../../../proto/wire/fuzz/src/mutation.rs"]
mod mutation;
#[path = "../fuzz/src/openvpn.rs"]
mod openvpn;
#[path = "../fuzz/src/radius.rs"]
mod radius;
#[path = "../fuzz/src/vici.rs"]
mod vici;
#[path = "../fuzz/src/wg_dump.rs"]
mod wg_dump;

#[test]
fn wg_dump_fuzz_target_passes_on_mutated_seeds() {
    mutation::run_on_mutated_seeds("wg_dump", 10_000, wg_dump::run);
}

#[test]
fn vici_fuzz_target_passes_on_mutated_seeds() {
    mutation::run_on_mutated_seeds("vici", 10_000, vici::run);
}

#[test]
fn openvpn_fuzz_target_passes_on_mutated_seeds() {
    mutation::run_on_mutated_seeds("openvpn", 10_000, openvpn::run);
}

#[test]
fn radius_fuzz_target_passes_on_mutated_seeds() {
    mutation::run_on_mutated_seeds("radius", 10_000, radius::run);
}
