//! Commands that a worker accepts.

use std::sync::Arc;

use session::table::{AuditEntry, ClientSample, PerServiceSessionStats, SessionMismatch};
use tokio::sync::oneshot;
use types::{Instant, SessionChange, SessionId, ShardSet};

use crate::model::plan::Topology;
use crate::model::trace::{Trace, TraceQuery};
use crate::neighbors::table::NeighborKey;
use crate::shard::flows::SessionDeletion;
use crate::shard::replicate::{RepairCounts, SessionTableReport};
use crate::shard::table_reader::{SessionRow, SessionTraffic};
use crate::worker::ports::PortLayout;
use crate::worker::reshard::ReshardStep;

/// The capacity of a worker's command queue. Senders wait when it is full.
pub(crate) const COMMAND_QUEUE_CAPACITY: usize = 256;

/// The channel on which a worker returns one chunk of a listing, and the table slot at which the next chunk starts.
type ListingChunkSender<T> = oneshot::Sender<(Vec<T>, Option<u32>)>;

/// A command from the data plane's control handle, or the neighbour actor, to a worker thread.
pub(crate) enum Command {
    /// Installs replicated session changes, in Raft log order. The second field is the time at which this node learned
    /// that they were committed.
    InstallSessions(Vec<SessionChange>, Instant),
    /// Applies a new compiled configuration and its layout of ports.
    Reconfigure(Arc<Topology>, PortLayout),
    /// Replies once the worker forwards only sessions that its configuration allows.
    AwaitRevalidation(oneshot::Sender<()>),
    NeighborFailed(NeighborKey),
    /// Requests the chunk of the session list that starts at this table slot.
    ListSessions(u32, ListingChunkSender<SessionRow>),
    /// Requests the traffic counters of the listed sessions. Sessions of other workers are ignored.
    ReadTraffic(
        Vec<SessionId>,
        oneshot::Sender<Vec<(SessionId, SessionTraffic)>>,
    ),
    SessionBreakdown(oneshot::Sender<(Vec<PerServiceSessionStats>, Option<ClientSample>)>),
    /// Requests the session table's digest and replication counters.
    Digest(oneshot::Sender<SessionTableReport>),
    /// Requests one chunk of the sessions in these digest shards, starting at this table slot, for a consistency audit.
    AuditList(ShardSet, u32, ListingChunkSender<AuditEntry>),
    /// Evaluates how a flow's first packet would be handled, if this worker owns the flow.
    Trace(TraceQuery, oneshot::Sender<Option<Trace>>),
    /// Ends the listed sessions, if this worker has them and this node owns them.
    DeleteSessions(Vec<SessionId>, oneshot::Sender<SessionDeletion>),
    /// Repairs differences between the worker's session table and the sessions committed in Raft.
    Repair(Vec<SessionMismatch>, oneshot::Sender<RepairCounts>),
    ReshardStep(ReshardStep),
}
