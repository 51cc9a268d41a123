//! Supervises the generations of the state group.
//!
//! The group is in memory and cannot continue once a majority has restarted. One node then
//! bootstraps a new generation and the others join. The control group commits which generation is
//! current, and messages for any other are rejected. Members republish their old state, which is
//! safe because changes merge by rank.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raft_state::{ClusterState, ControlCommand, ControlState, Lineage};
use tokio::sync::watch;
use types::{Instant, NodeId};

use crate::consensus::health::Health;
use crate::consensus::instance::Running;
use crate::consensus::propose::Proposer;
use crate::consensus::voters::{QUERY_TIMEOUT, ask_in, found};
use crate::group::{ControlGroup, Group, GroupName, MemberId, MemoryGroup};
use crate::network::{WitnessOrder, hello, known_lives};
use crate::peers::join_stall;
use crate::peers::local::Outdated;
use crate::replication::changes::Hub;
use crate::replication::pending::Pending;
use crate::store::{Journal, LogStore, Machine, Observer};

mod due;

use due::{believe_leaders, is_due};

/// Between two looks at how the group is.
const TICK: Duration = Duration::from_millis(50);

/// Keeps this member in the true generation of the state group.
pub(crate) struct Generations {
    pub(crate) control: Proposer<ControlGroup>,
    pub(crate) state: Proposer<MemoryGroup>,
    pub(crate) agreed: watch::Receiver<Arc<ControlState>>,
    pub(crate) hub: Arc<Hub>,
    pub(crate) pending: Arc<Pending>,
    /// Generations started because of a stalled join, since the other node last had a vote.
    pub(crate) stall_recoveries: u32,
}

/// What became of a generation.
enum End {
    /// The control group agreed on another one.
    Succeeded,
    /// It could not be run.
    Failed(String),
}

impl Generations {
    /// Runs until it is dropped, or the group can run here no more.
    pub(crate) async fn run(mut self) {
        // What this member knows and the running generation may not have been told.
        let mut carried = ClusterState::default();
        let mut lacking_since = self.now();
        loop {
            let lineage = self.agreed.borrow_and_update().lineage();
            let Some(lineage) = lineage else {
                let lacking = self.now() - lacking_since;
                self.propose_if_due(None, false, lacking).await;
                self.news().await;
                continue;
            };
            match self.take_part(lineage, &mut carried).await {
                End::Succeeded => lacking_since = self.now(),
                End::Failed(_) if self.state.seat.stopped().is_some() => return,
                End::Failed(reason) => {
                    tracing::error!(%reason, "the state group stopped on this member");
                    self.state.seat.stop(reason);
                    return;
                }
            }
        }
    }

    fn now(&self) -> Instant {
        self.state.local.clock.now()
    }

    /// Waits for the control group to agree on something, but not for long. Cancel safe.
    async fn news(&mut self) {
        let changed = self.agreed.changed();
        // Lateness is no news for the caller, who looks anyway. The end of the control group is told at
        // once, and again each time: without a rest its news would keep a processor busy for ever.
        if let Ok(Err(_ended)) = tokio::time::timeout(TICK, changed).await {
            tokio::time::sleep(TICK).await;
        }
    }

    async fn take_part(&mut self, lineage: Lineage, carried: &mut ClusterState) -> End {
        let (running, log) = match self.start(lineage).await {
            Ok(started) => started,
            Err(reason) => return End::Failed(reason),
        };
        self.pending.owe(carried.session_count());
        self.state.seat.set(Some(running.clone()));
        if self.founds(lineage) {
            let founding = found(&running).await;
            tracing::info!(
                generation = lineage.generation,
                founding,
                "state group bootstrapped"
            );
        }
        let mut told = false;
        let mut lacking_since = self.now();
        let end = loop {
            if self.agreed.borrow_and_update().lineage() != Some(lineage) {
                break End::Succeeded;
            }
            if !running.is_voter() {
                self.ask_to_join(&running).await;
            } else if !told {
                told = true;
                self.tell(carried);
            }
            self.recover_stalled_join(lineage, &running).await;
            let local = &self.state.local;
            let is_well = self.state_health() == Health::Ok && self.outcast().is_none();
            // Whoever is leaving hears a leader that has no quorum without it.
            let stays = local.roster.now().welcomes(local.me.id);
            let needs_none = is_well && stays && running.is_voter();
            local.state_is_well.store(needs_none, Ordering::Relaxed);
            // Whoever is cut off hears nothing of a generation that goes on well without it.
            if is_well || !self.control_is_well() {
                lacking_since = self.now();
            } else {
                let lacking = self.now() - lacking_since;
                self.propose_if_due(Some(lineage), told, lacking).await;
            }
            // Cancel safe: both only wait.
            tokio::select! {
                biased;
                reason = running.ended() => break End::Failed(reason),
                () = self.news() => {}
            }
        };
        self.state
            .local
            .state_is_well
            .store(false, Ordering::Relaxed);
        if self.state.seat.stopped().is_some() {
            return end;
        }
        self.remember_voters(&running);
        self.state.seat.set(None);
        self.carry(&log, carried);
        if running.raft.shutdown().await.is_err() {
            tracing::warn!("the previous state group generation did not shut down cleanly");
        }
        end
    }

