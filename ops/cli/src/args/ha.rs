//! Arguments of `tandem show ha`.

use clap::{Args, Subcommand, ValueEnum};

use super::ShowOptions;

/// Arguments of `tandem show ha`.
#[derive(Args, Clone, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub struct HaArgs {
    /// Detailed view to show.
    #[command(subcommand)]
    pub view: Option<HaView>,
    /// Options common to all `show` commands.
    #[command(flatten)]
    pub options: ShowOptions,
}

impl HaArgs {
    pub(crate) const fn options(&self) -> &ShowOptions {
        match &self.view {
            None => &self.options,
            Some(HaView::Explain(explain)) => &explain.options,
            Some(HaView::Drift(options) | HaView::History(options) | HaView::Links(options)) => {
                options
            }
        }
    }
}

/// Detailed views of `tandem show ha`.
#[derive(Clone, Debug, Subcommand)]
pub enum HaView {
    /// Show per-shard session consistency, replication lag and repairs
    ///
    /// Each node compares its session tables with the committed state every second, by an incremental checksum for
    /// each of 1024 shards. Differences that in-flight changes do not explain are listed, rechecked, repaired and
    /// logged as `drift`. A node whose replicated table is corrupt restarts itself, at most once a day.
    ///
    /// Columns:
    ///   - Compared by: The node that compared. The peer's values can be a few seconds old.
    ///   - Tables: `programmed with agreed`: that node's session processors with the committed table.
    ///     `programmed on … with agreed here`: the peer's processors with this node's committed table.
    ///   - Shards: Shards in each table.
    ///   - Equal: Shards that hold the same sessions in the same versions.
    ///   - In flight: Shards whose difference may be due to in-flight changes: most under load, none on a standby.
    ///   - Different: Shards that differ with no changes in flight.
    ///   - Sessions differing: Sessions that differed at the last listing and are not yet repaired.
    ///   - Last verified: When the least recently verified shard was last equal, in UTC.
    ///
    /// "Replication", in each direction:
    ///   - Node: The node whose session processors are at one end.
    ///   - Direction: `to-cluster`: from the processors to Raft and back. `from-cluster`: from Raft to the
    ///     processors.
    ///   - Lag: How long the oldest change has been waiting.
    ///   - Lag p99: 99th percentile over recent changes.
    ///   - Worst lag: The longest that a change took since the node's start.
    ///   - Pending: Queued changes.
    ///   - Refused: Changes dropped since startup because the queue was full. They are detected as drift and
    ///     republished.
    ///   - Resyncs: `to-cluster`: republications to a new generation of the state group. `from-cluster`: full table
    ///     loads.
    ///
    /// "Session differences and repairs", since each node's start:
    ///   - Missing: Committed, but absent from the processors.
    ///   - Older: Held in an older version than the committed one.
    ///   - Newer: Held in a newer version than the committed one.
    ///   - Unknown: Held, but not committed.
    ///   - Installed: Repaired by installing the session.
    ///   - Removed: Repaired by removing a session that only the standby held.
    ///   - Republished: Repaired by the active node publishing the session again.
    ///   - Deletes resent: Repaired by the active node publishing the deletion again.
    ///   - Table full: Not repaired because the table is full.
    ///
    /// A final line counts sessions closed because both nodes allocated the same NAT ports during a partition.
    /// Their clients must reconnect.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show ha drift
  tandem show ha drift --json | jq '.comparisons[] | {by, tables, different}'")]
    Drift(ShowOptions),
    /// Predict the effect of a node, interface, HA link or witness failure
    ///
    /// The prediction uses the current state. Failed checks of `show ha` follow the table.
    ///
    /// While all HA links are down, the peer is probed on the shared interfaces. If it replies it would take over,
    /// but its session table is unknown, so all sessions count as lost. The estimate is then at least 3.5 s, the
    /// time for which conflict probes delay a standby that receives no advertisements.
    ///
    /// Columns:
    ///   - Failure: The active node, the standby, a shared interface of the active node, an HA link or the witness.
    ///   - Effect: Predicted result.
    ///   - Estimated outage: Computed from the running timers. `until repaired` if no node could take over.
    ///   - Max sessions lost: With a ready standby, sessions whose last change is in flight. `unknown` on a standby
    ///     that receives no replication.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show ha explain
  tandem show ha explain what-if node-down
  tandem show ha explain what-if link wan              an interface or an HA link
  tandem show ha explain --json | jq '.consequences[] | select(.sessions_lost != 0)'")]
    Explain(ExplainArgs),
    /// Show role changes of both nodes with cause and timing, newest first
    ///
    /// The cluster keeps the last 128 across restarts, including those that a node missed. A change appears after a
    /// few seconds, or once quorum returns.
    ///
    /// Columns:
    ///   - Time: Time of the decision on that node's clock. Rows are ordered by epoch.
    ///   - Node: The node whose role changed.
    ///   - Change: `took` or `left`, and the redundancy-group. A node that keeps the role and claims a newer epoch
    ///     `took` it again.
    ///   - Epoch: The epoch that began, or ended.
    ///   - Cause: The trigger, as that node recorded it.
    ///   - Lost: Lost sessions by reason.
    ///
    /// The phases and the session count are as in `show ha`. They are `--` when a node left the role, or no packet
    /// arrived within two seconds.
    ///
    /// If the old active node recorded when it left, the JSON has that time by its clock (`left_unix_ms`) and by
    /// the new node's (`left_after_us`). `clock_ahead_us` is the clock offset, measured by heartbeats. It includes
    /// a step of the peer's clock after a second.
    ///
    /// `Lost` counts sessions found missing within ten seconds: active TCP connections that were "not replicated"
    /// (`not_replicated`), committed sessions lost "by table overflow", and those closed "by port collision" after
    /// a split brain. Idle connections, and UDP and ICMP flows, which open new sessions, are not detected;
    /// unrelated mid-connection segments are counted. Like `Sessions`, it covers the whole node.
    ///
    /// With routing protocols, a table of stale-route sweeps follows, as in `show routing convergence`.
    ///
    /// The last 32 drills follow:
    ///   - Target: The node that was made active, and the group.
    ///   - Kind: `switchover`, `node`, or `link` and the interface.
    ///   - By: The user who requested the drill.
    ///   - Takeover time: Time that the target needed to take over.
    ///   - Loss: Highest loss on any interface; `--` if there was too little traffic.
    ///   - Outcome: `passed`, `failed` or `inconclusive`, with what was found.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show ha history
  tandem show ha history --json | jq '.changes[] | select(.change == \"took\") | {name, cause, takeover}'")]
    History(ShowOptions),
    /// Show HA link state, round-trip time, loss and heartbeat counters
    ///
    /// All links are used at once, so one working link is sufficient.
    ///
    /// Columns:
    ///   - Link: Its name in `node.toml`.
    ///   - Local: This node's end.
    ///   - Remote: The peer's end.
    ///   - State: `up`: both nodes hear each other. `one-way`: the peer does not hear this node. `down`: nothing is
    ///     heard. `no-peer`: the cluster has no other node.
    ///   - RTT: Smoothed round-trip time of heartbeats.
    ///   - Loss: Share of the peer's heartbeats that did not arrive in the last 10 to 20 seconds; 100 % while
    ///     nothing is heard.
    ///   - Sent: Heartbeats sent.
    ///   - Send errors: Heartbeats that the kernel rejected.
    ///   - Received: Heartbeats received from the peer.
    ///   - Lost: Peer heartbeats that did not arrive.
    ///   - Invalid: Datagrams from the peer's address that were stale or not heartbeats of this pair. The kernel
    ///     drops other sources.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show ha links
  tandem show ha links --watch 1")]
    Links(ShowOptions),
}

/// Arguments of `tandem show ha explain`.
#[derive(Args, Clone, Debug)]
pub struct ExplainArgs {
    /// Limit the output to one failure type.
    #[arg(value_enum, requires = "event")]
    pub what_if: Option<WhatIfKeyword>,
    /// Failure type.
    #[arg(value_enum)]
    pub event: Option<FailureKind>,
    /// Name of the interface or HA link.
    #[arg(required_if_eq("event", "link"))]
    pub name: Option<String>,
    /// Options common to all `show` commands.
    #[command(flatten)]
    pub options: ShowOptions,
}

/// Keyword that precedes a failure type.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum WhatIfKeyword {
    /// Predict the effect of the failure that follows.
    WhatIf,
}

/// Failure type for `show ha explain`.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum FailureKind {
    /// Either node.
    NodeDown,
    /// A shared interface of the active node, or an HA link.
    Link,
}
