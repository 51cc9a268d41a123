//! Serves the peer node's requests; [`crate::peer::rpc`] defines them.

use alarms::Entry;
use futures::StreamExt as _;
use ops::NodeSlot;
use raft::PeerRequest;
use raft_state::Versioned;
use tracing::Instrument as _;

use super::Api;
use super::configure::applied::await_running;
use super::configure::commit::check_config;
use crate::peer::rpc::{ENTRIES, Envelope, Request, encode};

/// Questions that are worked on at once: an order may take half a minute.
const AT_ONCE: usize = 16;

const MAX_BATCH_BYTES: usize = 256 << 10;

/// Answers the other node's questions for as long as they come.
pub(crate) async fn serve_peer(ctx: &Api, place: &NodeSlot) {
    let Some(rpc) = &ctx.view.cluster.counsel else {
        return std::future::pending().await;
    };
    let questions = rpc.listen();
    let questions =
        futures::stream::unfold(questions, async |mut all| Some((all.next().await?, all)));
    let answer = async |call: PeerRequest| {
        let Ok(Envelope(request)) = Envelope::<Request>::decode(&call.question) else {
            return;
        };
        let span = call.trace.child(|| request.span("server"));
        if let Some(bytes) = handle_request(ctx, request, place).instrument(span).await {
            let _gone = call.answer.send(bytes.into());
        }
    };
    questions.for_each_concurrent(AT_ONCE, answer).await;
}

async fn handle_request(ctx: &Api, question: Request, place: &NodeSlot) -> Option<Vec<u8>> {
    let beyond = |known| {
        ctx.view
            .records
            .board
            .borrow()
            .journal
            .beyond(known, ENTRIES)
    };
    match question {
        Request::Relay(call) => encode(call.answer(place).await),
        Request::Sessions(about) => encode(bytes::Bytes::from(
            ctx.view.web.deliver(about.into()).await?,
        )),
        Request::Objections(text) => {
            let owned = ctx.clone();
            let checked =
                tokio::task::spawn_blocking(move || check_config(&owned.view, &text).err()).await;
            encode(checked.ok()?.map(|objection| objection.to_string()))
        }
        Request::Leases(update) => encode(ctx.view.dhcp.receive(&update).await),
        Request::AddressSetIndex(known) => encode(ctx.view.address_sets.index(known).await),
        Request::AddressSetRanges { checksum, first } => {
            encode(ctx.view.address_sets.chunk(checksum, first))
        }
        Request::Applied(revision) => encode(await_running(&ctx.view, revision).await),
        Request::Multicast(snapshot) => {
            ctx.view
                .multicast
                .lock()
                .install(snapshot, ctx.view.clock.now());
            encode(())
        }
        Request::DeleteSessions(ids) => {
            let result = ctx.view.data_plane.flows().delete(&ids).await.ok()?;
            encode((result.deleted, result.replicas))
        }
        Request::Journal(known) => encode(beyond(&known)),
        Request::JournalInWords(known) => encode(
            beyond(&known)
                .into_iter()
                .map(Entry::in_words)
                .collect::<Vec<_>>(),
        ),
        Request::Metrics(wanted) => {
            let node = ctx.view.site.node.clone();
            encode(
                ctx.records
                    .archive(move |archive| archive.store(&node).ship(wanted, MAX_BATCH_BYTES))
                    .await
                    .ok()?,
            )
        }
    }
}
