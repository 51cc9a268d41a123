//! The task that owns the control group instance and switches it between cluster generations.

use std::future::Future;

use proto::raft::HelloReply;
use raft_state::{ClusterGeneration, ForcedQuorum};
use runtime::watch;
use tokio::sync::{mpsc, oneshot};

use super::instance::{ControlInstance, ControlStatePublisher};
use super::request::{
    ClusterGenerationStatus, ForceQuorumError, ForceQuorumRequest, StepDownOffer,
};
use super::task::{ClusterGenerationTask, GenerationEnd, reported_generations};
use crate::consensus::propose::Proposer;
use crate::group::{ControlGroup, MemberId};
use crate::peers::local::OutdatedStoreOrIncarnation;
use crate::recovery::bootstrap::{describe_join_wait, may_bootstrap};
use crate::recovery::data_loss::DataLossReporter;
use crate::store::{
    Journal, QuarantinedGeneration, StoppedInstanceData, StorageHealth, StoreChange, StoreContent,
    StoreKey,
};

/// The error for operators if another node knows a later incarnation of this member, as with a cloned machine.
const SUPERSEDED_INCARNATION_MESSAGE: &str = "the other node knows a later incarnation of this member: the store was restored from a \
 backup, or another machine uses this member's certificate. Stop any such machine, then \
 restart this member";

const OUTDATED_STORE_MESSAGE: &str = "the store is outdated: this member had a later incarnation. Commits that it made as sole \
 voter are quarantined; other members have the rest. Rejoining the cluster as a new member";

/// The input channels of the control group's supervisor: force-quorum requests, step-down offers and the latest hello
/// replies.
pub(crate) struct SupervisorInputs {
    pub(crate) force_quorum_requests: mpsc::Receiver<ForceQuorumRequest>,
    pub(crate) step_down_offers: mpsc::Receiver<StepDownOffer>,
    pub(crate) hello_replies: watch::Receiver<Vec<HelloReply>>,
}

/// Owns the control group's Raft instance, and restarts it on a new log after either node has forced quorum.
pub(crate) struct ControlGroupSupervisor {
    pub(crate) control: Proposer<ControlGroup>,
    pub(crate) journal: Journal,
    pub(crate) publisher: ControlStatePublisher,
    pub(crate) status: watch::Sender<ClusterGenerationStatus>,
    pub(crate) storage_health: watch::Receiver<StorageHealth>,
}

/// The reply channel of a pending force-quorum request, which is answered once the next Raft instance runs.
type ForceQuorumReplySender = Option<oneshot::Sender<Result<ClusterGeneration, ForceQuorumError>>>;

impl ControlGroupSupervisor {
    /// Runs the control group, one cluster generation after another, until dropped. Once the group has stopped
    /// permanently, rejects all force-quorum requests.
    pub(crate) async fn run(
        self,
        recovered: StoreContent<ControlGroup>,
        mut channels: SupervisorInputs,
    ) {
        let reason = self
            .run_generations_until_stopped(recovered, &mut channels)
            .await;
        if self.control.slot.stop_reason().is_none() {
            tracing::error!(%reason, "the control group stopped on this member");
            self.control.slot.stop(reason.clone());
        }
        while let Some(request) = channels.force_quorum_requests.recv().await {
            let stopped = ForceQuorumError::Stopped(reason.clone());
            let _caller_gone = request.reply.send(Err(stopped));
        }
    }

    /// Runs one cluster generation after another, and returns the reason why the group stopped permanently.
    async fn run_generations_until_stopped(
        &self,
        mut recovered: StoreContent<ControlGroup>,
        channels: &mut SupervisorInputs,
    ) -> String {
        let mut pending_reply: ForceQuorumReplySender = None;
        let local = &self.control.local;
        let mut store_is_behind = local.is_store_outdated;
        loop {
            let cluster_generation = match self.stored_generation(&recovered) {
                Some(cluster_generation) => cluster_generation,
                None => self.select_generation(channels).await,
            };
            if recovered.cluster_generation.is_none()
                && let Err(error) = self.store_generation(cluster_generation).await
            {
                return error.to_string();
            }
            local.set_cluster_generation_number(cluster_generation.generation);
            let quarantine = std::mem::take(&mut recovered.quarantined_generations);
            // Only the store found at process start can be outdated.
            let is_sole_voter = recovered.is_sole_voter(local.member.id);
            let is_outdated = std::mem::take(&mut store_is_behind) && is_sole_voter;
            let parts = (cluster_generation, recovered);
            let started =
                ControlInstance::start(&self.control, parts, &self.journal, &self.publisher);
            let instance = match started.await {
                Ok(instance) => instance,
                Err(reason) => return reason,
            };
            if pending_reply.is_some() {
                // This node is the sole voter, so start the election immediately.
                let _ended = instance.raft_instance.raft.trigger().elect(false).await;
            }
            // An outdated sole voter would accept proposals until its instance ends.
            if !is_outdated {
                let running = instance.raft_instance.clone();
                self.control.slot.set_instance(Some(running));
            }
            if let Some(done) = pending_reply.take() {
                let _caller_gone = done.send(Ok(cluster_generation));
            }
            let mut task = ClusterGenerationTask::new(self, &instance, quarantine);
            let end = if is_outdated {
                GenerationEnd::Outdated(OutdatedStoreOrIncarnation::Store)
            } else {
                task.run(channels).await
            };
            let quarantine = task.into_data_of_discarded_logs();
            self.control.slot.set_instance(None);
            let transition = self.leave_generation(end, (instance, is_sole_voter), quarantine);
            match transition.await {
                Ok((next, request)) => (recovered, pending_reply) = (next, request),
                Err(reason) => return reason,
            }
        }
    }

