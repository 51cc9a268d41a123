//! Commands that a worker accepts.

use std::sync::Arc;

use session::table::{AuditEntry, Repair, SessionBreakdown};
use tokio::sync::oneshot;
use types::{Instant, SessionChange, SessionId, ShardSet};

use crate::model::plan::Topology;
use crate::model::trace::{Trace, TraceQuery};
use crate::neighbors::table::NeighborKey;
use crate::shard::flows::Deletion;
use crate::shard::reader::{SessionRow, SessionTraffic};
use crate::shard::replicate::{RepairCounts, TableReport};
use crate::worker::ports::PortLayout;
use crate::worker::reshard::ReshardStep;

/// The capacity of a worker's command queue. Senders wait when it is full.
pub(crate) const COMMAND_QUEUE_CAPACITY: usize = 256;

/// A command from the control side to a worker.
pub(crate) enum Command {
    /// Installs replicated session changes.
    Install {
        /// The changes, in log order.
        changes: Vec<SessionChange>,
        /// When this node learned that the changes were committed.
        committed_at: Instant,
    },
    /// Applies a new plan and its ports.
    Reconfigure {
        topology: Arc<Topology>,
        ports: PortLayout,
    },
    /// Reports that the resolution of a neighbour has failed.
    NeighborFailed(NeighborKey),
    /// Requests one chunk of the session list.
    Sessions {
        /// The first table slot to scan.
        from: u32,
        /// Receives the rows and the start of the next chunk. A dropped receiver is not an error.
        reply: oneshot::Sender<(Vec<SessionRow>, Option<u32>)>,
    },
    /// Requests the traffic counters of sessions.
    Volumes {
        /// The sessions. Those of other workers are ignored.
        sessions: Vec<SessionId>,
        reply: oneshot::Sender<Vec<(SessionId, SessionTraffic)>>,
    },
    /// Requests the breakdown of the worker's sessions.
    Breakdown {
        reply: oneshot::Sender<Vec<SessionBreakdown>>,
    },
    /// Requests the table's digest and replication counters.
    Digest { reply: oneshot::Sender<TableReport> },
    /// Requests one chunk of the audit listing for some digest shards.
    AuditList {
        shards: ShardSet,
        /// The first table slot to scan.
        from: u32,
        /// Receives the entries and the start of the next chunk.
        reply: oneshot::Sender<(Vec<AuditEntry>, Option<u32>)>,
    },
    /// Evaluates a flow, if this worker owns it.
    Trace(TraceQuery, oneshot::Sender<Option<Trace>>),
    /// Ends sessions.
    Delete(Vec<SessionId>, oneshot::Sender<Deletion>),
    /// Repairs differences between the table and the committed sessions.
    Repair {
        repairs: Vec<Repair>,
        reply: oneshot::Sender<RepairCounts>,
    },
    /// One step of changing the number of workers.
    ReshardStep(ReshardStep),
}
