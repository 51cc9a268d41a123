//! Crashes that are triggered when a disk has unsynced writes.

use raft::MemberKind;
use types::NodeId;

use super::World;
use crate::clock::Millis;
use crate::disk::Disk;
use crate::fault::{ELECTION, Fault, NetworkFault, REIGN, laid_until};
use crate::member::{Member, Process};

/// How long a member with an ambush may still get away.
const TIMEOUT: Millis = Millis(1_000);
/// For an answer to be on its way before whoever gets it is cut off.
const UNDER_WAY: Millis = Millis(25);
/// A disk on which entries stay away for long.
const SLOW: Millis = Millis(900);

/// The unsynced data that triggers a crash.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum CrashTrigger {
    Anything,
    /// A vote; then this node is cut off, and the others are not.
    Vote(NodeId),
    /// Entries, for so long; then the network is mended.
    Entries(Millis),
}

/// A crash that waits for its trigger.
#[derive(Clone, Copy, Debug)]
pub(super) struct TriggeredCrash {
    until: Millis,
    down: Millis,
    loot: CrashTrigger,
    /// Since when there has been something to lose.
    since: Option<Millis>,
}

impl TriggeredCrash {
    pub(super) fn anything(now: Millis, down: Millis) -> Self {
        Self::new(now + TIMEOUT, down, CrashTrigger::Anything)
    }

    pub(super) fn vote(now: Millis, down: Millis, winner: NodeId) -> Self {
        Self::new(now + ELECTION, down, CrashTrigger::Vote(winner))
    }

    fn entries(now: Millis, after: Millis, down: Millis) -> Self {
        Self::new(laid_until(now), down, CrashTrigger::Entries(after))
    }

    const fn new(until: Millis, down: Millis, loot: CrashTrigger) -> Self {
        Self {
            until,
            down,
            loot,
            since: None,
        }
    }

    /// Whether its moment is now.
    fn is_due(&mut self, disk: &Disk, now: Millis) -> bool {
        let (there, after) = match self.loot {
            CrashTrigger::Anything => (disk.has_unsynced(), Millis(0)),
            CrashTrigger::Vote(_) => (disk.has_unsynced_vote(), Millis(0)),
            CrashTrigger::Entries(after) => (disk.has_unsynced_entry(), after),
        };
        if !there {
            self.since = None;
            return false;
        }
        let since = *self.since.get_or_insert(now);
        now - since >= after
    }
}

impl World {
    /// Crashes those whose disk has something to lose, if that was planned.
    pub(super) fn spring_ambushes(&mut self) {
        let now = self.now;
        self.ambush.retain(|_, ambush| ambush.until >= now);
        let mut due = Vec::new();
        for (node, ambush) in &mut self.ambush {
            let mut members = self.members.iter();
            let member = members.find(|member| member.id == *node);
            if member.is_some_and(|member| ambush.is_due(&member.disk, now)) {
                due.push((*node, *ambush));
            }
        }
        for (node, ambush) in due {
            self.crash(node, ambush.down);
            match ambush.loot {
                CrashTrigger::Anything => {}
                CrashTrigger::Vote(winner) => {
                    self.later(UNDER_WAY, Fault::Network(NetworkFault::Mend));
                    self.later(UNDER_WAY, Fault::Network(NetworkFault::Isolate(winner)));
                    self.later(REIGN, Fault::Network(NetworkFault::Mend));
                }
                CrashTrigger::Entries(_) => {
                    self.later(Millis(1), Fault::Network(NetworkFault::Mend));
                }
            }
        }
    }

    /// Plans one more fault.
    pub(super) fn later(&mut self, pause: Millis, fault: Fault) {
        let at = self.now + pause;
        let place = self.plan.partition_point(|(planned, _)| *planned <= at);
        self.plan.insert(place, (at, fault));
    }

    /// The leader of the control group loses its way to the other node and its disk becomes slow, and it
    /// crashes when it has had entries for some time that are not on it.
    pub(super) fn trap_leader(&mut self, after: Millis, down: Millis) {
        let Some(leader) = self.control_leader() else {
            return;
        };
        if let Some(other) = self.find(|it| it.kind == MemberKind::Node && it.id != leader) {
            self.strike_network(NetworkFault::Part(leader, other));
        }
        self.slow_disk(leader, SLOW);
        self.ambush
            .insert(leader, TriggeredCrash::entries(self.now, after, down));
        // Nobody keeps what does not crash.
        self.later(
            laid_until(self.now) - self.now,
            Fault::Network(NetworkFault::Mend),
        );
        self.later(laid_until(self.now) - self.now, Fault::MendDisk(leader));
    }

    /// The leader of the control group loses its way, and the disk of the witness becomes slow, which crashes when it has
    /// voted for the other node.
    pub(super) fn trap_voter(&mut self, disk: Millis, down: Millis) {
        let Some(leader) = self.control_leader() else {
            return;
        };
        let other = self.find(|it| it.kind == MemberKind::Node && it.id != leader);
        let witness = self.find(|it| it.kind == MemberKind::Witness);
        if let (Some(winner), Some(voter)) = (other, witness) {
            self.strike_network(NetworkFault::Isolate(leader));
            self.slow_disk(voter, disk);
            let ambush = TriggeredCrash::vote(self.now, down, winner);
            self.ambush.insert(voter, ambush);
            self.later(ELECTION, Fault::MendDisk(voter));
        }
    }

    /// Nobody hears the leader of the control group, which hears them and is then cut off. When the others have gone on
    /// without it, it goes on alone.
    pub(super) fn trap_tail(&mut self, deaf: Millis) {
        let Some(leader) = self.control_leader() else {
            return;
        };
        self.network
            .change(|from, _| from == leader, |link| link.cut = true);
        self.later(deaf, Fault::Network(NetworkFault::Isolate(leader)));
        self.later(deaf + ELECTION, Fault::Order(leader));
        self.later(deaf + REIGN, Fault::Network(NetworkFault::Mend));
    }

    fn control_leader(&self) -> Option<NodeId> {
        self.find(|member| {
            let leader = |life: &Process| life.look(|cluster| cluster.control.status().leader);
            member.life.as_ref().and_then(leader) == Some(member.id)
        })
    }

    fn find(&self, is_wanted: impl Fn(&Member) -> bool) -> Option<NodeId> {
        let found = self.members.iter().find(|member| is_wanted(member));
        found.map(|member| member.id)
    }
}