    /// The cluster generation recorded in the store. A non-empty store from a release that recorded none is in the
    /// first generation.
    fn stored_generation(
        &self,
        recovered: &StoreContent<ControlGroup>,
    ) -> Option<ClusterGeneration> {
        let before = || {
            let bootstrap_node = self.control.local.bootstrap_node()?;
            (!recovered.has_no_vote_or_log()).then(|| ClusterGeneration::first(bootstrap_node))
        };
        recovered.cluster_generation.or_else(before)
    }

    /// Selects a cluster generation for an empty store: the best one that another member is in, or the first one if
    /// this node may bootstrap the cluster.
    async fn select_generation(&self, channels: &mut SupervisorInputs) -> ClusterGeneration {
        let local = &self.control.local;
        self.status.send(ClusterGenerationStatus {
            has_empty_store: true,
            ..ClusterGenerationStatus::default()
        });
        let mut reporter = DataLossReporter::new(local, false);
        loop {
            // Cancel safe: each branch only waits.
            tokio::select! {
                biased;
                Some(request) = channels.force_quorum_requests.recv() => {
                    let _caller_gone = request.reply.send(Err(ForceQuorumError::NoData));
                }
                // Dropping the step-down offer closes its reply channel, which rejects it.
                Some(_offer) = channels.step_down_offers.recv() => {}
                () = tokio::time::sleep(crate::recovery::bootstrap::JOIN_RETRY_INTERVAL) => {}
            }
            let hello_replies = channels.hello_replies.get_and_mark_seen();
            let data_loss = reporter.detect_and_log_data_loss(local, &hello_replies);
            *local.reason_not_yet_joined.lock() =
                Some(data_loss.unwrap_or_else(|| describe_join_wait(local, &hello_replies)));
            let generations = reported_generations(local, &hello_replies);
            if let Some(best) = generations.into_iter().max() {
                if local.had_data_of_newer_generation(best.cluster_generation) {
                    continue;
                }
                return best.cluster_generation;
            }
            // A member with data whose group is not running yet reports no generation, but will soon.
            let no_cluster_exists = !hello_replies.iter().any(|reply| reply.control_formed);
            if no_cluster_exists && may_bootstrap(local, hello_replies.len()) {
                return ClusterGeneration::first(local.member.id);
            }
        }
    }

    async fn store_generation(&self, cluster_generation: ClusterGeneration) -> std::io::Result<()> {
        let value = crate::store::encode(&cluster_generation)?;
        let change = StoreChange::Put(StoreKey::ClusterGeneration, value);
        self.journal.write(vec![change]).await
    }

    /// Stores `quarantine`, the data of superseded cluster generations that is still to be transferred. A failure is
    /// only logged, because transferring a configuration twice is harmless.
    pub(super) fn store_data_of_discarded_logs(
        &self,
        quarantine: &[QuarantinedGeneration],
    ) -> impl Future<Output = ()> + Send + 'static {
        let journal = self.journal.clone();
        let change = crate::store::quarantine_record_change(quarantine);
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

    /// Shuts `instance` down, rewrites the store according to `end`, the reason for leaving the generation, and returns
    /// the content for the next instance. `is_sole_voter` comes from the store, because openraft's metrics lag after
    /// startup.
    async fn leave_generation(
        &self,
        end: GenerationEnd,
        (instance, is_sole_voter): (ControlInstance, bool),
        quarantine: Vec<QuarantinedGeneration>,
    ) -> Result<(StoreContent<ControlGroup>, ForceQuorumReplySender), String> {
        let (local, current) = (&self.control.local, instance.cluster_generation);
        let (to, keeps_data) = match end {
            GenerationEnd::Failed(reason) => return Err(reason),
            GenerationEnd::ForceQuorum(request) => {
                return self.force_quorum(request, instance, quarantine).await;
            }
            GenerationEnd::Outdated(OutdatedStoreOrIncarnation::Incarnation) => {
                let _held = self.shut_down_instance(instance).await?;
                return Err(SUPERSEDED_INCARNATION_MESSAGE.to_owned());
            }
            GenerationEnd::Outdated(OutdatedStoreOrIncarnation::Store) => {
                tracing::error!(
                    store_of = instance.raft_instance.id.incarnation.0,
                    life = local.incarnation.0,
                    "{OUTDATED_STORE_MESSAGE}"
                );
                // Quarantine only a sole voter's data; the other members have everything else.
                let is_alone = is_sole_voter || instance.raft_instance.has_quorum_alone();
                (current, is_alone)
            }
            GenerationEnd::StepDown(to) => {
                tracing::warn!(from = %current, %to, "stepping down; data that only this node has is quarantined");
                (to, true)
            }
            // Entries may have arrived just before the shutdown; quarantine those too.
            GenerationEnd::SwitchGeneration(to) => (to, true),
        };
        // Use a new member ID, because the old one may have voted in the target generation.
        let member = MemberId {
            incarnation: local.incarnation,
            ..instance.raft_instance.id
        };
        let held = self.shut_down_instance(instance).await?;
        if to != current {
            local
                .member_list
                .reset_version_to_generation_start(to.generation);
        }
        let had_data = !held.is_empty();
        let from = (keeps_data && had_data).then_some(current);
        let transition = held.step_down_transition(member, from, to, quarantine);
        let recovered = self.write_generation_transition(transition).await?;
        local.record_generation_change((current, had_data), to);
        // Clear the mark only now that the outdated content is replaced.
        local.clear_store_outdated_flag();
        Ok((recovered, None))
    }

