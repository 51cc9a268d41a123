//! Messages between the hubs of two nodes. They are JSON, so that later releases can add fields, and contain
//! no keys or tokens.

use serde::{Deserialize, Serialize};

use crate::cache::Message;
use crate::error::RequestError;
use crate::request::RecoveryParams;
use crate::session::{SessionId, SessionRecord};

/// A request from this node's WebSocket server (hub) to that of the peer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PeerRequest {
    /// The random ID that the sending server chose at its start. A restarted server has none of its earlier sessions.
    pub(crate) life: u64,
    /// The sender's number for this request, which increases until the sender restarts.
    pub(crate) number: u64,
    pub(crate) matter: RequestKind,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum RequestKind {
    Shipment {
        parcels: Vec<SessionUpdate>,
        ended: Vec<SessionId>,
        roster: Option<Vec<SessionId>>,
    },
    /// Requests the handover of a session that a client wants to recover at the sender.
    Claim {
        asked: RecoveryParams,
        principal: String,
    },
    /// The sender is shutting down, so its sessions may be taken over without a handover.
    Farewell,
}

/// A reply from the peer's WebSocket server (hub).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HubReply {
    pub(crate) life: u64,
    pub(crate) verdict: ReplyKind,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum ReplyKind {
    /// Acknowledges a replication batch, and lists the sessions whose updates were not applied.
    Receipt {
        /// Sessions for which the replying hub needs a full copy.
        lacking: Vec<SessionId>,
        /// Sessions that the replying hub owns, each with its generation (a count of its moves between nodes).
        taken: Vec<(SessionId, u64)>,
    },
    /// The requested WebSocket session is handed over to the requester.
    Granted(Box<SessionUpdate>),
    Refused(RequestError),
    /// According to the replying hub, the requester already owns the session.
    Yours,
}

/// A full or incremental copy of a session.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SessionUpdate {
    pub(crate) record: SessionRecord,
    /// The name of the sending node.
    pub(crate) owner: String,
    /// The highest sequence number evicted from the sender's cache.
    pub(crate) floor: u64,
    /// The sequence number before the first of `messages`; `None` for a full copy.
    pub(crate) after: Option<u64>,
    pub(crate) messages: Vec<Message>,
}

impl PartialEq for SessionUpdate {
    fn eq(&self, other: &Self) -> bool {
        serde_json::to_value(self).ok() == serde_json::to_value(other).ok()
    }
}
