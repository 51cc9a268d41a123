//! The task that owns the control group instance and switches it between lineages.

use std::future::Future;

use proto::raft::HelloReply;
use raft_state::{ControlLineage, Survival};
use tokio::sync::{mpsc, oneshot, watch};

use super::instance::{Instance, Publisher};
use super::request::{ForceQuorum, ForceQuorumError, LineageView, YieldRequest};
use super::task::{End, LineageTask, heard_of};
use crate::consensus::propose::Proposer;
use crate::group::{ControlGroup, MemberId};
use crate::peers::local::Outdated;
use crate::recovery::bootstrap::{awaited, may_found};
use crate::recovery::data_loss::DataLossReporter;
use crate::store::{Change, Held, Journal, Key, Quarantined, Recovered, StorageHealth};

/// What an operator reads of a machine with a double, or of one whose number came too late.
const OUTLIVED: &str = "the other node knows a later incarnation of this member: the store was restored from a \
 backup, or another machine uses this member's certificate. Stop any such machine, then \
 restart this member";

const OLDER_STORE: &str = "the store is outdated: this member had a later incarnation. Commits that it made as sole \
 voter are quarantined; other members have the rest. Rejoining the cluster as a new member";

/// What reaches the keeper.
pub(crate) struct Channels {
    pub(crate) orders: mpsc::Receiver<ForceQuorum>,
    pub(crate) questions: mpsc::Receiver<YieldRequest>,
    pub(crate) answers: watch::Receiver<Vec<HelloReply>>,
}

/// Owns the control group's instance.
pub(crate) struct Supervisor {
    pub(crate) control: Proposer<ControlGroup>,
    pub(crate) journal: Journal,
    pub(crate) publisher: Publisher,
    pub(crate) view: watch::Sender<LineageView>,
    pub(crate) storage: watch::Receiver<StorageHealth>,
}

/// A force-quorum request that completes when the next instance runs.
type PendingReply = Option<oneshot::Sender<Result<ControlLineage, ForceQuorumError>>>;

impl Supervisor {
    /// Runs until it is dropped, or the group can run here no more.
    pub(crate) async fn run(self, recovered: Recovered<ControlGroup>, mut channels: Channels) {
        let reason = self.run_lineages(recovered, &mut channels).await;
        if self.control.seat.stopped().is_none() {
            tracing::error!(%reason, "the control group stopped on this member");
            self.control.seat.stop(reason.clone());
        }
        while let Some(order) = channels.orders.recv().await {
            let stopped = ForceQuorumError::Stopped(reason.clone());
            // Whoever ordered it may have gone.
            let _unheard = order.done.send(Err(stopped));
        }
    }

    /// Returns why the group can run here no more.
    async fn run_lineages(
        &self,
        mut recovered: Recovered<ControlGroup>,
        channels: &mut Channels,
    ) -> String {
        let mut owed: PendingReply = None;
        let mut trails = self.control.local.trails;
        loop {
            let lineage = match self.lineage_of(&recovered) {
                Some(lineage) => lineage,
                None => self.find(channels).await,
            };
            if recovered.lineage.is_none()
                && let Err(error) = self.remember(lineage).await
            {
                return error.to_string();
            }
            self.control.local.enters(lineage.generation);
            let aside = std::mem::take(&mut recovered.aside);
            // Only what was found when this process started can be older than it should be.
            let alone = recovered.decides_alone(self.control.local.me.id);
            let forgets = std::mem::take(&mut trails) && alone;
            let parts = (lineage, recovered);
            let started = Instance::start(&self.control, parts, &self.journal, &self.publisher);
            let instance = match started.await {
                Ok(instance) => instance,
                Err(reason) => return reason,
            };
            if owed.is_some() {
                // Nobody else votes: there is nothing to wait for.
                let _ended = instance.running.raft.trigger().elect(false).await;
            }
            // An outdated sole voter would accept proposals until its instance ends.
            if !forgets {
                self.control.seat.set(Some(instance.running.clone()));
            }
            if let Some(done) = owed.take() {
                let _unheard = done.send(Ok(lineage));
            }
            let mut reign = LineageTask::new(self, &instance, aside);
            let end = if forgets {
                End::Past(Outdated::Store)
            } else {
                reign.run(channels).await
            };
            let aside = reign.left();
            self.control.seat.set(None);
            match self.turn(end, (instance, alone), aside).await {
                Ok((next, order)) => (recovered, owed) = (next, order),
                Err(reason) => return reason,
            }
        }
    }