    /// Shuts `instance` down, and rewrites the store as a new cluster generation with this node as the sole voter.
    async fn force_quorum(
        &self,
        request: ForceQuorumRequest,
        instance: ControlInstance,
        mut quarantine: Vec<QuarantinedGeneration>,
    ) -> Result<(StoreContent<ControlGroup>, ForceQuorumReplySender), String> {
        let (member, cluster_generation) = (instance.raft_instance.id, instance.cluster_generation);
        // A member that never voted holds at most a prefix of the leader's log, so its quarantined data takes
        // precedence.
        let may_have_voted = instance.raft_instance.is_voter_in_newest_membership();
        let mut held = self.shut_down_instance(instance).await?;
        let last = quarantine.pop_if(|last| !may_have_voted && last.decode_state().is_some());
        if let Some(last) = last {
            let unreadable = "cannot read this node's quarantined data";
            held = held.restore_quarantined(&last).ok_or(unreadable)?;
        }
        let forced_quorum = self.forced_quorum_record(&request, cluster_generation, &held);
        let local = &self.control.local;
        let transition =
            held.forced_quorum_transition(member, local.incarnation, &forced_quorum, quarantine);
        // `None` is not expected: the request is rejected earlier if this node has no data.
        let no_data = "no data to force quorum with";
        let transition = transition.transpose().ok_or(no_data)?;
        let recovered = self.write_generation_transition(transition).await?;
        let founded = forced_quorum.cluster_generation;
        local.record_generation_change((founded, true), founded);
        // By forcing quorum, the operator has declared the local store current.
        local.complete_store_rollback_check();
        local.clear_store_outdated_flag();
        // Publish now, so that no subscriber mistakes the previous generation's state for the new one's.
        let version = recovered.membership_version();
        let publisher = ControlStatePublisher {
            generation: version.generation,
            ..self.publisher.clone()
        };
        publisher.publish(version.index, &recovered.committed_state());
        tracing::warn!(
            lineage = %forced_quorum.cluster_generation,
            reason = %forced_quorum.reason,
            by = forced_quorum.requested_by,
            "quorum forced; this node is the sole voter"
        );
        Ok((recovered, Some(request.reply)))
    }

    async fn shut_down_instance(
        &self,
        instance: ControlInstance,
    ) -> Result<StoppedInstanceData, String> {
        let local = &self.control.local;
        let (cluster_generation, id) = (instance.cluster_generation, instance.raft_instance.id);
        let was_initialized = instance.raft_instance.is_initialized();
        let is_disk_blocked = || self.storage_health.get().fault(local.clock.now()).is_some();
        let held = instance.shut_down(is_disk_blocked).await?;
        // Entries may have arrived and been acknowledged just before the shutdown.
        if (was_initialized || !held.is_empty()) && id.incarnation == local.incarnation {
            local.record_abandoned_generation(cluster_generation);
        }
        Ok(held)
    }

    fn forced_quorum_record(
        &self,
        request: &ForceQuorumRequest,
        cluster_generation: ClusterGeneration,
        held: &StoppedInstanceData,
    ) -> ForcedQuorum {
        let local = &self.control.local;
        // Skip past any generation whose data the other node has lost, because it joins no earlier one.
        let latest = ClusterGeneration {
            generation: cluster_generation
                .generation
                .max(local.highest_generation_lost_by_peer()),
            ..cluster_generation
        };
        ForcedQuorum {
            cluster_generation: latest.next(local.member.id, local.incarnation),
            reason: request.reason,
            requested_by: request.requested_by.clone(),
            at_unix_ms: local.clock.unix_millis(),
            revision: held.committed_revision(),
        }
    }

    async fn write_generation_transition(
        &self,
        transition: std::io::Result<(Vec<StoreChange>, StoreContent<ControlGroup>)>,
    ) -> Result<StoreContent<ControlGroup>, String> {
        let (changes, recovered) = transition.map_err(|error| error.to_string())?;
        let written = self.journal.write(changes).await;
        written.map_err(|error| error.to_string())?;
        Ok(recovered)
    }
}
