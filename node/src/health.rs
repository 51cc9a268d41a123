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
use ha::readiness::{GroupFacts, MAX_LAG, TableProof};
use ha::verdict::{Judgement, NodeFacts, PairFacts, Verdict as Word};
use ha::{Assessment, Facts, NodeRole};
use raft::{Cluster, GroupStatus, Health, MemberRole};
use runtime::{Clock, Shutdown};
use tokio::sync::watch;
use types::{Instant, Name, Revision};

use crate::configuration::running::Running;
use crate::peer::status_message;
use crate::process::site::Site;
use crate::process::threads::{Census, Meter};
use crate::replication::drift::DriftStatus;
use crate::roles::Roles;
use candidates::Alarms;
use conditions::ConditionStatus;
use storage::Alarm;
use traffic::tally;

/// How often the facts are looked at.
const INTERVAL: Duration = Duration::from_millis(100);
/// Between two looks at the threads.
const METERED: Duration = Duration::from_secs(1);
/// Tables under load differ at any moment by what is on its way. They have proven equal when they
/// were so at some moment of the last few seconds.
const PROOF_HOLDS: Duration = Duration::from_secs(3);

/// The latest verdict with the figures behind it.
#[derive(Clone, Debug)]
pub(crate) struct Verdict {
    pub(crate) assessment: Assessment,
    pub(crate) agreed: TableProof,
    pub(crate) programmed: TableProof,
    pub(crate) lag: Duration,
    pub(crate) judgement: Judgement,
    /// What it was made from; `None` before the first look.
    pub(crate) pair: Option<Arc<PairFacts>>,
}

impl Default for Verdict {
    fn default() -> Self {
        Self {
            assessment: Assessment {
                role: NodeRole::Joining,
                ready: false,
                reasons: vec![ha::Reason::NoConfiguration],
            },
            agreed: TableProof::default(),
            programmed: TableProof::default(),
            lag: Duration::ZERO,
            judgement: Judgement {
                verdict: Word::Unprotected,
                failed: Vec::new(),
            },
            pair: None,
        }
    }
}

/// Polls all subsystems, and publishes readiness and the HA verdict.
pub(crate) struct HealthMonitor {
    pub(crate) site: Site,
    pub(crate) clock: Clock,
    pub(crate) cluster: Cluster,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) roles: Roles,
    pub(crate) running: watch::Receiver<Running>,
    pub(crate) drift: watch::Receiver<DriftStatus>,
    pub(crate) routing: watch::Receiver<crate::routing::View>,
    pub(crate) conditions: watch::Receiver<Vec<ConditionStatus>>,
    pub(crate) verdict: watch::Sender<Verdict>,
    pub(crate) census: watch::Sender<Census>,
    pub(crate) data_directory: PathBuf,
    pub(crate) started_with: Arc<Valid>,
    /// Virtual addresses that the kernel has as well.
    pub(crate) kernel_addresses: watch::Receiver<Vec<String>>,
    pub(crate) services: watch::Receiver<Arc<measured::ServiceReport>>,
}

/// State that the health monitor keeps between polls.
#[derive(Debug, Default)]
struct PollState {
    drops: traffic::RecentDrops,
    /// When the tables were last seen equal.
    equal_at: Option<Instant>,
    /// An entry of the state group that waits to be applied, and when it was seen first.
    awaited: Option<(u64, Instant)>,
    /// Since when another configuration is committed than runs.
    old_since: Option<Instant>,
    /// When the peer was last silent on every HA link: it may have been restarted, and is what it says since.
    silent_at: Option<Instant>,
    /// When it was last heard on one.
    heard_at: Option<Instant>,
    /// What the other node was told first of all: role, links, and which of them lead nowhere.
    posted: Option<(NodeRole, [Vec<Name>; 3])>,
    /// The faults in that message.
    posted_faults: ha::verdict::TrafficFaults,
    /// When hosts were last told who has the virtual addresses, because somebody else had said so.
    defended_at: Option<Instant>,
    /// When that was last written into the log.
    contest_told_at: Option<Instant>,
    /// The last verdict that was told, and the one of the last look.
    told: Option<Word>,
    seen: Option<Word>,
    /// Whether the disk was low at the last look.
    disk: Alarm,
    /// Configurations that lost, as they were at the last look.
    candidates: Alarms,
    /// Since when the other node runs another configuration.
    differs_since: Option<Instant>,
    /// Datagrams on the HA links that were no heartbeats, and when there were more of them last.
    garbage: (u64, Option<Instant>),
    /// Damaged stores beside the present one.
    damaged_stores: Vec<PathBuf>,
}

