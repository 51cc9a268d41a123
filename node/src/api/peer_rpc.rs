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
use crate::peer::rpc::{Envelope, MAX_JOURNAL_BATCH, Request, encode};

/// Maximum number of peer requests handled concurrently; a relayed request may take 30 s.
const MAX_CONCURRENT_REQUESTS: usize = 16;

const MAX_BATCH_BYTES: usize = 256 << 10;

/// Serves the peer's RPCs until the request stream ends.
pub(crate) async fn serve_peer(ctx: &Api, node_slot: &NodeSlot) {
    let Some(rpc) = &ctx.view.cluster.peer_rpc else {
        return std::future::pending().await;
    };
    let requests = rpc.listen();
    let requests =
        futures::stream::unfold(requests, async |mut all| Some((all.next().await?, all)));
    let answer = async |call: PeerRequest| {
        let Ok(Envelope(request)) = Envelope::<Request>::decode(&call.payload) else {
            return;
        };
        let span = call.trace.child(|| request.span("server"));
        if let Some(bytes) = handle_request(ctx, request, node_slot)
            .instrument(span)
            .await
        {
            let _gone = call.reply.send(bytes.into());
        }
    };
    requests
        .for_each_concurrent(MAX_CONCURRENT_REQUESTS, answer)
        .await;
}

async fn handle_request(ctx: &Api, request: Request, node_slot: &NodeSlot) -> Option<Vec<u8>> {
    let beyond = |known| {
        ctx.view
            .records
            .snapshot
            .get()
            .journal
            .entries_missing_from(known, MAX_JOURNAL_BATCH)
    };
    match request {
        Request::Relay(call) => encode(call.execute(node_slot).await),
        Request::Sessions(about) => encode(bytes::Bytes::from(
            ctx.view.web.deliver(about.into()).await?,
        )),
        Request::ValidateConfig(text) => {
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
        Request::LegacyJournal(known) => encode(
            beyond(&known)
                .into_iter()
                .map(Entry::without_change)
                .collect::<Vec<_>>(),
        ),
        Request::Metrics(wanted) => {
            let node = ctx.view.site.node.clone();
            encode(
                ctx.records
                    .archive(move |archive| {
                        archive.store(&node).export_batch(wanted, MAX_BATCH_BYTES)
                    })
                    .await
                    .ok()?,
            )
        }
    }
}
