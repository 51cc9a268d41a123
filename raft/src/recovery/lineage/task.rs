//! The event loop that runs for the duration of one lineage.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use openraft::async_runtime::WatchReceiver;
use proto::raft::HelloReply;
use raft_state::yielding::{Action, Event, Question, Yielding};
use raft_state::{ControlLineage, ControlState};
use tokio::sync::{OwnedRwLockWriteGuard, oneshot, watch};
use types::{Edition, Instant, NodeId};

use super::instance::Instance;
use super::quarantine::{HandedOver, caught_up, hand_over, room};
use super::request::{ForceQuorum, ForceQuorumError, LineageView, YieldRequest};
use super::supervisor::{Channels, Supervisor};
use crate::consensus::health::Health;
use crate::consensus::instance::Running;
use crate::group::{ControlGroup, MemberId};
use crate::network::may_yield;
use crate::peers::local::Outdated;
use crate::recovery::bootstrap::take_part;
use crate::store::Quarantined;

mod hello_replies;

pub(super) use hello_replies::heard_of;

/// Between two looks at how far the group is.
const TICK: Duration = Duration::from_millis(100);

/// For members to say that the list of members in node.toml is right, and the log an older one.
const OBJECTIONS: Duration = Duration::from_mins(1);

/// What ends a reign.
pub(super) enum End {
    /// This node goes on alone.
    Survive(ForceQuorum),
    /// Another lineage has won; what was held is kept aside.
    Yield(ControlLineage),
    /// This node was about to join a lineage that is gone, and holds nothing of it.
    Adopt(ControlLineage),
    /// The consensus has ended, for a reason that an operator must read.
    Failed(String),
    /// Something here is of the past: the others have gone on with a later life of this member.
    Past(Outdated),
}

/// An event that the task waited for.
enum Wakeup {
    TookPart,
    Tick,
    Answers(Vec<HelloReply>, watch::Receiver<Vec<HelloReply>>),
    Closed(OwnedRwLockWriteGuard<()>),
    Machine(Event),
    HandedOver(HandedOver),
    /// There may be room for more candidates.
    Room,
}

type Work<'a> = FuturesUnordered<BoxFuture<'a, Wakeup>>;

/// The event loop of one lineage.
pub(super) struct LineageTask<'a> {
    keeper: &'a Supervisor,
    running: Running<ControlGroup>,
    lineage: ControlLineage,
    machine: Yielding,
    /// What lineages that lost have left here.
    aside: Vec<Quarantined>,
    /// Whoever holds it keeps proposals out.
    closed: Option<OwnedRwLockWriteGuard<()>>,
    /// A question of another member that the machine is about to answer.
    asked: Option<(u64, oneshot::Sender<raft_state::yielding::Answer>)>,
    no_room: bool,
    /// The other member of a pair, if it has come back with nothing.
    bereft_of: Option<NodeId>,
    begun_at: Instant,
    /// Whom this member has heard in this reign.
    met: BTreeSet<MemberId>,
    /// What a later version has kept aside, and this one cannot read: it stays on the disk for that one.
    unread: Vec<Quarantined>,
}

impl<'a> LineageTask<'a> {
    pub(super) fn new(
        keeper: &'a Supervisor,
        instance: &Instance,
        aside: Vec<Quarantined>,
    ) -> Self {
        let local = &keeper.control.local;
        // Above every number of this node's earlier lives, and of its earlier reigns in this one.
        let first_ask = (u64::from(local.incarnation.0) << 32)
            | (instance.lineage.generation & u64::from(u16::MAX)) << 16;
        Self {
            keeper,
            running: instance.running.clone(),
            lineage: instance.lineage,
            machine: Yielding::new(local.me.name.clone(), instance.lineage, first_ask),
            aside,
            closed: None,
            asked: None,
            no_room: false,
            bereft_of: None,
            begun_at: local.clock.now(),
            met: BTreeSet::new(),
            unread: Vec::new(),
        }
    }

    /// What is still to be handed over, when it has ended.
    pub(super) fn left(mut self) -> Vec<Quarantined> {
        self.unread.append(&mut self.aside);
        self.unread
    }

