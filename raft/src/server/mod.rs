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
use raft_state::step_down::{StepDownReply, StepDownRequest};
use raft_state::{ClusterGeneration, Incarnation, StateGeneration};
use runtime::watch;
use tokio::sync::{mpsc, oneshot};
use types::NodeId;

use self::dispatch::LeaderMessageLocks;
pub(crate) use self::hello_poll::poll_members;
use crate::consensus::health::Health;
use crate::consensus::instance::RaftInstance;
use crate::consensus::slot::CurrentRaftInstance;
use crate::group::{ControlGroup, Group, GroupName, InMemoryStateGroup, LogId, MemberId};
use crate::network::requests::{HELLO_INTERVAL, self_and_other_are_not_witnesses};
use crate::peers::local::LocalState;
use crate::peers::removal::RemovalNotice;
use crate::peers::status_message::StatusMessage;
use crate::plan::{Member, MemberKind};
use crate::protocol::codec::{invalid_request_error, refused_request_error, require_header};
use crate::protocol::transport::{ReplyStream, RpcFailure};
use crate::protocol::validate_request::RpcValidator;
use crate::protocol::{checksum, codec, version};
use crate::recovery::cluster_generation::{ClusterGenerationStatus, StepDownOffer};
use crate::replication::changes::ChangeBroadcaster;
use crate::store::StorageHealth;

/// Handles RPCs from other members, independently of the transport. Cheap to clone.
#[derive(Clone)]
pub struct Server {
    pub(crate) local: Arc<LocalState>,
    pub(crate) control: Arc<CurrentRaftInstance<ControlGroup>>,
    pub(crate) state: Arc<CurrentRaftInstance<InMemoryStateGroup>>,
    pub(crate) generation_status: watch::Receiver<ClusterGenerationStatus>,
    pub(crate) step_down_offers: mpsc::Sender<StepDownOffer>,
    pub(crate) leader_message_locks: Arc<LeaderMessageLocks>,
    pub(crate) change_broadcaster: Arc<ChangeBroadcaster>,
    pub(crate) storage_health: watch::Receiver<StorageHealth>,
}

impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Server of node {}", self.local.member.id)
    }
}

impl Server {
    /// The member that `header` names as the sender. The transport must authenticate that claim.
    pub fn claimed_sender(&self, header: Option<&Header>) -> Result<Member, RpcFailure> {
        let (_group, source) = self.check_header(header)?;
        self.member(source.node)
    }

    fn member(&self, node: NodeId) -> Result<Member, RpcFailure> {
        let known = self.local.member_list.current().get(node).cloned();
        known.ok_or_else(|| {
            RpcFailure::Unauthenticated(format!("node {node} is not a member of this cluster"))
        })
    }

    fn validator_for(&self, sender: MemberId) -> RpcValidator {
        RpcValidator {
            sender,
            sender_kind: self.local.kind_of(sender.node),
            receiver_kind: self.local.member.kind,
        }
    }

    /// Handles one request for a Raft group, and returns the reply.
    pub async fn handle_request(&self, message: Message) -> Result<Reply, RpcFailure> {
        let (group, source) = self.check_header(message.header.as_ref())?;
        checksum::verify_request(&message)?;
        self.local.mark_seen(source.node);
        match group {
            GroupName::Control if message.kind() == Kind::Yield => {
                self.handle_step_down_offer(&message, source).await
            }
            GroupName::Control => {
                self.handle_call_in_span(&*self.control, &message, source)
                    .await
            }
            GroupName::State => {
                self.handle_call_in_span(&*self.state, &message, source)
                    .await
            }
        }
    }

