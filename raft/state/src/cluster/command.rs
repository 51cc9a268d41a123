//! The commands and outcomes of the state group.

use core::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use types::{NeighborRecord, NodeId};

use super::packed::PackedChanges;
use super::routes::RouteChanges;
use crate::snapshot::VersionedEncoding;

/// Identifies one run of a member's process. It increases at each start and is never reused.
#[derive(
    Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize,
)]
pub struct Incarnation(pub u32);

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The session and neighbour changes of one node over a few milliseconds, proposed as one Raft entry.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Batch {
    /// The node that made and proposed the changes.
    pub proposer: NodeId,
    /// The proposer's incarnation, a number that rises with each start of its process.
    pub incarnation: Incarnation,
    /// The batch number since the proposer started, from 1. A retry keeps its number, so a batch is applied only once.
    pub sequence: u64,
    /// Sessions that were created, updated or deleted, with at most one change per session.
    pub sessions: PackedChanges,
    /// Neighbour entries that ARP or Neighbor Discovery resolved.
    pub neighbors: Vec<NeighborRecord>,
}

/// A Raft command of the state group, which replicates sessions, neighbours and learned routes.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum StateCommand {
    /// Session and neighbour changes of one node. The `Arc` avoids copies when the log passes the entry to each peer
    /// and to `apply`.
    Batch(Arc<Batch>),
    /// The empty placeholder that a witness stores instead of a command's content.
    Stripped,
    /// Changes to the routes that the routing protocols have learned.
    Routes(Arc<RouteChanges>),
}

impl StateCommand {
    /// The approximate size of the encoded command, in bytes.
    pub fn encoded_len(&self) -> usize {
        match self {
            Self::Batch(batch) => {
                batch.sessions.bytes_len() + batch.neighbors.len() * size_of::<NeighborRecord>()
            }
            Self::Stripped => 0,
            Self::Routes(changes) => changes.delta.max_encoded_len(),
        }
    }
}

impl From<Batch> for StateCommand {
    fn from(batch: Batch) -> Self {
        Self::Batch(Arc::new(batch))
    }
}

impl VersionedEncoding for StateCommand {
    /// The encoding version of state group commands. Version 2 has packed sessions.
    const VERSION: u8 = 2;
}

impl fmt::Display for StateCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Batch(batch) => write!(
                f,
                "batch {} of node {}.{}: {} sessions, {} neighbors",
                batch.sequence,
                batch.proposer,
                batch.incarnation,
                batch.sessions.len(),
                batch.neighbors.len()
            ),
            Self::Stripped => f.write_str("stripped"),
            Self::Routes(changes) => write!(f, "{} routes", changes.delta.len()),
        }
    }
}

/// The result of applying a [`StateCommand`].
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum StateOutcome {
    /// The command was applied to the state.
    Applied {
        /// Indices in `Batch::sessions` of the changes that were ignored because the state has a newer change of that
        /// session. Usually empty.
        stale: Vec<u32>,
    },
    /// This batch or a later one of its proposer was applied before.
    Duplicate,
    /// The log entry has no effect on the state: it is internal to Raft, or its payload was removed for a witness.
    Nothing,
}

impl fmt::Display for StateOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Applied { stale } => write!(f, "applied, {} stale", stale.len()),
            Self::Duplicate => f.write_str("duplicate"),
            Self::Nothing => f.write_str("nothing"),
        }
    }
}
