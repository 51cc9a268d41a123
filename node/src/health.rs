//! Computes this node's readiness, verified against the committed session table, and the HA verdict from the status of
//! both nodes.
//!
//! The health monitor evaluates them after each change of an input, and once a second. It polls faster while a check's
//! grace period runs.

mod address_conflicts;
pub(crate) mod conditions;
mod drill;
mod groups;
pub(crate) mod measured;
mod outage;
mod pair;
mod storage;
pub(crate) mod traffic;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use conditions::TrackedConditionStatus;
use config::Valid;
use context::identity::{NodeIdentity, is_voter};
use context::inputs::{InputChanged, WatchedInputs};
use context::peer::status_message;
use context::roles::GroupRoles;
use context::running::RunningConfig;
use features::sessions::drift::DriftStatus;
use ha::readiness::{MAX_READY_REPLICATION_LAG, RaftGroupFacts, TableSummary};
use ha::report::MAX_REPORT_AGE;
use ha::verdict::{Maintenance, NodeFacts, PairFacts, Verdict, VerdictReport};
use ha::{NodeRole, ReadinessAssessment, ReadinessFacts};
use raft::{Cluster, GroupStatus, Health};
use runtime::actor::Event;
use runtime::{Actor, Clock, watch};
use storage::DiskAlarm;
use traffic::accepted_packet_counts;
use types::{Instant, Name, Revision};

/// How often the status report is sent to the peer when nothing changes.
const PEER_STATUS_REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between health evaluations while a check's grace period or timeout is running.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The minimum time between two health evaluations, which limits the load during a burst of changes.
const MIN_EVALUATION_INTERVAL: Duration = Duration::from_millis(20);
/// How long the health monitor keeps polling after a change of role, peer, revision or verdict. It exceeds all checks'
/// grace periods.
const POLLING_DURATION_AFTER_CHANGE: Duration = Duration::from_secs(5);
/// How long the committed and installed session tables count as equal after they last matched. Under load they usually
/// differ by the changes in flight.
const SESSION_MISMATCH_GRACE_PERIOD: Duration = Duration::from_secs(3);

/// The latest readiness assessment and HA verdict, with their inputs.
#[derive(Clone, Debug)]
pub(crate) struct HealthSnapshot {
    pub(crate) assessment: ReadinessAssessment,
    pub(crate) committed_session_table: TableSummary,
    pub(crate) installed_session_table: TableSummary,
    pub(crate) replication_lag: Duration,
    pub(crate) verdict_report: VerdictReport,
    /// The status of both nodes that the verdict is based on; `None` before the first evaluation.
    pub(crate) pair: Option<Arc<PairFacts>>,
}

impl Default for HealthSnapshot {
    fn default() -> Self {
        Self {
            assessment: ReadinessAssessment {
                role: NodeRole::Joining,
                ready: false,
                reasons: vec![ha::NotReadyReason::NoConfiguration],
            },
            committed_session_table: TableSummary::default(),
            installed_session_table: TableSummary::default(),
            replication_lag: Duration::ZERO,
            verdict_report: VerdictReport {
                verdict: Verdict::Unprotected,
                failed: Vec::new(),
            },
            pair: None,
        }
    }
}

/// Reads the state of all subsystems, and publishes readiness and the HA verdict.
pub(crate) struct HealthMonitor {
    pub(crate) site: NodeIdentity,
    pub(crate) clock: Clock,
    pub(crate) cluster: Cluster,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) roles: GroupRoles,
    pub(crate) running: watch::Receiver<RunningConfig>,
    pub(crate) session_table_drift: watch::Receiver<DriftStatus>,
    pub(crate) routing: watch::Receiver<features::routing::RoutingSnapshot>,
    pub(crate) tracked_conditions: watch::Receiver<Vec<TrackedConditionStatus>>,
    pub(crate) snapshot_sender: watch::Sender<HealthSnapshot>,
    pub(crate) data_directory: PathBuf,
    pub(crate) startup_config: Arc<Valid>,
    /// Virtual addresses that are also configured in the kernel.
    pub(crate) virtual_ips_in_kernel: watch::Receiver<Vec<String>>,
    pub(crate) service_report: watch::Receiver<context::faults::ServiceHealthReport>,
    pub(crate) evaluation_triggers: WatchedInputs,
    pub(crate) state: HealthMonitorState,
}

