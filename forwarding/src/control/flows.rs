//! Traces flows, deletes sessions, and reads the workers' logs of their decisions.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use types::{DropReason, SessionId};

use crate::control::context::DataPlaneContext;
use crate::model::error::Stopped;
use crate::model::trace::{NextHopState, Trace, TraceQuery};
use crate::shard::flows::SessionDeletion;
use crate::stats::flow_records::{
    EnabledFlowRecords, FlowRecord, RecordLosses, clear_record_buffer,
};
use crate::stats::hits::PolicyHits;
use crate::stats::recent_drops::RecentDrop;
use crate::stats::rule_log::RuleLog;
use crate::stats::unknown_vlans::UnknownVlan;
use crate::worker::command::Command;

/// The maximum number of sessions deleted by one worker command, so that packets wait for less than a millisecond.
const MAX_SESSION_DELETES_PER_COMMAND: usize = 256;
/// The delays between the retries of a trace while its next hop is being resolved. Together they cover the three
/// solicitations of RFC 4861 §7.2.2.
const TRACE_RETRY_DELAYS_MS: [u64; 7] = [5, 20, 75, 400, 600, 1_000, 900];

/// Traces flows, deletes sessions, and reads hit counts, recent drops and session records.
#[derive(Clone, Copy)]
pub struct FlowDiagnosticsHandle<'a>(pub(super) &'a DataPlaneContext);