    /// Runs until something ends it.
    pub(super) async fn run(&mut self, channels: &mut Channels) -> End {
        let running = self.running.clone();
        let mut work = Work::new();
        let (control, keeps) = (&self.keeper.control, !self.aside.is_empty());
        let joining = take_part(control, self.running.clone(), (self.is_founding(), keeps));
        work.push(Box::pin(async move {
            joining.await;
            Wakeup::TookPart
        }));
        work.push(Self::next_tick());
        work.push(Self::next_answers(channels.answers.clone()));
        loop {
            self.show();
            // Cancel safe: each branch only waits, and what wins is taken by its branch.
            let end = tokio::select! {
                biased;
                reason = running.ended() => Some(End::Failed(reason)),
                // A member that begins with this life holds nothing of an earlier one, whoever still talks of that.
                what = control.local.past() => {
                    let is_over = what == Outdated::Store && self.has_begun();
                    if is_over {
                        control.local.begins_anew();
                    }
                    (!is_over).then_some(End::Past(what))
                }
                Some(order) = channels.orders.recv() => self.ordered(order),
                Some(asked) = channels.questions.recv() => self.asked(asked, &work),
                Some(happened) = work.next() => self.happened(happened, &work),
            };
            if let Some(end) = end {
                return end;
            }
        }
    }

    /// Whether the member that runs here began with this life.
    fn has_begun(&self) -> bool {
        self.running.id.incarnation == self.keeper.control.local.incarnation
    }

    /// Whether this node may begin the group: in the first lineage only, and if it is its founder.
    fn is_founding(&self) -> bool {
        self.lineage == ControlLineage::first(self.keeper.control.local.me.id)
    }

    fn next_tick<'w>() -> BoxFuture<'w, Wakeup> {
        Box::pin(async {
            tokio::time::sleep(TICK).await;
            Wakeup::Tick
        })
    }

    fn next_answers<'w>(mut answers: watch::Receiver<Vec<HelloReply>>) -> BoxFuture<'w, Wakeup> {
        Box::pin(async move {
            if answers.changed().await.is_err() {
                return std::future::pending().await;
            }
            let heard = answers.borrow_and_update().clone();
            Wakeup::Answers(heard, answers)
        })
    }

    /// What the keeper shows to operators and tells other members.
    fn show(&self) {
        let view = LineageView {
            lineage: Some(self.lineage),
            is_blank: false,
            standing: self.machine.standing(),
            frozen: self.machine.is_frozen(),
            aside: self.aside.len(),
            aside_bytes: self.aside.last().map_or(0, Quarantined::bytes),
            no_room: self.no_room,
            bereft_of: self.bereft_of,
        };
        self.keeper.view.send_if_modified(|shown| {
            let news = *shown != view;
            *shown = view;
            news
        });
    }

    fn ordered(&self, order: ForceQuorum) -> Option<End> {
        let local = &self.keeper.control.local;
        let patience = local.timing.control.election_max * 2;
        let health = self.keeper.control.seat.health(local.clock.now(), patience);
        let refused = if local.is_witness() {
            ForceQuorumError::Witness
        } else if !self.has_something() {
            ForceQuorumError::Empty
        } else if health == Health::Ok
            && !self.machine.is_frozen()
            && !local.is_too_early(self.lineage)
        {
            if self.running.is_voter() {
                ForceQuorumError::HasQuorum
            } else {
                ForceQuorumError::NotTakenIn
            }
        } else {
            return Some(End::Survive(order));
        };
        // Whoever ordered it may have gone.
        let _unheard = order.done.send(Err(refused));
        None
    }

    /// Who gave way and is no member there yet can go on with what it has kept aside.
    fn has_something(&self) -> bool {
        let kept = self.aside.last().and_then(Quarantined::state);
        self.running.is_formed() || kept.is_some()
    }

    fn asked(&mut self, asked: YieldRequest, work: &Work<'a>) -> Option<End> {
        self.asked = Some((asked.question.ask, asked.answer));
        let end = self.tell(Event::Asked(asked.question), work);
        self.asked = None;
        end
    }

    fn happened(&mut self, happened: Wakeup, work: &Work<'a>) -> Option<End> {
        match happened {
            Wakeup::TookPart | Wakeup::Room => {
                self.hand_over(work);
                None
            }
            Wakeup::Tick => {
                work.push(Self::next_tick());
                self.running.note_shared(&self.keeper.control.local);
                let committed = self.committed();
                committed.inspect(|committed| self.correct_edition(*committed));
                self.tell(Event::Committed(committed), work)
                    .or_else(|| self.tell(Event::Tick, work))
            }
            Wakeup::Answers(answers, receiver) => {
                work.push(Self::next_answers(receiver));
                self.heard(&answers, work)
            }
            // The freeze was over before everything had its answer.
            Wakeup::Closed(_) if !self.machine.is_frozen() => None,
            Wakeup::Closed(guard) => {
                self.closed = Some(guard);
                match self.committed() {
                    Some(committed) => self.tell(Event::Closed { committed }, work),
                    // It does not lead any more: nothing can be promised.
                    None => self.tell(Event::Unopposed, work),
                }
            }
            Wakeup::Machine(event) => self.tell(event, work),
            Wakeup::HandedOver(HandedOver::All(unreadable)) => {
                self.no_room = false;
                self.aside.clear();
                self.unread = unreadable;
                let noting = self.keeper.note_aside(&self.unread);
                work.push(Box::pin(async move {
                    noting.await;
                    std::future::pending().await
                }));
                None
            }
            Wakeup::HandedOver(HandedOver::NoRoom(left)) => {
                self.no_room = true;
                self.aside = left;
                let noting = self.keeper.note_aside(&self.aside);
                let agreed = self.keeper.publisher.states.subscribe();
                work.push(Box::pin(async move {
                    noting.await;
                    room(agreed).await;
                    Wakeup::Room
                }));
                None
            }
        }
    }

