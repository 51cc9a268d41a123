//! State about this member and its peers that all tasks share.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use proto::raft::HelloReply;
use raft_state::{ControlLineage, Incarnation};
use runtime::Clock;
use tokio::sync::watch;
use types::{ClusterVersion, Instant, NodeId};

use super::acknowledged::Acknowledged;
use super::peer_status::{Participation, PeerStatus};
use super::rejection::Rejections;
use super::removal::Dismissed;
use super::roster::Roster;
use super::rpc_handler::RpcHandler;
use super::stats::StatsByGroup;
use super::status_message::StatusMessages;
use super::traces::CommitTraces;
use crate::error::StartError;
use crate::group::GroupName;
use crate::group::probe::{GroupProbe, Probe};
use crate::plan::{ClusterPlan, Limits, Member, MemberKind, Timing};
use crate::protocol::snapshot_buffer::SnapshotBuffers;
use crate::protocol::version;
use crate::store::SuspectedRollback;

mod generations;
mod rollback;

pub(crate) use generations::ReachedLineage;
pub(crate) use rollback::Outdated;

/// A member that was not heard for longer is not there.
const SILENT: Duration = Duration::from_secs(2);

/// For a candidate that was refused to ask again, however slow the elections are.
const RECENTLY: Duration = Duration::from_secs(10);

/// This process among the members.
#[derive(Debug)]
pub(crate) struct Local {
    pub(crate) cluster_id: String,
    pub(crate) me: Member,
    pub(crate) incarnation: Incarnation,
    pub(crate) roster: Roster,
    /// The committed cluster version.
    cluster_version: AtomicU32,
    pub(crate) timing: Timing,
    pub(crate) limits: Limits,
    pub(crate) clock: Clock,
    /// Nobody could be heard before that.
    begun: Instant,
    /// Who looks at what is applied here; only simulations do.
    pub(crate) observed_by: Option<Arc<dyn Probe>>,
    /// When each member was last heard, by number, in nanoseconds of the node's clock; 0 for never.
    heard: Box<[AtomicU64; 256]>,
    /// How long each member needs for an answer, in nanoseconds: what it usually is, not what it was once.
    takes: Box<[AtomicU64; 256]>,
    /// What each member told of itself.
    told: Mutex<BTreeMap<NodeId, PeerStatus>>,
    /// The life of each member that asked this machine last to be taken into the control group.
    asked_by: Mutex<BTreeMap<NodeId, Incarnation>>,
    /// The newest life of each other member that was in force while this process ran.
    in_force: Mutex<BTreeMap<NodeId, Incarnation>>,
    rejections: Mutex<Rejections>,
    pub(crate) notices: StatusMessages,
    /// Who answers the other node's questions beside agreement.
    pub(crate) rpc_handler: RpcHandler,
    /// The life that used this disk's store last; `None` of a new store.
    pub(crate) follows: Option<Incarnation>,
    /// Earlier starts met the same silence as this one, or this one is the first.
    pub(crate) doubt: Option<SuspectedRollback>,
    /// Another node may have gone on with what that life and later ones agreed on.
    pub(crate) trails: bool,
    /// No other node could say at the start whether this disk is the newest.
    pub(crate) silence: bool,
    /// The latest lineage of which this disk has held something, also if its store is lost, as the note beside the store has it.
    pub(crate) latest_lineage: Mutex<Option<ControlLineage>>,
    /// The generation of the control group that this member is in now.
    generation: AtomicU64,
    /// Lineages in which this life was a member, and of which it holds nothing any more.
    left: Mutex<BTreeSet<ControlLineage>>,
    /// Who gave this member no vote last, because it knows of later entries of the control group, and when.
    refused_by: Mutex<Option<(NodeId, Instant)>>,
    /// This member has held something that was agreed on. If its store is empty now, or is emptied later, it does not
    /// begin without that.
    pub(crate) had_content: bool,
    past: watch::Sender<Option<Outdated>>,
    /// The other node was asked whether it knows a life that this disk has not seen.
    heard_of_lives: watch::Sender<bool>,
    /// How this machine ceased to be a member.
    pub(crate) dismissed: watch::Sender<Option<Dismissed>>,
    /// Addresses of other members to which nothing passes now, by the word of heartbeats.
    pub(crate) dead_ways: watch::Sender<BTreeSet<IpAddr>>,
    /// What this member waits for before it takes part, for operators.
    pub(crate) awaits: Mutex<Option<String>>,
    /// The state group has a quorum and this member votes in it: there is no need for another generation.
    pub(crate) state_is_well: AtomicBool,
    /// Who has acknowledged what this member says as a leader.
    pub(crate) acknowledged: Acknowledged,
    /// What has arrived of snapshots.
    pub(crate) partials: SnapshotBuffers,
    pub(crate) efforts: StatsByGroup,
    pub(crate) traces: CommitTraces,
}

