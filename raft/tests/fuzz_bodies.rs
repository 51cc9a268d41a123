//! Runs each fuzz target with the stable compiler, on its seeds and some thousand mutations of them.

#![expect(clippy::expect_used, reason = "a test may fail where it stands")]
#![expect(unreachable_pub, reason = "the bodies are public for the targets")]

#[path = "../fuzz/src/backup.rs"]
mod backup;
#[path = "../fuzz/src/hellos.rs"]
mod hellos;
#[path = "../fuzz/src/input.rs"]
mod input;
#[path = "../fuzz/src/members.rs"]
mod members;
#[path = "../../proto/wire/fuzz/src/mutation.rs"]
mod mutation;
#[path = "../../node/context/src/peer/status_message.rs"]
#[expect(dead_code, unreachable_pub, reason = "a node also sends them")]
mod notice;
#[path = "../fuzz/src/notices.rs"]
mod notices;
#[path = "../fuzz/src/rpc.rs"]
mod rpc;
#[path = "../fuzz/src/snapshot.rs"]
mod snapshot;
#[path = "../fuzz/src/yields.rs"]
mod yields;

#[test]
fn rpc_fuzz_target_passes_on_mutated_seeds() {
    mutation::run_on_mutated_seeds("rpc", 300, rpc::run);
}

#[test]
fn hello_fuzz_target_passes_on_mutated_seeds() {
    mutation::run_on_mutated_seeds("hellos", 5_000, hellos::run);
}

#[test]
fn snapshot_fuzz_target_passes_on_mutated_seeds() {
    mutation::run_on_mutated_seeds("snapshot", 1_500, snapshot::run);
}

#[test]
fn join_fuzz_target_passes_on_mutated_seeds() {
    mutation::run_on_mutated_seeds("members", 1_000, members::run);
}

#[test]
fn status_message_fuzz_target_passes_on_mutated_seeds() {
    mutation::run_on_mutated_seeds("notices", 5_000, notices::run);
}

#[test]
fn step_down_fuzz_target_passes_on_mutated_seeds() {
    mutation::run_on_mutated_seeds("yields", 300, yields::run);
}

#[test]
fn backup_fuzz_target_passes_on_mutated_seeds() {
    mutation::run_on_mutated_seeds("backup", 2_000, backup::run);
}
