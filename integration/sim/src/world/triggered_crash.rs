//! Crashes that are triggered when a disk has unsynced writes.

use raft::MemberKind;
use types::NodeId;

use super::Simulation;
use crate::clock::Millis;
use crate::disk::Disk;
use crate::fault::{
    Fault, NetworkFault, TIME_FOR_LEADER_TO_COMMIT, WAIT_FOR_NEW_LEADER,
    fault_precondition_deadline,
};
use crate::member::{Member, Process};

/// How long a crash waits for unsynced writes before it is cancelled.
const MAX_WAIT_FOR_UNSYNCED_WRITE: Millis = Millis(1_000);
/// Time allowed for a reply to be delivered before its recipient is isolated.
const REPLY_DELIVERY_TIME: Millis = Millis(25);
/// A sync latency that keeps entries unsynced for a long time.
const SLOW_SYNC_LATENCY: Millis = Millis(900);

/// The unsynced data that triggers a crash.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum CrashTrigger {
    AnyWrite,
    /// An unsynced vote. After the crash, the given node is isolated and the others are reconnected.
    Vote(NodeId),
    /// Entries that stay unsynced for the given time. After the crash, the network is repaired.
    Entries(Millis),
}

/// A pending crash of a member, which happens once its disk has the unsynced data of a `CrashTrigger`.
#[derive(Clone, Copy, Debug)]
pub(super) struct CrashOnUnsyncedWrite {
    expires_at: Millis,
    downtime: Millis,
    trigger: CrashTrigger,
    /// Since when the disk has had the unsynced data that triggers the crash.
    unsynced_since: Option<Millis>,
}

impl CrashOnUnsyncedWrite {
    pub(super) fn on_any_write(now: Millis, down: Millis) -> Self {
        Self::new(
            now + MAX_WAIT_FOR_UNSYNCED_WRITE,
            down,
            CrashTrigger::AnyWrite,
        )
    }

    pub(super) fn on_unsynced_vote(now: Millis, down: Millis, winner: NodeId) -> Self {
        Self::new(now + WAIT_FOR_NEW_LEADER, down, CrashTrigger::Vote(winner))
    }

    fn on_unsynced_entries(now: Millis, after: Millis, down: Millis) -> Self {
        Self::new(
            fault_precondition_deadline(now),
            down,
            CrashTrigger::Entries(after),
        )
    }

    const fn new(expires_at: Millis, downtime: Millis, trigger: CrashTrigger) -> Self {
        Self {
            expires_at,
            downtime,
            trigger,
            unsynced_since: None,
        }
    }

    /// Whether the trigger condition has held for long enough to crash now.
    fn is_due(&mut self, disk: &Disk, now: Millis) -> bool {
        let (there, after) = match self.trigger {
            CrashTrigger::AnyWrite => (disk.has_unsynced_writes(), Millis(0)),
            CrashTrigger::Vote(_) => (disk.has_unsynced_vote(), Millis(0)),
            CrashTrigger::Entries(after) => (disk.has_unsynced_entry(), after),
        };
        if !there {
            self.unsynced_since = None;
            return false;
        }
        let since = *self.unsynced_since.get_or_insert(now);
        now - since >= after
    }
}

impl Simulation {
    /// Crashes each member whose pending crash has been triggered.
    pub(super) fn fire_triggered_crashes(&mut self) {
        let now = self.now;
        self.triggered_crashes
            .retain(|_, pending| pending.expires_at >= now);
        let mut due = Vec::new();
        for (node, pending) in &mut self.triggered_crashes {
            let mut members = self.members.iter();
            let member = members.find(|member| member.id == *node);
            if member.is_some_and(|member| pending.is_due(&member.disk, now)) {
                due.push((*node, *pending));
            }
        }
        for (node, pending) in due {
            self.crash_member(node, pending.downtime);
            match pending.trigger {
                CrashTrigger::AnyWrite => {}
                CrashTrigger::Vote(winner) => {
                    self.schedule_fault(REPLY_DELIVERY_TIME, Fault::Network(NetworkFault::Repair));
                    self.schedule_fault(
                        REPLY_DELIVERY_TIME,
                        Fault::Network(NetworkFault::Isolate(winner)),
                    );
                    self.schedule_fault(
                        TIME_FOR_LEADER_TO_COMMIT,
                        Fault::Network(NetworkFault::Repair),
                    );
                }
                CrashTrigger::Entries(_) => {
                    self.schedule_fault(Millis(1), Fault::Network(NetworkFault::Repair));
                }
            }
        }
    }