    /// The lineage that a store says, or that it must have been before stores said it.
    fn lineage_of(&self, recovered: &Recovered<ControlGroup>) -> Option<ControlLineage> {
        let before = || {
            let founder = self.control.local.founder()?;
            (!recovered.is_blank()).then(|| ControlLineage::first(founder))
        };
        recovered.lineage.or_else(before)
    }

    /// With an empty disk: a lineage that somebody takes part in, or the first one, if it is this node's
    /// turn to begin it.
    async fn find(&self, channels: &mut Channels) -> ControlLineage {
        let local = &self.control.local;
        self.view.send_replace(LineageView {
            is_blank: true,
            ..LineageView::default()
        });
        let mut reporter = DataLossReporter::new(local, false);
        loop {
            // Cancel safe: each branch only waits.
            tokio::select! {
                biased;
                Some(order) = channels.orders.recv() => {
                    let _unheard = order.done.send(Err(ForceQuorumError::Empty));
                }
                // Dropping the question says that there is no answer.
                Some(_nothing_to_say) = channels.questions.recv() => {}
                () = tokio::time::sleep(crate::recovery::bootstrap::RETRY) => {}
            }
            let answers = channels.answers.borrow_and_update().clone();
            let lacks = reporter.hear(local, &answers);
            *local.awaits.lock() = Some(lacks.unwrap_or_else(|| awaited(local, &answers)));
            if let Some(best) = heard_of(local, &answers).into_iter().max() {
                if local.has_been_beyond(best.lineage) {
                    continue;
                }
                return best.lineage;
            }
            // One that has a store but does not run now says no lineage: it will.
            let is_news = !answers.iter().any(|answer| answer.control_formed);
            if is_news && may_found(local, answers.len()) {
                return ControlLineage::first(local.me.id);
            }
        }
    }

    async fn remember(&self, lineage: ControlLineage) -> std::io::Result<()> {
        let value = crate::store::encode(&lineage)?;
        self.journal
            .write(vec![Change::Put(Key::Lineage, value)])
            .await
    }

