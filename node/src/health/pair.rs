//! Collects the status of both nodes for the HA verdict, and builds the report for the peer.

use std::sync::Arc;
use std::time::Duration;

use ha::drill::Tally;
use ha::readiness::{Assessment, Facts};
use ha::report::Report;
use ha::verdict::{
    LinkFacts, Maintenance, NodeFacts, PairFacts, PeerFacts, Quorum, StorageFacts, WitnessFacts,
};
use raft::{GroupStatus, Health, MemberKind, MemberRole, MemberStatus, StorageHealth};
use types::{Epoch, Instant, PeerState, Revision};
use vrrp::{GroupStatus as Redundancy, Standing};

use super::groups::{deaf_devices, reached_devices};
use super::{HealthMonitor, PollState};
use crate::configuration::restart;
use crate::process::site::Peer;
use crate::replication::drift::DriftStatus;

/// A member is heard several times a second.
const MUTE: Duration = Duration::from_secs(2);

/// For the other node to run what was committed, and to say so; and for how long a datagram that is no heartbeat counts.
const COMMITTED: Duration = Duration::from_secs(4);

impl HealthMonitor {
    /// This node about itself.
    pub(super) fn node_facts(
        &self,
        (facts, assessment): (&Facts, &Assessment),
        groups: [&GroupStatus; 2],
        storage: StorageFacts,
        (drift, redundancy): (&DriftStatus, &[Arc<Redundancy>]),
        memory: &mut PollState,
        now: Instant,
    ) -> NodeFacts {
        let [control, state] = groups.map(quorum);
        let (contested, kernel_addresses) = self.claimed(redundancy, memory, now);
        let since_look = drift.at.map(|at| now.saturating_since(at));
        let verified_ago = drift.figures.equality.verified_ago;
        // `traffic_faults` borrows it too, and nested borrows deadlock with a commit between them.
        let valid = Arc::clone(&self.running.borrow().valid);
        NodeFacts {
            name: self.site.node.clone(),
            role: assessment.role,
            active: facts.active,
            control,
            state,
            revision: facts.revision,
            running: facts.running,
            interfaces_down: facts.interfaces_down.clone(),
            interfaces_deaf: redundancy
                .iter()
                .flat_map(|status| deaf_devices(status, now))
                .collect(),
            interfaces_reached: redundancy
                .iter()
                .flat_map(|status| reached_devices(status, now))
                .collect(),
            neighbors_lost: redundancy
                .iter()
                .flat_map(|status| out_of_reach(status))
                .collect(),
            conditions_failed: self
                .conditions
                .borrow()
                .iter()
                .filter(|it| it.tracked.standing != Standing::Reached)
                .map(|it| it.name.clone())
                .collect(),
            contested,
            kernel_addresses,
            out_of_service: self.data_plane.interfaces().out_of_service(),
            needs_start: restart::needed(&self.started_with, &valid, &self.site),
            holds_everything: assessment.holds_everything(),
            lag: facts.state.lag.max(drift.outbound.lag.now),
            pending: drift.outbound.pending,
            capacity: self.cluster.state.capacity() as u64,
            generation: groups[1].generation,
            untold: self.cluster.state.backlog() as u64,
            refused_lately: drift.refused_lately,
            shards_different: drift.figures.equality.different,
            verified_ago: since_look
                .zip(verified_ago)
                .map(|(since_look, ago)| since_look + ago),
            storage,
            keeps_candidates: self.cluster.control.lineage().no_room,
            traffic: self.traffic_faults(&mut memory.drops, now),
            routing: self.routing.borrow().lacks.clone(),
        }
    }

