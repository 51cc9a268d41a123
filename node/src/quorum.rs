//! Handles a loss of quorum: collects evidence about the peer, and forces a quorum if `ha::quorum_policy` allows
//! it.

mod probes;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use config::bootstrap::WithoutQuorumPolicy;
use context::identity::{NodeIdentity, Peer};
use context::inputs::{InputChanged, WatchedInputs};
use context::roles::GroupRoles;
use context::running::RunningConfig;
use ha::quorum_policy::{
    Action, Event, ForceQuorumMachine, QuorumDecision, QuorumFacts, QuorumLossPolicy, WaitReason,
};
use probes::{ProbeRunner, ProbeTarget};
use raft::{ControlGroupHandle, Health, MemberKind};
use raft_state::ForcedQuorumReason;
use runtime::{Actor, Clock, actor, watch};
use types::{Instant, Name};

use crate::probe::ProbeDestination;

/// The quorum monitor's sampling interval while there is a quorum and the peer is reachable.
const HEALTHY_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The quorum monitor's sampling interval while the quorum or the peer is lost. The quorum-loss policy treats a longer
/// gap as a stall of this node.
const DEGRADED_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a message from the peer counts as evidence that it is alive.
const PEER_LIVENESS_TIMEOUT: Duration = Duration::from_secs(2);
/// The name under which the Raft connection is listed among the paths on which the peer was seen.
pub(crate) const RAFT_CONNECTION_LABEL: &str = "the Raft connection";

/// The quorum monitor's state, which operators see and against which their requests are checked.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct QuorumStatus {
    pub(crate) policy: QuorumLossPolicy,
    pub(crate) verdict: QuorumDecision,
    /// The links and devices on which the peer was recently seen.
    pub(crate) links_with_peer_contact: Vec<Name>,
}

/// Watches the quorum and the peer, and applies the quorum-loss policy.
pub(crate) struct QuorumMonitor {
    pub(crate) clock: Clock,
    pub(crate) control: ControlGroupHandle,
    pub(crate) roles: GroupRoles,
    pub(crate) running: watch::Receiver<RunningConfig>,
    pub(crate) site: NodeIdentity,
    /// The configured quorum-loss policy, which applies while the cluster has no witness.
    pub(crate) policy: QuorumLossPolicy,
    pub(crate) tie_breaker_addresses: Vec<IpAddr>,
    /// Publishes the quorum status; `None` while this node has no peer.
    pub(crate) status_sender: watch::Sender<Option<QuorumStatus>>,
    pub(crate) inputs: WatchedInputs,
    /// The observations about the peer; `None` while this node has no peer.
    pub(crate) peer_liveness: Option<PeerLivenessObservations>,
}

/// This node's observations of whether the peer is alive, as input to the quorum-loss policy.
pub(crate) struct PeerLivenessObservations {
    peer: Peer,
    policy: QuorumLossPolicy,
    machine: ForceQuorumMachine,
    sample_at: Instant,
    /// The number of advertisements received on each shared device, as of the last sample.
    advert_counts: BTreeMap<String, u64>,
    last_seen: BTreeMap<Name, Instant>,
    probes: ProbeRunner,
}

/// Converts the quorum-loss setting of `node.toml` into a policy and its tie-breaker addresses.
pub(crate) fn quorum_loss_policy(
    without_quorum: &WithoutQuorumPolicy,
) -> (QuorumLossPolicy, Vec<IpAddr>) {
    match without_quorum {
        WithoutQuorumPolicy::Freeze => (QuorumLossPolicy::Freeze, Vec::new()),
        WithoutQuorumPolicy::ForceQuorum {
            hold_time,
            tie_breakers,
        } => (
            QuorumLossPolicy::Survive { hold: *hold_time },
            tie_breakers.clone(),
        ),
    }
}

impl Actor for QuorumMonitor {
    type Message = InputChanged;

    async fn receive(&mut self) -> Option<InputChanged> {
        Some(self.inputs.changed().await)
    }

    fn deadline(&self) -> Option<Instant> {
        self.peer_liveness.as_ref().map(|it| it.sample_at)
    }

