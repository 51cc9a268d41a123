//! Computes this node's readiness, verified against the committed session table, and the HA verdict from the
//! status of both nodes.

mod address_conflicts;
mod candidates;
pub(crate) mod conditions;
mod drill;
mod groups;
pub(crate) mod measured;
mod pair;
mod storage;
pub(crate) mod traffic;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use config::Valid;
use ha::readiness::{GroupFacts, MAX_LAG, TableSummary};
use ha::verdict::{NodeFacts, PairFacts, Verdict as Word, VerdictReport};
use ha::{Assessment, NodeRole, ReadinessFacts};
use raft::{Cluster, GroupStatus, Health, MemberRole};
use runtime::{Clock, Shutdown, watch};
use types::{Instant, Name, Revision};

use crate::configuration::running::RunningConfig;
use crate::peer::status_message;
use crate::process::site::NodeIdentity;
use crate::process::threads::{ThreadSampler, ThreadStats};
use crate::replication::drift::DriftStatus;
use crate::roles::Roles;
use candidates::CandidateAlarms;
use conditions::ConditionStatus;
use storage::DiskAlarm;
use traffic::accepted_packet_counts;

/// How often readiness and the HA verdict are evaluated.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often thread statistics are sampled.
const THREAD_SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// How long the committed and installed session tables count as equal after they last matched. Under load they usually
/// differ by the changes in flight.
const TABLE_MATCH_VALIDITY: Duration = Duration::from_secs(3);

/// The latest readiness assessment and HA verdict, with their inputs.
#[derive(Clone, Debug)]
pub(crate) struct HealthSnapshot {
    pub(crate) assessment: Assessment,
    pub(crate) committed_table: TableSummary,
    pub(crate) installed_table: TableSummary,
    pub(crate) lag: Duration,
    pub(crate) judgement: VerdictReport,
    /// The status of both nodes that the verdict is based on; `None` before the first poll.
    pub(crate) pair: Option<Arc<PairFacts>>,
}

impl Default for HealthSnapshot {
    fn default() -> Self {
        Self {
            assessment: Assessment {
                role: NodeRole::Joining,
                ready: false,
                reasons: vec![ha::NotReadyReason::NoConfiguration],
            },
            committed_table: TableSummary::default(),
            installed_table: TableSummary::default(),
            lag: Duration::ZERO,
            judgement: VerdictReport {
                verdict: Word::Unprotected,
                failed: Vec::new(),
            },
            pair: None,
        }
    }
}

/// Polls all subsystems, and publishes readiness and the HA verdict.
pub(crate) struct HealthMonitor {
    pub(crate) site: NodeIdentity,
    pub(crate) clock: Clock,
    pub(crate) cluster: Cluster,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) roles: Roles,
    pub(crate) running: watch::Receiver<RunningConfig>,
    pub(crate) drift: watch::Receiver<DriftStatus>,
    pub(crate) routing: watch::Receiver<crate::routing::RoutingSnapshot>,
    pub(crate) conditions: watch::Receiver<Vec<ConditionStatus>>,
    pub(crate) verdict: watch::Sender<HealthSnapshot>,
    pub(crate) thread_stats: watch::Sender<ThreadStats>,
    pub(crate) data_directory: PathBuf,
    pub(crate) started_with: Arc<Valid>,
    /// Virtual addresses that are also configured in the kernel.
    pub(crate) kernel_addresses: watch::Receiver<Vec<String>>,
    pub(crate) services: watch::Receiver<measured::ServiceReport>,
}

