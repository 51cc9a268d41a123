//! Tests that the pair keeps its invariants and recovers under random faults.
//!
//! Each case is a seeded fault script. A failure prints the seed and the minimized script.

mod script;

use std::time::Duration;

use proptest::prelude::*;
use types::{Epoch, Instant, SwitchoverReason};
use vrrp_machine::{Event, Standing};

use self::script::{Fault, arb_fault};
use crate::two_routers::fixtures::ADVERT_INTERVAL;
use crate::two_routers::world::{
    LINK_LATENCY, MEMBER_COUNT, Node, PairSetup, Simulation, group_plan,
};

/// The time allowed for forwarding to resume after the last fault: two down intervals of a node with a lowered
/// priority, plus the time after which a node takes back an active role that it released and no other router took.
const MAX_RECOVERY_TIME: Duration = Duration::from_millis(300);

/// The extra recovery time allowed after advertisements have been dropped, because a conflict probe may then hold a
/// Backup back.
const EXTRA_RECOVERY_TIME_ON_ADVERT_LOSS: Duration = Duration::from_millis(3_500);

/// The time within which the peer learns that a node has become Active, if the two are in contact.
const TIME_FOR_PEER_TO_LEARN_OF_TAKEOVER: Duration = Duration::from_millis(60);

/// The time that the Active node takes to detect that its peer has more links.
const TIME_TO_NOTICE_PEER_HAS_MORE_LINKS: Duration = Duration::from_millis(50);

proptest! {
    #![proptest_config(ProptestConfig { cases: ProptestConfig::default().cases.max(1_000), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn pair_restores_forwarding_and_resolves_dual_active_under_random_faults(
        priorities in prop_oneof![Just([200, 110]), Just([110, 200]), Just([100, 100])],
        preempt in any::<bool>(),
        uptime_tiebreaker in any::<[bool; 2]>(),
        random in 1_u64..,
        script in proptest::collection::vec((arb_pause_ms(), arb_fault()), 1..40),
    ) {
        let mut trial = FaultSimulation::new(PairSetup { priorities, preempt, uptime_tiebreaker, ..PairSetup::default() }, random);
        for (millis, fault) in script {
            trial.run_for(Duration::from_millis(millis))?;
            trial.inject(fault);
        }
        trial.run_for(MAX_RECOVERY_TIME * 2)?;
        trial.repair_all();
        trial.run_for(MAX_RECOVERY_TIME * 4)?;
        trial.world.reset_measurements();
        trial.run_for(Duration::from_secs(1))?;
        let world = &trial.world;
        prop_assert_eq!(world.active_nodes().len(), 1, "one of them, when all is well");
        prop_assert_eq!(world.outage_time + world.dual_active_time, Duration::ZERO);
        prop_assert!(world.transitions(0).is_empty() && world.transitions(1).is_empty());
    }
}

/// A dual-active conflict ends quickly even if the last heartbeat is still valid while the peer's advertisements
/// already arrive.
#[test]
fn dual_active_ends_quickly_when_heartbeats_have_just_stopped() {
    let priorities = [110, 200];
    let setup = PairSetup {
        priorities,
        preempt: false,
        ..PairSetup::default()
    };
    let mut trial = FaultSimulation::new(setup, 1);
    let sleep = Fault::StallNode {
        node: 1,
        millis: 48,
    };
    let ha = |rx_blocked| Fault::BlockHaLink { rx_blocked };
    for (millis, fault) in [
        (0, sleep),
        (4, ha([false, true])),
        (53, ha([true, true])),
        (11, ha([false, true])),
    ] {
        trial.run_for(Duration::from_millis(millis)).unwrap();
        trial.inject(fault);
    }
    trial.run_for(MAX_RECOVERY_TIME * 2).unwrap();
}

/// Generates the milliseconds between two faults: often too short for a recovery, sometimes long enough.
fn arb_pause_ms() -> impl Strategy<Value = u64> {
    prop_oneof![3 => 0_u64..150, 1 => 400_u64..900]
}

struct FaultSimulation {
    world: Simulation,
    setup: PairSetup,
    /// The highest epoch that each node has claimed or received, as stored on its disk.
    stored_epochs: [Epoch; 2],
    /// When the last fault was injected or ended.
    stable_since: Instant,
    /// Since when both nodes have been Active: first while an HA link works, and second while all LANs work.
    conflict_since: [Option<Instant>; 2],
    outage_since: Option<Instant>,
    has_lost_adverts: bool,
    /// Since when each node has been Active with all links up and its heartbeats arriving.
    healthy_active_since: [Option<Instant>; 2],
    /// Whether each node was Active with all links up at the previous check.
    was_active: [bool; 2],
    /// Since when the node with fewer links has been Active while its peer could detect that.
    misplaced_since: Option<Instant>,
}

impl FaultSimulation {
    fn new(setup: PairSetup, random: u64) -> Self {
        let mut world = Simulation::with_elected_active(&setup);
        world.rng_state = random;
        Self {
            stable_since: world.now,
            world,
            setup,
            stored_epochs: [Epoch::NONE; 2],
            conflict_since: [None; 2],
            outage_since: None,
            has_lost_adverts: false,
            healthy_active_since: [None; 2],
            was_active: [false; 2],
            misplaced_since: None,
        }
    }

