//! Requests that are not part of Raft itself: forwarded proposals, group join, hello and step-down.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use proto::raft::{HelloReply, HelloRequest, Kind};
use raft_state::step_down::{StepDownReply, StepDownRequest};
use raft_state::{ClusterGeneration, Incarnation, VersionedEncoding};
use serde::{Deserialize, Serialize};
use types::{ClusterVersion, NodeId};

use super::client::ClientFactory;
use crate::group::{ControlGroup, Group, MemberId};
use crate::peers::local::{LocalState, OutdatedStoreOrIncarnation};
use crate::peers::status_message::StatusMessage;
use crate::plan::MemberKind;
use crate::protocol::transport::{RpcFailure, SharedTransport, TrafficClass};
use crate::protocol::version;

/// The interval between hello requests, which poll another member's status, and the timeout of each.
pub(crate) const HELLO_INTERVAL: Duration = Duration::from_millis(300);

#[derive(Debug, Deserialize, Serialize)]
pub(crate) enum ProposeReply<O> {
    /// The command was committed and applied, with this outcome.
    Done(O),
    /// The receiver is not the leader; holds the leader's ID if known. The command was not appended.
    NotLeader(Option<u64>),
    /// The command was appended, and may or may not commit.
    Unknown,
    /// The leader is temporarily refusing all proposals. The command was not appended.
    Frozen,
}

/// The reply to a request to become a voter of a Raft group.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) enum GroupJoinReply {
    IsVoter,
    NotLeader,
    RetryLater,
    /// A later incarnation of the requester's node is already a member, so a retry cannot succeed.
    StaleIncarnation,
}

#[derive(Debug)]
pub(crate) enum RpcOutcome<T> {
    Replied(T),
    /// The request was not sent or was rejected, so it certainly had no effect.
    Refused,
    /// The request may or may not have taken effect.
    Unknown,
}

impl<T> RpcOutcome<T> {
    fn from_result(result: Result<T, RpcFailure>) -> Self {
        match result {
            Ok(reply) => Self::Replied(reply),
            // There was no connection, or the receiver was not the addressed member.
            Err(RpcFailure::NotSent(_) | RpcFailure::Refused(_)) => Self::Refused,
            Err(_) => Self::Unknown,
        }
    }
}

pub(crate) async fn forward_proposal<G: Group>(
    clients: &ClientFactory,
    leader: MemberId,
    command: &G::Command,
    timeout: Duration,
) -> RpcOutcome<ProposeReply<G::Outcome>> {
    let client = clients.client::<G>(leader.to_u64(), TrafficClass::Bulk);
    let Ok(command) = command.encode() else {
        return RpcOutcome::Refused;
    };
    let reply = client.call(Kind::Propose, TrafficClass::Bulk, &command, timeout);
    RpcOutcome::from_result(reply.await)
}

/// Requests from every other node that `member` becomes a voter; only the leader acts. A witness never leads and is
/// skipped. Returns whether `member` is a voter.
pub(crate) async fn request_group_join<G: Group>(
    clients: &ClientFactory,
    member: MemberId,
    timeout: Duration,
) -> bool {
    let mut requests = FuturesUnordered::new();
    for node in clients.local.other_nodes() {
        // The peer's Raft node ID is not known yet; 0 addresses its current incarnation.
        let mut client = clients.client::<G>(0, TrafficClass::Urgent);
        client.target_node = Some(node);
        requests.push(async move {
            let request = (member.to_u64(), node.0);
            let reply = client.call(Kind::Join, TrafficClass::Urgent, &request, timeout);
            reply.await
        });
    }
    // The leader's reply is decisive, so do not wait for the others.
    while let Some(reply) = requests.next().await {
        match reply {
            Ok(GroupJoinReply::IsVoter) => return true,
            Ok(GroupJoinReply::RetryLater) => return false,
            Ok(GroupJoinReply::StaleIncarnation) => {
                // The control group's ID may come from an earlier incarnation's store; the state group's never does.
                let is_current = member.incarnation == clients.local.incarnation;
                let outdated = if is_current {
                    OutdatedStoreOrIncarnation::Incarnation
                } else {
                    OutdatedStoreOrIncarnation::Store
                };
                clients.local.mark_outdated(outdated);
            }
            Ok(GroupJoinReply::NotLeader) | Err(_) => {}
        }
    }
    false
}