    /// Validates a step-down offer from another node that forced quorum, and passes it to the control group's
    /// supervisor, which decides the reply.
    async fn handle_step_down_offer(
        &self,
        message: &Message,
        source: MemberId,
    ) -> Result<Reply, RpcFailure> {
        let request: StepDownRequest = codec::decode_request(&message.payload)?;
        let view = self.local.member_list.current();
        let sender = view.get(source.node);
        // A witness has no generation of its own to give up, and its certificate may be easy to steal.
        if self.local.kind_of(source.node) == MemberKind::Witness {
            return Err(invalid_request_error(
                "a witness cannot send a yield request",
            ));
        }
        let (local, claimed) = (&self.local, request.rank.cluster_generation);
        if local.is_implausible_generation(claimed.generation, source.node) {
            return Err(invalid_request_error(
                "the cluster generation is implausibly high",
            ));
        }
        let generation = message.header.as_ref().map(|header| header.generation);
        if sender.is_none_or(|sender| sender.name != request.rank.name)
            || generation != Some(claimed.to_wire())
        {
            return Err(invalid_request_error(
                "a member may send this request only for itself",
            ));
        }
        let (reply, reply_receiver) = oneshot::channel();
        let offer = StepDownOffer { request, reply };
        let busy = |_| refused_request_error("another yield request is in progress");
        self.step_down_offers.try_send(offer).map_err(busy)?;
        codec::encode_reply(&await_step_down_reply(reply_receiver).await?)
    }

    /// Handles a stream of append requests, and returns a stream with one reply for each.
    pub fn dispatch_append_stream(
        &self,
        first: Message,
        rest: BoxStream<'static, Result<Message, RpcFailure>>,
    ) -> Result<ReplyStream, RpcFailure> {
        let (group, _source) = self.check_header(first.header.as_ref())?;
        let header = require_header(first.header.as_ref())?.clone();
        // Only the first message's sender was authenticated, so all later ones must have the same header.
        let first_header = header.clone();
        let rest = rest.map(move |message| {
            let message = message?;
            if message.header.as_ref() == Some(&first_header) {
                return Ok(message);
            }
            Err(invalid_request_error(
                "the sender or group changed within a stream",
            ))
        });
        let rest = rest.boxed();
        Ok(match group {
            GroupName::Control => {
                Self::raft_instance_for_header(&*self.control, &header)?;
                self.handle_append_stream(&self.control, first, rest)
            }
            GroupName::State => {
                Self::raft_instance_for_header(&*self.state, &header)?;
                self.handle_append_stream(&self.state, first, rest)
            }
        })
    }

    /// Receives a snapshot stream; `first` carries its metadata.
    pub async fn handle_snapshot(
        &self,
        first: SnapshotChunk,
        rest: BoxStream<'_, Result<SnapshotChunk, RpcFailure>>,
    ) -> Result<Reply, RpcFailure> {
        let (group, source) = self.check_header(first.header.as_ref())?;
        self.local.mark_seen(source.node);
        let first = (first, source);
        match group {
            GroupName::Control => self.receive_snapshot(&*self.control, first, rest).await,
            GroupName::State => self.receive_snapshot(&*self.state, first, rest).await,
        }
    }

    /// Handles a hello request, and returns this member's status.
    pub fn handle_hello(&self, request: &HelloRequest) -> Result<HelloReply, RpcFailure> {
        let requester = self.validate_and_record_hello(request)?;
        let timeout = self.local.timing.state.election_max * 2;
        let control = self.control.running_instance();
        let state = self.state.running_instance();
        let unseen = |seen| {
            self.local
                .status_messages
                .own_message_if_changed_since(seen)
        };
        let status_message = request.notice_seen.and_then(unseen).unwrap_or_default();
        let generation_status = self.generation_status.get();
        let rank = generation_status.split_brain_precedence.as_ref();
        let state_voter = state.as_ref().is_some_and(RaftInstance::is_voter);
        let health = self.state.health(self.local.clock.now(), timeout);
        let leader = state.as_ref().and_then(RaftInstance::leader);
        let membership = control.as_ref().map(RaftInstance::committed_membership);
        let membership = membership.as_ref().and_then(|it| it.log_id().as_ref());
        let runs = |id: Option<MemberId>| incarnation_to_wire(id.map(|id| id.incarnation));
        let is_initialized = control.as_ref().map_or(
            !generation_status.has_empty_store,
            RaftInstance::is_initialized,
        );
        Ok(HelloReply {
            control_member: runs(control.as_ref().map(|running| running.id)),
            state_member: runs(state.as_ref().map(|running| running.id)),
            control_membership: membership.map(LogId::<ControlGroup>::index),
            cluster_id: self.local.cluster_id.clone(),
            node: u32::from(self.local.member.id.0),
            // No instance runs between two cluster generations or after a stop, but the store still has data.
            control_formed: is_initialized,
            generation: state.map_or(0, |running| {
                StateGeneration::number_from_wire(running.log_generation)
            }),
            // A non-voter sees a leader even if that leader has no quorum, for example because it needs the vote of
            // this node's previous incarnation.
            state_healthy: state_voter && health == Health::Ok,
            state_leader: leader.map_or(0, |leader| leader.node.0.into()),
            state_voter,
            notice_number: status_message.sequence,
            notice: status_message.content,
            control_lineage: generation_status
                .cluster_generation
                .map_or(0, ClusterGeneration::to_wire),
            control_committed: rank.map(|rank| rank.commit_index),
            control_held: rank.and_then(|known| {
                control
                    .as_ref()?
                    .commit_index_on_local_disk(known.commit_index)
            }),
            control_frozen: generation_status.is_frozen,
            name: self.local.member.name.to_string(),
            protocol: version::PROTOCOL_VERSION,
            software: version::SOFTWARE_VERSION.to_owned(),
            life: incarnation_to_wire(self.known_incarnations_of(requester.id).max()),
            life_in_force: incarnation_to_wire(self.last_active_incarnation(requester.id)),
            control_life: incarnation_to_wire(
                control.and_then(|group| group.voting_incarnation(requester.id)),
            ),
            dismissal: None,
            trouble: self.fault_description(),
            unix_s: self.local.clock.unix_millis() / 1_000,
            ..self.hello_reply_for_joining_member(&requester, is_initialized)
        })
    }

