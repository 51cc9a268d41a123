//! Requests that are not part of Raft itself: forwarded proposals, join, hello and yield.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use proto::raft::{HelloReply, HelloRequest, Kind};
use raft_state::yielding::{Answer, Question};
use raft_state::{ControlLineage, Incarnation, Versioned};
use serde::{Deserialize, Serialize};
use types::NodeId;

use super::client::Clients;
use crate::group::{ControlGroup, Group, MemberId};
use crate::peers::local::{Local, Outdated};
use crate::peers::status_message::StatusMessage;
use crate::plan::MemberKind;
use crate::protocol::transport::{Failure, Lane, Peers};
use crate::protocol::version;

/// Between two signs of life, and for an answer to one.
pub(crate) const HELLO_INTERVAL: Duration = Duration::from_millis(300);

/// What the leader says to a proposal that another member passed on.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) enum ProposeReply<O> {
    /// It is part of the state.
    Done(O),
    /// Another one leads, perhaps this one; nothing was proposed.
    NotLeader(Option<u64>),
    /// It was proposed and may or may not be agreed on.
    Unknown,
    /// Nothing may be proposed at the moment; nothing was.
    Frozen,
}

/// What a member says to somebody who wants to take part.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) enum JoinReply {
    /// It is a voter now.
    Member,
    /// Somebody else leads.
    NotLeader,
    /// It is under way; ask again.
    NotYet,
    /// A later life of the number was here before; asking again is in vain.
    LaterLife,
}

/// The outcome of a request to another member.
#[derive(Debug)]
pub(crate) enum RpcOutcome<T> {
    /// It answered.
    Answer(T),
    /// It certainly did nothing.
    Refused,
    /// It may have done it or not.
    Unknown,
}

impl<T> RpcOutcome<T> {
    fn from_result(result: Result<T, Failure>) -> Self {
        match result {
            Ok(answer) => Self::Answer(answer),
            // Not connected, or not the member that was meant.
            Err(Failure::Unsent(_) | Failure::Refused(_)) => Self::Refused,
            Err(
                Failure::Invalid(_) | Failure::Untrusted(_) | Failure::Late(_) | Failure::Broken(_),
            ) => Self::Unknown,
        }
    }
}

/// Asks the leader to propose `command`.
pub(crate) async fn propose_to<G: Group>(
    clients: &Clients,
    leader: MemberId,
    command: &G::Command,
    patience: Duration,
) -> RpcOutcome<ProposeReply<G::Outcome>> {
    let client = clients.client::<G>(leader.to_u64(), Lane::Bulk);
    let Ok(command) = command.encode() else {
        return RpcOutcome::Refused;
    };
    RpcOutcome::from_result(
        client
            .call(Kind::Propose, Lane::Bulk, &command, patience)
            .await,
    )
}

/// Asks every other node to take `member` in; the one that leads does it. A witness never does, and nobody asks it.
pub(crate) async fn join<G: Group>(
    clients: &Clients,
    member: MemberId,
    patience: Duration,
) -> bool {
    let mut questions = FuturesUnordered::new();
    for node in clients.local.other_nodes() {
        // The peer's member id is not known yet: zero in its place asks whoever it is now.
        let mut client = clients.client::<G>(0, Lane::Urgent);
        client.to = Some(node);
        questions.push(async move {
            let reply: Result<JoinReply, Failure> = client
                .call(
                    Kind::Join,
                    Lane::Urgent,
                    &(member.to_u64(), node.0),
                    patience,
                )
                .await;
            reply
        });
    }
    // Who leads has decided, whoever else is silent.
    while let Some(reply) = questions.next().await {
        match reply {
            Ok(JoinReply::Member) => return true,
            Ok(JoinReply::NotYet) => return false,
            Ok(JoinReply::LaterLife) => {
                // The control group's member may be an earlier life's, the state group's never is.
                let of_now = member.incarnation == clients.local.incarnation;
                let past = if of_now {
                    Outdated::Life
                } else {
                    Outdated::Store
                };
                clients.local.outlived(past);
            }
            Ok(JoinReply::NotLeader) | Err(_) => {}
        }
    }
    false
}

/// Whether the control group runs where the answer comes from, and has members: else it says nothing of it.
pub(crate) const fn speaks_of_control(answer: &HelloReply) -> bool {
    answer.control_formed && answer.control_member != 0
}

/// Asks every other member how it is; those that do not answer within `patience` are not in the list.
pub(crate) async fn hello(local: &Local, peers: &Peers, patience: Duration) -> Vec<HelloReply> {
    hello_to(local.others(), local, peers, patience).await
}