/// Whether the sender of `reply` runs an initialized control group. Otherwise the reply's control group fields carry no
/// information.
pub(crate) const fn has_control_group_status(reply: &HelloReply) -> bool {
    reply.control_formed && reply.control_member != 0
}

/// Sends a hello request to every other member, and returns the replies that arrive within `timeout`.
pub(crate) async fn send_hello_to_all_members(
    local: &LocalState,
    peers: &SharedTransport,
    timeout: Duration,
) -> Vec<HelloReply> {
    send_hellos(local.other_members(), None, (local, peers), timeout).await
}

/// This member's earlier incarnations (process runs), as reported by other members.
pub(crate) struct OwnIncarnationsSeenByPeers {
    /// The newest incarnation (process run) of the local member that any other member has seen.
    pub(crate) newest: Option<Incarnation>,
    /// This member's newest incarnation (process run) that voted or published sessions, according to the other nodes.
    pub(crate) last_that_voted_or_sent_sessions: Option<Incarnation>,
    /// Whether no node with a running control group replied to the query for earlier incarnations.
    pub(crate) no_running_node_replied: bool,
}

/// Queries the other members for this member's earlier incarnations, waiting up to `timeout`. Called before the new
/// incarnation joins, so that it is not among the results.
pub(crate) async fn query_incarnations(
    local: &LocalState,
    peers: &SharedTransport,
    timeout: Duration,
) -> OwnIncarnationsSeenByPeers {
    let replies = send_hello_to_all_members(local, peers, timeout).await;
    let is_node = |reply: &&HelloReply| {
        let node = u8::try_from(reply.node).map(NodeId);
        node.is_ok_and(|node| local.kind_of(node) == MemberKind::Node)
    };
    let newest =
        |incarnations: Option<u32>| incarnations.filter(|number| *number > 0).map(Incarnation);
    let by_nodes = replies.iter().filter(is_node);
    // A node without control group data cannot know which incarnations were voters.
    let mut knowing = by_nodes
        .clone()
        .filter(|reply| has_control_group_status(reply));
    OwnIncarnationsSeenByPeers {
        no_running_node_replied: knowing.next().is_none(),
        last_that_voted_or_sent_sessions: newest(by_nodes.map(|reply| reply.life_in_force).max()),
        newest: newest(replies.iter().map(|reply| reply.life).max()),
    }
}

/// Finds another node that runs below the oldest supported cluster version.
///
/// A reply does not name the cluster version, but a member refuses a sender that is too old for it. So the request
/// claims the newest unsupported version, and only such a node answers. A witness carries no traffic, and is not asked.
pub(crate) async fn find_node_at_unsupported_version(
    local: &LocalState,
    peers: &SharedTransport,
    timeout: Duration,
) -> Option<NodeId> {
    for node in local.other_nodes() {
        let request = HelloRequest {
            protocol: ClusterVersion::OLDEST_SUPPORTED.0 - 1,
            ..hello_request(local, node, None)
        };
        // A node with an empty store has no cluster version yet.
        let reply = peers.hello(node, request, timeout).await;
        if reply.is_ok_and(|reply| reply.control_formed) {
            return Some(node);
        }
    }
    None
}

const WITNESS_REPORTS_REMOVAL_MESSAGE: &str = "the witness reports that this machine was removed or replaced; it stays out of the cluster \
 until it reaches a node that can confirm this";

const IMPLAUSIBLE_GENERATION_MESSAGE: &str =
    "it reports a cluster generation too far ahead of any known here; ignoring it";