    /// Validates a hello request, records the sender's status message and quiet-mode permission, and returns the
    /// sender.
    fn validate_and_record_hello(&self, request: &HelloRequest) -> Result<Member, RpcFailure> {
        let local = &self.local;
        if request.cluster_id != local.cluster_id {
            return Err(refused_request_error("the request is for another cluster"));
        }
        if request.node != u32::from(local.member.id.0) {
            return Err(refused_request_error(format!(
                "this is node {}",
                local.member.id
            )));
        }
        local.check_protocol(request.protocol)?;
        let member = self.member(NodeId(u8::try_from(request.source).unwrap_or_default()))?;
        let quiet_mode = &local.idle_mode;
        quiet_mode.set_member_allows_idle_mode(member.id, request.allows_quiet);
        if self_and_other_are_not_witnesses(local, member.id) {
            let message = StatusMessage {
                sequence: request.notice_number,
                content: request.notice.clone(),
            };
            local.record_status_message(member.id, message);
        }
        Ok(member)
    }

    /// A partial hello reply with the fields that a joining member needs: snapshot progress, member list, oldest
    /// protocol and lost data.
    fn hello_reply_for_joining_member(
        &self,
        requester: &Member,
        is_initialized: bool,
    ) -> HelloReply {
        let snapshot = self
            .local
            .snapshot_buffers
            .bytes_received_and_total(GroupName::State);
        HelloReply {
            oldest_protocol: types::ClusterVersion::OLDEST_SUPPORTED.0,
            state_snapshot_bytes: snapshot.map_or(0, |(received, _)| received),
            members: discovery::encode_members_for(&self.local, requester).into(),
            ..self.local.hello_reply_reporting_lost_data(is_initialized)
        }
    }

    /// The fault that keeps this member from participating; empty if there is none.
    fn fault_description(&self) -> String {
        let of_disk = self.storage_health.get().fault(self.local.clock.now());
        let or_else = || self.control.witness_log_conflict_message(&self.local);
        of_disk.or_else(or_else).unwrap_or_default()
    }

    /// All incarnations of `node` known here: the voters and learners of both groups, and the last active one.
    fn known_incarnations_of(&self, node: NodeId) -> impl Iterator<Item = Incarnation> {
        let control = self.control.running_instance();
        let control = control.map(|group| group.incarnations_in_membership(node));
        let state = self.state.running_instance();
        let state = state.map(|group| group.incarnations_in_membership(node));
        let members = control.into_iter().chain(state).flatten();
        members.chain(self.last_active_incarnation(node))
    }

