//! Reuses one stream for Raft heartbeats, because opening a stream costs more than a heartbeat.

use std::time::Duration;

use futures::{StreamExt, stream};
use proto::raft::{Reply, Request};
use tokio::sync::mpsc;

use super::client::Client;
use super::revocable::revocable;
use crate::protocol::transport::{Failure, Replies};

/// An open stream with no outstanding request.
pub(super) struct HeartbeatStream {
    questions: mpsc::Sender<Request>,
    answers: Replies,
}

/// Opens a stream with `client`'s member. `requests` is dropped when the call fails or is cancelled, or with the replies.
pub(super) async fn open(
    client: &Client,
    requests: stream::BoxStream<'static, Request>,
    patience: Duration,
) -> Result<Replies, Failure> {
    let streaming = client
        .peers
        .streaming()
        .ok_or_else(|| Failure::Unsent("this transport has no streams".to_owned()))?;
    let (requests, guard) = revocable(requests);
    let replies = streaming
        .append(client.to()?, client.lane, requests, patience)
        .await?;
    let replies = replies.map(move |reply| {
        let _held_by_the_replies = &guard;
        reply
    });
    Ok(replies.boxed())
}

impl HeartbeatStream {
    /// Asks `question` on `line`, or on a new one. The line comes back with the answer: whoever stops
    /// waiting leaves it, so that no answer is taken for that to a later question.
    pub(super) async fn ask(
        line: Option<Self>,
        client: &Client,
        question: Request,
        patience: Duration,
    ) -> Result<(Self, Reply), Failure> {
        if let Some(mut line) = line
            && line.questions.send(question.clone()).await.is_ok()
            && let Some(Ok(reply)) = line.answers.next().await
        {
            return Ok((line, reply));
        }
        // There was none, or it had broken.
        let (questions, asked) = mpsc::channel(1);
        let ended = |_| Failure::Broken("the stream ended".to_owned());
        questions.send(question).await.map_err(ended)?;
        let asked = stream::unfold(asked, |mut asked| async move {
            let question = asked.recv().await?;
            Some((question, asked))
        });
        let mut answers = open(client, asked.boxed(), patience).await?;
        let reply = answers.next().await;
        let reply = reply.unwrap_or_else(|| Err(Failure::Broken("no answer came".to_owned())))?;
        Ok((Self { questions, answers }, reply))
    }
}
