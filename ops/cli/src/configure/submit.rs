//! Sends a commit, and finds out its outcome if the reply is lost.

use std::time::Duration;

use proto::ops::{CommitConfigReply, CommitConfigRequest, ShowConfigHistoryRequest};

use crate::args::RequestOptions;
use crate::client::Client;
use crate::failure::Failure;

/// How long the request is repeated after a lost reply, which is enough for a restart of the node.
const REPEAT_TIMEOUT: Duration = Duration::from_secs(12);
const REPEAT_INTERVAL: Duration = Duration::from_millis(250);

/// Sends `request`. It applies at most once, because each repetition names the same base revision.
pub(crate) async fn submit_commit(
    mut request: CommitConfigRequest,
    options: &RequestOptions,
) -> Result<CommitConfigReply, Failure> {
    let client = Client::from_options(options).await?;
    if request.dry_run {
        return client.call(request).await;
    }
    if request.base.is_none() && request.text.is_empty() {
        request.base = newest_revision(&client).await?;
    }
    let failure = match client.call(request.clone()).await {
        Ok(reply) => return Ok(reply),
        Err(failure) => failure,
    };
    // A node that has replied so has used up its own time limit, and only gets one more request.
    let awaits_node = !matches!(failure, Failure::OutcomeUnknown { .. });
    let failure = failure.for_mutating_call(&options.socket, "tandem show config");
    if !matches!(failure, Failure::OutcomeUnknown { .. }) {
        return Err(failure);
    }
    request.is_repeat = true;
    let repetitions = async {
        loop {
            tokio::time::sleep(REPEAT_INTERVAL).await;
            match Box::pin(repeat(request.clone(), options)).await {
                Err(_) if awaits_node => {}
                // A refusal, as for a lost quorum, says nothing about the first attempt.
                result => return result.ok().flatten(),
            }
        }
    };
    let reply = tokio::time::timeout(REPEAT_TIMEOUT, repetitions).await;
    reply.ok().flatten().ok_or(failure)
}

/// Repeats `request`. Returns `None` if the reply does not show the outcome of the first attempt.
async fn repeat(
    mut request: CommitConfigRequest,
    options: &RequestOptions,
) -> Result<Option<CommitConfigReply>, Failure> {
    let client = Client::from_options(options).await?;
    if request.base.is_some() {
        return client.call(request).await.map(Some);
    }
    // The node chose the base of the first attempt. This one is outdated, so it only asks about the newest revision.
    let newest = newest_revision(&client).await?;
    request.base = Some(newest.unwrap_or_default().saturating_sub(1));
    let reply = client.call(request).await?;
    Ok(Some(reply).filter(|it| it.outcome == "committed"))
}

async fn newest_revision(client: &Client<'_>) -> Result<Option<u64>, Failure> {
    let history = client.call(ShowConfigHistoryRequest {}).await?;
    Ok(history.commits.first().map(|it| it.revision))
}