    /// The newest incarnation of `node` that has voted or published sessions. It is remembered after that incarnation
    /// has left the groups, and across state generations.
    fn last_active_incarnation(&self, node: NodeId) -> Option<Incarnation> {
        let control = self.control.running_instance();
        let control = control.and_then(|group| group.voting_incarnation(node));
        let state = self.state.running_instance();
        let state = state.and_then(|group| group.voting_incarnation(node));
        let published = self
            .change_broadcaster
            .with_state(|state| state.last_applied_batch(node));
        let published = published.map(|(incarnation, _)| incarnation);
        let newest = [control, state, published].into_iter().flatten().max();
        self.local.record_active_incarnation(node, newest)
    }

    /// The hello reply to a removed member. It reports the removal and no other status.
    pub(crate) fn hello_reply_for_removed_member(&self, removal: RemovalNotice) -> HelloReply {
        HelloReply {
            cluster_id: self.local.cluster_id.clone(),
            node: u32::from(self.local.member.id.0),
            name: self.local.member.name.to_string(),
            protocol: version::PROTOCOL_VERSION,
            software: version::SOFTWARE_VERSION.to_owned(),
            dismissal: Some(removal.into()),
            ..HelloReply::default()
        }
    }

    /// Checks the cluster ID, protocol version and sender in `header`, and returns the addressed group and the sender's
    /// ID.
    fn check_header(&self, header: Option<&Header>) -> Result<(GroupName, MemberId), RpcFailure> {
        let header = require_header(header)?;
        if header.cluster_id != self.local.cluster_id {
            return Err(refused_request_error("the request is for another cluster"));
        }
        self.local.check_protocol(header.protocol)?;
        let group = GroupName::from_wire(header.group)
            .ok_or_else(|| invalid_request_error("no such group"))?;
        let source = MemberId::from_u64(header.source)
            .ok_or_else(|| invalid_request_error("no such member"))?;
        if source.node == self.local.member.id {
            let reason = "the sender says that it is this member";
            return Err(RpcFailure::Unauthenticated(reason.to_owned()));
        }
        self.member(source.node)?;
        Ok((group, source))
    }

    /// The running instance that `header` addresses. Fails if the generation or the member ID differs.
    fn raft_instance_for_header<G: Group>(
        slot: &CurrentRaftInstance<G>,
        header: &Header,
    ) -> Result<RaftInstance<G>, RpcFailure> {
        let running = slot.running_instance().ok_or_else(|| {
            refused_request_error(format!("the {} group does not run here", G::NAME))
        })?;
        if header.generation != running.log_generation {
            let reason = format!("generation {} runs here", running.log_generation);
            return Err(refused_request_error(reason));
        }
        if header.target != running.id.to_u64() {
            return Err(refused_request_error(
                "the request is for another member or incarnation",
            ));
        }
        Ok(running)
    }
}

/// Encodes an incarnation (process run number) for a hello reply; 0 for none.
fn incarnation_to_wire(incarnation: Option<Incarnation>) -> u32 {
    incarnation.map_or(0, |incarnation| incarnation.0)
}

/// Waits for the supervisor's reply to a step-down offer, but no longer than the requester does. Between two cluster
/// generations the supervisor waits for the disk, which may hang.
async fn await_step_down_reply(
    reply_receiver: oneshot::Receiver<StepDownReply>,
) -> Result<StepDownReply, RpcFailure> {
    match tokio::time::timeout(HELLO_INTERVAL, reply_receiver).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(_dropped)) => Err(refused_request_error(
            "this member cannot decide the yield request",
        )),
        Err(_late) => Err(refused_request_error(
            "this member is changing cluster generation",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn step_down_offer_is_refused_if_the_control_supervisor_does_not_reply() {
        let (kept, reply_receiver) = oneshot::channel::<StepDownReply>();
        let refused = await_step_down_reply(reply_receiver).await.unwrap_err();
        assert!(matches!(refused, RpcFailure::Refused(_)), "{refused}");
        assert!(kept.is_closed());

        let (dropped, reply_receiver) = oneshot::channel::<StepDownReply>();
        drop(dropped);
        let refused = await_step_down_reply(reply_receiver).await.unwrap_err();
        assert!(matches!(refused, RpcFailure::Refused(_)), "{refused}");
    }
}
