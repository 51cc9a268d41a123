//! Powers members off and on, optionally with a replaced disk.

use proto::raft::HelloRequest;
use raft::MemberKind;
use raft::test_support::PROTOCOL_VERSION;
use raft_state::Incarnation;
use types::NodeId;

use super::{Simulation, Violation};
use crate::clock::Millis;
use crate::disk::Disk;
use crate::fault::Fault;
use crate::invariant::Observation;
use crate::member::{CLUSTER_NAME, HelloReplySummary, Member};

/// Time allowed for the members to exchange hellos before a disk is replaced.
const HELLO_EXCHANGE_TIME: Millis = Millis(1_000);
/// The delay before retrying a fault whose preconditions are not met.
const FAULT_INJECTION_RETRY_DELAY: Millis = Millis(10);

impl Simulation {
    /// Crashes a member and empties its disk. If no other node has all of the member's data yet, schedules a retry
    /// instead.
    ///
    /// Where a node may become the only voter, the members must also have had time to exchange hello messages.
    /// Otherwise the peer would wait for an operator.
    pub(super) fn replace_disk(&mut self, node: NodeId, down: Millis) {
        let is_safe = self.all_members_vote() && self.is_log_durable_elsewhere(node);
        let since = self.replaceable_since.filter(|_| is_safe);
        let since = since.unwrap_or(self.now);
        self.replaceable_since = is_safe.then_some(since);
        let have_met = !self.settings.topology.node_may_become_sole_voter()
            || self.now >= since + HELLO_EXCHANGE_TIME;
        if is_safe && have_met {
            self.crash_member(node, down);
            self.with_disk(node, Disk::replace_with_empty);
            self.last_disk_replaced = Some(node);
        } else {
            self.schedule_fault(FAULT_INJECTION_RETRY_DELAY, Fault::ReplaceDisk(node, down));
        }
    }

    /// Backs up a member's disk, once the cluster has formed. An earlier backup would have fewer members than
    /// `node.toml` lists, and be rejected.
    pub(super) fn back_up_disk(&mut self, node: NodeId) {
        if self.cluster_has_formed {
            self.with_disk(node, Disk::take_backup);
        } else {
            self.schedule_fault(FAULT_INJECTION_RETRY_DELAY, Fault::BackUpDisk(node));
        }
    }

    /// Crashes a member and restores its disk from the backup, or retries later until a backup exists and the other
    /// members have all newer entries. `other_outage` crashes a second member at the restart.
    pub(super) fn restore_disk(
        &mut self,
        node: NodeId,
        downtime: Millis,
        other_outage: Option<(NodeId, Millis)>,
    ) -> Result<(), Violation> {
        // A node restored to a time when it was the only voter could commit alone again, undetected.
        let earlier = self.settings.topology.node_may_become_sole_voter();
        let member = self.member(node);
        let is_copied = member.is_some_and(|member| member.disk.has_backup(earlier));
        if !is_copied || !self.all_members_vote() || !self.is_log_durable_on_all_others(node) {
            self.schedule_fault(
                FAULT_INJECTION_RETRY_DELAY,
                Fault::RestoreDisk {
                    node,
                    downtime,
                    other_outage,
                },
            );
            return Ok(());
        }
        self.crash_member(node, downtime);
        self.with_disk(node, Disk::restore_backup);
        self.pending_restores.insert(node);
        self.restored_members.insert(node);
        if let Some((other, lasts)) = other_outage {
            self.schedule_fault(downtime, Fault::Crash(other, lasts));
        }
        self.observe(&Observation::DiskRestored(node))
    }

    /// Crashes a running member, and schedules its restart after `down`.
    pub(super) fn crash_member(&mut self, node: NodeId, down: Millis) {
        self.take_down_member(
            node,
            down,
            "has crashed",
            Member::crash_and_count_lost_writes,
        );
    }

    /// Shuts a running member down cleanly, and schedules its restart after `down`.
    pub(super) fn shut_down_member(&mut self, node: NodeId, down: Millis) {
        self.take_down_member(
            node,
            down,
            "was stopped",
            Member::stop_and_count_lost_writes,
        );
    }