    pub(super) fn pair_facts(
        &self,
        here: NodeFacts,
        (peer, memory): (Option<Peer>, &mut PollState),
        groups: [&GroupStatus; 2],
        (drift, redundancy): (&DriftStatus, &[Arc<Redundancy>]),
        now: Instant,
    ) -> PairFacts {
        let links: Vec<_> = redundancy
            .iter()
            .take(1)
            .filter(|_| peer.is_some())
            .flat_map(|status| &status.links)
            .map(|link| LinkFacts {
                name: link.name.clone(),
                up: link.up,
                peer_hears_us: link.peer_hears_us,
                loses_percent: link.scattered_percent,
            })
            .collect();
        let told = drift.of(peer.as_ref());
        let report = told.filter(|peer| peer.is_fresh(now) && Some(peer.at) > memory.silent_at);
        let running = report.map(|peer| peer.report.facts.running);
        let runs_other = memory.runs_other(running.filter(|there| *there != here.running), now);
        let garbled = memory.is_garbled(redundancy.first().map(Arc::as_ref), now);
        let agrees = told.and_then(|peer| peer.agrees);
        let active_there = redundancy.iter().filter_map(|status| claimed(status)).max();
        PairFacts {
            maintenance: self.maintenance(),
            untried: self.untried(redundancy, peer.as_ref()),
            failed_drills: self.failed_drills(),
            groups: self.groups(redundancy),
            lacks_fabric: self
                .roles
                .lack_fabric(self.data_plane.fabric().worked_at(), now),
            hears_other_router: redundancy.iter().any(|status| is_advertised(status, now)),
            here,
            peer: peer.map(|peer| PeerFacts {
                name: peer.name.to_string(),
                heard: links.iter().any(|link| link.up),
                garbled,
                // Who has just died was heard everywhere until now.
                answers: answers(&peer, groups[0])
                    && now.saturating_since(memory.heard_at.unwrap_or_default()) > MUTE,
                apart: apart(&peer, groups[0]),
                runs_other,
                active: active_there,
                report: report.map(|peer| peer.report.facts.clone()),
            }),
            witness: witness(groups),
            links,
            agrees,
            candidates: self
                .cluster
                .control
                .state()
                .candidates()
                .iter()
                .map(|(name, _)| name.clone())
                .collect(),
        }
    }

    /// What somebody has said that they work on.
    fn maintenance(&self) -> Vec<Maintenance> {
        let running = self.running.borrow();
        let mut routers = running.valid.routers().iter();
        let mine = routers.find(|router| router.node(&self.site.node).is_some());
        let mode = mine.filter(|router| router.maintenance_mode);
        let state = self.cluster.control.state();
        let now = self.site.maintenance_clock.now(&state, self.clock);
        let members = self.site.nodes();
        let works = state.maintenances().at(now);
        let works = works.filter(|(node, _)| members.contains(node));
        let nodes = works.map(|(node, work)| Maintenance::Node {
            name: self.site.name(node),
            left: Duration::from_millis(work.until_unix_ms.saturating_sub(now)),
            by: work.by.clone(),
            why: work.why.clone(),
        });
        let mode = mode.map(|_| Maintenance::Router);
        mode.into_iter().chain(nodes).collect()
    }
}

impl PollState {
    /// The disk of a store in that state of `health`.
    pub(super) fn storage(&self, health: &StorageHealth, facts: &Facts) -> StorageFacts {
        let damaged = self.damaged_stores.iter();
        StorageFacts {
            free_percent: health.room.map(|room| room.free_percent()),
            lacks_room: facts.lacks_room.clone(),
            damaged: damaged.map(|path| path.display().to_string()).collect(),
        }
    }

    /// The configuration of the `other` node, once it has been another one for longer than a commit takes.
    fn runs_other(&mut self, other: Option<Revision>, now: Instant) -> Option<Revision> {
        let Some(other) = other else {
            self.differs_since = None;
            return None;
        };
        let since = *self.differs_since.get_or_insert(now);
        Some(other).filter(|_| now - since > COMMITTED)
    }

