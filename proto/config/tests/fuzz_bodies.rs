//! Runs each fuzz body on stable Rust, with its seeds and a few thousand mutations of them.

#![expect(clippy::unwrap_used, reason = "a test may fail where it stands")]
#![expect(unreachable_pub, reason = "the bodies are public for the targets")]

#[path = "../fuzz/src/bootstrap.rs"]
mod bootstrap;
#[path = "../fuzz/src/fetched.rs"]
mod fetched;
#[path = "../fuzz/src/grammar.rs"]
mod grammar;
#[path = "../fuzz/src/invitation.rs"]
mod invitation;
#[path = "../../wire/fuzz/src/mutation.rs"]
mod mutation;
#[path = "../fuzz/src/set_line.rs"]
mod set_line;

const MUTATION_COUNT: usize = 3_000;

#[test]
fn set_line_fuzz_target_passes_on_mutated_seeds() {
    mutation::run_on_mutated_seeds("set_line", MUTATION_COUNT, set_line::run);
}

#[test]
fn grammar_fuzz_target_passes_on_mutated_seeds() {
    mutation::run_on_mutated_seeds("grammar", MUTATION_COUNT, grammar::run);
}

#[test]
fn invitation_fuzz_target_passes_on_mutated_seeds() {
    mutation::run_on_mutated_seeds("invitation", MUTATION_COUNT, invitation::run);
}

#[test]
fn node_toml_fuzz_target_passes_on_mutated_seeds() {
    mutation::run_on_mutated_seeds("bootstrap", MUTATION_COUNT, bootstrap::run);
}

#[test]
fn fetched_set_fuzz_target_passes_on_mutated_seeds() {
    mutation::run_on_mutated_seeds("fetched", MUTATION_COUNT, fetched::run);
}
