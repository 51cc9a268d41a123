//! The calls to the peer that belong to no feature. [`crate::api::peer_calls`] answers them. Number 2 is unused.

use alarms::{Entry, VersionVector};
use archive::{FrameBatch, ReplicaPosition};
use bytes::Bytes;
use context::peer::PeerCall;
use ops::{RelayedCall, RelayedReply};
use runtime::trace::EXPORTED_SPAN_TARGET;
use types::{Revision, SessionId};

/// Relays an operator's API call.
pub(crate) const RELAY: PeerCall<RelayedCall, RelayedReply> = PeerCall::new(0).traced(
    |side| tracing::info_span!(target: EXPORTED_SPAN_TARGET, "peer.relay", otel.kind = side),
);
/// Validates a configuration on the peer. The reply is the reason for rejecting it.
pub(crate) const VALIDATE_CONFIG: PeerCall<String, Option<String>> = PeerCall::new(1).traced(
    |side| tracing::info_span!(target: EXPORTED_SPAN_TARGET, "peer.validate", otel.kind = side),
);
/// Fetches the peer's metric samples that the sender lacks.
pub(crate) const METRICS: PeerCall<ReplicaPosition, FrameBatch> = PeerCall::new(3);
/// An encoded message that replicates WebSocket sessions.
pub(crate) const WEBSOCKET_SESSIONS: PeerCall<Bytes, Bytes> = PeerCall::new(4);
/// Fetches the journal entries newer than a version vector.
pub(crate) const JOURNAL: PeerCall<VersionVector, Vec<Entry>> = PeerCall::new(5);
/// Waits until the peer has applied a revision. The reply is false after a timeout.
pub(crate) const APPLIED: PeerCall<Revision, bool> = PeerCall::new(7);
/// Deletes the listed sessions that the peer owns. The reply has the number deleted, and those of which it holds a
/// replica.
pub(crate) const DELETE_SESSIONS: PeerCall<Vec<SessionId>, (u64, Vec<SessionId>)> =
    PeerCall::new(9);
/// Makes the peer fetch the sender's new journal entries. It replies once it has merged them.
pub(crate) const FETCH_JOURNAL: PeerCall<(), ()> = PeerCall::new(21);