    fn inject(&mut self, fault: Fault) {
        let world = &mut self.world;
        if !matches!(fault, Fault::StartNode(node) if world.nodes[node].alive) {
            self.stable_since = world.now;
        }
        match fault {
            Fault::KillNode(node) => world.kill(node),
            Fault::StartNode(node) if !world.nodes[node].alive => {
                let id = u8::try_from(node + 1).unwrap();
                let mut again = group_plan(id, self.setup.priorities[node]);
                again.preempt_mode = self.setup.preempt;
                again.uptime_tiebreaker = self.setup.uptime_tiebreaker[node];
                again.boot += world.now.as_nanos();
                again.initial_epoch = self.stored_epochs[node];
                world.restart(node, again);
            }
            Fault::SetLink { node, member, up } => change_link(world, node, member, up),
            Fault::SwitchRestart { first, member, up } => {
                change_link(world, first, member, up);
                change_link(world, 1 - first, member, up);
            }
            Fault::BlockLan { member, rx_blocked } => {
                world.lan_rx_blocked[usize::from(member)] = rx_blocked;
            }
            Fault::BlockHaLink { rx_blocked } => world.ha_rx_blocked = rx_blocked,
            Fault::StallNode { node, millis } => {
                world.stall(node, Duration::from_millis(millis));
                self.stable_since += Duration::from_millis(millis);
            }
            Fault::PacketLoss(percent) => world.loss_percent = percent,
            Fault::LanFilter { adverts, probes } => {
                (world.drops_adverts, world.drops_conflict_probes) = (adverts, probes);
            }
            Fault::Switchover => {
                if let [active] = world.active_nodes()[..]
                    && world.nodes[active].is_alive_and_not_stalled()
                {
                    world.dispatch(active, Event::Release(SwitchoverReason::Order));
                    self.healthy_active_since = [None; 2];
                    self.was_active = [false; 2];
                }
            }
            Fault::SimulatedFailure => {
                if let [active] = world.active_nodes()[..]
                    && world.nodes[active].is_alive_and_not_stalled()
                {
                    world.dispatch(active, Event::PlayDead);
                    self.healthy_active_since = [None; 2];
                }
            }
            Fault::Maintenance { node, begins } if world.nodes[node].alive => {
                world.dispatch(node, Event::Maintenance(begins));
            }
            Fault::StartNode(_) | Fault::Maintenance { .. } => {}
        }
    }

    fn repair_all(&mut self) {
        self.inject(Fault::BlockHaLink {
            rx_blocked: [false; 2],
        });
        self.inject(Fault::PacketLoss(0));
        (self.world.drops_adverts, self.world.drops_conflict_probes) = (false, false);
        for member in 0..MEMBER_COUNT {
            self.inject(Fault::BlockLan {
                member,
                rx_blocked: [false; 2],
            });
            for node in [0, 1] {
                self.inject(Fault::SetLink {
                    node,
                    member,
                    up: true,
                });
            }
        }
        for node in [0, 1] {
            self.inject(Fault::StartNode(node));
            self.inject(Fault::Maintenance {
                node,
                begins: false,
            });
        }
    }

    fn run_for(&mut self, time: Duration) -> Result<(), TestCaseError> {
        let end = self.world.now + time;
        while self.world.step(end) {
            self.check_invariants()?;
        }
        self.world.run_until(end);
        self.check_invariants()
    }

    fn check_invariants(&mut self) -> Result<(), TestCaseError> {
        let now = self.world.now;
        for (kept, node) in self.stored_epochs.iter_mut().zip(&self.world.nodes) {
            *kept = (*kept).max(node.group.highest_epoch());
        }
        self.has_lost_adverts |= self.world.loss_percent > 0 || self.world.drops_adverts;
        self.check_outage_is_bounded(now)?;
        self.check_dual_active_is_bounded(now)?;
        self.check_node_with_more_links_is_active(now)?;
        self.check_no_needless_takeover(now)
    }

    fn is_within_recovery_limit(&self, recovery: Duration) -> bool {
        recovery <= MAX_RECOVERY_TIME
            || (self.has_lost_adverts
                && recovery <= MAX_RECOVERY_TIME + EXTRA_RECOVERY_TIME_ON_ADVERT_LOSS)
    }

    fn check_outage_is_bounded(&mut self, now: Instant) -> Result<(), TestCaseError> {
        let nodes = &self.world.nodes;
        let is_outage = !nodes.iter().any(|node| node.is_forwarding(now));
        let could = nodes
            .iter()
            .any(|node| node.is_alive_and_not_stalled() && node.has_carrier.contains(&true));
        self.outage_since = (is_outage && could).then(|| self.outage_since.unwrap_or(now));
        if let Some(since) = self.outage_since {
            let since = since.max(self.stable_since);
            let lasts = now.saturating_since(since);
            prop_assert!(
                self.is_within_recovery_limit(lasts),
                "nobody forwards since {since}"
            );
        }
        Ok(())
    }

