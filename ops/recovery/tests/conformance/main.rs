//! WebSocket conformance tests on a simulated clock, for cases that need exact timing, long durations, a
//! damaged cache or thousands of runs. Tests with real sockets are in `integration/onlookers`.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "test helpers may panic"
)]

mod backlog;
mod channels;
mod harness;
mod one_node;
mod random_scenarios;
mod settings;
mod two_nodes;