    async fn handle(&mut self, _: actor::Event<InputChanged>, now: Instant) {
        let (known, policy) = (self.peer_liveness.take(), self.effective_policy());
        let Some(peer) = self.site.peer() else {
            self.status_sender.send_if_changed(None);
            return;
        };
        // The evidence starts again when the peer changes, or a witness joins or leaves.
        let known = known.filter(|it| it.peer == peer && it.policy == policy);
        let mut evidence = known.unwrap_or_else(|| PeerLivenessObservations {
            peer,
            policy,
            machine: ForceQuorumMachine::new(policy),
            sample_at: now,
            advert_counts: BTreeMap::new(),
            last_seen: BTreeMap::new(),
            probes: ProbeRunner::default(),
        });
        let facts = self.collect_quorum_facts(&mut evidence, now);
        let is_idle = facts.quorum
            && !facts.links_up.is_empty()
            && (self.roles.is_peer_reachable() || self.roles.first().is_none());
        evidence.sample_at = self.clock.next_tick(if is_idle {
            HEALTHY_POLL_INTERVAL
        } else {
            DEGRADED_POLL_INTERVAL
        });
        let sample = Event::Sample(facts);
        let actions = evidence.machine.handle(sample, self.clock.now());
        self.status_sender.send_if_changed(Some(QuorumStatus {
            policy,
            verdict: evidence.machine.decision().clone(),
            links_with_peer_contact: evidence.last_seen.keys().cloned().collect(),
        }));
        self.peer_liveness = Some(evidence);
        for action in actions {
            match action {
                Action::Report(verdict) => log_quorum_decision(&verdict),
                Action::ForceQuorum { silent_for } => self.force_quorum(silent_for).await,
            }
        }
    }
}

impl QuorumMonitor {
    fn collect_quorum_facts(
        &self,
        evidence: &mut PeerLivenessObservations,
        now: Instant,
    ) -> QuorumFacts {
        let peer = &evidence.peer;
        let quorum = self.has_quorum();
        let redundancy = self.roles.statuses();
        let links = redundancy.iter().take(1).flat_map(|status| &status.links);
        let mut links_up: Vec<Name> = links.filter(|it| it.up).map(|it| it.name.clone()).collect();
        let control = self.control.status();
        let last_seen_ago = control.member(peer.id).and_then(|it| it.last_seen_ago);
        let raft_message_age = last_seen_ago.filter(|ago| *ago < PEER_LIVENESS_TIMEOUT);
        if raft_message_age.is_some() {
            links_up.push(Name::from(RAFT_CONNECTION_LABEL));
        }
        let mut adverts_on = Vec::new();
        for member in redundancy.iter().flat_map(|status| &status.members) {
            let device = format!("{} {}", member.device, member.family);
            let count = member.adverts_received;
            let before = evidence.advert_counts.insert(device, count);
            let received = before.is_some_and(|before| before != count);
            let device = Name::from(member.device.as_str());
            // List a device once, although IPv4 and IPv6 have separate virtual routers.
            if received && !adverts_on.contains(&device) {
                adverts_on.push(device);
            }
        }
        evidence.probes.collect_results(now);
        if !quorum && evidence.probes.is_due(now) {
            let targets = self.probe_targets(peer);
            evidence.probes.start_round(targets, self.clock, now);
        }
        // Only an active node advertises, so a live standby is detected by its probe replies.
        for device in evidence.probes.devices_with_peer_reply() {
            if !adverts_on.contains(device) {
                adverts_on.push(device.clone());
            }
        }
        for path in links_up.iter().chain(&adverts_on) {
            evidence.last_seen.insert(path.clone(), now);
        }
        // Record when the last Raft message arrived, not the time of this sample.
        if let Some(ago) = raft_message_age {
            let now = now.as_nanos();
            let ago = u64::try_from(ago.as_nanos()).unwrap_or(u64::MAX);
            let at = Instant::from_nanos(now.saturating_sub(ago));
            evidence
                .last_seen
                .insert(Name::from(RAFT_CONNECTION_LABEL), at);
        }
        let last_seen = &mut evidence.last_seen;
        last_seen.retain(|_, at| now - *at < PEER_LIVENESS_TIMEOUT);
        let with_reply = |it: &IpAddr| (*it, evidence.probes.has_tie_breaker_replied(*it));
        QuorumFacts {
            quorum,
            links_up,
            adverts_on,
            tie_breakers: self.tie_breaker_addresses.iter().map(with_reply).collect(),
        }
    }

