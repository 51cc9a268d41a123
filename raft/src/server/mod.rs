//! Handles incoming RPCs.
//!
//! ```text
//!   wire ── grpc ──► Server ── check cluster, group, member, generation ──► openraft
//! ```
//!
//! A misaddressed request is rejected without effect. A restarted node has a new member ID and must
//! not reply for its previous incarnation.

mod discovery;
mod dispatch;
mod group_rpc;
pub(crate) mod grpc;
mod hello_poll;

use std::sync::Arc;

use futures::StreamExt;
use futures::stream::BoxStream;
use proto::raft::{
    Header, HelloReply, HelloRequest, Kind, Reply, Request as Message, SnapshotChunk,
};
use raft_state::yielding::{Answer, Question};
use raft_state::{ControlLineage, Incarnation, Lineage};
use tokio::sync::{mpsc, oneshot, watch};
use types::NodeId;

use self::dispatch::DispatchLocks;
pub(crate) use self::hello_poll::poll_members;
use crate::consensus::health::Health;
use crate::consensus::instance::Running;
use crate::consensus::slot::InstanceSlot;
use crate::group::{ControlGroup, Group, GroupName, LogId, MemberId, MemoryGroup};
use crate::network::requests::HELLO_INTERVAL;
use crate::peers::local::Local;
use crate::peers::removal::Dismissed;
use crate::plan::{Member, MemberKind};
use crate::protocol::codec::{bad, wrong};
use crate::protocol::transport::{Failure, Replies};
use crate::protocol::validate_request::RpcValidator;
use crate::protocol::{checksum, codec, version};
use crate::recovery::lineage::{LineageView, YieldRequest};
use crate::replication::changes::Hub;
use crate::store::StorageHealth;

/// Answers other members, whatever carries their questions. Cheap to clone.
#[derive(Clone)]
pub struct Server {
    pub(crate) local: Arc<Local>,
    pub(crate) control: Arc<InstanceSlot<ControlGroup>>,
    pub(crate) state: Arc<InstanceSlot<MemoryGroup>>,
    /// How this member stands.
    pub(crate) lineage: watch::Receiver<LineageView>,
    /// To the keeper of the lineage.
    pub(crate) questions: mpsc::Sender<YieldRequest>,
    /// Who is heard next.
    pub(crate) turns: Arc<DispatchLocks>,
    /// What the state group has agreed on.
    pub(crate) hub: Arc<Hub>,
    /// How the control group's store is.
    pub(crate) storage: watch::Receiver<StorageHealth>,
}

impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Server of node {}", self.local.me.id)
    }
}

impl Server {
    /// Who says that it has sent a message with this header; that it has is the transport's to check.
    pub fn sender(&self, header: Option<&Header>) -> Result<Member, Failure> {
        let (_group, source) = self.group(header)?;
        self.member(source.node)
    }

    fn member(&self, node: NodeId) -> Result<Member, Failure> {
        let known = self.local.roster.now().get(node).cloned();
        known.ok_or_else(|| {
            Failure::Untrusted(format!("node {node} is not a member of this cluster"))
        })
    }

    /// How what `sender` says is listened to.
    fn ears(&self, sender: MemberId) -> RpcValidator {
        RpcValidator {
            sender,
            sender_is: self.local.kind_of(sender.node),
            listener_is: self.local.me.kind,
        }
    }

    /// Answers one question.
    pub async fn call(&self, message: Message) -> Result<Reply, Failure> {
        let (group, source) = self.group(message.header.as_ref())?;
        checksum::check_question(&message)?;
        self.local.heard(source.node);
        match group {
            GroupName::Control if message.kind() == Kind::Yield => {
                self.settle(&message, source).await
            }
            GroupName::Control => self.call_group(&*self.control, &message, source).await,
            GroupName::State => self.call_group(&*self.state, &message, source).await,
        }
    }

    /// Passes on that another survivor would give way; the lineages' keeper alone may answer.
    async fn settle(&self, message: &Message, source: MemberId) -> Result<Reply, Failure> {
        let question: Question = codec::question(&message.payload)?;
        let view = self.local.roster.now();
        let sender = view.get(source.node);
        // Who follows others has nothing to give way with, and may stand where its certificate is easy to steal.
        if self.local.kind_of(source.node) == MemberKind::Witness {
            return Err(bad("a witness cannot send a yield request"));
        }
        if self
            .local
            .is_out_of_reach(question.standing.lineage.generation, source.node)
        {
            return Err(bad("the cluster generation is implausibly high"));
        }
        let generation = message.header.as_ref().map(|header| header.generation);
        if sender.is_none_or(|sender| sender.name != question.standing.name)
            || generation != Some(question.standing.lineage.wire())
        {
            return Err(bad("a member may send this request only for itself"));
        }
        let (answer, answered) = oneshot::channel();
        let asked = YieldRequest { question, answer };
        let busy = |_| wrong("another yield request is in progress");
        self.questions.try_send(asked).map_err(busy)?;
        codec::reply(&settled(answered).await?)
    }