/// Builds the hello request for the member `node`. The status `message` is included only between two nodes, never for a
/// witness.
fn hello_request(
    local: &LocalState,
    node: NodeId,
    message: Option<&StatusMessage>,
) -> HelloRequest {
    let is_peer = self_and_other_are_not_witnesses(local, node);
    let message = message.filter(|_| is_peer).cloned().unwrap_or_default();
    HelloRequest {
        cluster_id: local.cluster_id.clone(),
        node: u32::from(node.0),
        notice_seen: is_peer.then(|| local.status_messages.last_sequence_from(node)),
        notice_number: message.sequence,
        notice: message.content,
        source: u32::from(local.member.id.0),
        protocol: version::PROTOCOL_VERSION,
        allows_quiet: local.allows_idle_mode(),
    }
}

/// Sends a hello request to each of `members`, and records and returns the replies that arrive within `timeout`.
pub(crate) async fn send_hellos(
    members: impl Iterator<Item = NodeId>,
    message: Option<&StatusMessage>,
    (local, peers): (&LocalState, &SharedTransport),
    timeout: Duration,
) -> Vec<HelloReply> {
    let requests = members.map(|node| async move {
        let request = hello_request(local, node, message);
        let (seen, sent_at) = (request.notice_seen, local.clock.now());
        let reply = match peers.hello(node, request, timeout).await {
            // Ignore a reply in the name of another member or cluster.
            Ok(reply)
                if reply.node != u32::from(node.0) || reply.cluster_id != local.cluster_id =>
            {
                return None;
            }
            Ok(reply) => reply,
            // A certificate, cluster or version mismatch, which needs an operator.
            Err(RpcFailure::Unauthenticated(reason) | RpcFailure::Refused(reason)) => {
                local.record_rpc_rejection(node, &reason);
                return None;
            }
            Err(_) => return None,
        };
        if let Err(old) = local.check_protocol(reply.protocol) {
            local.record_rpc_rejection(node, &old.to_string());
            return None;
        }
        let reported = ClusterGeneration::from_wire(reply.control_lineage);
        if reported.is_some_and(|it| local.is_implausible_generation(it.generation, node)) {
            local.record_rpc_rejection(node, IMPLAUSIBLE_GENERATION_MESSAGE);
            return None;
        }
        if let Some(removal) = reply.dismissal {
            match local.kind_of(node) {
                MemberKind::Node => local.record_own_removal(removal.into()),
                // Removal is permanent, so a witness certificate is not enough authority to report it.
                MemberKind::Witness => {
                    local.record_rpc_rejection(node, WITNESS_REPORTS_REMOVAL_MESSAGE);
                }
            }
            return None;
        }
        local.mark_seen(node);
        // A later message may have arrived in a request meanwhile.
        if seen == Some(local.status_messages.last_sequence_from(node)) {
            let message = StatusMessage {
                sequence: reply.notice_number,
                content: reply.notice.clone(),
            };
            local.record_status_message(node, message);
        }
        local.record_rtt(node, local.clock.now() - sent_at);
        local.record_peer_status(node, &reply);
        Some(reply)
    });
    let replies = futures::future::join_all(requests).await;
    replies.into_iter().flatten().collect()
}

/// Whether this member and `other` are both nodes. Only nodes exchange status messages.
pub(crate) fn self_and_other_are_not_witnesses(local: &LocalState, other: NodeId) -> bool {
    [local.member.kind, local.kind_of(other)] == [MemberKind::Node; 2]
}

/// Sends this member's offer to step down in favour of `rival`, which also forced quorum. Returns `None` if there is no
/// reply.
pub(crate) async fn send_step_down_request(
    clients: &ClientFactory,
    rival: NodeId,
    request: &StepDownRequest,
) -> Option<StepDownReply> {
    let mut client = clients.client::<ControlGroup>(0, TrafficClass::Urgent);
    client.target_node = Some(rival);
    let reply = client.call(Kind::Yield, TrafficClass::Urgent, request, HELLO_INTERVAL);
    reply.await.ok()
}