    /// Whether the control group has a quorum. A starting or stopped group counts as having one, because a quorum
    /// cannot be forced on it.
    fn has_quorum(&self) -> bool {
        !self.control.cluster_generation().is_frozen
            && self.control.status().health != Health::NoQuorum
    }

    /// The targets of one round of probes: the tie-breakers, and the peer on each shared interface.
    fn probe_targets(&self, peer: &Peer) -> Vec<(ProbeTarget, ProbeDestination)> {
        let running = self.running.get();
        let Ok((router, node)) = self.site.find_router_and_node(&running.valid) else {
            return Vec::new();
        };
        let tie_breakers = self.tie_breaker_addresses.iter().map(|address| {
            let tie_breaker = ProbeDestination::for_tie_breaker(*address, router, node);
            (ProbeTarget::TieBreaker(*address), tie_breaker)
        });
        let peer = router.node(peer.name.as_str());
        let peer = peer.map(|peer| ProbeDestination::peer_addresses_by_device(node, peer));
        let peer = peer.into_iter().flatten();
        let peer = peer.map(|(device, neighbour)| (ProbeTarget::Peer(device), neighbour));
        tie_breakers.chain(peer).collect()
    }

    /// The policy in effect: `QuorumLossPolicy::Witness` while the member list has a witness, even if the list comes
    /// only from node.toml.
    fn effective_policy(&self) -> QuorumLossPolicy {
        let members = self.control.watch_members();
        let view = members.get();
        let mut members = view.members().iter();
        if members.any(|member| member.kind == MemberKind::Witness) {
            QuorumLossPolicy::Witness
        } else {
            self.policy
        }
    }

    async fn force_quorum(&self, silent_for: Duration) {
        tracing::warn!(
            ?silent_for,
            "all checks show that the peer is down; forcing a quorum"
        );
        let (reason, by) = (ForcedQuorumReason::Automatic, "policy".to_owned());
        match self.control.force_quorum(reason, by).await {
            Ok(cluster_generation) => tracing::warn!(%cluster_generation, "quorum forced"),
            // The next sample evaluates the policy again, and retries.
            Err(error) => tracing::warn!(%error, "cannot force quorum"),
        }
    }
}

fn log_quorum_decision(verdict: &QuorumDecision) {
    match verdict {
        QuorumDecision::HasQuorum => tracing::info!("the control group has a quorum"),
        QuorumDecision::Waiting(reasons) => {
            let reasons: Vec<_> = reasons.iter().map(ToString::to_string).collect();
            tracing::warn!(doubts = reasons.join("; "), "no quorum");
        }
        QuorumDecision::Frozen => tracing::error!(
            "the configuration is frozen: there is no quorum. 'tandem show cluster' shows the missing members and \
             how to recover"
        ),
        QuorumDecision::Forcing => tracing::warn!("no quorum, and the other node is down"),
    }
}

impl QuorumStatus {
    pub(crate) fn reasons_not_to_force_quorum(&self) -> Vec<String> {
        match &self.verdict {
            QuorumDecision::Waiting(reasons) => reasons.iter().map(ToString::to_string).collect(),
            QuorumDecision::HasQuorum | QuorumDecision::Frozen | QuorumDecision::Forcing => {
                Vec::new()
            }
        }
    }

    /// Whether the quorum has been lost for longer than a leader election takes.
    pub(crate) fn is_stalled(&self) -> bool {
        let is_election = |it: &WaitReason| matches!(it, WaitReason::Election { .. });
        match &self.verdict {
            QuorumDecision::Frozen => true,
            QuorumDecision::Waiting(reasons) => !reasons.iter().any(is_election),
            QuorumDecision::HasQuorum | QuorumDecision::Forcing => false,
        }
    }
}