    /// Schedules `fault` to be injected after `pause`.
    pub(super) fn schedule_fault(&mut self, pause: Millis, fault: Fault) {
        let at = self.now + pause;
        let index = self
            .scheduled_faults
            .partition_point(|(planned, _)| *planned <= at);
        self.scheduled_faults.insert(index, (at, fault));
    }

    /// Starts the lost-entries scenario: partitions the control group's leader from the other node, slows its disk, and
    /// crashes it once entries have been unsynced for `after`.
    pub(super) fn start_lost_entries_scenario(&mut self, after: Millis, down: Millis) {
        let Some(leader) = self.control_leader() else {
            return;
        };
        if let Some(other) =
            self.find_member_id(|it| it.kind == MemberKind::Node && it.id != leader)
        {
            self.inject_network_fault(NetworkFault::Partition(leader, other));
        }
        self.slow_down_disk(leader, SLOW_SYNC_LATENCY);
        self.triggered_crashes.insert(
            leader,
            CrashOnUnsyncedWrite::on_unsynced_entries(self.now, after, down),
        );
        // Repair the network and the disk even if the crash never triggers.
        self.schedule_fault(
            fault_precondition_deadline(self.now) - self.now,
            Fault::Network(NetworkFault::Repair),
        );
        self.schedule_fault(
            fault_precondition_deadline(self.now) - self.now,
            Fault::RepairDisk(leader),
        );
    }

    /// Starts the lost-vote scenario: isolates the control group's leader, slows the witness's disk, and crashes the
    /// witness while its vote for the other node is unsynced.
    pub(super) fn start_lost_vote_scenario(&mut self, disk: Millis, down: Millis) {
        let Some(leader) = self.control_leader() else {
            return;
        };
        let other = self.find_member_id(|it| it.kind == MemberKind::Node && it.id != leader);
        let witness = self.find_member_id(|it| it.kind == MemberKind::Witness);
        if let (Some(winner), Some(voter)) = (other, witness) {
            self.inject_network_fault(NetworkFault::Isolate(leader));
            self.slow_down_disk(voter, disk);
            let pending = CrashOnUnsyncedWrite::on_unsynced_vote(self.now, down, winner);
            self.triggered_crashes.insert(voter, pending);
            self.schedule_fault(WAIT_FOR_NEW_LEADER, Fault::RepairDisk(voter));
        }
    }

    /// Starts the lost-replies scenario: drops the messages of the control group's leader, then isolates it. Once the
    /// others have elected a new leader, forces a quorum on the old one.
    pub(super) fn start_lost_replies_scenario(&mut self, one_way_for: Millis) {
        let Some(leader) = self.control_leader() else {
            return;
        };
        self.network
            .modify_links(|from, _| from == leader, |link| link.is_cut = true);
        self.schedule_fault(one_way_for, Fault::Network(NetworkFault::Isolate(leader)));
        self.schedule_fault(
            one_way_for + WAIT_FOR_NEW_LEADER,
            Fault::ForceQuorum(leader),
        );
        self.schedule_fault(
            one_way_for + TIME_FOR_LEADER_TO_COMMIT,
            Fault::Network(NetworkFault::Repair),
        );
    }

    fn control_leader(&self) -> Option<NodeId> {
        self.find_member_id(|member| {
            let leader =
                |process: &Process| process.with_cluster(|cluster| cluster.control.status().leader);
            member.process.as_ref().and_then(leader) == Some(member.id)
        })
    }

    fn find_member_id(&self, is_wanted: impl Fn(&Member) -> bool) -> Option<NodeId> {
        let found = self.members.iter().find(|member| is_wanted(member));
        found.map(|member| member.id)
    }
}