impl FlowDiagnosticsHandle<'_> {
    /// Reports how the data plane would handle the first packet of a flow. Waits up to three seconds for an unresolved
    /// next hop.
    pub async fn trace_first_packet(self, query: &TraceQuery) -> Result<Trace, Stopped> {
        let is_resolving = |it: &Trace| matches!(it.next_hop, Some((_, NextHopState::Resolving)));
        let mut pauses = TRACE_RETRY_DELAYS_MS.into_iter();
        loop {
            let trace = self.trace_on_workers(query).await?;
            match (trace, pauses.next()) {
                // No shard claims the flow if a commit moves it between two of their answers.
                (trace, Some(pause)) if trace.as_ref().is_none_or(is_resolving) => {
                    tokio::time::sleep(Duration::from_millis(pause)).await;
                }
                (Some(mut trace), _) => {
                    if let Some((ip, NextHopState::Resolving)) = trace.next_hop {
                        trace.next_hop = Some((ip, NextHopState::Unreachable));
                        trace.drop_reason = Some(DropReason::NeighborUnreachable);
                    }
                    return Ok(trace);
                }
                (None, _) => return Err(Stopped),
            }
        }
    }

    async fn trace_on_workers(self, query: &TraceQuery) -> Result<Option<Trace>, Stopped> {
        let _no_resharding = self.0.reshard_lock.read().await;
        let mut answers = Vec::new();
        for worker in &self.0.worker_pool.load_full().workers {
            let command = |reply| Command::Trace(query.clone(), reply);
            answers.extend(worker.request(command).await?);
        }
        Ok(answers.into_iter().max_by_key(|it| it.session))
    }

    /// Deletes the sessions among `sessions` that this node owns, including their offloaded flows.
    pub async fn delete_sessions(self, sessions: &[SessionId]) -> Result<SessionDeletion, Stopped> {
        let _no_resharding = self.0.reshard_lock.read().await;
        let mut total = SessionDeletion::default();
        for worker in &self.0.worker_pool.load_full().workers {
            for chunk in sessions.chunks(MAX_SESSION_DELETES_PER_COMMAND) {
                let command = |reply| Command::DeleteSessions(chunk.to_vec(), reply);
                let part = worker.request(command).await?;
                total.deleted_count += part.deleted_count;
                total.owned_by_peer.extend(part.owned_by_peer);
            }
        }
        Ok(total)
    }

    /// The policy of services, tenants and firewall rules that the data plane runs.
    pub fn policy(self) -> Arc<session::Policy> {
        Arc::clone(&self.0.running_plan.load().topology.plan.policy)
    }

    /// The hit counts of policy rules and tenants, summed over all workers.
    pub fn policy_hits(self) -> PolicyHits {
        let mut total = PolicyHits::default();
        for counters in self.0.worker_pool.load().counters() {
            let copy = counters.flow_log.lock().policy_hits.clone();
            total.merge(&copy);
        }
        total
    }

    /// Takes the logged decisions of firewall rules from all workers.
    pub fn take_rule_log(self) -> RuleLog {
        let mut all = RuleLog::default();
        for counters in self.0.worker_pool.load().counters() {
            all.move_events_from(&mut counters.flow_log.lock().firewall_rule_log);
        }
        all
    }

    /// The recent drops of all workers, newest first.
    pub fn recent_drops(self) -> Vec<RecentDrop> {
        let pool = self.0.worker_pool.load();
        let lists = pool.counters().map(|it| it.flow_log.lock().drops.list());
        let mut all: Vec<_> = lists.flatten().collect();
        all.sort_by_key(|it| (it.drop_key(), Reverse(it.unix_ms)));
        all.dedup_by(|older, newest| {
            let is_same = older.drop_key() == newest.drop_key();
            if is_same {
                newest.packets += older.packets;
            }
            is_same
        });
        all.sort_by_key(|it| Reverse(it.unix_ms));
        all
    }

    /// The VLANs without an interface in which any worker has received frames, newest first.
    pub fn unknown_vlans(self) -> Vec<UnknownVlan> {
        let pool = self.0.worker_pool.load();
        let lists = pool
            .counters()
            .map(|it| it.flow_log.lock().unknown_vlans.list());
        let mut all: Vec<_> = lists.flatten().collect();
        all.sort_by_key(|it| (it.interface, it.vlan, it.address.is_none()));
        all.dedup_by(|other, kept| {
            let is_same = (other.interface, other.vlan) == (kept.interface, kept.vlan);
            if is_same {
                kept.frames += other.frames;
                kept.unix_ms = kept.unix_ms.max(other.unix_ms);
            }
            is_same
        });
        all.sort_by_key(|it| Reverse(it.unix_ms));
        all
    }

    /// Sets which session records the workers produce for export.
    pub fn set_flow_export_filter(self, selection: EnabledFlowRecords) {
        self.0
            .shared
            .enabled_flow_records
            .store(Arc::new(selection));
    }

    /// Passes each worker's queued session records to `export`. Each queue is swapped with the empty `spare`, so the
    /// worker waits only for the swap.
    pub fn drain_flow_records(
        self,
        spare: &mut Vec<FlowRecord>,
        mut export: impl FnMut(&[FlowRecord]),
    ) {
        for counters in self.0.worker_pool.load_full().counters() {
            std::mem::swap(&mut counters.flow_log.lock().record_queue.records, spare);
            if !spare.is_empty() {
                export(spare);
            }
            clear_record_buffer(spare);
        }
    }

    /// Waits until one of the current workers has queued a session record. Cancel safe.
    pub async fn wait_for_flow_records(self) {
        let poll = |task: &mut std::task::Context<'_>| {
            for counters in self.0.worker_pool.load().counters() {
                let queue = &mut counters.flow_log.lock().record_queue;
                if !queue.records.is_empty() {
                    return std::task::Poll::Ready(());
                }
                queue.waker = Some(task.waker().clone());
            }
            std::task::Poll::Pending
        };
        std::future::poll_fn(poll).await;
    }

    /// The numbers of session records that the workers dropped because of a full queue or the rate limit.
    pub fn dropped_flow_record_counts(self) -> RecordLosses {
        let mut total = RecordLosses::default();
        for counters in self.0.worker_pool.load().counters() {
            let losses = counters.flow_log.lock().record_queue.discard_counts;
            total.dropped_queue_full += losses.dropped_queue_full;
            total.rate_limited_denials += losses.rate_limited_denials;
        }
        total
    }
}
