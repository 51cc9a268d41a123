//! Submits workload requests and collects their outcomes.

use std::sync::Arc;

use raft::MemberKind;
use types::NodeId;

use super::{Simulation, Violation};
use crate::invariant::Observation;
use crate::member::Member;
use crate::workload::{OpenedSession, Request, RequestOutcome};

/// Maximum number of outstanding requests per node.
const MAX_PENDING_REQUESTS: usize = 8;

impl Simulation {
    /// Generates session changes and a control group request on each node whose next request is due.
    pub(super) fn make_requests(&mut self) -> Result<(), Violation> {
        let mut detector = self.detector.iter_mut();
        if self.now >= self.faults_end_at || detector.any(|it| !it.is_workload_active(self.now)) {
            return Ok(());
        }
        let now = self.now;
        let mut requests = Vec::new();
        for member in &mut self.members {
            let due = self
                .next_request_at
                .get(&member.id)
                .is_some_and(|at| *at <= now);
            if member.kind != MemberKind::Node || !due {
                continue;
            }
            let (node, incarnation) = (member.id, member.start_count);
            self.next_request_at
                .insert(node, now + self.workload.next_request_delay());
            let Some(process) = member.running_process() else {
                continue;
            };
            let workload = &mut self.workload;
            let opened = workload.opened_sessions.len();
            process.with_cluster(|cluster| workload.open_sessions(node, incarnation, cluster));
            for opened in workload.opened_sessions.iter().skip(opened) {
                self.trace
                    .record(|| format!("node {node} opens session {}", opened.id));
            }
            let changed = process.with_cluster(|cluster| {
                workload.update_or_delete_sessions(node, incarnation, cluster)
            });
            for OpenedSession {
                id, version, ended, ..
            } in changed
            {
                let what = if ended { "ends" } else { "changes" };
                self.trace
                    .record(|| format!("node {node} {what} session {id}, version {version}"));
            }
            let open = self
                .pending_requests
                .values()
                .filter(|open| open.node == node);
            if open.count() < MAX_PENDING_REQUESTS {
                requests.push((
                    node,
                    process.with_cluster(|cluster| workload.random_request(node, now, cluster)),
                ));
            }
        }
        requests
            .into_iter()
            .try_for_each(|(node, request)| self.submit_request(node, request))
    }

    /// Proposes `request` to the control group on `node`.
    pub(super) fn submit_request(
        &mut self,
        node: NodeId,
        request: Request,
    ) -> Result<(), Violation> {
        self.trace.record(|| {
            let Request { id, command, .. } = &request;
            format!("node {node} asks {id}: {command}")
        });
        self.observe(&Observation::Requested(&request))?;
        let answered = Arc::clone(&self.workload.received_outcomes);
        let (id, command) = (request.id, request.command.clone());
        if let Some(process) = self.member(node).and_then(Member::running_process) {
            let control = process.cluster.control.clone();
            process.spawn(async move {
                let outcome = RequestOutcome::from(control.propose(command).await);
                answered.lock().push((id, outcome));
            });
            self.pending_requests.insert(id, request);
        }
        Ok(())
    }

    /// Collects the outcomes that nodes have received, and passes them to the invariants.
    pub(super) fn collect_outcomes(&mut self) -> Result<(), Violation> {
        let answered = std::mem::take(&mut *self.workload.received_outcomes.lock());
        for (id, outcome) in answered {
            let Some(request) = self.pending_requests.remove(&id) else {
                continue;
            };
            self.trace.record(|| format!("request {id}: {outcome:?}"));
            self.reply_count += 1;
            let at = self.now;
            self.observe(&Observation::Replied {
                request: &request,
                outcome: &outcome,
                at,
            })?;
            self.last_outcome.insert(request.node, outcome);
        }
        Ok(())
    }

    /// Drops the outstanding requests of a node that went down.
    pub(super) fn drop_pending_requests(&mut self, node: NodeId) {
        self.pending_requests
            .retain(|_, request| request.node != node);
    }
}