#[derive(Debug, Default)]
pub(crate) struct HealthMonitorState {
    evaluated_at: Instant,
    evaluate_at: Instant,
    next_report_at: Instant,
    /// The time until which the health monitor polls after a change; see [`POLLING_DURATION_AFTER_CHANGE`].
    poll_until: Instant,
    recent_drops: traffic::RecentDrops,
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
    was_peer_up: Option<bool>,
    outage: outage::OutageTracker,
    /// The role and interface lists in the last status message to the peer. A change triggers a new message at once.
    last_sent_status: Option<(NodeRole, [Vec<Name>; 3])>,
    /// The traffic faults in the last status message to the peer.
    last_sent_faults: ha::verdict::TrafficFaults,
    /// When the virtual addresses were last announced because of an address conflict.
    defended_at: Option<Instant>,
    conflict_logged_at: Option<Instant>,
    logged_verdict: Option<Verdict>,
    latest_verdict: Option<(Verdict, Instant)>,
    disk_alarm: DiskAlarm,
    /// The names of the configuration candidates, which are superseded commits, at the last evaluation.
    candidates: Vec<Name>,
    peer_config_differs_since: Option<Instant>,
    /// The number of invalid datagrams received on the HA links, and when it last increased.
    invalid_datagrams: (u64, Option<Instant>),
    /// Paths of damaged Raft stores that remain in the data directory.
    damaged_stores: Vec<PathBuf>,
}

impl Actor for HealthMonitor {
    type Message = InputChanged;

    async fn receive(&mut self) -> Option<InputChanged> {
        Some(self.evaluation_triggers.changed().await)
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.state.evaluate_at)
    }

    async fn handle(&mut self, event: Event<InputChanged>, now: Instant) {
        let earliest = self.state.evaluated_at + MIN_EVALUATION_INTERVAL;
        if event != Event::Started && now < earliest {
            self.state.evaluate_at = earliest;
            return;
        }
        let mut state = std::mem::take(&mut self.state);
        let is_report_due = now >= state.next_report_at;
        if is_report_due {
            state.next_report_at = self.clock.next_tick(PEER_STATUS_REPORT_INTERVAL);
            state.damaged_stores = raft::quarantined_damaged_store_paths(&self.data_directory);
        }
        let (snapshot, facts) = self.evaluate(&mut state, now);
        // Send changes at once: the active node bases placement decisions on them.
        if state.needs_immediate_report(&facts) || is_report_due || self.is_active_for_drill() {
            let counts = accepted_packet_counts(&self.data_plane, self.clock);
            let report = pair::status_report(facts, &self.session_table_drift.get(), counts);
            status_message::send(&self.cluster.state, report, self.clock);
        }
        self.send_link_health_to_data_plane();
        self.log_readiness_change(&snapshot);
        state.log_verdict_change(&snapshot.verdict_report, now);
        if self.snapshot_sender.get().change_detection_key() != snapshot.change_detection_key() {
            state.poll_until = now + POLLING_DURATION_AFTER_CHANGE;
        }
        state.evaluated_at = now;
        state.evaluate_at = self.next_evaluation(&state, &snapshot, now);
        self.state = state;
        self.snapshot_sender.send(snapshot);
    }
}

impl HealthSnapshot {
    /// The role, verdict, revisions and peer state of this snapshot, for detecting changes that start a check's grace
    /// period.
    fn change_detection_key(&self) -> impl PartialEq + use<> {
        let pair = self.pair.as_deref();
        let here = pair.map(|it| (it.local.active, it.local.revision, it.local.running));
        let peer = pair.and_then(|it| it.peer.as_ref()).map(|peer| {
            let running = peer.report.as_ref().map(|it| it.running);
            (peer.has_heartbeats, peer.active_epoch, running)
        });
        let verdict = self.verdict_report.verdict;
        (self.assessment.role, verdict, here, peer)
    }
}

