//! Commands that a worker accepts.

use std::sync::Arc;

use session::table::{AuditEntry, Repair, SessionBreakdown};
use tokio::sync::oneshot;
use types::{Instant, SessionChange, SessionId, ShardSet};

use crate::model::plan::Topology;
use crate::model::trace::{Trace, TraceQuery};
use crate::neighbors::table::NeighborKey;
use crate::shard::flows::SessionDeletion;
use crate::shard::replicate::{RepairCounts, TableReport};
use crate::shard::table_reader::{SessionRow, SessionTraffic};
use crate::worker::ports::PortLayout;
use crate::worker::reshard::ReshardStep;

/// The capacity of a worker's command queue. Senders wait when it is full.
pub(crate) const COMMAND_QUEUE_CAPACITY: usize = 256;

/// A command from the data plane's control handle, or the neighbour actor, to a worker thread.
pub(crate) enum Command {
    /// Installs replicated session changes.
    InstallSessions {
        /// The replicated session changes, in Raft log order.
        changes: Vec<SessionChange>,
        /// When this node learned that Raft had committed the changes.
        committed_at: Instant,
    },
    /// Applies a new compiled configuration and its layout of ports.
    Reconfigure {
        topology: Arc<Topology>,
        ports: PortLayout,
    },
    /// Reports that the resolution of a neighbour has failed.
    NeighborFailed(NeighborKey),
    /// Requests one chunk of the session list.
    ListSessions {
        /// The first table slot to scan.
        from: u32,
        /// Receives the rows and the start of the next chunk. A dropped receiver is not an error.
        reply: oneshot::Sender<(Vec<SessionRow>, Option<u32>)>,
    },
    /// Requests the traffic counters of sessions.
    ReadTraffic {
        /// The sessions whose traffic counters are requested. Sessions of other workers are ignored.
        sessions: Vec<SessionId>,
        reply: oneshot::Sender<Vec<(SessionId, SessionTraffic)>>,
    },
    /// Requests the worker's session counts, broken down by category.
    SessionBreakdown {
        reply: oneshot::Sender<Vec<SessionBreakdown>>,
    },
    /// Requests the session table's digest and replication counters.
    Digest { reply: oneshot::Sender<TableReport> },
    /// Requests one chunk of the list of sessions in the digest shards `shards`, for a consistency audit.
    AuditList {
        shards: ShardSet,
        /// The first table slot to scan.
        from: u32,
        /// Receives the entries and the start of the next chunk.
        reply: oneshot::Sender<(Vec<AuditEntry>, Option<u32>)>,
    },
    /// Evaluates how a flow's first packet would be handled, if this worker owns the flow.
    Trace(TraceQuery, oneshot::Sender<Option<Trace>>),
    /// Ends the listed sessions, if this worker has them and this node owns them.
    DeleteSessions(Vec<SessionId>, oneshot::Sender<SessionDeletion>),
    /// Repairs differences between the worker's session table and the sessions committed in Raft.
    Repair {
        repairs: Vec<Repair>,
        reply: oneshot::Sender<RepairCounts>,
    },
    /// One step of changing the number of workers.
    ReshardStep(ReshardStep),
}
