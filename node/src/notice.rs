//! The form in which nodes tell each other how they are.

use ha::report::Report;
use raft_state::Versioned;
use serde::{Deserialize, Serialize};
use types::{Instant, NodeId};

/// The status that a node sends to its peer. Add fields as extensions of [`Versioned`], which every build skips
/// if it does not know them; a peer ignores a status with another version byte.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct Notice(pub(crate) Report);

impl Versioned for Notice {
    const VERSION: u8 = 11;
}

/// Tells the other node.
pub(crate) fn post(cluster: &raft::StateGroup, report: Report) {
    match Notice(report).encode() {
        Ok(bytes) => cluster.post(bytes),
        Err(error) => tracing::error!(%error, "the report for the other node is not told"),
    }
}

/// What `node` told last, and when it came, unless that was known before.
pub(crate) fn news(
    cluster: &raft::StateGroup,
    node: NodeId,
    known: Option<Instant>,
) -> Option<(Report, Instant)> {
    let (bytes, at) = cluster.notice(node)?;
    if known == Some(at) {
        return None;
    }
    match Notice::decode(&bytes) {
        Ok(Notice(report)) => Some((report, at)),
        Err(error) => {
            tracing::debug!(%error, %node, "the other node's report is not understood");
            None
        }
    }
}