    /// Whether something arrives on the HA links that is no heartbeat.
    fn is_garbled(&mut self, redundancy: Option<&vrrp::GroupStatus>, now: Instant) -> bool {
        let links = redundancy.iter().flat_map(|status| &status.links);
        let refused = links.map(|link| link.refused).sum();
        let (before, at) = &mut self.garbage;
        if refused > *before {
            *at = Some(now);
        }
        *before = refused;
        at.is_some_and(|at| now - at < COMMITTED)
    }
}

/// What this node tells the other one.
pub(super) fn report(facts: NodeFacts, drift: &DriftStatus, tally: Tally) -> Report {
    Report {
        tally,
        facts,
        agreed: drift.agreed,
        programmed: drift.programmed.clone(),
        drift: drift.figures,
        outbound: drift.outbound,
        inbound: drift.inbound,
    }
}

/// The witness, if the router has one, as both groups see it.
fn witness(groups: [&GroupStatus; 2]) -> Option<WitnessFacts> {
    let of = |group: &GroupStatus| {
        let mut members = group.members.iter();
        members
            .find(|member| member.kind == MemberKind::Witness)
            .cloned()
    };
    let [control, state] = groups.map(of);
    let votes = |member: &MemberStatus| member.role == MemberRole::Voter;
    control.map(|witness| WitnessFacts {
        votes: votes(&witness) && state.as_ref().is_some_and(votes),
        name: witness.name.to_string(),
        heard_ago: witness.heard_ago,
        trouble: witness.trouble,
        too_far: witness.too_far,
    })
}

/// Whether the other node forwards, by its heartbeats, while its part in agreement has been silent for longer than an
/// election takes: what it opens now reaches nobody here.
pub(super) fn is_mute(
    redundancy: &[Arc<Redundancy>],
    peer: Option<&Peer>,
    state: &GroupStatus,
) -> bool {
    let Some(peer) = peer.filter(|_| redundancy.iter().any(|status| claimed(status).is_some()))
    else {
        return false;
    };
    !answers(peer, state)
}

/// Whether the other node's part in agreement has been heard lately.
fn answers(peer: &Peer, group: &GroupStatus) -> bool {
    let heard = group.member(peer.id).and_then(|member| member.heard_ago);
    heard.is_some_and(|ago| ago <= MUTE)
}

/// Between the wall clocks, while both talk.
fn apart(peer: &Peer, group: &GroupStatus) -> Duration {
    let member = group.member(peer.id).filter(|_| answers(peer, group));
    member.map_or(Duration::ZERO, |member| member.apart)
}

/// Whether somebody else is heard as the Active router.
fn is_advertised(status: &Redundancy, now: Instant) -> bool {
    status.members.iter().any(|member| {
        let down = member.interval.duration() * 4;
        member.heard_at.is_some_and(|at| now < at + down)
    })
}

/// Tracked neighbours that are not relied on.
fn out_of_reach(status: &Redundancy) -> Vec<String> {
    let neighbors = status.weighed_by();
    let lost =
        neighbors.filter(|neighbor| neighbor.standing != Standing::Reached || neighbor.lacks_bfd);
    lost.map(|lost| match lost.tcp_port {
        Some(port) => format!("{} tcp {port} on {}", lost.address, lost.device),
        None => format!("{} on {}", lost.address, lost.device),
    })
    .collect()
}

/// The epoch under which the peer says that it forwards, while it is heard.
pub(super) fn claimed(redundancy: &Redundancy) -> Option<Epoch> {
    let peer = redundancy.peer?;
    (peer.state == PeerState::Active).then_some(peer.epoch)
}

fn quorum(status: &GroupStatus) -> Quorum {
    match &status.health {
        Health::Ok => Quorum::Ok,
        Health::Starting | Health::NoQuorum => Quorum::Lacking,
        Health::Stopped(why) => Quorum::Stopped { why: why.clone() },
    }
}

/// How long the tables may have been compared ago to count as proven.
pub(super) fn proven_at(drift: &DriftStatus) -> Option<Instant> {
    let whole = drift.figures.equality.verified_ago? == Duration::ZERO;
    drift.at.filter(|_| whole)
}
