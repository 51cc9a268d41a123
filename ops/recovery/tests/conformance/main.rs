//! websocket-api.md 14 on a fake clock, by its ids: what needs exact times, a day, a damaged cache or thousands of histories. The
//! cases that real sockets can show are in `integration/onlookers`.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "helpers of a test may fail it"
)]

mod backlog;
mod channels;
mod histories;
mod one_node;
mod settings;
mod two_nodes;
mod world;
