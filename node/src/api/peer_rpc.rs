//! Serves the peer node's requests; [`crate::peer::rpc`] defines them.

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use ops::NodeSlot;
use raft::PeerRequest;
use raft_state::Versioned;
use runtime::actor::{Actor, Event};
use runtime::{Mailbox, Subsystem};
use tracing::Instrument as _;
use types::Instant;

use super::Api;
use super::configure::applied::await_running;
use super::configure::commit::check_config;
use crate::peer::rpc::{Envelope, Request, encode};
use crate::records::writer::Archive;

/// Maximum number of peer requests handled concurrently; a relayed request may take 30 s.
const MAX_CONCURRENT_REQUESTS: usize = 16;

const MAX_BATCH_BYTES: usize = 256 << 10;

pub(crate) fn start(api: &Api, node_slot: &NodeSlot, subsystem: &mut Subsystem) {
    if let Some(rpc) = &api.view.cluster.peer_rpc {
        let server = PeerServer {
            api: api.clone(),
            node_slot: node_slot.clone(),
            requests: rpc.listen(),
            running: FuturesUnordered::new(),
        };
        subsystem.spawn_actor("peer server", api.view.clock, server);
    }
}

struct PeerServer {
    api: Api,
    node_slot: NodeSlot,
    requests: Mailbox<PeerRequest>,
    /// The requests in progress, which advance while the actor waits for the next one.
    running: FuturesUnordered<BoxFuture<'static, ()>>,
}

impl Actor for PeerServer {
    type Message = PeerRequest;

    async fn receive(&mut self) -> Option<PeerRequest> {
        loop {
            let has_room = self.running.len() < MAX_CONCURRENT_REQUESTS;
            // Cancel safe: the requests in progress stay in `self`.
            tokio::select! {
                request = self.requests.next(), if has_room => return request,
                Some(()) = self.running.next() => {}
            }
        }
    }

    async fn handle(&mut self, event: Event<PeerRequest>, _: Instant) {
        if let Event::Message(call) = event
            && let Ok(Envelope(request)) = Envelope::<Request>::decode(&call.payload)
        {
            let span = call.trace.child(|| request.span("server"));
            let (api, node_slot) = (self.api.clone(), self.node_slot.clone());
            let answer = async move {
                if let Some(bytes) = handle_request(&api, request, &node_slot).await {
                    let _peer_is_gone = call.reply.send(bytes.into());
                }
            };
            self.running.push(answer.instrument(span).boxed());
        }
    }
}

async fn handle_request(ctx: &Api, request: Request, node_slot: &NodeSlot) -> Option<Vec<u8>> {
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
        Request::AddressSetIndex(digest) => encode(ctx.view.address_sets.index(digest)),
        Request::AddressSetRanges { checksum, first } => {
            encode(ctx.view.address_sets.chunk(checksum, first))
        }
        Request::Applied(revision) => encode(await_running(&ctx.view, revision).await),
        Request::Multicast(snapshot) => {
            ctx.view.multicast.install(snapshot);
            encode(())
        }
        Request::DeleteSessions(ids) => {
            let result = ctx.view.data_plane.flows().delete(&ids).await.ok()?;
            encode((result.deleted, result.replicas))
        }
        Request::Journal(known) => encode(ctx.records.answer_peer(known)),
        Request::Reserved => None,
        Request::Metrics(wanted) => {
            let node = ctx.view.site.node.clone();
            let export =
                move |it: &mut Archive| it.store(&node).export_batch(wanted, MAX_BATCH_BYTES);
            encode(ctx.records.archive(export).await.ok()?)
        }
    }
}