    fn take_down_member(
        &mut self,
        node: NodeId,
        down: Millis,
        what: &str,
        end: fn(&mut Member) -> usize,
    ) {
        if self.settings.topology.node_may_become_sole_voter()
            && self.pending_restores.iter().any(|older| *older != node)
        {
            // Only members that have kept running detect a restored disk: see `docs/operate/cluster.md`.
            self.trace
                .record(|| format!("node {node} keeps running to detect the restored member"));
            return;
        }
        self.triggered_crashes.remove(&node);
        self.replaceable_since = None;
        let is_other_member = self
            .last_disk_replaced
            .is_some_and(|replaced| replaced != node);
        self.needs_forced_quorum |= is_other_member && !self.all_members_vote();
        let back_at = self.now + down;
        let outbox = std::sync::Arc::clone(&self.outbox);
        let sent_before = outbox.lock().messages.len();
        let Some(member) = self.member(node).filter(|member| member.process.is_some()) else {
            return;
        };
        let lost = end(member);
        // Discard the messages sent during teardown: a member without power closes no connections.
        outbox.lock().messages.truncate(sent_before);
        self.drop_pending_requests(node);
        self.restart_at.insert(node, back_at);
        self.trace
            .record(|| format!("node {node} {what}, and lost {lost} writes"));
    }

    /// Starts the members whose restart is due, and resumes those whose stall has ended.
    pub(super) fn start_or_resume_due_members(&mut self) -> Result<(), Violation> {
        let now = self.now;
        let due: Vec<NodeId> = self
            .restart_at
            .iter()
            .filter(|(_, at)| **at <= now)
            .map(|(node, _)| *node)
            .collect();
        for node in due {
            self.restart_at.remove(&node);
            let waits = self.settings.topology.node_may_become_sole_voter()
                && self.pending_restores.contains(&node);
            if waits && self.collect_hello_replies(node).no_member_replied {
                self.restart_at
                    .insert(node, now + FAULT_INJECTION_RETRY_DELAY);
                continue;
            }
            self.pending_restores.remove(&node);
            self.start_member(node)?;
        }
        for member in &mut self.members {
            let Some(process) = &mut member.process else {
                continue;
            };
            if process.stalled_until.is_some_and(|until| until <= now) {
                process.resume_after_stall(now);
                let id = member.id;
                self.trace.record(|| format!("node {id} resumes"));
            }
        }
        Ok(())
    }

    fn start_member(&mut self, node: NodeId) -> Result<(), Violation> {
        let (settings, now) = (self.settings.clone(), self.now);
        let replies = self.collect_hello_replies(node);
        let outbox = std::sync::Arc::clone(&self.outbox);
        let Some(member) = self.member(node) else {
            return Ok(());
        };
        // Assume that the operator frees disk space before starting a member.
        member.disk.clear_slow_and_full_faults();
        let (kind, started) = (member.kind, member.start(&settings, replies, now, &outbox));
        let incarnation = member.start_count;
        self.trace
            .record(|| format!("node {node} starts incarnation {incarnation}"));
        started.map_err(|error| self.violation("keeps_running", error.to_string()))?;
        if kind == MemberKind::Node {
            let pause = self.workload.next_request_delay();
            self.next_request_at.insert(node, now + pause);
        }
        Ok(())
    }

    /// Collects the hello replies that the other nodes would send to a member that is about to start.
    fn collect_hello_replies(&self, node: NodeId) -> HelloReplySummary {
        let is_reachable_node = |member: &&Member| {
            let is_open = |from, to| self.network.is_link_up(from, to);
            member.kind == MemberKind::Node && is_open(node, member.id) && is_open(member.id, node)
        };
        let others = self.members.iter().filter(|member| member.id != node);
        let answers = others.filter(is_reachable_node).filter_map(|member| {
            let process = member.process.as_ref();
            let process = process.filter(|process| process.stalled_until.is_none())?;
            let request = HelloRequest {
                cluster_id: CLUSTER_NAME.to_owned(),
                node: u32::from(member.id.0),
                source: u32::from(node.0),
                protocol: PROTOCOL_VERSION,
                ..HelloRequest::default()
            };
            process.reply_to_hello(&request)
        });
        let answers: Vec<_> = answers.collect();
        let newest = answers.iter().map(|answer| answer.life_in_force).max();
        HelloReplySummary {
            last_committed_incarnation: newest.filter(|process| *process > 0).map(Incarnation),
            no_member_replied: !answers
                .iter()
                .any(|answer| answer.control_formed && answer.control_member != 0),
        }
    }
}