    /// Returns when the disk knows that this is all that is still kept aside. A configuration that is handed over twice is
    /// only a nuisance: whoever cannot write goes on.
    pub(super) fn note_aside(
        &self,
        aside: &[Quarantined],
    ) -> impl Future<Output = ()> + Send + 'static {
        let (journal, change) = (self.journal.clone(), crate::store::note_aside(aside));
        async move {
            let written = match change {
                Ok(change) => journal.write(vec![change]).await,
                Err(error) => Err(error),
            };
            if let Err(error) = written {
                tracing::warn!(%error, "cannot record the candidate handover");
            }
        }
    }

    /// From the end of one reign to what the next one begins with. Whether the instance began `alone` is known by
    /// its store: what the consensus says of itself comes a moment later.
    async fn turn(
        &self,
        end: End,
        (instance, alone): (Instance, bool),
        aside: Vec<Quarantined>,
    ) -> Result<(Recovered<ControlGroup>, PendingReply), String> {
        let lineage = instance.lineage;
        let (to, holds) = match end {
            End::Failed(reason) => return Err(reason),
            End::Survive(order) => return self.survive(order, instance, aside).await,
            End::Past(Outdated::Life) => {
                let _held = self.end(instance).await?;
                return Err(OUTLIVED.to_owned());
            }
            End::Past(Outdated::Store) => {
                let life = self.control.local.incarnation;
                tracing::error!(
                    store_of = instance.running.id.incarnation.0,
                    life = life.0,
                    "{OLDER_STORE}"
                );
                // What others had to agree to, they have.
                (lineage, alone || instance.running.has_quorum_alone())
            }
            End::Yield(to) => {
                tracing::warn!(from = %lineage, %to, "stepping down; data that only this node has is quarantined");
                (to, true)
            }
            // Something may have come in at the last moment: then it is kept like anything else.
            End::Adopt(to) => (to, true),
        };
        // It may have voted there as the member that it was.
        let member = MemberId {
            incarnation: self.control.local.incarnation,
            ..instance.running.id
        };
        let held = self.end(instance).await?;
        if to != lineage {
            self.control.local.roster.enter(to.generation);
        }
        let had_content = !held.is_empty();
        let from = (holds && had_content).then_some(lineage);
        let turn = held.emptied(member, from, to, aside);
        let recovered = self.write(turn).await?;
        self.control.local.goes_over((lineage, had_content), to);
        // Now the older store is gone, and not before.
        self.control.local.begins_anew();
        Ok((recovered, None))
    }

    /// From what is here to a lineage of this node alone.
    async fn survive(
        &self,
        order: ForceQuorum,
        instance: Instance,
        mut aside: Vec<Quarantined>,
    ) -> Result<(Recovered<ControlGroup>, PendingReply), String> {
        let (member, lineage) = (instance.running.id, instance.lineage);
        // Else everything that is here is the leader's as well, and may be no more than its beginning.
        let counts = instance.running.may_have_voted();
        let held = self.end(instance).await?;
        let held = match aside.pop_if(|last| !counts && last.state().is_some()) {
            Some(last) => {
                let unreadable = "cannot read this node's quarantined data";
                held.taken_back(&last).ok_or(unreadable)?
            }
            None => held,
        };
        let survival = self.survival(&order, lineage, &held);
        match held.refounded(member, self.control.local.incarnation, &survival, aside) {
            Ok(Some(turn)) => {
                let recovered = self.write(Ok(turn)).await?;
                let founded = survival.lineage;
                self.control.local.goes_over((founded, true), founded);
                // Whoever gave the order has said that what is here counts.
                self.control.local.is_of_now();
                self.control.local.begins_anew();
                // Nobody may take what was known of another lineage for this one's.
                let edition = recovered.edition();
                let publisher = Publisher {
                    generation: edition.generation,
                    ..self.publisher.clone()
                };
                publisher.publish(edition.index, &recovered.agreed());
                tracing::warn!(
                    lineage = %survival.lineage,
                    reason = %survival.reason,
                    by = survival.by,
                    "quorum forced; this node is the sole voter"
                );
                Ok((recovered, Some(order.done)))
            }
            // Refused before, because whoever was never part of a group has not formed one.
            Ok(None) => Err("no data to force quorum with".to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }

    async fn end(&self, instance: Instance) -> Result<Held, String> {
        let local = &self.control.local;
        let (lineage, id) = (instance.lineage, instance.running.id);
        let was_formed = instance.running.is_formed();
        let clock = local.clock;
        let held = instance
            .end(|| self.storage.borrow().trouble(clock.now()).is_some())
            .await?;
        // Something may have come in, and have been acknowledged, at the last moment.
        if (was_formed || !held.is_empty()) && id.incarnation == local.incarnation {
            local.leaves(lineage);
        }
        Ok(held)
    }

    fn survival(&self, order: &ForceQuorum, lineage: ControlLineage, held: &Held) -> Survival {
        let local = &self.control.local;
        let next = lineage.next(local.me.id, local.incarnation);
        // The other node may wait for a generation that it can join.
        let lost = ControlLineage {
            generation: local.lost_generation(),
            ..lineage
        };
        let next = if lost.generation >= next.generation {
            lost.next(local.me.id, local.incarnation)
        } else {
            next
        };
        Survival {
            lineage: next,
            reason: order.reason,
            by: order.by.clone(),
            at_unix_ms: local.clock.unix_millis(),
            revision: held.agreed_revision(),
        }
    }

    async fn write(
        &self,
        turn: std::io::Result<(Vec<Change>, Recovered<ControlGroup>)>,
    ) -> Result<Recovered<ControlGroup>, String> {
        let (changes, recovered) = turn.map_err(|error| error.to_string())?;
        let written = self.journal.write(changes).await;
        written.map_err(|error| error.to_string())?;
        Ok(recovered)
    }
}