    fn check_dual_active_is_bounded(&mut self, now: Instant) -> Result<(), TestCaseError> {
        let world = &self.world;
        let conflict = world.active_nodes().len() == 2
            && world.nodes.iter().all(Node::is_alive_and_not_stalled);
        let whole = world
            .nodes
            .iter()
            .all(|node| !node.has_carrier.contains(&false));
        let by_ha = world.loss_percent == 0 && world.ha_rx_blocked == [false; 2];
        let passes = !world.drops_adverts && !world.lan_rx_blocked.as_flattened().contains(&true);
        let by_lan = world.loss_percent == 0 && whole && passes;
        for (since, (can_communicate, most)) in self.conflict_since.iter_mut().zip([
            (by_ha, ADVERT_INTERVAL + LINK_LATENCY * 2),
            // Heartbeats stay valid until three are missed; resolving the conflict over the LANs then takes one more
            // interval.
            (by_lan, ADVERT_INTERVAL * 4 + LINK_LATENCY * 2),
        ]) {
            *since = (conflict && can_communicate).then(|| since.unwrap_or(now));
            let lasts = since.map_or_default(|since| now - since);
            prop_assert!(lasts <= most, "both have had the role for {lasts:?}");
        }
        Ok(())
    }

    /// Checks that the node with more links becomes Active: by a switchover as in `ha::placement` if heartbeats work,
    /// or else by a VRRP takeover.
    fn check_node_with_more_links_is_active(&mut self, now: Instant) -> Result<(), TestCaseError> {
        let world = &self.world;
        let links = |node: usize| {
            world.nodes[node]
                .has_carrier
                .iter()
                .filter(|up| **up)
                .count()
        };
        let outweighed = match world.active_nodes()[..] {
            [active] if links(active) < links(1 - active) && world.loss_percent == 0 => {
                Some(active)
            }
            _ => None,
        };
        let both_awake = world.nodes.iter().all(Node::is_alive_and_not_stalled);
        let outweighed = outweighed.filter(|_| both_awake);
        let Some(active) = outweighed else {
            self.misplaced_since = None;
            return Ok(());
        };
        let other = 1 - active;
        let by_ha = world.ha_rx_blocked == [false; 2];
        let is_whole = !world.nodes[other].has_carrier.contains(&false);
        let by_vrrp = world.ha_rx_blocked == [true; 2] && is_whole;
        if !by_ha && !by_vrrp {
            self.misplaced_since = None;
            return Ok(());
        }
        let since = *self.misplaced_since.get_or_insert(now);
        let lasts = now.saturating_since(since.max(self.stable_since));
        prop_assert!(
            self.is_within_recovery_limit(lasts),
            "node {active} has the role with fewer links"
        );
        if by_ha && now - since >= TIME_TO_NOTICE_PEER_HAS_MORE_LINKS {
            self.world
                .dispatch(active, Event::Release(SwitchoverReason::OutOfReach));
            self.was_active = [false; 2];
        }
        Ok(())
    }

    /// Checks that an Active node with all links and working heartbeats keeps the role, whatever happens to its peer.
    fn check_no_needless_takeover(&mut self, now: Instant) -> Result<(), TestCaseError> {
        let world = &self.world;
        for (node, since) in self.healthy_active_since.iter_mut().enumerate() {
            let (this, other) = (&world.nodes[node], &world.nodes[1 - node]);
            // During a simulated failure the node is meant to lose the role.
            let is_silent = this.group.is_simulating_failure();
            let heartbeats_arrive =
                world.loss_percent == 0 && !world.ha_rx_blocked[1 - node] && !is_silent;
            let is_healthy = this.is_alive_and_not_stalled()
                && !this.has_carrier.contains(&false)
                && heartbeats_arrive;
            let is_settled =
                since.is_some_and(|since| now - since >= TIME_FOR_PEER_TO_LEARN_OF_TAKEOVER);
            if is_healthy && is_settled && !self.setup.preempt {
                prop_assert!(this.is_active(now), "node {node} lost the role for nothing");
            }
            let has_all = this.is_alive_and_not_stalled() && !this.has_carrier.contains(&false);
            if has_all && self.was_active[node] && !self.setup.preempt {
                let lacks = other.has_carrier.contains(&false);
                let is_replaced = !this.is_active(now) && other.is_active(now) && lacks;
                prop_assert!(
                    !is_replaced,
                    "node {node} lost the role to one without a link"
                );
            }
            // A node that has heard nobody yields to a serving one, whatever their links are.
            let is_established = this.group.standing() == Standing::Established;
            self.was_active[node] = has_all && this.is_active(now) && is_established;
            let keeps = is_healthy
                && this.is_active(now)
                && (is_settled || other.forwarding_epoch.is_none());
            *since = keeps.then(|| since.unwrap_or(now));
        }
        Ok(())
    }
}

fn change_link(world: &mut Simulation, node: usize, member: u8, up: bool) {
    if world.nodes[node].has_carrier[usize::from(member)] != up {
        world.set_link(node, member, up);
    }
}
