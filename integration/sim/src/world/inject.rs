//! Injects scheduled faults.

use raft_state::ForcedQuorumReason;
use types::NodeId;

use super::{CrashOnUnsyncedWrite, Simulation, Violation};
use crate::clock::Millis;
use crate::disk::Disk;
use crate::fault::{Fault, NetworkFault, VrrpOrTieBreakerFault};
use crate::member::{Member, Process};
use crate::operator::OperatorAction;
use crate::policy::LanAndTieBreakerState;

impl Simulation {
    pub(super) fn inject_fault(&mut self, planned: &Fault) -> Result<(), Violation> {
        let fault = &match &self.replacement {
            Some(exchange) => {
                planned.map_members(|seat| exchange.current_id_of_initial_member(seat))
            }
            None => planned.clone(),
        };
        self.trace.record(|| format!("fault: {fault}"));
        match fault {
            Fault::Network(fault) => self.inject_network_fault(*fault),
            Fault::Crash(node, downtime) => self.crash_member(*node, *downtime),
            Fault::CrashUnsynced(node, downtime) => {
                let crash = CrashOnUnsyncedWrite::on_any_write(self.now, *downtime);
                self.triggered_crashes.insert(*node, crash);
            }
            Fault::Stop(node, downtime) => self.shut_down_member(*node, *downtime),
            Fault::ReplaceDisk(node, downtime) => self.replace_disk(*node, *downtime),
            Fault::BackUpDisk(node) => self.back_up_disk(*node),
            Fault::RestoreDisk {
                node,
                downtime,
                other_outage,
            } => return self.restore_disk(*node, *downtime, *other_outage),
            Fault::LoseVote {
                max_sync_latency,
                downtime,
            } => self.start_lost_vote_scenario(*max_sync_latency, *downtime),
            Fault::LoseEntries {
                crash_after,
                downtime,
            } => self.start_lost_entries_scenario(*crash_after, *downtime),
            Fault::LoseReplies { drop_duration } => {
                self.start_lost_replies_scenario(*drop_duration);
            }
            Fault::PowerCut(downtime) => {
                for (node, downtime) in downtime {
                    self.crash_member(*node, *downtime);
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
                    process.jump_clock(*time);
                }
            }
            Fault::SlowDisk(node, most) => self.slow_down_disk(*node, *most),
            Fault::FullDisk(node) => {
                self.with_disk(*node, |disk| disk.set_full(true));
            }
            Fault::RepairDisk(node) => self.with_disk(*node, Disk::clear_slow_and_full_faults),
            Fault::Site(fault) => self.inject_vrrp_or_tie_breaker_fault(*fault),
            Fault::ForceQuorum(node) => {
                self.execute_operator_action(OperatorAction::ForceQuorumByOperator(*node));
            }
        }
        Ok(())
    }

    pub(super) fn inject_network_fault(&mut self, fault: NetworkFault) {
        match fault {
            NetworkFault::Isolate(node) => self.cut_links(|from, to| from == node || to == node),
            NetworkFault::Partition(a, b) => {
                self.cut_links(|from, to| [(a, b), (b, a)].contains(&(from, to)));
            }
            NetworkFault::BlockOneWay { from: a, to: b } => {
                self.cut_links(|from, to| (from, to) == (a, b));
            }
            NetworkFault::PartitionAll => self.cut_links(|_, _| true),
            NetworkFault::PacketLoss(permille) => {
                self.network
                    .modify_links(|_, _| true, |link| link.loss_permille = permille);
            }
            NetworkFault::OneWayLoss {
                from: a,
                to: b,
                permille,
            } => self.network.modify_links(
                |from, to| (from, to) == (a, b),
                |link| link.loss_permille = permille,
            ),
            NetworkFault::Delay(most) => {
                self.network
                    .modify_links(|_, _| true, |link| link.delay_range.1 = most);
            }
            NetworkFault::Duplicate(permille) => {
                self.network
                    .modify_links(|_, _| true, |link| link.duplicate_permille = permille);
            }
            NetworkFault::Repair => self.network.restore_all_links(),
        }
    }

    fn inject_vrrp_or_tie_breaker_fault(&mut self, fault: VrrpOrTieBreakerFault) {
        match fault {
            VrrpOrTieBreakerFault::SplitBrain => {
                self.site.drops_vrrp_advertisements = true;
                self.cut_links(|_, _| true);
            }
            VrrpOrTieBreakerFault::DropAdvertisements => self.site.drops_vrrp_advertisements = true,
            VrrpOrTieBreakerFault::TieBreakersUnreachable(node) => {
                self.site.cut_off_from_tie_breakers.insert(node);
            }
            VrrpOrTieBreakerFault::Repair => self.site = LanAndTieBreakerState::default(),
        }
    }

    pub(super) fn slow_down_disk(&mut self, node: NodeId, most: Millis) {
        self.with_disk(node, |disk| disk.set_sync_latency(Millis(most.0 / 4), most));
    }

    pub(super) fn with_disk(&mut self, node: NodeId, change: impl FnOnce(&Disk)) {
        if let Some(member) = self.member(node) {
            change(&member.disk);
        }
    }

    fn cut_links(&mut self, which: impl Fn(NodeId, NodeId) -> bool) {
        self.network.modify_links(which, |link| link.is_cut = true);
    }

    pub(super) fn member(&mut self, node: NodeId) -> Option<&mut Member> {
        self.members.iter_mut().find(|member| member.id == node)
    }

    pub(super) fn running_process(&mut self, node: NodeId) -> Option<&mut Process> {
        self.member(node).and_then(Member::running_process)
    }

    pub(super) fn execute_operator_action(&mut self, order: OperatorAction) {
        self.trace.record(|| format!("operator: {order:?}"));
        match order {
            OperatorAction::Restart(node) => self.crash_member(node, Millis(0)),
            OperatorAction::ForceQuorumByPolicy(node) => {
                self.force_quorum(node, ForcedQuorumReason::Automatic);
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
        let control = process.with_cluster(|cluster| cluster.control.clone());
        process.spawn(async move {
            // The request is refused while there is a quorum; the policy or a later fault may repeat it.
            let _refused = control.force_quorum(reason, "simulation".to_owned()).await;
        });
    }
}