    /// On the leader, starts the next generation if the other node's join has stalled.
    async fn recover_stalled_join(&mut self, lineage: Lineage, running: &Running<MemoryGroup>) {
        let local = &self.state.local;
        let stays = |node: &NodeId| local.roster.now().welcomes(*node);
        let Some(node) = local.other_nodes().find(stays) else {
            return;
        };
        let Some(waited) = local.join_stalled_for(node, lineage.generation) else {
            if self.stall_recoveries > 0 && running.voting_life(node).is_some() {
                self.stall_recoveries = 0;
            }
            return;
        };
        if waited < join_stall::timeout(self.stall_recoveries)
            || !running.raft.is_leader()
            || !self.control_is_well()
        {
            return;
        }
        tracing::warn!(event = "join-stalled", %node, ?waited, "the node has not become a voter; restarting the state group");
        self.stall_recoveries = self.stall_recoveries.saturating_add(1);
        local.state_is_well.store(false, Ordering::Relaxed);
        self.propose_generation(lineage.generation + 1).await;
    }

    /// Whether it is this life of this node that begins the generation.
    fn founds(&self, lineage: Lineage) -> bool {
        let local = &self.state.local;
        #[cfg(feature = "mutants")]
        if crate::mutants::is(crate::mutants::Mutant::TwoFounders) {
            return !local.is_witness();
        }
        lineage.founder == local.me.id && lineage.incarnation == local.incarnation
    }

    /// Asks to be taken in, as long as that is of interest: an answer may take seconds, and whoever
    /// founds needs none.
    async fn ask_to_join(&self, running: &Running<MemoryGroup>) {
        let mut agreed = self.agreed.clone();
        // Cancel safe: a question that nobody waits for any more may be answered all the same.
        tokio::select! {
            biased;
            () = running.becomes_voter() => {}
            _another_generation_or_the_end = agreed.wait_for(|state| {
                state.lineage().is_none_or(|lineage| lineage.wire() != running.generation)
            }) => {}
            () = self.ask(running) => {}
        }
    }

    /// A store that was put back is known by the life that came after it, and nobody talks of that one any more
    /// when the next life has taken its place: so the others are heard before they are asked.
    async fn ask(&self, running: &Running<MemoryGroup>) {
        let local = &self.state.local;
        if local.may_be_of_the_past() {
            let told = known_lives(local, &self.state.peers, QUERY_TIMEOUT).await;
            match told.in_force {
                Some(life) if local.has_not_seen(life) => {
                    local.outlived(Outdated::Store);
                    local.is_of_now();
                }
                Some(_) => local.is_of_now(),
                None if running.raft.is_leader() => {}
                None => return,
            }
        }
        ask_in(&self.state, running).await;
    }

    /// Nobody else will know who voted in the generation that ends here.
    fn remember_voters(&self, running: &Running<MemoryGroup>) {
        for voter in running.voters() {
            let life = Some(voter.incarnation);
            self.state.local.was_in_force(voter.node, life);
        }
    }

    /// Keeps what the generation that ends here knew.
    fn carry(&self, log: &LogStore<MemoryGroup>, carried: &mut ClusterState) {
        let mut known = self.hub.agreed().state();
        // The leader may have answered for entries whose commitment was not heard of here.
        for command in log.commands() {
            known.apply(&command);
        }
        if carried.is_blank() {
            // As always when the generation was told everything: taking all over costs nothing.
            *carried = known;
        } else {
            carried.absorb(&known);
        }
    }

    async fn start(
        &self,
        lineage: Lineage,
    ) -> Result<(Running<MemoryGroup>, LogStore<MemoryGroup>), String> {
        let local = &self.state.local;
        let id = MemberId {
            node: local.me.id,
            incarnation: local.incarnation,
        };
        let mut clients = self.control_clients(id);
        clients.generation = lineage.wire();
        let observer: Arc<dyn Observer<MemoryGroup>> = self.hub.clone();
        let probe = local.probe(MemoryGroup::NAME, lineage.wire());
        let machine = Machine::new(None, Arc::clone(self.hub.agreed()), observer, Journal::None)
            .probed_by(probe);
        let log = LogStore::in_memory();
        let running = Running::start(clients, machine, log.clone(), false).await?;
        Ok((running, log))
    }