/// State that the health monitor keeps between polls.
#[derive(Debug, Default)]
struct PollState {
    drops: traffic::RecentDrops,
    /// When the committed and installed session tables last matched.
    tables_matched_at: Option<Instant>,
    /// The index of an unapplied state group entry, and when it was first seen. Used to measure replication lag.
    unapplied_entry: Option<(u64, Instant)>,
    /// Since when the running configuration has differed from the committed one.
    config_outdated_since: Option<Instant>,
    /// When the peer was last down on all HA links. Reports from before then are ignored, because the peer may have
    /// restarted.
    peer_down_at: Option<Instant>,
    /// When the peer was last up on at least one HA link.
    peer_seen_at: Option<Instant>,
    /// The role and interface lists in the last status message to the peer. A change triggers a new message at once.
    last_sent_status: Option<(NodeRole, [Vec<Name>; 3])>,
    /// The traffic faults in the last status message to the peer.
    last_sent_faults: ha::verdict::TrafficFaults,
    /// When the virtual addresses were last announced because of an address conflict.
    defended_at: Option<Instant>,
    /// When an address conflict was last logged.
    conflict_logged_at: Option<Instant>,
    /// The last logged verdict, and the verdict of the previous poll.
    logged_verdict: Option<Word>,
    previous_verdict: Option<Word>,
    /// The state of the low-disk-space alarm.
    disk: DiskAlarm,
    /// The superseded configurations seen at the last poll.
    candidates: CandidateAlarms,
    /// Since when the peer has been running a different configuration.
    peer_config_differs_since: Option<Instant>,
    /// The number of invalid datagrams received on the HA links, and when it last increased.
    invalid_datagrams: (u64, Option<Instant>),
    /// Paths of damaged Raft stores that remain in the data directory.
    damaged_stores: Vec<PathBuf>,
}

impl HealthMonitor {
    /// Evaluates the node's health periodically until the subsystem stops.
    pub(crate) async fn run(self, mut shutdown: Shutdown) {
        let mut poll_state = PollState::default();
        let mut meter = ThreadSampler::default();
        let mut metered = Instant::START;
        loop {
            let now = self.clock.now();
            let (verdict, facts) = self.evaluate(&mut poll_state);
            let is_metered = now - metered >= THREAD_SAMPLE_INTERVAL;
            // Send changes at once: the active node bases placement decisions on them.
            if poll_state.needs_immediate_report(&facts) || is_metered || self.is_active_for_drill()
            {
                let tally = accepted_packet_counts(&self.data_plane, self.clock);
                let report = pair::report(facts, &self.drift.get(), tally);
                status_message::send(&self.cluster.state, report);
            }
            let valid = Arc::clone(&self.running.get().valid);
            let limits = valid.router(&self.site.router).map(|it| &it.monitoring);
            if is_metered {
                poll_state.damaged_stores = raft::damaged_stores(&self.data_directory);
                let (processors, opened) = (
                    self.data_plane.status().processors(),
                    self.data_plane.status().counts().opened,
                );
                self.thread_stats
                    .send(meter.sample(now, processors, opened, limits));
                metered = now;
            } else if let Some(limits) = limits {
                self.thread_stats
                    .send_if_modified(|stats| meter.end_windows(stats, limits, now));
            }
            self.update_fabric_link_health();
            self.log_readiness_change(&verdict);
            poll_state.log_verdict_change(&verdict.judgement);
            self.verdict.send(verdict);
            // Cancel safe: both branches only wait.
            tokio::select! {
                () = self.clock.tick(POLL_INTERVAL) => {}
                () = shutdown.requested() => return,
            }
        }
    }