impl Local {
    pub(crate) fn new(
        plan: &ClusterPlan,
        incarnation: Incarnation,
        clock: Clock,
    ) -> Result<Self, StartError> {
        #[cfg(feature = "mutants")]
        let incarnation = if crate::mutants::is(crate::mutants::Mutant::OldMemberId) {
            Incarnation(1)
        } else {
            incarnation
        };
        let mut members = plan.members.clone();
        members.sort_by_key(|member| member.id);
        for pair in members.windows(2) {
            if let [first, second] = pair
                && first.id == second.id
            {
                return Err(StartError::DuplicateMember(first.id));
            }
        }
        let me = members
            .iter()
            .find(|member| member.id == plan.me)
            .cloned()
            .ok_or(StartError::NotAMember(plan.me))?;
        Ok(Self {
            cluster_id: plan.cluster_id.clone(),
            me,
            incarnation,
            heard: Box::new(std::array::from_fn(|_| AtomicU64::new(0))),
            takes: Box::new(std::array::from_fn(|_| AtomicU64::new(0))),
            told: Mutex::default(),
            asked_by: Mutex::default(),
            in_force: Mutex::default(),
            rejections: Mutex::default(),
            notices: StatusMessages::default(),
            rpc_handler: RpcHandler::default(),
            state_is_well: AtomicBool::new(false),
            follows: None,
            doubt: None,
            trails: false,
            silence: false,
            latest_lineage: Mutex::default(),
            generation: AtomicU64::new(0),
            left: Mutex::default(),
            refused_by: Mutex::default(),
            had_content: false,
            past: watch::Sender::new(None),
            heard_of_lives: watch::Sender::new(false),
            dismissed: watch::Sender::new(None),
            dead_ways: watch::Sender::default(),
            awaits: Mutex::default(),
            acknowledged: Acknowledged::default(),
            partials: SnapshotBuffers::default(),
            efforts: StatsByGroup::default(),
            traces: CommitTraces::default(),
            roster: Roster::new(members, plan.edition),
            cluster_version: AtomicU32::new(ClusterVersion::OLDEST.0),
            timing: plan.timing,
            limits: plan.limits,
            clock,
            begun: clock.now(),
            observed_by: None,
        })
    }

    /// Who looks at what `group` applies in `generation`.
    pub(crate) fn probe(&self, group: GroupName, generation: u64) -> Option<GroupProbe> {
        let probe = Arc::clone(self.observed_by.as_ref()?);
        Some(GroupProbe {
            probe,
            group,
            generation,
        })
    }

    /// Records the cluster version of the applied state.
    pub(crate) fn set_cluster_version(&self, version: ClusterVersion) {
        let version = version.min(ClusterVersion::NEWEST);
        self.cluster_version.store(version.0, Ordering::Relaxed);
    }

    /// Refuses a member whose build does not support the cluster version.
    pub(crate) fn check_protocol(&self, protocol: u32) -> Result<(), version::TooOld> {
        let required = self.cluster_version.load(Ordering::Relaxed);
        version::check(protocol, ClusterVersion(required))
    }

    /// Whether this process votes and no more.
    pub(crate) fn is_witness(&self) -> bool {
        self.me.kind == MemberKind::Witness
    }