    fn control_clients(&self, id: MemberId) -> crate::network::Clients {
        crate::network::Clients {
            local: Arc::clone(&self.state.local),
            peers: self.state.peers.clone(),
            id,
            generation: 0,
            turn: WitnessOrder::new(None),
        }
    }

    /// Tells the running generation what it does not know.
    fn tell(&self, carried: &mut ClusterState) {
        let known = std::mem::take(carried);
        let missing = self
            .hub
            .agreed()
            .ask(|state| known.missing_in(state).collect::<Vec<_>>());
        #[cfg(feature = "mutants")]
        let missing = mutated(missing, self.state.local.me.id);
        let neighbors = self
            .hub
            .agreed()
            .ask(|state| known.neighbors_missing_in(state).collect::<Vec<_>>());
        if !missing.is_empty() || !neighbors.is_empty() {
            self.pending.note_retold();
            tracing::info!(
                changes = missing.len(),
                neighbors = neighbors.len(),
                "republishing state to the new generation"
            );
        }
        self.pending.put_back(missing, neighbors);
        self.pending.owe(0);
    }

    fn state_health(&self) -> Health {
        let patience = self.state.local.timing.state.election_max * 2;
        self.state.seat.health(self.now(), patience)
    }

    /// Who leads and is no member any more, or is not to be, and hears of that from nobody: it would have to let itself go.
    fn outcast(&self) -> Option<NodeId> {
        let leader = self.state.seat.running()?.leader()?.node;
        let stays = self.state.local.roster.now().welcomes(leader);
        let control = self.control.seat.running()?;
        // Its control group may have ended with its disk.
        let hears = || {
            let is_member = !control.lives(leader).is_empty();
            is_member && !self.state.local.is_idle(leader, GroupName::Control)
        };
        (!stays && !hears()).then_some(leader)
    }

    /// Whether the group that decides about generations can decide anything.
    fn control_is_well(&self) -> bool {
        let timing = &self.control.local.timing;
        // What is heard of a quorum after that is too old to judge by: the state group is given up then.
        let patience = (timing.control.election_max * 2).min(timing.reform);
        self.control.seat.health(self.now(), patience) == Health::Ok
    }

    /// Proposes the next generation if the running one has lacked a quorum for long enough, and nobody
    /// who can be asked says otherwise.
    async fn propose_if_due(&self, current: Option<Lineage>, was_voter: bool, lacking: Duration) {
        let local = &self.state.local;
        // A short lack is an election; before the first generation there is nothing to wait for.
        if local.is_witness() || (current.is_some() && lacking < QUERY_TIMEOUT) {
            return;
        }
        let mut answers = hello(local, &self.state.peers, QUERY_TIMEOUT).await;
        // Who went on in another lineage of the control group says nothing about this one's; who takes part
        // in none yet holds nothing.
        let lineage = self.control.seat.running();
        let lineage = lineage.map_or(0, |running| running.generation);
        answers.retain(|answer| [0, lineage].contains(&answer.control_lineage));
        let outcast = self.outcast();
        if outcast.is_some() && !was_voter && lacking < 2 * local.timing.reform {
            // It may be the only one who holds anything, and may still take this node in.
            return;
        }
        believe_leaders(outcast.into_iter().chain([local.me.id]), &mut answers);
        // Whoever is leaving hears a leader that has no quorum without it.
        let view = local.roster.now();
        let stays = |node| u8::try_from(node).is_ok_and(|node| view.welcomes(NodeId(node)));
        answers.retain(|answer| stays(answer.node));
        let generation = current.map_or(0, |current| current.generation);
        if !is_due(local, &answers, generation, was_voter, lacking) {
            return;
        }
        self.propose_generation(generation + 1).await;
    }

    async fn propose_generation(&self, generation: u64) {
        let local = &self.state.local;
        let command = ControlCommand::FormState {
            generation,
            founder: local.me.id,
            incarnation: local.incarnation,
        };
        // Whether it worked is seen in what the control group agreed on.
        if let Err(error) = self.control.propose(&command).await {
            tracing::debug!(%error, "cannot start a new state group generation yet");
        }
    }
}

/// What a mistaken member would tell.
#[cfg(feature = "mutants")]
fn mutated(mut missing: Vec<types::SessionChange>, me: types::NodeId) -> Vec<types::SessionChange> {
    use types::SessionChange;

    use crate::mutants::{Mutant, is};
    missing.retain(|change| match change {
        SessionChange::Put(record) => record.owner == me || !is(Mutant::OthersForgotten),
        SessionChange::Remove { .. } => !is(Mutant::EndsForgotten),
    });
    missing
}