    fn evaluate(&self, poll_state: &mut PollState) -> (HealthSnapshot, NodeFacts) {
        let now = self.clock.now();
        let (control, state) = (self.cluster.control.status(), self.cluster.state.status());
        let drift = self.drift.cloned();
        let total = self.cluster.state.total_digest();
        let committed_table = TableSummary {
            sessions: total.sessions,
            checksum: total.sum,
        };
        let counts = self.data_plane.status().counts();
        let installed_table = TableSummary {
            sessions: counts.sessions,
            checksum: counts.digest,
        };
        if committed_table == installed_table {
            poll_state.tables_matched_at = Some(now);
        }
        poll_state.tables_matched_at = poll_state
            .tables_matched_at
            .max(pair::tables_verified_at(&drift));
        let proven = poll_state
            .tables_matched_at
            .is_some_and(|at| now - at <= TABLE_MATCH_VALIDITY);
        let lag = poll_state.lag(state.applied, state.last_log, now);
        let storage = self.cluster.control.storage();
        poll_state.check_disk_space(&storage);
        let statuses = self.roles.statuses();
        let peer = self.site.peer();
        let revision = self.cluster.control.state().revision();
        let running_revision = self.running.get().revision;
        let facts = ReadinessFacts {
            revision,
            running: poll_state.effective_running_revision(revision, running_revision, now),
            active: self.roles.epoch(),
            standby_groups: self.roles.standby_group_count(),
            is_peer_reachable: peer.is_none() || self.roles.is_peer_reachable(),
            control: self.group_facts(&control, Duration::ZERO),
            state: self.group_facts(&state, lag),
            is_peer_republishing: drift.is_peer_republishing(peer.as_ref(), state.generation, now),
            is_active_peer_unresponsive: pair::is_active_peer_unresponsive(
                &statuses,
                peer.as_ref(),
                &state,
            ),
            start_hold: start_hold(&statuses, now),
            interfaces_down: self.interfaces_down(&statuses),
            unavailable: self.unavailable(&self.interfaces_down(&statuses)),
            storage_error: storage.fault(now),
            committed: committed_table,
            installed: if proven {
                committed_table
            } else {
                installed_table
            },
        };
        let assessment = ha::readiness::assess(&facts);
        let (own, groups) = ((&facts, &assessment), [&control, &state]);
        poll_state.record_peer_liveness(statuses.first().map(Arc::as_ref), now);
        let beside = (&drift, statuses.as_slice());
        let storage = poll_state.storage(&storage, &facts);
        let here = self.node_facts(own, groups, storage, beside, poll_state, now);
        let pair = self.pair_facts(here.clone(), (peer, poll_state), groups, beside, now);
        poll_state.log_candidate_changes(&pair.candidates);
        let verdict = HealthSnapshot {
            assessment,
            committed_table,
            installed_table,
            lag,
            judgement: ha::verdict::evaluate(&pair),
            pair: Some(Arc::new(pair)),
        };
        (verdict, here)
    }

    fn group_facts(&self, status: &GroupStatus, lag: Duration) -> GroupFacts {
        GroupFacts {
            stopped: match &status.health {
                Health::Stopped(why) => Some(why.clone()),
                Health::Starting | Health::Ok | Health::NoQuorum => None,
            },
            has_leader: status.health == Health::Ok,
            is_voter: status
                .member(self.site.id)
                .is_some_and(|member| member.role == MemberRole::Voter),
            lag,
        }
    }

    fn log_readiness_change(&self, next: &HealthSnapshot) {
        let before = self.verdict.get().assessment.clone();
        let now = &next.assessment;
        if before.role == now.role && before.ready == now.ready {
            return;
        }
        let reasons: Vec<_> = now.reasons.iter().map(ToString::to_string).collect();
        let reasons = reasons.join("; ");
        if before.role == NodeRole::StandbyReady && now.role != NodeRole::Active {
            tracing::warn!(
                event = "standby-not-ready", role = %now.role, reasons, "standby is no longer ready"
            );
        } else {
            tracing::info!(role = %now.role, ready = now.ready, reasons, "readiness");
        }
    }
}

impl PollState {
    /// Returns how long the tracked log entry has been waiting to be applied. A backlog alone is not lag, because there
    /// is always one under load.
    fn lag(&mut self, applied: u64, last_log: u64, now: Instant) -> Duration {
        let still = self
            .unapplied_entry
            .filter(|(entry, _)| (applied + 1..=last_log).contains(entry));
        self.unapplied_entry = still.or((applied < last_log).then_some((last_log, now)));
        self.unapplied_entry
            .map_or(Duration::ZERO, |(_, since)| now - since)
    }

    /// The running revision to report. A new commit counts as running for up to `MAX_LAG`, so that a normal commit does
    /// not make the standby unready.
    fn effective_running_revision(
        &mut self,
        committed: Revision,
        running: Revision,
        now: Instant,
    ) -> Revision {
        if running == committed {
            self.config_outdated_since = None;
            return running;
        }
        let waits = now - *self.config_outdated_since.get_or_insert(now);
        let is_taken_over = waits < MAX_LAG && running != Revision::default();
        if is_taken_over { committed } else { running }
    }