    fn hand_over(&self, work: &Work<'a>) {
        if self.aside.is_empty() {
            return;
        }
        let (running, control) = (self.running.clone(), &self.keeper.control);
        let (aside, agreed) = (self.aside.clone(), self.keeper.publisher.states.subscribe());
        work.push(Box::pin(async move {
            caught_up(&running).await;
            let winner: Arc<ControlState> = Arc::clone(&agreed.borrow());
            Wakeup::HandedOver(hand_over(control, aside, &winner).await)
        }));
    }

    /// How far the group is, while it leads here and has applied everything of earlier leaders: only
    /// then can the figure never fall again.
    fn committed(&self) -> Option<u64> {
        if !self.running.raft.is_leader() {
            return None;
        }
        let metrics = self.running.raft.metrics();
        let metrics = metrics.borrow_watched();
        let applied = metrics.last_applied?;
        (applied.committed_leader_id().term == metrics.current_term).then(|| applied.index())
    }

    /// By a leader's word everything up to `committed` is agreed on, and no list of members can be of a later place. If
    /// node.toml says so, all members were put back to a backup of before, and what the log says is news again. Before that
    /// is believed, everybody whom node.toml names has a minute to say that it is not so.
    fn correct_edition(&self, committed: u64) {
        let local = &self.keeper.control.local;
        let mut others = local.others();
        let are_heard = others.all(|node| local.heard_ago(node).is_some());
        if !are_heard && local.clock.now() - self.begun_at < OBJECTIONS {
            return;
        }
        let roster = &local.roster;
        let generation = self.lineage.generation;
        let applied = self.running.applied().unwrap_or_default();
        let at = |index| Edition { generation, index };
        let last = at(committed.max(applied));
        let Some(told) = roster.told_by_seeds().filter(|told| *told > last) else {
            return;
        };
        tracing::warn!(
            %told,
            %last,
            "ignoring the member list in node.toml: it is newer than the restored cluster \
             state"
        );
        roster.enter(generation);
        let agreed = Arc::clone(&self.keeper.publisher.states.borrow());
        roster.follow(agreed.members(), at(applied));
    }

    /// Tells the machine and does what it says.
    fn tell(&mut self, event: Event, work: &Work<'a>) -> Option<End> {
        let now = self.keeper.control.local.clock.now();
        let mut end = None;
        for action in self.machine.handle(event, now) {
            match action {
                Action::Close => {
                    tracing::warn!(
                        "another node also forced quorum and takes precedence; commits are \
                         frozen on this node"
                    );
                    let gate = self.running.gate.clone();
                    work.push(Box::pin(async move { Wakeup::Closed(gate.close().await) }));
                }
                Action::Open => {
                    tracing::info!("configurations can be committed again");
                    self.closed = None;
                }
                Action::Ask(question) => self.ask(question, work),
                Action::Answer { ask, answer } => {
                    if let Some((_, sender)) = self.asked.take_if(|(asked, _)| *asked == ask) {
                        // Whoever asked may have gone; it asks again.
                        let _unheard = sender.send(answer);
                    }
                }
                Action::Yield { to } => end = Some(End::Yield(to)),
            }
        }
        end
    }

    fn ask(&self, question: Question, work: &Work<'a>) {
        let clients = self.keeper.control.clients(&self.running);
        let local = &self.keeper.control.local;
        let Some(rival) = local.other_nodes().next() else {
            return;
        };
        work.push(Box::pin(async move {
            let ask = question.ask;
            match may_yield(&clients, rival, &question).await {
                Some(answer) => Wakeup::Machine(Event::Answered { ask, answer }),
                // The machine asks again by itself.
                None => std::future::pending().await,
            }
        }));
    }
}
