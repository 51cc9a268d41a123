//! Control protocol between the benchmark and its members: one JSON line per request and reply.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::lag::LagSummary;

/// A request from the benchmark to a member process, answered by a `MemberReport`.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(super) enum MemberRequest {
    /// Requests the member's status report and changes nothing.
    Status,
    /// Replaces the load that the member generates.
    Load(OfferedLoad),
}

/// The traffic load that a node's generator produces.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
pub(super) struct OfferedLoad {
    /// New sessions per second.
    pub(super) new_rate: u64,
    /// The total number of new sessions to open.
    pub(super) count: u64,
    /// Packets per second for existing sessions.
    pub(super) known_rate: u64,
}

/// The current counters of a benchmark member. A witness fills in only the Raft fields.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(super) struct MemberReport {
    /// Whether the state group has a leader with a quorum.
    pub(super) healthy: bool,
    /// The member ID of the state group's leader.
    pub(super) leader: Option<u8>,
    /// The number of voters in the state group.
    pub(super) voters: usize,
    /// The number of sessions in the session processors' tables.
    pub(super) sessions: u64,
    /// A digest of the session table; equal tables have equal digests.
    pub(super) digest: u64,
    /// The number of sessions that the state group has committed.
    pub(super) agreed: u64,
    /// The number of sessions that this node opened.
    pub(super) opened: u64,
    /// The number of first packets that the generator delivered to this node.
    pub(super) offered: u64,
    /// The time from the start of the latest load until its last session-opening packet was delivered.
    pub(super) took_ms: f64,
    /// The longest delay between the due time of a first packet and its delivery.
    pub(super) lateness_ms: f64,
    /// The number of packets that the data plane transmitted.
    pub(super) sent: u64,
    /// The number of packets that the data plane dropped.
    pub(super) dropped: u64,
    /// Dropped packets by drop reason.
    pub(super) reasons: BTreeMap<String, u64>,
    /// The number of session changes that are not yet committed.
    pub(super) pending: u64,
    /// The number of session changes that the state group refused.
    pub(super) refused: u64,
    /// The lag from a session's first packet on the peer to its installation on this node.
    pub(super) lag: LagSummary,
}