impl HealthMonitor {
    /// Judges until the subsystem stops.
    pub(crate) async fn run(self, mut shutdown: Shutdown) {
        let mut memory = PollState::default();
        let mut meter = Meter::default();
        let mut metered = Instant::START;
        loop {
            let now = self.clock.now();
            let (verdict, facts) = self.look(&mut memory);
            let is_metered = now - metered >= METERED;
            // Whoever has the role decides by what is news.
            if memory.is_news(&facts) || is_metered || self.is_tried() {
                let tally = tally(&self.data_plane, self.clock);
                let report = pair::report(facts, &self.drift.borrow(), tally);
                status_message::post(&self.cluster.state, report);
            }
            let valid = Arc::clone(&self.running.borrow().valid);
            let limits = valid.router(&self.site.router).map(|it| &it.monitoring);
            if is_metered {
                memory.damaged_stores = raft::damaged_stores(&self.data_directory);
                let (processors, opened) = (
                    self.data_plane.status().processors(),
                    self.data_plane.status().counts().opened,
                );
                self.census
                    .send_replace(meter.sample(now, processors, opened, limits));
                metered = now;
            } else if let Some(limits) = limits {
                self.census
                    .send_if_modified(|census| meter.end_windows(census, limits, now));
            }
            self.avoid_deaf_links();
            self.report(&verdict);
            memory.tell(&verdict.judgement);
            self.verdict.send_replace(verdict);
            // Cancel safe: both only wait.
            tokio::select! {
                () = self.clock.tick(INTERVAL) => {}
                () = shutdown.requested() => return,
            }
        }
    }

    fn look(&self, memory: &mut PollState) -> (Verdict, NodeFacts) {
        let now = self.clock.now();
        let (control, state) = (self.cluster.control.status(), self.cluster.state.status());
        let drift = self.drift.borrow().clone();
        let total = self.cluster.state.total();
        let agreed = TableProof {
            sessions: total.sessions,
            checksum: total.sum,
        };
        let counts = self.data_plane.status().counts();
        let programmed = TableProof {
            sessions: counts.sessions,
            checksum: counts.digest,
        };
        if agreed == programmed {
            memory.equal_at = Some(now);
        }
        memory.equal_at = memory.equal_at.max(pair::proven_at(&drift));
        let proven = memory.equal_at.is_some_and(|at| now - at <= PROOF_HOLDS);
        let lag = memory.lag(state.applied, state.last_log, now);
        let storage = self.cluster.control.storage();
        memory.room(&storage);
        let statuses = self.roles.statuses();
        let peer = self.site.peer();
        let revision = self.cluster.control.state().revision();
        let running_revision = self.running.borrow().revision;
        let facts = Facts {
            revision,
            running: memory.runs(revision, running_revision, now),
            active: self.roles.epoch(),
            groups_elsewhere: self.roles.elsewhere(),
            peer_heard: peer.is_none() || self.roles.hears_peer(),
            control: self.group(&control, Duration::ZERO),
            state: self.group(&state, lag),
            peer_tells: drift.peer_tells(peer.as_ref(), state.generation, now),
            active_is_mute: pair::is_mute(&statuses, peer.as_ref(), &state),
            start_hold: start_hold(&statuses, now),
            interfaces_down: self.interfaces_down(&statuses),
            unavailable: self.unavailable(&self.interfaces_down(&statuses)),
            lacks_room: storage.trouble(now),
            agreed,
            programmed: if proven { agreed } else { programmed },
        };
        let assessment = ha::readiness::assess(&facts);
        let (own, groups) = ((&facts, &assessment), [&control, &state]);
        memory.hear(statuses.first().map(Arc::as_ref), now);
        let beside = (&drift, statuses.as_slice());
        let storage = memory.storage(&storage, &facts);
        let here = self.node_facts(own, groups, storage, beside, memory, now);
        let pair = self.pair_facts(here.clone(), (peer, memory), groups, beside, now);
        memory.lost(&pair.candidates);
        let verdict = Verdict {
            assessment,
            agreed,
            programmed,
            lag,
            judgement: ha::verdict::judge(&pair),
            pair: Some(Arc::new(pair)),
        };
        (verdict, here)
    }

