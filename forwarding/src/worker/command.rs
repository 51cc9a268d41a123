//! Commands that a worker accepts.

use std::sync::Arc;

use session::table::{Held, Repair, Share};
use tokio::sync::oneshot;
use types::{Instant, SessionChange, SessionId, ShardSet};

use crate::model::plan::Topology;
use crate::model::trace::{Trace, TraceQuery};
use crate::neighbors::table::NeighborKey;
use crate::shard::flows::Deletion;
use crate::shard::reader::{SessionRow, Volumes};
use crate::shard::replicate::{RepairCounts, TableReport};
use crate::worker::ports::PortLayout;
use crate::worker::reshard::ReshardStep;

/// Commands that may wait for a worker; then their sender waits.
pub(crate) const COMMANDS: usize = 256;

/// What a worker is told.
pub(crate) enum Command {
    /// Sessions as the cluster has them.
    Install {
        /// In the order of the log.
        changes: Vec<SessionChange>,
        /// When this node learnt that they are agreed on.
        agreed_at: Instant,
    },
    /// A new plan, and where each of its interfaces gets its port from.
    Reconfigure {
        /// The plan.
        topology: Arc<Topology>,
        /// Its ports.
        ports: PortLayout,
    },
    /// A neighbour does not answer.
    NeighborFailed(NeighborKey),
    /// "Which sessions are there?"
    Sessions {
        /// The first place to look at.
        from: u32,
        /// Where to: what was found, and where to go on. A requester that has given up is no error.
        reply: oneshot::Sender<(Vec<SessionRow>, Option<u32>)>,
    },
    /// "How much has gone by of these sessions?"
    Volumes {
        /// Some of them may be another worker's.
        sessions: Vec<SessionId>,
        /// Where to.
        reply: oneshot::Sender<Vec<(SessionId, Volumes)>>,
    },
    /// "Whose are they?"
    Shares {
        /// Where to.
        reply: oneshot::Sender<Vec<Share>>,
    },
    /// "What does the table sum up to?"
    Digest {
        /// Where to.
        reply: oneshot::Sender<TableReport>,
    },
    /// "What is held of these shards' sessions?"
    List {
        /// Which shards.
        shards: ShardSet,
        /// The first place to look at.
        from: u32,
        /// Where to: what was found, and where to go on.
        reply: oneshot::Sender<(Vec<Held>, Option<u32>)>,
    },
    /// Evaluates a flow, if this worker owns it.
    Trace(TraceQuery, oneshot::Sender<Option<Trace>>),
    /// Ends sessions.
    Delete(Vec<SessionId>, oneshot::Sender<Deletion>),
    /// Differences to what the cluster agreed on.
    Repair {
        /// The differences.
        repairs: Vec<Repair>,
        /// Where to.
        reply: oneshot::Sender<RepairCounts>,
    },
    /// Another number of workers.
    ReshardStep(ReshardStep),
}
