//! Runs the fuzz bodies on stable Rust, with their seeds and mutations of them.

#![expect(clippy::unwrap_used, reason = "a test may fail where it stands")]
#![expect(unreachable_pub, reason = "the bodies are public for the targets")]

#[path = "../fuzz/src/agentx.rs"]
mod agentx;
#[path = "../fuzz/src/environment.rs"]
mod environment;
#[path = "../../../proto/wire/fuzz/src/mutation.rs"]
mod mutation;

#[test]
fn agentx_fuzz_target_passes_on_mutated_seeds() {
    mutation::run_on_mutated_seeds("agentx", 1_000, agentx::run);
}

#[test]
fn environment_fuzz_target_passes_on_mutated_seeds() {
    mutation::run_on_mutated_seeds("environment", 1_000, environment::run);
}