    fn group(&self, status: &GroupStatus, lag: Duration) -> GroupFacts {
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

    fn report(&self, next: &Verdict) {
        let before = self.verdict.borrow().assessment.clone();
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
    /// How long an entry has waited. Under load there is always one that waits: that alone is no lag.
    fn lag(&mut self, applied: u64, last_log: u64, now: Instant) -> Duration {
        let still = self
            .awaited
            .filter(|(entry, _)| (applied + 1..=last_log).contains(entry));
        self.awaited = still.or((applied < last_log).then_some((last_log, now)));
        self.awaited
            .map_or(Duration::ZERO, |(_, since)| now - since)
    }

    /// The revision that runs. Between a commit and the moment at which it runs there is always a little time, in
    /// which nobody needs to hear that the standby is not ready.
    fn runs(&mut self, committed: Revision, running: Revision, now: Instant) -> Revision {
        if running == committed {
            self.old_since = None;
            return running;
        }
        let waits = now - *self.old_since.get_or_insert(now);
        let is_taken_over = waits < MAX_LAG && running != Revision::default();
        if is_taken_over { committed } else { running }
    }

    /// Whether the other node should not have to wait for the next report.
    fn is_news(&mut self, facts: &NodeFacts) -> bool {
        let links = [
            &facts.interfaces_down,
            &facts.interfaces_deaf,
            &facts.interfaces_reached,
        ];
        let now = (facts.role, links.map(Clone::clone));
        let faults = std::mem::replace(&mut self.posted_faults, facts.traffic.clone());
        self.posted.replace(now.clone()) != Some(now) || faults != self.posted_faults
    }

    fn hear(&mut self, redundancy: Option<&vrrp::GroupStatus>, now: Instant) {
        let mut links = redundancy.iter().flat_map(|status| &status.links);
        let last = if links.any(|link| link.up) {
            &mut self.heard_at
        } else {
            &mut self.silent_at
        };
        *last = Some(now);
    }

    /// Tells of each configuration that was committed and does not run, until somebody has dropped it.
    fn lost(&mut self, names: &[Name]) {
        for change in self.candidates.see(names) {
            match change {
                candidates::Change::Raised(name) => tracing::warn!(
                    event = "candidate",
                    %name,
                    "a configuration committed during a partition was superseded: read it with 'tandem show config \
                     --candidate {name}'"
                ),
                candidates::Change::Cleared(name) => tracing::info!(
                    event = "candidate-over",
                    %name,
                    "candidate configuration dropped"
                ),
            }
        }
    }

    /// Tells a change of the verdict once it has been seen twice: between two heartbeats of a
    /// switchover both nodes or neither may seem active.
    fn tell(&mut self, judgement: &Judgement) {
        let now = judgement.verdict;
        if self.seen.replace(now) != Some(now) || self.told == Some(now) {
            return;
        }
        let before = self.told.replace(now).unwrap_or(Word::Unprotected);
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
    fn replication_is_late_by_its_oldest_entry_and_not_by_being_busy() {
        let mut memory = PollState::default();
        let at = |millis| Instant::START + Duration::from_millis(millis);
        for entry in 1..=20 {
            assert_eq!(
                memory.lag(entry - 1, entry, at(entry * 200)),
                Duration::ZERO
            );
        }
        assert_eq!(memory.lag(19, 25, at(4_900)), Duration::from_millis(900));
        assert_eq!(memory.lag(2, 2, at(5_000)), Duration::ZERO, "a new log");
    }

    #[test]
    fn a_configuration_is_behind_when_it_stays_behind() {
        let mut memory = PollState::default();
        let at = |millis| Instant::START + Duration::from_millis(millis);
        let (first, second) = (Revision(1), Revision(2));
        assert_eq!(
            memory.runs(first, Revision(0), at(0)),
            Revision(0),
            "none runs yet"
        );
        assert_eq!(memory.runs(first, first, at(100)), first);
        assert_eq!(memory.runs(second, first, at(200)), second);
        assert_eq!(memory.runs(second, first, at(1_199)), second);
        assert_eq!(memory.runs(second, first, at(1_200)), first);
        assert_eq!(memory.runs(second, second, at(1_300)), second);
        assert_eq!(memory.runs(Revision(3), second, at(9_000)), Revision(3));
    }
}