    /// Records the role, interface states and faults in `facts`, and returns whether they changed, so that the peer
    /// needs an immediate report.
    fn needs_immediate_report(&mut self, facts: &NodeFacts) -> bool {
        let links = [
            &facts.interfaces_down,
            &facts.missing_adverts_on,
            &facts.filtered_adverts_on,
        ];
        let now = (facts.role, links.map(Clone::clone));
        let faults = std::mem::replace(&mut self.last_sent_faults, facts.traffic.clone());
        self.last_sent_status.replace(now.clone()) != Some(now) || faults != self.last_sent_faults
    }

    fn record_peer_liveness(&mut self, redundancy: Option<&vrrp::GroupStatus>, now: Instant) {
        let mut links = redundancy.iter().flat_map(|status| &status.links);
        let last = if links.any(|link| link.up) {
            &mut self.peer_seen_at
        } else {
            &mut self.peer_down_at
        };
        *last = Some(now);
    }

    /// Logs each superseded configuration once when it appears, and once when an operator drops it.
    fn log_candidate_changes(&mut self, names: &[Name]) {
        for change in self.candidates.update(names) {
            match change {
                candidates::CandidateAlarmChange::Raised(name) => tracing::warn!(
                    event = "candidate",
                    %name,
                    "a configuration committed during a partition was superseded: read it with 'tandem show config \
                     --candidate {name}'"
                ),
                candidates::CandidateAlarmChange::Cleared(name) => tracing::info!(
                    event = "candidate-over",
                    %name,
                    "candidate configuration dropped"
                ),
            }
        }
    }

    /// Logs a verdict change once two consecutive polls show it. During a switchover, both nodes or neither may briefly
    /// appear active.
    fn log_verdict_change(&mut self, judgement: &VerdictReport) {
        let now = judgement.verdict;
        if self.previous_verdict.replace(now) != Some(now) || self.logged_verdict == Some(now) {
            return;
        }
        let before = self
            .logged_verdict
            .replace(now)
            .unwrap_or(Word::Unprotected);
        let checks: Vec<_> = judgement
            .failed
            .iter()
            .map(|failed| format!("{}: {}", failed.check.as_str(), failed.found))
            .collect();
        let checks = checks.join("; ");
        if now > before {
            tracing::warn!(event = "verdict", verdict = %now, %before, checks, "HA verdict worsened");
        } else {
            tracing::info!(event = "verdict", verdict = %now, %before, checks, "HA verdict changed");
        }
    }
}

fn start_hold(statuses: &[Arc<vrrp::GroupStatus>], now: Instant) -> Duration {
    let left = statuses.iter().map(|it| it.ready_at.saturating_since(now));
    left.max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replication_lag_is_the_age_of_the_oldest_unapplied_entry() {
        let mut poll_state = PollState::default();
        let at = |millis| Instant::START + Duration::from_millis(millis);
        for entry in 1..=20 {
            assert_eq!(
                poll_state.lag(entry - 1, entry, at(entry * 200)),
                Duration::ZERO
            );
        }
        assert_eq!(
            poll_state.lag(19, 25, at(4_900)),
            Duration::from_millis(900)
        );
        assert_eq!(poll_state.lag(2, 2, at(5_000)), Duration::ZERO, "a new log");
    }

    #[test]
    fn running_revision_is_reported_as_outdated_only_after_a_grace_period() {
        let mut poll_state = PollState::default();
        let at = |millis| Instant::START + Duration::from_millis(millis);
        let (first, second) = (Revision(1), Revision(2));
        assert_eq!(
            poll_state.effective_running_revision(first, Revision(0), at(0)),
            Revision(0),
            "none runs yet"
        );
        assert_eq!(
            poll_state.effective_running_revision(first, first, at(100)),
            first
        );
        assert_eq!(
            poll_state.effective_running_revision(second, first, at(200)),
            second
        );
        assert_eq!(
            poll_state.effective_running_revision(second, first, at(1_199)),
            second
        );
        assert_eq!(
            poll_state.effective_running_revision(second, first, at(1_200)),
            first
        );
        assert_eq!(
            poll_state.effective_running_revision(second, second, at(1_300)),
            second
        );
        assert_eq!(
            poll_state.effective_running_revision(Revision(3), second, at(9_000)),
            Revision(3)
        );
    }
}
