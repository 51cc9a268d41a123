//! Serves operators' requests about flows, and writes the session records of a takeover.

use std::time::Duration;

use types::{GroupId, SessionId};

use super::Shard;
use crate::model::trace::{Trace, TraceQuery};
use crate::pipeline::Pipeline;
use crate::state::local::TakeoverScan;
use crate::state::outbox::Outbox;
use crate::stats::flow_records::{FlowEvent, FlowRecord};
use crate::stats::sessions::Ending;

/// The records of a takeover wait until traffic has settled. They then cover 20,000 slots per second.
const SCAN_DELAY: Duration = Duration::from_secs(1);
const SCAN_INTERVAL: Duration = Duration::from_millis(50);
const SCAN_SLOTS: u32 = 1_024;

/// The result of deleting sessions on one node.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Deletion {
    /// Sessions that this node owned and has ended.
    pub deleted: u64,
    /// Replicas that stay until their owner's deletion arrives.
    pub replicas: Vec<SessionId>,
}

impl Shard {
    /// Evaluates the first packet of a flow; `None` if another shard owns it.
    pub fn trace(&mut self, query: &TraceQuery, out: &mut impl Outbox) -> Option<Trace> {
        let mut env = self.env.clone();
        if let Some(candidate) = query.candidate.clone() {
            (env.topology, env.routing) = candidate;
        }
        Pipeline {
            env: &env,
            state: &mut self.state,
            out,
        }
        .trace(query, &self.env.topology)
    }

    /// Ends those of `sessions` that this shard owns.
    pub fn delete(&mut self, sessions: &[SessionId], out: &mut impl Outbox) -> Deletion {
        let mut result = Deletion::default();
        for id in sessions {
            match self.state.table.find(*id) {
                Some(slot) if self.env.parts[id.group()].has_role() => {
                    self.pipeline(out).end_session(slot, Ending::Deleted);
                    result.deleted += 1;
                }
                Some(_) => result.replicas.push(*id),
                None => {}
            }
        }
        self.state.evict_offloaded(out);
        self.update_session_gauges();
        result
    }

    pub(super) fn schedule_takeover_records(&mut self, group: GroupId) {
        self.state.takeover_scans[group] = Some(TakeoverScan {
            unix_ms: self.env.unix_ms,
            due: self.env.now + SCAN_DELAY,
            next: 0,
        });
    }

    /// Writes the next records of sessions that this node has taken over.
    pub(super) fn log_takeovers(&mut self) {
        let (env, table) = (&self.env, &self.state.table);
        for group in GroupId::ALL {
            let pending = &mut self.state.takeover_scans[group];
            let is_wanted = env.recorded.starts && env.parts[group].has_role();
            pending.take_if(|it| !is_wanted || it.next >= table.slot_count());
            let Some(scan) = pending.as_mut().filter(|it| it.due <= env.now) else {
                continue;
            };
            let mut log = env.counters.flow_log.lock();
            if log.queue.is_busy() {
                continue;
            }
            let slots = scan.next..(scan.next + SCAN_SLOTS).min(table.slot_count());
            (scan.next, scan.due) = (slots.end, env.now + SCAN_INTERVAL);
            for session in slots.filter_map(|it| Some(table.get(table.slot_at(it)?)?.record())) {
                if session.id.group() == group && session.opened_unix_ms < scan.unix_ms {
                    let record = FlowRecord::of_session(FlowEvent::Takeover, session, scan.unix_ms);
                    log.queue.push(record);
                }
            }
        }
    }
}