    /// Takes a stream of entries; each has its answer on the stream that goes back.
    pub fn append(
        &self,
        first: Message,
        rest: BoxStream<'static, Result<Message, Failure>>,
    ) -> Result<Replies, Failure> {
        let (group, _source) = self.group(first.header.as_ref())?;
        let header = first.header.clone().ok_or_else(|| bad("no header"))?;
        // Who the first message is from was checked; that says nothing about another sender's.
        let of_first = header.clone();
        let rest = rest.map(move |message| {
            let message = message?;
            if message.header.as_ref() == Some(&of_first) {
                return Ok(message);
            }
            Err(bad("the sender or group changed within a stream"))
        });
        let rest = rest.boxed();
        Ok(match group {
            GroupName::Control => {
                Self::target(&*self.control, &header)?;
                self.append_group(&self.control, first, rest)
            }
            GroupName::State => {
                Self::target(&*self.state, &header)?;
                self.append_group(&self.state, first, rest)
            }
        })
    }

    /// Takes a snapshot over; `first` carries its description.
    pub async fn snapshot(
        &self,
        first: SnapshotChunk,
        rest: BoxStream<'_, Result<SnapshotChunk, Failure>>,
    ) -> Result<Reply, Failure> {
        let (group, source) = self.group(first.header.as_ref())?;
        self.local.heard(source.node);
        match group {
            GroupName::Control => self.install(&*self.control, (first, source), rest).await,
            GroupName::State => self.install(&*self.state, (first, source), rest).await,
        }
    }

    /// How this member is.
    pub fn hello(&self, question: &HelloRequest) -> Result<HelloReply, Failure> {
        if question.cluster_id != self.local.cluster_id {
            return Err(wrong("the request is for another cluster"));
        }
        if question.node != u32::from(self.local.me.id.0) {
            return Err(wrong(format!("this is node {}", self.local.me.id)));
        }
        self.local
            .check_protocol(question.protocol)
            .map_err(|old| wrong(old.to_string()))?;
        let asker = self.member(NodeId(u8::try_from(question.source).unwrap_or_default()))?;
        let patience = self.local.timing.state.election_max * 2;
        let (control, state) = (self.control.running(), self.state.running());
        let seen = question.notice_seen;
        let notice = seen.and_then(|seen| self.local.notices.unseen(seen));
        let notice = notice.unwrap_or_default();
        let lineage = self.lineage.borrow();
        let standing = lineage.standing.as_ref();
        let state_voter = state.as_ref().is_some_and(Running::is_voter);
        let health = self.state.health(self.local.clock.now(), patience);
        let leader = state.as_ref().and_then(Running::leader);
        let membership = control.as_ref().map(Running::committed_membership);
        let membership = membership
            .as_ref()
            .and_then(|membership| membership.log_id().as_ref());
        let runs = |id: Option<MemberId>| newest(id.map(|id| id.incarnation).into_iter());
        let is_formed = control
            .as_ref()
            .map_or(!lineage.is_blank, Running::is_formed);
        Ok(HelloReply {
            control_member: runs(control.as_ref().map(|running| running.id)),
            state_member: runs(state.as_ref().map(|running| running.id)),
            control_membership: membership.map(LogId::<ControlGroup>::index),
            cluster_id: self.local.cluster_id.clone(),
            node: u32::from(self.local.me.id.0),
            // Between two lineages and at the end nothing runs here, and there is something all the same.
            control_formed: is_formed,
            generation: state.map_or(0, |running| Lineage::generation_of(running.generation)),
            // Who has no vote hears a leader even when that one lacks a quorum, perhaps because the
            // vote that is missing is that of this node's earlier life.
            state_healthy: state_voter && health == Health::Ok,
            state_leader: leader.map_or(0, |leader| leader.node.0.into()),
            state_voter,
            notice_number: notice.number,
            notice: notice.content,
            control_lineage: lineage.lineage.map_or(0, ControlLineage::wire),
            control_committed: standing.map(|standing| standing.committed),
            control_held: standing.and_then(|known| control.as_ref()?.holds(known.committed)),
            control_frozen: lineage.frozen,
            name: self.local.me.name.to_string(),
            protocol: version::PROTOCOL,
            software: version::SOFTWARE.to_owned(),
            life: newest(self.lives(asker.id)),
            life_in_force: newest(self.life_in_force(asker.id).into_iter()),
            control_life: newest(
                control
                    .and_then(|group| group.voting_life(asker.id))
                    .into_iter(),
            ),
            dismissal: None,
            trouble: self.trouble(),
            unix_s: self.local.clock.unix_millis() / 1_000,
            ..self.progress_and_members(&asker, is_formed)
        })
    }

