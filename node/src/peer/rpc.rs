//! What the nodes ask each other for their operators, and the answers.

use std::time::Duration;

use alarms::{Entry, VersionVector};
use archive::Wanted;
use ops::Relayed;
use raft::Cluster;
use raft::seam::Failure;
use raft_state::Versioned;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::process::site::Site;

/// Most entries of the journal, and about the most bytes of metrics, in one answer: heartbeats share the link.
pub(crate) const ENTRIES: usize = 500;

/// Each says what its answer is. New ones come at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Question {
    /// An operator's call: [`ops::RelayedReply`].
    Relay(Relayed),
    /// Does this configuration suit you? `Option<String>`, what speaks against it.
    Objections(String),
    /// [`Question::Journal`] of a node that knows no [`alarms::Change`].
    JournalInWords(VersionVector),
    /// Your metrics beyond these: [`archive::FrameBatch`].
    Metrics(Wanted),
    /// A letter about WebSocket sessions: the bytes of its answer.
    Sessions(bytes::Bytes),
    /// What has happened beyond this? `Vec<`[`Entry`]`>`.
    Journal(VersionVector),
}

/// A question or an answer on its way.
#[derive(Serialize, Deserialize)]
pub(crate) struct Letter<T>(pub(crate) T);

impl<T: Serialize + DeserializeOwned> Versioned for Letter<T> {
    const VERSION: u8 = 1;
}

pub(crate) fn letter<T: Serialize + DeserializeOwned>(content: T) -> Option<Vec<u8>> {
    Letter(content).encode().ok()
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
#[derive(Debug, Clone)]
pub(crate) struct PeerClient {
    pub(crate) site: Site,
    pub(crate) cluster: Cluster,
}

impl PeerClient {
    /// Asks the other node, unless it is known to be silent.
    pub(crate) async fn consult<T: Serialize + DeserializeOwned>(
        &self,
        question: Question,
        patience: Duration,
    ) -> Result<T, Failure> {
        let peer = self
            .site
            .peer()
            .filter(|peer| is_heard(&self.cluster, peer.name.as_str()));
        let (Some(peer), Some(counsel), Some(question)) =
            (peer, &self.cluster.counsel, letter(question))
        else {
            return Err(Failure::Unsent("it is not heard".to_owned()));
        };
        let answer = counsel.ask(peer.id, question.into(), patience).await?;
        let Letter(answer) =
            Letter::decode(&answer).map_err(|error| Failure::Broken(error.to_string()))?;
        Ok(answer)
    }

    /// What the other node's journal has beyond `known`. One that runs an earlier version has no answer to the first question.
    pub(crate) async fn their_journal(
        &self,
        known: VersionVector,
        patience: Duration,
    ) -> Result<Vec<Entry>, Failure> {
        match self
            .consult(Question::Journal(known.clone()), patience)
            .await
        {
            Err(failure) if failure.is_ignored() => {
                self.consult(Question::JournalInWords(known), patience)
                    .await
            }
            answer => answer,
        }
    }
}