/// This member's incarnations as other members know them.
pub(crate) struct KnownIncarnations {
    /// The newest.
    pub(crate) newest: Option<Incarnation>,
    /// The newest in force, by those who hold what this member would have forgotten.
    pub(crate) in_force: Option<Incarnation>,
    /// None of those has answered.
    pub(crate) silence: bool,
}

/// What the others know of the lives of this member's number, as far as they answer within `patience`.
/// Asked before this one's begins, so that none of them can be it.
pub(crate) async fn known_lives(
    local: &Local,
    peers: &Peers,
    patience: Duration,
) -> KnownIncarnations {
    let answers = hello(local, peers, patience).await;
    let is_node = |answer: &&HelloReply| {
        let node = u8::try_from(answer.node).map(NodeId);
        node.is_ok_and(|node| local.kind_of(node) == MemberKind::Node)
    };
    let newest = |lives: Option<u32>| lives.filter(|life| *life > 0).map(Incarnation);
    let by_nodes = answers.iter().filter(is_node);
    // Who has nothing of the group cannot tell what was agreed on in it.
    let mut knowing = by_nodes.clone().filter(|answer| speaks_of_control(answer));
    KnownIncarnations {
        silence: knowing.next().is_none(),
        in_force: newest(by_nodes.map(|answer| answer.life_in_force).max()),
        newest: newest(answers.iter().map(|answer| answer.life).max()),
    }
}

const REMOVED_SAYS_WITNESS: &str = "the witness reports that this machine was removed or replaced; it stays out of the cluster \
 until it reaches a node that can confirm this";

const OUT_OF_REACH: &str =
    "it reports a cluster generation too far ahead of any known here; ignoring it";

pub(crate) async fn hello_to(
    members: impl Iterator<Item = NodeId>,
    local: &Local,
    peers: &Peers,
    patience: Duration,
) -> Vec<HelloReply> {
    let questions = members.map(|node| async move {
        let question = HelloRequest {
            cluster_id: local.cluster_id.clone(),
            node: u32::from(node.0),
            notice_seen: between_nodes(local, node).then(|| local.notices.seen(node)),
            source: u32::from(local.me.id.0),
            protocol: version::PROTOCOL,
        };
        let asked = local.clock.now();
        let answer = match peers.hello(node, question, patience).await {
            // Nobody speaks for another, nor for another cluster.
            Ok(answer)
                if answer.node != u32::from(node.0) || answer.cluster_id != local.cluster_id =>
            {
                return None;
            }
            Ok(answer) => answer,
            // Certificate, cluster or version: an operator has to do something about it.
            Err(Failure::Untrusted(reason) | Failure::Refused(reason)) => {
                local.note_rejection(node, &reason);
                return None;
            }
            Err(
                Failure::Unsent(_) | Failure::Invalid(_) | Failure::Late(_) | Failure::Broken(_),
            ) => return None,
        };
        if let Err(old) = local.check_protocol(answer.protocol) {
            local.note_rejection(node, &old.to_string());
            return None;
        }
        let lineage = ControlLineage::from_wire(answer.control_lineage);
        if lineage.is_some_and(|lineage| local.is_out_of_reach(lineage.generation, node)) {
            local.note_rejection(node, OUT_OF_REACH);
            return None;
        }
        if let Some(how) = answer.dismissal {
            match local.kind_of(node) {
                MemberKind::Node => local.dismiss(how.into()),
                // It ends this machine for good, which is not for whoever holds a witness' certificate to decide.
                MemberKind::Witness => local.note_rejection(node, REMOVED_SAYS_WITNESS),
            }
            return None;
        }
        local.heard(node);
        if answer.notice_number != 0 {
            let notice = StatusMessage {
                number: answer.notice_number,
                content: answer.notice.clone(),
            };
            local.notices.heard(node, notice, local.clock.now());
        }
        local.answered_after(node, local.clock.now() - asked);
        local.told(node, &answer);
        Some(answer)
    });
    let answers = futures::future::join_all(questions).await;
    answers.into_iter().flatten().collect()
}

/// Whether this member and `other` both forward: only they have something to tell each other.
pub(crate) fn between_nodes(local: &Local, other: NodeId) -> bool {
    [local.me.kind, local.kind_of(other)] == [MemberKind::Node; 2]
}

/// Asks `rival` whether this member may give way to it.
pub(crate) async fn may_yield(
    clients: &Clients,
    rival: NodeId,
    question: &Question,
) -> Option<Answer> {
    let mut client = clients.client::<ControlGroup>(0, Lane::Urgent);
    client.to = Some(rival);
    client
        .call(Kind::Yield, Lane::Urgent, question, HELLO_INTERVAL)
        .await
        .ok()
}
