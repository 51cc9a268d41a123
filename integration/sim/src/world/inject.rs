//! Injects scheduled faults.

use raft_state::ForcedQuorumReason;
use types::NodeId;

use super::{TriggeredCrash, Violation, World};
use crate::clock::Millis;
use crate::disk::Disk;
use crate::fault::{Fault, NetworkFault, SiteFault};
use crate::member::{Member, Process};
use crate::operator::OperatorAction;
use crate::policy::Site;

impl World {
    pub(super) fn inject(&mut self, planned: &Fault) -> Result<(), Violation> {
        let fault = &match &self.exchange {
            Some(exchange) => planned.map_members(|seat| exchange.holder(seat)),
            None => planned.clone(),
        };
        self.trace.record(|| format!("fault: {fault}"));
        match fault {
            Fault::Network(fault) => self.inject_network_fault(*fault),
            Fault::Crash(node, down) => self.crash(*node, *down),
            Fault::CrashUnsynced(node, down) => {
                self.triggered_crashes
                    .insert(*node, TriggeredCrash::anything(self.now, *down));
            }
            Fault::Stop(node, down) => self.stop(*node, *down),
            Fault::ReplaceDisk(node, down) => self.replace_disk(*node, *down),
            Fault::BackUpDisk(node) => self.back_up_disk(*node),
            Fault::RestoreDisk {
                node,
                down,
                other_outage,
            } => return self.restore_disk(*node, *down, *other_outage),
            Fault::LoseVote {
                max_sync_latency,
                down,
            } => self.start_lost_vote_scenario(*max_sync_latency, *down),
            Fault::LoseEntries { after, down } => self.start_lost_entries_scenario(*after, *down),
            Fault::LoseReplies { one_way_for } => self.start_lost_replies_scenario(*one_way_for),
            Fault::PowerCut(down) => {
                for (node, down) in down {
                    self.crash(*node, *down);
                }
            }
            Fault::Stall(node, time) => {
                let until = self.now + *time;
                if let Some(process) = self.running_process(*node) {
                    process.stalled_until = Some(until);
                }
            }
            Fault::ClockJump(node, time) => {
                if let Some(process) = self.running_process(*node) {
                    process.jump(*time);
                }
            }
            Fault::SlowDisk(node, most) => self.slow_disk(*node, *most),
            Fault::FullDisk(node) => {
                self.on_disk(*node, |disk| disk.set_full(true));
            }
            Fault::RepairDisk(node) => self.on_disk(*node, Disk::repair),
            Fault::Site(fault) => self.inject_site_fault(*fault),
            Fault::ForceQuorum(node) => {
                self.execute_action(OperatorAction::ForceQuorumByOperator(*node));
            }
        }
        Ok(())
    }

    pub(super) fn inject_network_fault(&mut self, fault: NetworkFault) {
        match fault {
            NetworkFault::Isolate(node) => self.cut(|from, to| from == node || to == node),
            NetworkFault::Partition(a, b) => {
                self.cut(|from, to| [(a, b), (b, a)].contains(&(from, to)));
            }
            NetworkFault::BlockOneWay { from: a, to: b } => {
                self.cut(|from, to| (from, to) == (a, b));
            }
            NetworkFault::PartitionAll => self.cut(|_, _| true),
            NetworkFault::Lose(permille) => {
                self.network
                    .change(|_, _| true, |link| link.loss = permille);
            }
            NetworkFault::LoseOneWay {
                from: a,
                to: b,
                permille,
            } => self
                .network
                .change(|from, to| (from, to) == (a, b), |link| link.loss = permille),
            NetworkFault::Delay(most) => {
                self.network.change(|_, _| true, |link| link.delay.1 = most);
            }
            NetworkFault::Duplicate(permille) => {
                self.network
                    .change(|_, _| true, |link| link.duplicates = permille);
            }
            NetworkFault::Repair => self.network.heal(),
        }
    }

    fn inject_site_fault(&mut self, fault: SiteFault) {
        match fault {
            SiteFault::Split => {
                self.site.lan_is_cut = true;
                self.cut(|_, _| true);
            }
            SiteFault::CutLan => self.site.lan_is_cut = true,
            SiteFault::TieBreakersUnreachable(node) => {
                self.site.without_tie_breaker.insert(node);
            }
            SiteFault::Repair => self.site = Site::default(),
        }
    }

    pub(super) fn slow_disk(&mut self, node: NodeId, most: Millis) {
        self.on_disk(node, |disk| disk.slow_down(Millis(most.0 / 4), most));
    }

    pub(super) fn on_disk(&mut self, node: NodeId, change: impl FnOnce(&Disk)) {
        if let Some(member) = self.member(node) {
            change(&member.disk);
        }
    }

    fn cut(&mut self, which: impl Fn(NodeId, NodeId) -> bool) {
        self.network.change(which, |link| link.cut = true);
    }

    pub(super) fn member(&mut self, node: NodeId) -> Option<&mut Member> {
        self.members.iter_mut().find(|member| member.id == node)
    }

    pub(super) fn running_process(&mut self, node: NodeId) -> Option<&mut Process> {
        self.member(node).and_then(Member::running_process)
    }

    pub(super) fn execute_action(&mut self, order: OperatorAction) {
        self.trace.record(|| format!("operator: {order:?}"));
        match order {
            OperatorAction::Restart(node) => self.crash(node, Millis(0)),
            OperatorAction::ForceQuorumByPolicy(node) => {
                self.force_quorum(node, ForcedQuorumReason::Evidence);
            }
            OperatorAction::ForceQuorumByOperator(node) => {
                self.force_quorum(node, ForcedQuorumReason::Operator);
            }
        }
    }

    fn force_quorum(&mut self, node: NodeId, reason: ForcedQuorumReason) {
        let Some(process) = self.running_process(node) else {
            return;
        };
        let control = process.inspect(|cluster| cluster.control.clone());
        process.spawn(async move {
            // Refused while there is a quorum; the policy or a later fault may request it again.
            let _refused = control.force_quorum(reason, "simulation".to_owned()).await;
        });
    }
}