impl HealthMonitor {
    /// The time of the next health evaluation if no input changes: the earliest time at which a check's result can
    /// change.
    fn next_evaluation(
        &self,
        state: &HealthMonitorState,
        latest: &HealthSnapshot,
        now: Instant,
    ) -> Instant {
        let statuses = self.roles.statuses();
        let is_polling = now < state.poll_until
            || state.unapplied_entry.is_some()
            || latest.committed_session_table != latest.installed_session_table
                && !self.roles.is_active()
            || self.is_active_for_drill()
            || latest.pair.as_deref().is_some_and(needs_polling);
        let poll_at = is_polling.then(|| self.clock.next_tick(POLL_INTERVAL));
        let drift = self.session_table_drift.get();
        let report_expiry = drift.peer().map(|it| it.received_at + MAX_REPORT_AGE);
        let worked_at = self.data_plane.fabric().last_bidirectional_contact_at();
        let fabric_timeout = self.roles.fabric_timeout_at(worked_at);
        let start_holds = statuses.iter().map(|it| it.ready_at);
        let adverts = statuses.iter().flat_map(|it| &it.members);
        // The audit at each tick usually triggers the periodic evaluation, so that the report includes its result.
        let periodic = state.next_report_at + POLL_INTERVAL;
        [poll_at, report_expiry, fabric_timeout]
            .into_iter()
            .flatten()
            .chain(start_holds)
            .chain(adverts.filter_map(groups::advertisement_deadline))
            .filter(|at| *at > now)
            .fold(periodic, Instant::min)
    }

    fn evaluate(
        &self,
        history: &mut HealthMonitorState,
        now: Instant,
    ) -> (HealthSnapshot, NodeFacts) {
        let (control, state) = (self.cluster.control.status(), self.cluster.state.status());
        let drift = self.session_table_drift.get();
        let [committed_session_table, installed_session_table] = self.session_table_summaries();
        let are_equal = committed_session_table == installed_session_table;
        let is_verified = history.are_session_tables_verified(are_equal, &drift, now);
        let replication_lag =
            history.replication_lag(state.applied_index, state.last_log_index, now);
        let storage = self.cluster.control.storage_health();
        history.check_disk_space(&storage);
        let statuses = self.roles.statuses();
        let peer = self.site.peer();
        let committed_revision = self.cluster.control.state().revision();
        let running = self.running.get().revision;
        let running_revision = history.running_revision_to_report(committed_revision, running, now);
        let interfaces_down = self.interfaces_down(&statuses);
        let is_active_peer_unresponsive =
            pair::is_active_peer_unresponsive(&statuses, peer.as_ref(), &state);
        let facts = ReadinessFacts {
            committed_revision,
            running_revision,
            active_epoch: self.roles.highest_active_epoch(),
            standby_redundancy_group_count: self.roles.standby_group_count(),
            is_peer_reachable: peer.is_none() || self.roles.is_peer_reachable(),
            control_raft_group: self.raft_group_facts(&control, Duration::ZERO),
            session_raft_group: self.raft_group_facts(&state, replication_lag),
            is_peer_resending_sessions: drift.is_peer_republishing_sessions(
                peer.as_ref(),
                state.log_generation,
                now,
            ),
            is_active_peer_unresponsive,
            remaining_vrrp_startup_delay: remaining_vrrp_startup_delay(&statuses, now),
            local_faults: self.unavailable_services(&interfaces_down),
            interfaces_down,
            storage_error: storage.fault(now).or_else(storage::describe_hung_write),
            committed_sessions: committed_session_table,
            data_plane_sessions: if is_verified {
                committed_session_table
            } else {
                installed_session_table
            },
        };
        let assessment = ha::readiness::assess_readiness(&facts);
        let (own, groups) = ((&facts, &assessment), [&control, &state]);
        history.record_peer_liveness(statuses.first().map(Arc::as_ref), now);
        let beside = (&*drift, statuses.as_slice());
        let storage = history.storage_facts(&storage, &facts);
        let here = self.node_facts(own, groups, storage, beside, history, now);
        let pair = self.pair_facts(here.clone(), (peer, history), groups, beside, now);
        history.log_superseded_config_changes(&pair.superseded_config_names);
        let verdict = HealthSnapshot {
            assessment,
            committed_session_table,
            installed_session_table,
            replication_lag,
            verdict_report: ha::verdict::evaluate_ha_health(&pair),
            pair: Some(Arc::new(pair)),
        };
        (verdict, here)
    }