    /// The fields of a hello reply that help a member to join.
    fn progress_and_members(&self, asker: &Member, is_formed: bool) -> HelloReply {
        let snapshot = self.local.partials.arriving(GroupName::State);
        HelloReply {
            oldest_protocol: types::ClusterVersion::OLDEST.0,
            state_snapshot_bytes: snapshot.map_or(0, |(received, _)| received),
            members: discovery::members_for(&self.local, asker).into(),
            ..self.local.lost_here(is_formed)
        }
    }

    /// Why this member cannot take part now, if it cannot.
    fn trouble(&self) -> String {
        let of_disk = self.storage.borrow().trouble(self.local.clock.now());
        let or_else = || self.control.left_behind(&self.local);
        of_disk.or_else(or_else).unwrap_or_default()
    }

    /// The lives of `node` that are known here: members of both groups, voting or not, and those in force.
    fn lives(&self, node: NodeId) -> impl Iterator<Item = Incarnation> {
        let control = self.control.running().map(|group| group.lives(node));
        let state = self.state.running().map(|group| group.lives(node));
        let members = control.into_iter().chain(state).flatten();
        members.chain(self.life_in_force(node))
    }

    /// The newest life of `node` that has voted here, or that told of sessions last: it is there when its member has gone,
    /// and when the state group has begun anew without it.
    fn life_in_force(&self, node: NodeId) -> Option<Incarnation> {
        let control = self
            .control
            .running()
            .and_then(|group| group.voting_life(node));
        let state = self
            .state
            .running()
            .and_then(|group| group.voting_life(node));
        let spoken = self.hub.agreed().ask(|state| state.last_batch(node));
        let spoken = spoken.map(|(life, _)| life);
        let newest = [control, state, spoken].into_iter().flatten().max();
        self.local.was_in_force(node, newest)
    }

    /// What is said to a machine that is a member no more, and nothing else.
    pub(crate) fn farewell(&self, how: Dismissed) -> HelloReply {
        HelloReply {
            cluster_id: self.local.cluster_id.clone(),
            node: u32::from(self.local.me.id.0),
            name: self.local.me.name.to_string(),
            protocol: version::PROTOCOL,
            software: version::SOFTWARE.to_owned(),
            dismissal: Some(how.into()),
            ..HelloReply::default()
        }
    }

    /// The group that is meant, if the cluster is right and the sender somebody else in it.
    fn group(&self, header: Option<&Header>) -> Result<(GroupName, MemberId), Failure> {
        let header = header.ok_or_else(|| bad("no header"))?;
        if header.cluster_id != self.local.cluster_id {
            return Err(wrong("the request is for another cluster"));
        }
        self.local
            .check_protocol(header.protocol)
            .map_err(|old| wrong(old.to_string()))?;
        let group = GroupName::from_wire(header.group).ok_or_else(|| bad("no such group"))?;
        let source = MemberId::from_u64(header.source).ok_or_else(|| bad("no such member"))?;
        if source.node == self.local.me.id {
            let reason = "the sender says that it is this member";
            return Err(Failure::Untrusted(reason.to_owned()));
        }
        self.member(source.node)?;
        Ok((group, source))
    }

    /// The instance that is meant, if it runs.
    fn target<G: Group>(seat: &InstanceSlot<G>, header: &Header) -> Result<Running<G>, Failure> {
        let running = seat
            .running()
            .ok_or_else(|| wrong(format!("the {} group does not run here", G::NAME)))?;
        if header.generation != running.generation {
            return Err(wrong(format!(
                "generation {} runs here",
                running.generation
            )));
        }
        if header.target != running.id.to_u64() {
            return Err(wrong("the request is for another member or incarnation"));
        }
        Ok(running)
    }
}

fn newest(lives: impl Iterator<Item = Incarnation>) -> u32 {
    lives.max().map_or(0, |life| life.0)
}

/// What the keeper says, while whoever asked waits for it: between two lineages the keeper waits for its disk,
/// and a disk may hang.
async fn settled(answered: oneshot::Receiver<Answer>) -> Result<Answer, Failure> {
    match tokio::time::timeout(HELLO_INTERVAL, answered).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(_dropped)) => Err(wrong("this member cannot decide the yield request")),
        Err(_late) => Err(wrong("this member is changing cluster generation")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_keeper_that_sits_on_a_question_is_not_waited_for() {
        let (kept, answered) = oneshot::channel::<Answer>();
        let refused = settled(answered).await.unwrap_err();
        assert!(matches!(refused, Failure::Refused(_)), "{refused}");
        assert!(kept.is_closed());

        let (dropped, answered) = oneshot::channel::<Answer>();
        drop(dropped);
        let refused = settled(answered).await.unwrap_err();
        assert!(matches!(refused, Failure::Refused(_)), "{refused}");
    }
}
