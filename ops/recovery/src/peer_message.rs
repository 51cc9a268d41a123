//! Messages between the hubs of two nodes. They are JSON, so that later releases can add fields, and contain
//! no keys or tokens.

use serde::{Deserialize, Serialize};

use crate::cache::Message;
use crate::error::RequestError;
use crate::request::Resumption;
use crate::session::{Record, SessionId};

/// A request to the peer's hub.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PeerRequest {
    /// Of the hub that writes: another one has none of the sessions of the one before.
    pub(crate) life: u64,
    /// Grows with each letter of that life.
    pub(crate) number: u64,
    pub(crate) matter: RequestKind,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum RequestKind {
    /// Keep these.
    Shipment {
        parcels: Vec<SessionUpdate>,
        ended: Vec<SessionId>,
        /// All recoverable sessions of the writer; not in every letter.
        roster: Option<Vec<SessionId>>,
    },
    /// A client is here for a session of yours.
    Claim {
        asked: Resumption,
        principal: String,
    },
    /// I stop: take mine without asking.
    Farewell,
}

/// A reply from the peer's hub.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Answer {
    pub(crate) life: u64,
    pub(crate) verdict: Verdict,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Verdict {
    /// It has all, but for these.
    Receipt {
        /// It wants them whole.
        lacking: Vec<SessionId>,
        /// They are its own, each in this generation.
        taken: Vec<(SessionId, u64)>,
    },
    /// The session is yours now.
    Granted(Box<SessionUpdate>),
    Refused(RequestError),
    /// For all that I know it is yours.
    Yours,
}

/// A full or incremental copy of a session.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SessionUpdate {
    pub(crate) record: Record,
    /// The node that sends it.
    pub(crate) owner: String,
    /// Nothing is kept up to this number.
    pub(crate) floor: u64,
    /// The number before the first of `messages`; `None` if they are all there is.
    pub(crate) after: Option<u64>,
    pub(crate) messages: Vec<Message>,
}

impl PartialEq for SessionUpdate {
    fn eq(&self, other: &Self) -> bool {
        serde_json::to_value(self).ok() == serde_json::to_value(other).ok()
    }
}
