//! Serves the peer node's requests; [`crate::peer::rpc`] defines them.

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use ops::BackendSlot;
use prost::Message as _;
use raft::PeerRequest;
use raft_state::VersionedEncoding;
use runtime::actor::{Actor, Event};
use runtime::{Mailbox, Subsystem};
use tracing::Instrument as _;
use types::Instant;

use super::Api;
use super::configure::applied::await_applied_locally;
use super::configure::commit::check_config;
use crate::peer::rpc::{Envelope, Request, encode_peer_message};
use crate::records::writer::Archive;
use crate::status::uplinks::local_uplinks_reply;

/// Maximum number of peer requests handled concurrently; a relayed request may take 30 s.
const MAX_CONCURRENT_REQUESTS: usize = 16;

const MAX_METRIC_BATCH_BYTES: usize = 256 << 10;

pub(crate) fn start_peer_server(api: &Api, node_slot: &BackendSlot, subsystem: &mut Subsystem) {
    if let Some(rpc) = &api.view.cluster.peer_rpc {
        let server = PeerRpcServer {
            api: api.clone(),
            node_slot: node_slot.clone(),
            requests: rpc.listen(),
            in_progress: FuturesUnordered::new(),
        };
        subsystem.spawn_actor("peer server", api.view.clock, server);
    }
}

struct PeerRpcServer {
    api: Api,
    node_slot: BackendSlot,
    requests: Mailbox<PeerRequest>,
    /// The peer requests being handled, which are polled while the actor waits for the next one.
    in_progress: FuturesUnordered<BoxFuture<'static, ()>>,
}

impl Actor for PeerRpcServer {
    type Message = PeerRequest;

    async fn receive(&mut self) -> Option<PeerRequest> {
        loop {
            let has_room = self.in_progress.len() < MAX_CONCURRENT_REQUESTS;
            // Cancel safe: the requests in progress stay in `self`.
            tokio::select! {
                request = self.requests.next(), if has_room => return request,
                Some(()) = self.in_progress.next() => {}
            }
        }
    }

    async fn handle(&mut self, event: Event<PeerRequest>, _: Instant) {
        if let Event::Message(call) = event
            && let Ok(Envelope(request)) = Envelope::<Request>::decode(&call.payload)
        {
            let span = call.trace.create_child_span(|| request.span("server"));
            let (api, node_slot) = (self.api.clone(), self.node_slot.clone());
            let answer = async move {
                if let Some(bytes) = handle_request(&api, request, &node_slot).await {
                    let _peer_is_gone = call.reply.send(bytes.into());
                }
            };
            self.in_progress.push(answer.instrument(span).boxed());
        }
    }
}

#[expect(clippy::too_many_lines, reason = "a table with a row for each request")]
async fn handle_request(ctx: &Api, request: Request, node_slot: &BackendSlot) -> Option<Vec<u8>> {
    match request {
        Request::Relay(call) => encode_peer_message(call.execute(node_slot).await),
        Request::Sessions(about) => encode_peer_message(bytes::Bytes::from(
            ctx.view.web.handle_peer_message(about.into()).await?,
        )),
        Request::ValidateConfig(text) => {
            let owned = ctx.clone();
            let check = move || check_config(&owned.view, &text).err();
            let checked = runtime::blocking::run_memory_intensive(check).await;
            encode_peer_message(checked?.map(|objection| objection.to_string()))
        }
        Request::Leases(update) => {
            encode_peer_message(ctx.view.dhcp.merge_peer_lease_update(&update).await)
        }
        Request::AddressSetIndex(digest) => {
            encode_peer_message(ctx.view.address_sets.answer_peer_index_request(digest))
        }
        Request::AddressSetRanges { checksum, first } => encode_peer_message(
            ctx.view
                .address_sets
                .answer_peer_ranges_request(checksum, first),
        ),
        Request::Applied(revision) => {
            encode_peer_message(await_applied_locally(&ctx.view, revision).await)
        }
        Request::Multicast(snapshot) => {
            ctx.view.multicast.install_peer_snapshot(snapshot);
            encode_peer_message(())
        }
        Request::TunnelNetworks(encoded) => {
            let (theirs, routing) = (
                serde_json::from_slice(&encoded).ok()?,
                ctx.view.routing.get(),
            );
            ctx.view
                .tunnel_networks
                .send_if_modified(|it| it.merge(&theirs, &routing.intent.tunnel_names));
            encode_peer_message(())
        }
        Request::BfdSessions(sessions) => {
            ctx.view.routing_bfd.install_peer_sessions(sessions);
            encode_peer_message(())
        }
        Request::Uplinks(bytes) => encode_peer_message(ctx.view.uplinks.answer_peer(&bytes).await?),
        Request::PeerPaths(records) => {
            let paths = ctx.view.data_plane.peer_paths();
            paths.install_replicated_records(records);
            encode_peer_message(())
        }
        Request::DeleteSessions(ids) => {
            let flows = ctx.view.data_plane.flows();
            let result = flows.delete_sessions(&ids).await.ok()?;
            encode_peer_message((result.deleted_count, result.owned_by_peer))
        }
        Request::Journal(known) => {
            encode_peer_message(ctx.monitoring_stores.journal_entries_for_peer(known))
        }
        Request::ShowUplinks => encode_peer_message(local_uplinks_reply(&ctx.view).encode_to_vec()),
        Request::ClientTraffic => {
            encode_peer_message(ctx.view.monitoring.traffic.get().clients.clone())
        }
        Request::Tunnels(bytes) => encode_peer_message(ctx.view.tunnels.answer_peer(&bytes)?),
        Request::WebCertificates(it) => encode_peer_message(ctx.view.web.swap_certificates(it)),
        Request::Logouts(theirs) => encode_peer_message(ctx.logouts.answer_peer(&theirs)),
        Request::FetchJournal => {
            let fetched = ctx.monitoring_stores.fetch_journal_from_peer().await;
            fetched.ok().and_then(encode_peer_message)
        }
        Request::Reserved => None,
        Request::Metrics(wanted) => {
            let node = ctx.view.identity.node.clone();
            let export = move |it: &mut Archive| {
                it.open_metric_store(&node)
                    .frames_missing_from_replica(wanted, MAX_METRIC_BATCH_BYTES)
            };
            encode_peer_message(ctx.monitoring_stores.with_archive(export).await.ok()?)
        }
    }
}
