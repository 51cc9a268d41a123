//! Starts a control group instance from the store, and shuts it down.

use std::sync::Arc;
use std::time::Duration;

use raft_state::{ClusterGeneration, ControlCommand, ControlOutcome, ControlState};
use runtime::watch;
use types::MembershipVersion;

use crate::consensus::instance::RaftInstance;
use crate::consensus::propose::Proposer;
use crate::group::{ControlGroup, Group, MemberId};
use crate::network::{ClientFactory, WitnessSendGate};
use crate::peers::local::LocalState;
use crate::store::{
    AppliedState, Journal, LogStore, SharedSnapshot, StateMachine, StateObserver,
    StoppedInstanceData, StoreContent,
};

/// The time for openraft to drop its state machine after shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// Publishes the latest control state after each change. It updates the member list before it notifies subscribers.
#[derive(Clone)]
pub(crate) struct ControlStatePublisher {
    pub(crate) state_sender: Arc<watch::Sender<ControlState>>,
    pub(crate) local: Arc<LocalState>,
    pub(crate) generation: u64,
}

impl ControlStatePublisher {
    pub(super) fn publish(&self, index: u64, state: &ControlState) {
        let (local, generation) = (&self.local, self.generation);
        let version = MembershipVersion { generation, index };
        local.record_cluster_version(state);
        local.member_list.update(state.members(), version);
        if let Some(removal) = state.members().removal_record(local.member.id) {
            local.record_own_removal(removal.into());
        }
        self.state_sender.send(state.clone());
    }
}

impl StateObserver<ControlGroup> for ControlStatePublisher {
    fn on_applied(&self, index: u64, state: &ControlState, _: &ControlCommand, _: &ControlOutcome) {
        self.publish(index, state);
    }

    /// Publishes the state of an installed snapshot, unless it is empty. So a node that rejoins in another cluster
    /// generation keeps its previous state until it has caught up.
    fn on_state_replaced(&self, index: u64, state: &ControlState) {
        if *state != ControlState::default() {
            self.publish(index, state);
        }
    }
}

/// A running control group instance, with the handles needed to shut it down and recover its data.
pub(super) struct ControlInstance {
    pub(super) raft_instance: RaftInstance<ControlGroup>,
    pub(super) cluster_generation: ClusterGeneration,
    snapshot: SharedSnapshot<ControlGroup>,
    state_machine_dropped: watch::Sender<()>,
}

impl ControlInstance {
    /// Starts the control group in `cluster_generation`, from the recovered content of its store.
    pub(super) async fn start(
        control: &Proposer<ControlGroup>,
        (cluster_generation, mut recovered): (ClusterGeneration, StoreContent<ControlGroup>),
        journal: &Journal,
        publisher: &ControlStatePublisher,
    ) -> Result<Self, String> {
        let local = &control.local;
        let local_id = MemberId {
            node: local.member.id,
            incarnation: recovered.initialized_by.unwrap_or(local.incarnation),
        };
        let started_with_data = recovered.has_entries_or_snapshot();
        let mut machine = StateMachine::new(
            recovered.snapshot.take(),
            Arc::<AppliedState<ControlGroup>>::default(),
            Arc::new(ControlStatePublisher {
                generation: cluster_generation.generation,
                ..publisher.clone()
            }),
            journal.clone(),
        )
        .with_observer(local.group_observer(ControlGroup::NAME, cluster_generation.to_wire()));
        let (snapshot, end) = (machine.shared_snapshot(), machine.drop_notifier());
        let log = LogStore::new_durable(recovered, journal.clone());
        let clients = ClientFactory {
            local: Arc::clone(local),
            transport: Arc::clone(&control.transport),
            local_id,
            log_generation: cluster_generation.to_wire(),
            witness_send_gate: WitnessSendGate::new(log.watch_synced_position()),
        };
        let raft_instance = RaftInstance::start(clients, machine, log, started_with_data).await?;
        Ok(Self {
            raft_instance,
            cluster_generation,
            snapshot,
            state_machine_dropped: end,
        })
    }

    /// Shuts the instance down and returns its log and snapshot; openraft writes nothing afterwards. The wait has no
    /// time limit while `is_disk_blocked` returns `true`.
    pub(super) async fn shut_down(
        self,
        is_disk_blocked: impl Fn() -> bool,
    ) -> Result<StoppedInstanceData, String> {
        if self.raft_instance.raft.shutdown().await.is_err() {
            return Err("the Raft instance did not shut down cleanly".to_owned());
        }
        // The state machine may still be writing a snapshot.
        let dropped =
            || tokio::time::timeout(SHUTDOWN_TIMEOUT, self.state_machine_dropped.closed());
        while dropped().await.is_err() {
            if !is_disk_blocked() {
                return Err("the Raft instance did not release its state".to_owned());
            }
        }
        let snapshot = self.snapshot.lock().clone();
        Ok(StoppedInstanceData::capture(
            snapshot,
            &self.raft_instance.log,
        ))
    }
}
