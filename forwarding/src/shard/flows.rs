//! Serves operators' requests about flows, and writes the session records of a takeover.

use std::time::Duration;

use types::{GroupId, SessionId};

use super::Shard;
use crate::model::trace::{Trace, TraceQuery};
use crate::pipeline::{Pipeline, TakeoverFlowLogScan};
use crate::state::outbox::Outbox;
use crate::stats::flow_records::{FlowEvent, FlowRecord};
use crate::stats::sessions::Ending;

/// The delay between a takeover and the scan that writes a flow record for each inherited session, so that traffic can
/// settle. The scan covers 20,000 slots per second.
const TAKEOVER_FLOW_LOG_DELAY: Duration = Duration::from_secs(1);
const TAKEOVER_FLOW_LOG_STEP_INTERVAL: Duration = Duration::from_millis(50);
const TAKEOVER_FLOW_LOG_SLOTS_PER_STEP: u32 = 1_024;

/// The result of deleting sessions on one node.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct SessionDeletion {
    /// The number of sessions that this node owned and has ended.
    pub deleted_count: u64,
    /// Sessions that the peer node owns. They stay until the peer's deletion is replicated.
    pub owned_by_peer: Vec<SessionId>,
}

impl Shard {
    /// Evaluates how the first packet of a flow would be handled, without opening a session; `None` if another shard
    /// owns the flow.
    pub fn trace(&mut self, query: &TraceQuery, out: &mut impl Outbox) -> Option<Trace> {
        let mut env = self.env.clone();
        if let Some(candidate) = query.uncommitted_config.clone() {
            (env.topology, env.routing) = candidate;
        }
        Pipeline::new(&env, &mut self.state, out)
            .tracer()
            .trace(query, &self.env.topology)
    }

    /// Ends each of `sessions` that is in this shard and owned by this node.
    pub fn delete_sessions(
        &mut self,
        sessions: &[SessionId],
        out: &mut impl Outbox,
    ) -> SessionDeletion {
        let mut result = SessionDeletion::default();
        for id in sessions {
            match self.state.sessions.table.find(*id) {
                Some(slot) if self.env.roles[id.group()].is_active() => {
                    self.pipeline(out).end_session(slot, Ending::Deleted);
                    result.deleted_count += 1;
                }
                Some(_) => result.owned_by_peer.push(*id),
                None => {}
            }
        }
        self.state.sessions.evict_pending_fast_path_flows(out);
        self.update_session_gauges();
        result
    }

    pub(super) fn schedule_taken_over_flow_log(&mut self, group: GroupId) {
        self.state.takeover_flow_log_scans[group] = Some(TakeoverFlowLogScan {
            takeover_unix_ms: self.env.unix_ms,
            next_step_at: self.env.now + TAKEOVER_FLOW_LOG_DELAY,
            next_slot: 0,
        });
    }

    /// Writes the next batch of flow records for sessions that this node has taken over from its peer.
    pub(super) fn log_taken_over_flows(&mut self) {
        let (env, table) = (&self.env, &self.state.sessions.table);
        for group in GroupId::ALL {
            let pending = &mut self.state.takeover_flow_log_scans[group];
            let is_wanted = env.enabled_flow_records.session_starts && env.roles[group].is_active();
            pending.take_if(|it| !is_wanted || it.next_slot >= table.slot_count());
            let Some(scan) = pending.as_mut().filter(|it| it.next_step_at <= env.now) else {
                continue;
            };
            let mut log = env.counters.flow_log.lock();
            if log.record_queue.is_quarter_full() {
                continue;
            }
            let slots = scan.next_slot
                ..(scan.next_slot + TAKEOVER_FLOW_LOG_SLOTS_PER_STEP).min(table.slot_count());
            (scan.next_slot, scan.next_step_at) =
                (slots.end, env.now + TAKEOVER_FLOW_LOG_STEP_INTERVAL);
            let sessions = slots.filter_map(|it| table.get(table.occupied_slot_at(it)?));
            let sessions = sessions.filter(|it| !it.is_onward_leg());
            for session in sessions.map(session::Session::to_record) {
                if session.id.group() == group && session.opened_unix_ms < scan.takeover_unix_ms {
                    let record =
                        FlowRecord::of_session(FlowEvent::Takeover, session, scan.takeover_unix_ms);
                    log.record_queue.push(record);
                }
            }
        }
    }
}
