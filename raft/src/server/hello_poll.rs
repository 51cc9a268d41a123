//! Polls the other members with hello requests and publishes their latest replies.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proto::raft::HelloReply;
use runtime::watch;
use types::{Instant, NodeId};

use super::{Server, discovery};
use crate::network::requests::{
    HELLO_INTERVAL, has_control_group_status, self_and_other_are_not_witnesses, send_hellos,
};
use crate::peers::local::LocalState;
use crate::protocol::transport::SharedTransport;

/// The longer interval of hello requests, used while both Raft groups are idle, and to or from a witness while its
/// reply is unchanged. An operator sees an unreachable witness within three seconds.
const IDLE_HELLO_INTERVAL: Duration = Duration::from_millis(1_200);

/// Polls all other members with hello requests, and publishes the latest replies for the control group's supervisor.
/// This keeps connections open for elections, and shows operators which members are unreachable. It also expires
/// partial snapshots. Runs until it is dropped.
pub(crate) async fn poll_members(
    server: Server,
    peers: SharedTransport,
    latest_replies: watch::Sender<Vec<HelloReply>>,
) {
    let local = &server.local;
    let mut known = BTreeMap::<NodeId, PolledMember>::new();
    loop {
        let now = local.clock.now();
        server.local.snapshot_buffers.discard_expired(now);
        let peer_lost = local.idle_mode.wait_for_peer_failure();
        // Quiet members are polled together, so that their `last_seen_ago` values stay comparable.
        let is_idle = local.idle_mode.are_both_groups_idle();
        let is_due = |id: &NodeId| is_idle || known.get(id).is_none_or(|it| now >= it.next_poll_at);
        let due: BTreeSet<_> = local.other_members().filter(is_due).collect();
        let message = local.status_messages.take_unsent().filter(|_| is_idle);
        let members = due.iter().copied();
        let replies = send_hellos(members, message.as_ref(), (local, &peers), HELLO_INTERVAL).await;
        let cluster_generation = server.generation_status.get().cluster_generation;
        for reply in &replies {
            discovery::adopt_member_list(local, cluster_generation, reply);
        }
        let before = std::mem::take(&mut known);
        for node in local.other_members() {
            let reply = replies.iter().find(|reply| reply.node == u32::from(node.0));
            match (before.get(&node), reply) {
                (earlier, Some(reply)) => {
                    let next = PolledMember::new(local, node, reply, earlier);
                    known.insert(node, next);
                }
                (Some(earlier), None) if !due.contains(&node) => {
                    known.insert(node, earlier.clone());
                }
                (Some(_) | None, None) => {}
            }
        }
        latest_replies.send(known.values().map(|known| known.reply.clone()).collect());
        // Cancel safe: both only wait. The leader may not have seen the failure, and must learn of it at once.
        tokio::select! {
            biased;
            () = peer_lost => {}
            () = wait_for_next_poll(local) => {}
        }
    }
}

/// Waits until the next round of hello requests is due. Cancel safe.
async fn wait_for_next_poll(local: &LocalState) {
    tokio::time::sleep(HELLO_INTERVAL).await;
    let longer = IDLE_HELLO_INTERVAL.saturating_sub(HELLO_INTERVAL);
    tokio::select! {
        biased;
        () = local.idle_mode.wait_while_idle(longer) => {}
        () = local.status_messages.wait_for_unsent() => {}
    }
}

/// A member's last hello reply, and the time of its next poll.
#[derive(Clone)]
struct PolledMember {
    reply: HelloReply,
    next_poll_at: Instant,
}

impl PolledMember {
    fn new(local: &LocalState, node: NodeId, reply: &HelloReply, earlier: Option<&Self>) -> Self {
        let without_volatile_fields = |reply: &HelloReply| HelloReply {
            control_committed: None,
            control_held: None,
            unix_s: 0,
            ..reply.clone()
        };
        let same = earlier.is_some_and(|earlier| {
            without_volatile_fields(&earlier.reply) == without_volatile_fields(reply)
        });
        let settled = same && has_control_group_status(reply) && reply.generation != 0;
        let now = local.clock.now();
        let delay = if settled && !self_and_other_are_not_witnesses(local, node) {
            IDLE_HELLO_INTERVAL
        } else {
            Duration::ZERO
        };
        Self {
            reply: reply.clone(),
            next_poll_at: now + delay,
        }
    }
}
