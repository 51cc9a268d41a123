//! Request types and client for management calls to the peer node.

use std::time::Duration;

use alarms::{Entry, VersionVector};
use archive::Wanted;
use ops::Relayed;
use raft::Cluster;
use raft::seam::Failure;
use raft_state::Versioned;
use runtime::trace::TARGET;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tracing::{Instrument as _, Span};

use crate::process::site::Site;

/// Most entries of the journal, and about the most bytes of metrics, in one answer: heartbeats share the link.
pub(crate) const ENTRIES: usize = 500;

/// A request to the peer. Each variant documents its response; append new variants at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// An operator's call: [`ops::RelayedReply`].
    Relay(Relayed),
    /// Does this configuration suit you? `Option<String>`, what speaks against it.
    Objections(String),
    /// [`Request::Journal`] of a node that knows no [`alarms::Change`].
    JournalInWords(VersionVector),
    /// Your metrics beyond these: [`archive::FrameBatch`].
    Metrics(Wanted),
    /// A letter about WebSocket sessions: the bytes of its answer.
    Sessions(bytes::Bytes),
    /// What has happened beyond this? `Vec<`[`Entry`]`>`.
    Journal(VersionVector),
    /// Changes of DHCP leases: `Option<`[`dhcp::Acknowledgement`]`>`.
    Leases(dhcp::Update),
    /// Waits until this revision is applied: `bool`, false after a timeout.
    Applied(types::Revision),
    /// The sender's multicast memberships and routes: `()`.
    Multicast(multicast::Snapshot),
    /// Ends those of these sessions that the peer owns: their number, and the IDs of which it has a copy.
    DeleteSessions(Vec<types::SessionId>),
    /// Waits briefly for the index of fetched copies to differ from this digest: `Option<(u64, Index)>`.
    AddressSetIndex(Option<u64>),
    /// A chunk of the copy with this checksum, from this range on: `Option<Bytes>`.
    AddressSetRanges { checksum: u64, first: usize },
}

impl Request {
    /// The span of one `side` of the call, `client` or `server`. Periodic requests have none.
    pub(crate) fn span(&self, side: &str) -> Span {
        if matches!(self, Self::Relay(_)) {
            tracing::info_span!(target: TARGET, "peer.relay", otel.kind = side)
        } else if matches!(self, Self::Objections(_)) {
            tracing::info_span!(target: TARGET, "peer.validate", otel.kind = side)
        } else {
            Span::none()
        }
    }
}

/// A versioned request or response.
#[derive(Serialize, Deserialize)]
pub(crate) struct Envelope<T>(pub(crate) T);

impl<T: Serialize + DeserializeOwned> Versioned for Envelope<T> {
    const VERSION: u8 = 1;
}

pub(crate) fn encode<T: Serialize + DeserializeOwned>(content: T) -> Option<Vec<u8>> {
    Envelope(content).encode().ok()
}

/// A member that was not heard for that long is taken for lost.
const SILENT: Duration = Duration::from_secs(2);

/// Whether the member of that name answers.
pub(crate) fn is_heard(cluster: &Cluster, name: &str) -> bool {
    let status = cluster.control.status();
    let mut members = status.members.iter();
    let found = members.find(|member| member.name.as_str() == name);
    let heard_ago = found.and_then(|member| member.heard_ago);
    heard_ago.is_some_and(|ago| ago < SILENT)
}

/// Sends requests to the peer node.
#[derive(Clone)]
pub(crate) struct PeerClient {
    pub(crate) site: Site,
    pub(crate) cluster: Cluster,
}

impl PeerClient {
    /// Asks the other node, unless it is known to be silent.
    pub(crate) async fn call<T: Serialize + DeserializeOwned>(
        &self,
        question: Request,
        timeout: Duration,
    ) -> Result<T, Failure> {
        let span = question.span("client");
        let peer = self
            .site
            .peer()
            .filter(|peer| is_heard(&self.cluster, peer.name.as_str()));
        let (Some(peer), Some(counsel), Some(question)) =
            (peer, &self.cluster.counsel, encode(question))
        else {
            return Err(Failure::Unsent("the peer is unreachable".to_owned()));
        };
        let answer = counsel
            .ask(peer.id, question.into(), timeout)
            .instrument(span)
            .await?;
        let Envelope(answer) =
            Envelope::decode(&answer).map_err(|error| Failure::Broken(error.to_string()))?;
        Ok(answer)
    }

    /// What the other node's journal has beyond `known`. One that runs an earlier version has no answer to the first question.
    pub(crate) async fn fetch_journal(
        &self,
        known: VersionVector,
        timeout: Duration,
    ) -> Result<Vec<Entry>, Failure> {
        match self.call(Request::Journal(known.clone()), timeout).await {
            Err(failure) if failure.is_ignored() => {
                self.call(Request::JournalInWords(known), timeout).await
            }
            answer => answer,
        }
    }
}