    /// Everybody but this process, in the order of their numbers.
    pub(crate) fn others(&self) -> impl Iterator<Item = NodeId> + use<> {
        let view = self.roster.now();
        let ids = view.members().iter().map(|member| member.id);
        let others: Vec<_> = ids.filter(|id| *id != self.me.id).collect();
        others.into_iter()
    }

    /// Those of them that forward.
    pub(crate) fn other_nodes(&self) -> impl Iterator<Item = NodeId> {
        let others = self.others();
        others.filter(|other| self.kind_of(*other) == MemberKind::Node)
    }

    /// What `node` is for; a witness if nobody knows it, since that one gets least.
    pub(crate) fn kind_of(&self, node: NodeId) -> MemberKind {
        self.roster.now().kind_of(node)
    }

    /// What operators call `node`.
    pub(crate) fn name_of(&self, node: NodeId) -> String {
        let view = self.roster.now();
        let known = view.get(node).map(|member| member.name.to_string());
        known.unwrap_or_else(|| format!("member {node}"))
    }

    /// The member that founds the control group: the lowest of those that forward.
    pub(crate) fn founder(&self) -> Option<NodeId> {
        self.roster.now().founder()
    }

    /// `node` has just been heard.
    pub(crate) fn heard(&self, node: NodeId) {
        if let Some(at) = self.heard.get(usize::from(node.0)) {
            at.store(self.clock.now().as_nanos().max(1), Ordering::Relaxed);
        }
    }

    /// How long ago `node` was heard.
    pub(crate) fn heard_ago(&self, node: NodeId) -> Option<Duration> {
        let at = self.heard.get(usize::from(node.0))?;
        match at.load(Ordering::Relaxed) {
            0 => None,
            at => Some(self.clock.now() - Instant::from_nanos(at)),
        }
    }

    /// Whether `node`, which is another one, has been heard just now.
    pub(crate) fn is_there(&self, node: NodeId) -> bool {
        self.heard_ago(node).is_some_and(|ago| ago < SILENT)
    }

    /// Whether no other node is there: then nothing that the state group agrees on reaches anybody.
    pub(crate) fn is_left_alone(&self) -> bool {
        self.clock.now() - self.begun >= SILENT
            && !self.other_nodes().any(|node| self.is_there(node))
    }

    /// `node` has needed so long for an answer. Quicker ones count at once, slower ones when they last.
    pub(crate) fn answered_after(&self, node: NodeId, time: Duration) {
        if let Some(usual) = self.takes.get(usize::from(node.0)) {
            let time = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
            let before = usual.load(Ordering::Relaxed);
            let now = match before {
                0 => time,
                before if time < before => time,
                before => before + (time - before) / 8,
            };
            usual.store(now, Ordering::Relaxed);
        }
    }

    /// How long `node` usually needs for an answer, if that is longer than heartbeats wait for theirs: then its vote
    /// comes too late for an election.
    pub(crate) fn too_far(&self, node: NodeId) -> Option<Duration> {
        let usual = self.takes.get(usize::from(node.0))?;
        let usual = Duration::from_nanos(usual.load(Ordering::Relaxed));
        let waits = self
            .timing
            .control
            .heartbeat
            .min(self.timing.state.heartbeat);
        (usual > waits).then_some(usual)
    }

    /// `node` gives this member no vote, since it knows of more.
    pub(crate) fn is_behind(&self, node: NodeId) {
        *self.refused_by.lock() = Some((node, self.clock.now()));
    }

    /// Who has just said so, and when. Candidates ask again within an election timeout.
    pub(crate) fn knows_more(&self) -> Option<(NodeId, Instant)> {
        let said = *self.refused_by.lock();
        said.filter(|(_, at)| self.clock.now() - *at < RECENTLY)
    }

    /// `node` and this member do not talk, and why.
    pub(crate) fn note_rejection(&self, node: NodeId, reason: &str) {
        if self.rejections.lock().note(node, reason, self.clock.now()) {
            tracing::error!(%node, reason, "communication with a member is rejected");
        }
    }