    fn session_table_summaries(&self) -> [TableSummary; 2] {
        let committed = self.cluster.state.committed_sessions_digest();
        let installed = self.data_plane.status().counters();
        [
            (committed.sessions, committed.sum),
            (installed.sessions, installed.session_table_digest),
        ]
        .map(|(sessions, checksum)| TableSummary { sessions, checksum })
    }

    fn raft_group_facts(&self, status: &GroupStatus, apply_lag: Duration) -> RaftGroupFacts {
        RaftGroupFacts {
            stop_reason: match &status.health {
                Health::Stopped(why) => Some(why.clone()),
                Health::Starting | Health::Ok | Health::NoQuorum => None,
            },
            has_leader: status.health == Health::Ok,
            is_voter: is_voter(status, self.site.id),
            apply_lag,
        }
    }

    fn log_readiness_change(&self, next: &HealthSnapshot) {
        let before = self.snapshot_sender.get().assessment.clone();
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

impl HealthMonitorState {
    /// Whether the session tables are equal now (`is_equal`), or were equal or audited recently.
    fn are_session_tables_verified(
        &mut self,
        is_equal: bool,
        drift: &DriftStatus,
        now: Instant,
    ) -> bool {
        let latest = is_equal
            .then_some(now)
            .or(pair::session_tables_verified_at(drift));
        self.tables_matched_at = self.tables_matched_at.max(latest);
        self.tables_matched_at
            .is_some_and(|at| now.saturating_since(at) <= SESSION_MISMATCH_GRACE_PERIOD)
    }

    /// Returns how long the tracked log entry has been waiting to be applied. A backlog alone is not lag, because there
    /// is always one under load.
    fn replication_lag(&mut self, applied: u64, last_log: u64, now: Instant) -> Duration {
        let is_waiting = |(entry, _): &(u64, Instant)| (applied + 1..=last_log).contains(entry);
        let waiting = self.unapplied_entry.filter(is_waiting);
        self.unapplied_entry = waiting.or((applied < last_log).then_some((last_log, now)));
        self.unapplied_entry
            .map_or(Duration::ZERO, |(_, since)| now - since)
    }

    /// The running revision to report. A new commit counts as running for up to `MAX_READY_REPLICATION_LAG`, so that a normal commit does
    /// not make the standby unready.
    fn running_revision_to_report(
        &mut self,
        committed: Revision,
        running: Revision,
        now: Instant,
    ) -> Revision {
        if running == committed {
            self.config_outdated_since = None;
            return running;
        }
        let outdated_for = now - *self.config_outdated_since.get_or_insert(now);
        let is_applying =
            outdated_for < MAX_READY_REPLICATION_LAG && running != Revision::default();
        if is_applying { committed } else { running }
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
        let is_up = links.any(|link| link.up);
        // A change triggers an evaluation, so the previous state has lasted until now.
        let was_up = self.was_peer_up.replace(is_up).unwrap_or(is_up);
        if is_up || was_up {
            self.peer_seen_at = Some(now);
        }
        if !is_up || !was_up {
            self.peer_down_at = Some(now);
        }
    }

    /// Logs each superseded configuration once when it appears, and once when an operator drops it.
    fn log_superseded_config_changes(&mut self, names: &[Name]) {
        for name in names.iter().filter(|it| !self.candidates.contains(it)) {
            tracing::warn!(
                event = "candidate",
                %name,
                "a configuration committed during a partition was superseded: read it with 'tandem show config \
                 --candidate {name}'"
            );
        }
        for name in self.candidates.iter().filter(|it| !names.contains(it)) {
            tracing::info!(event = "candidate-over", %name, "candidate configuration dropped");
        }
        self.candidates = names.to_vec();
    }

    /// Logs a verdict once it has lasted for [`POLL_INTERVAL`]. During a switchover, both nodes or neither may briefly
    /// appear active.
    fn log_verdict_change(&mut self, judgement: &VerdictReport, now: Instant) {
        let verdict = judgement.verdict;
        self.latest_verdict
            .take_if(|(latest, _)| *latest != verdict);
        let (_, since) = *self.latest_verdict.get_or_insert((verdict, now));
        if now - since < POLL_INTERVAL || self.logged_verdict == Some(verdict) {
            return;
        }
        let before = self.logged_verdict.replace(verdict);
        let before = before.unwrap_or(Verdict::Unprotected);
        let failed = judgement.failed.iter();
        let checks = failed.map(|it| format!("{}: {}", it.check.as_str(), it.found));
        let checks = checks.collect::<Vec<_>>().join("; ");
        if verdict > before {
            tracing::warn!(event = "verdict", %verdict, %before, checks, "HA verdict worsened");
        } else {
            tracing::info!(event = "verdict", %verdict, %before, checks, "HA verdict changed");
        }
    }
}

/// Whether the health monitor must poll, because `pair` shows a fault whose end has no notification, or a period that
/// is about to end.
fn needs_polling(pair: &PairFacts) -> bool {
    let ends_soon = |it: &Maintenance| matches!(it, Maintenance::Node { remaining, .. } if *remaining <= PEER_STATUS_REPORT_INTERVAL * 2);
    let witness_silence = pair.witness.as_ref().and_then(|it| it.last_seen_ago);
    !pair.local.address_conflicts.is_empty()
        || !pair.local.missing_adverts_on.is_empty()
        || pair.is_ha_link_forwarding_down
        || pair.maintenance.iter().any(ends_soon)
        || witness_silence.is_some_and(|it| {
            (PEER_STATUS_REPORT_INTERVAL * 2..POLLING_DURATION_AFTER_CHANGE).contains(&it)
        })
}

fn remaining_vrrp_startup_delay(statuses: &[Arc<vrrp::GroupStatus>], now: Instant) -> Duration {
    let left = statuses.iter().map(|it| it.ready_at.saturating_since(now));
    left.max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verdict_is_logged_only_after_it_has_lasted_for_a_poll_interval() {
        let mut state = HealthMonitorState::default();
        let (good, bad) = (Verdict::Protected, Verdict::Degraded);
        let logged = [
            (good, 0),
            (good, 100),
            (bad, 200),
            (bad, 220),
            (good, 240),
            (bad, 260),
            (bad, 360),
        ]
        .map(|(verdict, ms)| {
            let report = VerdictReport {
                verdict,
                failed: Vec::new(),
            };
            state.log_verdict_change(&report, Instant::START + Duration::from_millis(ms));
            state.logged_verdict
        });
        assert_eq!(logged[0], None);
        assert_eq!(logged[1..6], [Some(good); 5]);
        assert_eq!(logged[6], Some(bad));
    }

    #[test]
    fn replication_lag_is_the_age_of_the_oldest_unapplied_entry() {
        let mut history = HealthMonitorState::default();
        let at = |millis| Instant::START + Duration::from_millis(millis);
        for entry in 1..=20 {
            assert_eq!(
                history.replication_lag(entry - 1, entry, at(entry * 200)),
                Duration::ZERO
            );
        }
        assert_eq!(
            history.replication_lag(19, 25, at(4_900)),
            Duration::from_millis(900)
        );
        assert_eq!(
            history.replication_lag(2, 2, at(5_000)),
            Duration::ZERO,
            "a new log"
        );
    }

    #[test]
    fn running_revision_is_reported_as_outdated_only_after_a_grace_period() {
        let mut history = HealthMonitorState::default();
        let at = |millis| Instant::START + Duration::from_millis(millis);
        let (first, second) = (Revision(1), Revision(2));
        assert_eq!(
            history.running_revision_to_report(first, Revision(0), at(0)),
            Revision(0),
            "none runs yet"
        );
        assert_eq!(
            history.running_revision_to_report(first, first, at(100)),
            first
        );
        assert_eq!(
            history.running_revision_to_report(second, first, at(200)),
            second
        );
        assert_eq!(
            history.running_revision_to_report(second, first, at(1_199)),
            second
        );
        assert_eq!(
            history.running_revision_to_report(second, first, at(1_200)),
            first
        );
        assert_eq!(
            history.running_revision_to_report(second, second, at(1_300)),
            second
        );
        assert_eq!(
            history.running_revision_to_report(Revision(3), second, at(9_000)),
            Revision(3)
        );
    }
}
