//! The state that the pipeline works on: per batch, per shard and shared between shards.

mod aliases;
pub(crate) mod env;
pub(crate) mod first_packets;
pub(crate) mod fragments;
pub(crate) mod migration;
pub mod multicast;
pub(crate) mod names;
pub(crate) mod nat_batch;
pub mod outbox;
pub(crate) mod punt;
pub(crate) mod replication;
pub(crate) mod revalidation;
pub(crate) mod router_sessions;
pub mod shared;
pub mod steering;
pub(crate) mod svr;
mod svr_reorder;
pub(crate) mod tunnel_arrivals;
pub(crate) mod unresolved;