    /// Why `node` and this member do not talk now.
    pub(crate) fn rejection_of(&self, node: NodeId) -> Option<String> {
        let rejections = self.rejections.lock();
        rejections.with(node, self.clock.now()).map(str::to_owned)
    }

    /// This machine is a member no more, which is for ever: the first word about it counts.
    pub(crate) fn dismiss(&self, how: Dismissed) {
        self.dismissed.send_if_modified(|known| {
            let is_news = known.is_none();
            known.get_or_insert(how);
            is_news
        });
    }

    /// The `life` of `node` asks to be taken into the control group.
    pub(crate) fn asked(&self, node: NodeId, life: Incarnation) {
        self.asked_by.lock().insert(node, life);
    }

    /// Whether that `life` of `node` was the last one to ask here.
    pub(crate) fn was_asked_by(&self, node: NodeId, life: Incarnation) -> bool {
        self.asked_by.lock().get(&node) == Some(&life)
    }

    /// `node` has said who and what it is.
    pub(crate) fn told(&self, node: NodeId, answer: &HelloReply) {
        let mut known = self.told.lock();
        let now = (self.clock.now(), self.clock.unix_millis() / 1_000);
        let told = PeerStatus::new(answer, known.get(&node), now);
        known.insert(node, told);
    }

    /// Whether a later life of `node` than `voter` takes part in `group` by now: then that vote is nobody's, until
    /// the later one is taken in.
    pub(crate) fn is_outlived(&self, node: NodeId, group: GroupName, voter: Incarnation) -> bool {
        matches!(self.part(node, group), Some(Participation::Runs(life)) if life > voter)
    }

    /// Whether `node` is there and `group` has ended on it, by its own word.
    pub(crate) fn is_idle(&self, node: NodeId, group: GroupName) -> bool {
        let part = self.part(node, group);
        part.is_some_and(|part| part.has_ended(self.clock.now()))
    }

    /// How far the wall clock of `node` was from this machine's when it was heard last, to a second or two.
    pub(crate) fn apart_from(&self, node: NodeId) -> Duration {
        let told = self.told.lock();
        told.get(&node).map_or(Duration::ZERO, |told| told.apart)
    }

    /// Fails where a member's wall clock is more than an hour from this machine's: one of the two is wrong, and what is signed
    /// by a wrong clock, or ends by it, is good for nothing when that is set right.
    pub(crate) fn check_clocks(&self) -> Result<(), String> {
        let told = self.told.lock();
        let mut others = told.iter().filter(|(node, _)| self.is_there(**node));
        let Some((other, _)) = others.find(|(_, told)| told.has_other_time()) else {
            return Ok(());
        };
        Err(format!(
            "the clocks of {} and {} are more than an hour apart, which would make the \
             certificate invalid: correct the clock and retry",
            self.me.name,
            self.name_of(*other)
        ))
    }

    /// Why `node` cannot take part now, by its own word, which is worth nothing once it is silent.
    pub(crate) fn trouble_of(&self, node: NodeId) -> Option<String> {
        if !self.is_there(node) {
            return None;
        }
        let told = self.told.lock();
        told.get(&node).and_then(|told| told.trouble.clone())
    }

    /// How long `node` has been in `generation` of the state group without a vote and without receiving a snapshot.
    pub(crate) fn join_stalled_for(&self, node: NodeId, generation: u64) -> Option<Duration> {
        let joining = self.told.lock().get(&node)?.joining?;
        joining.stalled_for(generation, self.clock.now())
    }

    fn part(&self, node: NodeId, group: GroupName) -> Option<Participation> {
        let told = self.told.lock();
        told.get(&node).map(|told| told.part(group))
    }

    /// The software that `node` said it runs, or this process's own.
    pub(crate) fn software_of(&self, node: NodeId) -> Option<String> {
        if node == self.me.id {
            return Some(version::SOFTWARE.to_owned());
        }
        let told = self.told.lock();
        told.get(&node).map(|told| told.software.clone())
    }
}

#[cfg(test)]
pub(crate) mod tests;
