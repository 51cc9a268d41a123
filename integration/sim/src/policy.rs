//! Runs the real forced-quorum policy on simulated inputs.
//!
//! ```text
//!   network: HA link state ──────────────┐
//!   site: advertisements, tie-breakers ──┼──► ha::survivor ──► force quorum
//!   member: quorum state ────────────────┘
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use ha::quorum_policy::{Action, Event, ForceQuorumMachine, QuorumFacts, QuorumLossPolicy};
use raft::Health;
use types::{Instant, Name, NodeId};

use crate::clock::Millis;
use crate::member::Member;
use crate::network::Network;
use crate::operator::OperatorAction;
use crate::random::Random;

/// Interval between evaluations of the forced-quorum policy.
const FORCE_QUORUM_CHECK_INTERVAL: Millis = Millis(100);
/// The address of the tie-breaker: the host that a node must reach to force a quorum.
const TIE_BREAKER_HOST_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(203, 0, 113, 1));

/// The simulated state of the LAN and the tie-breakers.
#[derive(Debug, Default)]
pub(crate) struct LanAndTieBreakerState {
    /// Whether VRRP advertisements between the nodes are dropped.
    pub(crate) drops_vrrp_advertisements: bool,
    /// Nodes that cannot reach any tie-breaker (a host that a node must reach to force a quorum).
    pub(crate) cut_off_from_tie_breakers: BTreeSet<NodeId>,
}

/// The forced-quorum policy state machines of all nodes.
#[derive(Debug)]
pub(crate) struct QuorumLossPolicies {
    policy: QuorumLossPolicy,
    /// The forced-quorum state machine of each node incarnation. A machine keeps no state across restarts.
    machines: BTreeMap<(NodeId, u32), ForceQuorumMachine>,
    next_evaluation_at: Millis,
}

impl QuorumLossPolicies {
    /// Picks the run's quorum-loss policy. If `can_force` is set, most runs force a quorum automatically; the others
    /// need an operator.
    pub(crate) fn new(can_force: bool, mut random: Random) -> Self {
        let policy = if can_force && random.chance_permille(850) {
            let hold = Duration::from_millis(random.between(300, 2_500));
            QuorumLossPolicy::Survive { hold }
        } else {
            QuorumLossPolicy::Freeze
        };
        Self {
            policy,
            machines: BTreeMap::new(),
            next_evaluation_at: Millis(0),
        }
    }

    /// Evaluates the quorum-loss policy of every running node if an evaluation is due, and returns the resulting
    /// forced-quorum actions.
    pub(crate) fn due_actions(
        &mut self,
        now: Millis,
        members: &[Member],
        (network, site): (&Network, &LanAndTieBreakerState),
    ) -> Vec<OperatorAction> {
        if self.policy == QuorumLossPolicy::Freeze || now < self.next_evaluation_at {
            return Vec::new();
        }
        self.next_evaluation_at = now + FORCE_QUORUM_CHECK_INTERVAL;
        let mut orders = Vec::new();
        for member in members.iter().filter(|member| is_running(member)) {
            let facts = quorum_loss_policy_input(member, members, (network, site));
            let machine = self
                .machines
                .entry((member.id, member.start_count))
                .or_insert_with(|| ForceQuorumMachine::new(self.policy));
            let at = Instant::START + now.duration();
            for action in machine.handle(Event::Sample(facts), at) {
                match action {
                    Action::ForceQuorum { .. } => {
                        orders.push(OperatorAction::ForceQuorumByPolicy(member.id));
                    }
                    Action::Report(_) => {}
                }
            }
        }
        orders
    }
}

fn is_running(member: &Member) -> bool {
    let process = member.process.as_ref();
    process.is_some_and(|process| process.stalled_until.is_none())
}

fn quorum_loss_policy_input(
    local: &Member,
    members: &[Member],
    (network, site): (&Network, &LanAndTieBreakerState),
) -> QuorumFacts {
    let mut others = members.iter().filter(|other| other.id != local.id);
    let speaking = |other: &&Member| is_running(other);
    let peer = others.find(speaking);
    let on_link = peer.filter(|peer| network.is_link_up(peer.id, local.id));
    let on_lan =
        peer.filter(|peer| !site.drops_vrrp_advertisements && sends_vrrp_advertisements(peer));
    let quorum = local.process.as_ref().is_some_and(|process| {
        process.with_cluster(|cluster| cluster.control.status().health == Health::Ok)
    });
    let named = |name: &str| vec![Name::from(name)];
    QuorumFacts {
        quorum,
        links_up: on_link.map_or_default(|_| named("ha-0")),
        adverts_on: on_lan.map_or_default(|_| named("lan")),
        tie_breakers: vec![(
            TIE_BREAKER_HOST_ADDRESS,
            !site.cut_off_from_tie_breakers.contains(&local.id),
        )],
    }
}

/// Whether a node considers itself active, and so sends VRRP advertisements. That is the case if it owns the highest
/// epoch in its own copy of the state.
fn sends_vrrp_advertisements(member: &Member) -> bool {
    let Some(process) = &member.process else {
        return false;
    };
    process
        .with_cluster(|cluster| cluster.control.state().highest_epoch().owner() == Some(member.id))
}
