//! What the nodes ask each other for their operators, and the answers.

use std::time::Duration;

use alarms::{Entry, VersionVector};
use archive::Wanted;
use futures::StreamExt as _;
use ops::{NodeSlot, Relayed};
use raft::PeerRequest;
use raft::seam::Failure;
use raft_state::Versioned;
use runtime::Mailbox;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::api::Desk;

/// Questions that are worked on at once: an order may take half a minute.
const AT_ONCE: usize = 16;
/// Most entries of the journal, and about the most bytes of metrics, in one answer: heartbeats share the link.
pub(crate) const ENTRIES: usize = 500;
const SHIPMENT: usize = 256 << 10;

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
struct Letter<T>(T);

impl<T: Serialize + DeserializeOwned> Versioned for Letter<T> {
    const VERSION: u8 = 1;
}

fn letter<T: Serialize + DeserializeOwned>(content: T) -> Option<Vec<u8>> {
    Letter(content).encode().ok()
}

impl Desk {
    /// Asks the other node, unless it is known to be silent.
    pub(crate) async fn consult<T: Serialize + DeserializeOwned>(
        &self,
        question: Question,
        patience: Duration,
    ) -> Result<T, Failure> {
        let peer = self
            .site
            .peer()
            .filter(|peer| self.is_heard(peer.name.as_str()));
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

    /// Answers the other node's questions for as long as they come.
    pub(crate) async fn counsel(&self, questions: Mailbox<PeerRequest>, place: &NodeSlot) {
        let questions =
            futures::stream::unfold(questions, async |mut all| Some((all.next().await?, all)));
        let answer = async |PeerRequest { question, answer }| {
            if let Some(bytes) = self.answer(&question, place).await {
                let _gone = answer.send(bytes.into());
            }
        };
        questions.for_each_concurrent(AT_ONCE, answer).await;
    }

    async fn answer(&self, question: &[u8], place: &NodeSlot) -> Option<Vec<u8>> {
        let Letter(question) = Letter::decode(question).ok()?;
        let beyond = |known| self.oversight.board.borrow().journal.beyond(known, ENTRIES);
        match question {
            Question::Relay(call) => letter(call.answer(place).await),
            Question::Sessions(about) => {
                letter(bytes::Bytes::from(self.web.deliver(about.into()).await?))
            }
            Question::Objections(text) => {
                let desk = self.clone();
                let checked = tokio::task::spawn_blocking(move || desk.check(&text).err()).await;
                letter(checked.ok()?.map(|objection| objection.to_string()))
            }
            Question::Journal(known) => letter(beyond(&known)),
            Question::JournalInWords(known) => letter(
                beyond(&known)
                    .into_iter()
                    .map(Entry::in_words)
                    .collect::<Vec<_>>(),
            ),
            Question::Metrics(wanted) => {
                let node = self.site.node.clone();
                letter(
                    self.oversight
                        .vault(move |vault| vault.store(&node).ship(wanted, SHIPMENT))
                        .await
                        .ok()?,
                )
            }
        }
    }
}
