//! Tests that the pair keeps its invariants and recovers under random faults.
//!
//! Each case is a seeded fault script. A failure prints the seed and the minimized script.

mod script;

use std::time::Duration;

use proptest::prelude::*;
use types::{Epoch, Instant, SwitchoverReason};
use vrrp_machine::Event;

use self::script::{Fault, fault};
use crate::two_routers::pace::INTERVAL;
use crate::two_routers::world::{LATENCY, MEMBERS, Node, Setup, World, plan};

/// For whoever can forward to do so, once nothing new happens: two down intervals of a node that is worse off, and the time
/// after which a role that nobody wanted is taken back.
const RECOVERY: Duration = Duration::from_millis(300);

/// What is added to that once a probe may have come without its adverts.
const HELD: Duration = Duration::from_millis(3_500);

/// After this time with the role, everybody who can hear it has heard of it.
const SETTLED: Duration = Duration::from_millis(60);

/// For the node that has the role to see that the other one has more links.
const PLACEMENT: Duration = Duration::from_millis(50);

proptest! {
    #![proptest_config(ProptestConfig { cases: ProptestConfig::default().cases.max(1_000), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_pair_forwards_whenever_it_can_and_agrees_when_it_can_talk(
        priorities in prop_oneof![Just([200, 110]), Just([110, 200]), Just([100, 100])],
        preempt in any::<bool>(),
        by_uptime in any::<[bool; 2]>(),
        random in 1_u64..,
        script in proptest::collection::vec((pause(), fault()), 1..40),
    ) {
        let mut trial = Trial::new(Setup { priorities, preempt, by_uptime, ..Setup::default() }, random);
        for (millis, fault) in script {
            trial.run_for(Duration::from_millis(millis))?;
            trial.strike(fault);
        }
        trial.run_for(RECOVERY * 2)?;
        trial.mend();
        trial.run_for(RECOVERY * 4)?;
        trial.world.forget();
        trial.run_for(Duration::from_secs(1))?;
        let world = &trial.world;
        prop_assert_eq!(world.active().len(), 1, "one of them, when all is well");
        prop_assert_eq!(world.outage + world.dual_active, Duration::ZERO);
        prop_assert!(world.transitions(0).is_empty() && world.transitions(1).is_empty());
    }
}

/// They count for a moment more, in which the other node's advertisements are heard already.
#[test]
fn a_conflict_ends_soon_where_heartbeats_have_just_stopped() {
    let priorities = [110, 200];
    let setup = Setup {
        priorities,
        preempt: false,
        ..Setup::default()
    };
    let mut trial = Trial::new(setup, 1);
    let sleep = Fault::Sleep {
        node: 1,
        millis: 48,
    };
    let ha = |deaf| Fault::Ha { deaf };
    for (millis, fault) in [
        (0, sleep),
        (4, ha([false, true])),
        (53, ha([true, true])),
        (11, ha([false, true])),
    ] {
        trial.run_for(Duration::from_millis(millis)).unwrap();
        trial.strike(fault);
    }
    trial.run_for(RECOVERY * 2).unwrap();
}

/// Often too short to recover, sometimes long enough.
fn pause() -> impl Strategy<Value = u64> {
    prop_oneof![3 => 0_u64..150, 1 => 400_u64..900]
}

struct Trial {
    world: World,
    setup: Setup,
    /// The highest epoch that each node has claimed or heard of, which its disk keeps.
    kept: [Epoch; 2],
    /// Since when nothing new has happened.
    calm_since: Instant,
    /// Since when both have the role and could tell each other over the HA link, or by all LANs alone.
    conflict_since: [Option<Instant>; 2],
    dark_since: Option<Instant>,
    has_lost_adverts: bool,
    /// Since when each node has the role, lacks nothing and is heard.
    sound_since: [Option<Instant>; 2],
    /// Which node had the role and all its links a moment ago.
    was_active: [bool; 2],
    /// Since when one with fewer links has the role, as the other one can know.
    outweighed_since: Option<Instant>,
}

impl Trial {
    fn new(setup: Setup, random: u64) -> Self {
        let mut world = World::settled(&setup);
        world.random = random;
        Self {
            calm_since: world.now,
            world,
            setup,
            kept: [Epoch::NONE; 2],
            conflict_since: [None; 2],
            dark_since: None,
            has_lost_adverts: false,
            sound_since: [None; 2],
            was_active: [false; 2],
            outweighed_since: None,
        }
    }

    fn strike(&mut self, fault: Fault) {
        let world = &mut self.world;
        if !matches!(fault, Fault::Start(node) if world.nodes[node].alive) {
            self.calm_since = world.now;
        }
        match fault {
            Fault::Kill(node) => world.kill(node),
            Fault::Start(node) if !world.nodes[node].alive => {
                let id = u8::try_from(node + 1).unwrap();
                let mut again = plan(id, self.setup.priorities[node]);
                again.preempt_mode = self.setup.preempt;
                again.uptime_tiebreaker = self.setup.by_uptime[node];
                again.boot += world.now.as_nanos();
                again.initial_epoch = self.kept[node];
                world.restart(node, again);
            }
            Fault::Link { node, member, up }
                if world.nodes[node].links[usize::from(member)] != up =>
            {
                world.link(node, member, up);
            }
            Fault::Switch { first, member, up } => {
                for node in [first, 1 - first] {
                    if world.nodes[node].links[usize::from(member)] != up {
                        world.link(node, member, up);
                    }
                }
            }
            Fault::Lan { member, deaf } => world.lan_deaf[usize::from(member)] = deaf,
            Fault::Ha { deaf } => world.ha_deaf = deaf,
            Fault::Sleep { node, millis } => {
                world.sleep(node, Duration::from_millis(millis));
                self.calm_since += Duration::from_millis(millis);
            }
            Fault::Loss(percent) => world.loss = percent,
            Fault::Filter { adverts, probes } => {
                (world.drops_adverts, world.drops_probes) = (adverts, probes);
            }
            Fault::Switchover => {
                if let [active] = world.active()[..]
                    && world.nodes[active].is_awake()
                {
                    world.give(active, Event::Release(SwitchoverReason::Order));
                    self.sound_since = [None; 2];
                    self.was_active = [false; 2];
                }
            }
            Fault::Rehearsal => {
                if let [active] = world.active()[..]
                    && world.nodes[active].is_awake()
                {
                    world.give(active, Event::PlayDead);
                    self.sound_since = [None; 2];
                }
            }
            Fault::Maintenance { node, begins } if world.nodes[node].alive => {
                world.give(node, Event::Maintenance(begins));
            }
            Fault::Start(_) | Fault::Link { .. } | Fault::Maintenance { .. } => {}
        }
    }

    fn mend(&mut self) {
        self.strike(Fault::Ha { deaf: [false; 2] });
        self.strike(Fault::Loss(0));
        (self.world.drops_adverts, self.world.drops_probes) = (false, false);
        for member in 0..MEMBERS {
            self.strike(Fault::Lan {
                member,
                deaf: [false; 2],
            });
            for node in [0, 1] {
                self.strike(Fault::Link {
                    node,
                    member,
                    up: true,
                });
            }
        }
        for node in [0, 1] {
            self.strike(Fault::Start(node));
            self.strike(Fault::Maintenance {
                node,
                begins: false,
            });
        }
    }

    fn run_for(&mut self, time: Duration) -> Result<(), TestCaseError> {
        let end = self.world.now + time;
        while self.world.step(end) {
            self.check()?;
        }
        self.world.run_until(end);
        self.check()
    }

    fn check(&mut self) -> Result<(), TestCaseError> {
        let now = self.world.now;
        for (kept, node) in self.kept.iter_mut().zip(&self.world.nodes) {
            *kept = (*kept).max(node.group.highest_epoch());
        }
        self.has_lost_adverts |= self.world.loss > 0 || self.world.drops_adverts;
        self.somebody_forwards(now)?;
        self.conflicts_end(now)?;
        self.the_better_one_serves(now)?;
        self.nobody_takes_over_for_nothing(now)
    }

    fn is_in_time(&self, recovery: Duration) -> bool {
        recovery <= RECOVERY || (self.has_lost_adverts && recovery <= RECOVERY + HELD)
    }

    fn somebody_forwards(&mut self, now: Instant) -> Result<(), TestCaseError> {
        let nodes = &self.world.nodes;
        let is_dark = !nodes.iter().any(|node| node.forwards(now));
        let could = nodes
            .iter()
            .any(|node| node.is_awake() && node.links.contains(&true));
        self.dark_since = (is_dark && could).then(|| self.dark_since.unwrap_or(now));
        if let Some(since) = self.dark_since {
            let since = since.max(self.calm_since);
            let lasts = now.saturating_since(since);
            prop_assert!(self.is_in_time(lasts), "nobody forwards since {since}");
        }
        Ok(())
    }

    fn conflicts_end(&mut self, now: Instant) -> Result<(), TestCaseError> {
        let world = &self.world;
        let conflict = world.active().len() == 2 && world.nodes.iter().all(Node::is_awake);
        let whole = world.nodes.iter().all(|node| !node.links.contains(&false));
        let by_ha = world.loss == 0 && world.ha_deaf == [false; 2];
        let passes = !world.drops_adverts && !world.lan_deaf.as_flattened().contains(&true);
        let by_lan = world.loss == 0 && whole && passes;
        for (since, (heard, most)) in self.conflict_since.iter_mut().zip([
            (by_ha, INTERVAL + LATENCY * 2),
            // What heartbeats said counts until three are missed; only then is the other one a rival, for an interval.
            (by_lan, INTERVAL * 4 + LATENCY * 2),
        ]) {
            *since = (conflict && heard).then(|| since.unwrap_or(now));
            let lasts = since.map(|since| now - since).unwrap_or_default();
            prop_assert!(lasts <= most, "both have had the role for {lasts:?}");
        }
        Ok(())
    }

    /// With heartbeats the role is given, as `ha::placement` does it; without them it is taken.
    fn the_better_one_serves(&mut self, now: Instant) -> Result<(), TestCaseError> {
        let world = &self.world;
        let links = |node: usize| world.nodes[node].links.iter().filter(|up| **up).count();
        let outweighed = match world.active()[..] {
            [active] if links(active) < links(1 - active) && world.loss == 0 => Some(active),
            _ => None,
        };
        let both_awake = world.nodes.iter().all(Node::is_awake);
        let outweighed = outweighed.filter(|_| both_awake);
        let Some(active) = outweighed else {
            self.outweighed_since = None;
            return Ok(());
        };
        let other = 1 - active;
        let by_ha = world.ha_deaf == [false; 2];
        let is_whole = !world.nodes[other].links.contains(&false);
        let by_vrrp = world.ha_deaf == [true; 2] && is_whole;
        if !by_ha && !by_vrrp {
            self.outweighed_since = None;
            return Ok(());
        }
        let since = *self.outweighed_since.get_or_insert(now);
        let lasts = now.saturating_since(since.max(self.calm_since));
        prop_assert!(
            self.is_in_time(lasts),
            "node {active} has the role with fewer links"
        );
        if by_ha && now - since >= PLACEMENT {
            self.world
                .give(active, Event::Release(SwitchoverReason::OutOfReach));
            self.was_active = [false; 2];
        }
        Ok(())
    }

    /// A node that lacks nothing and is heard keeps the role, whatever becomes of the other one.
    fn nobody_takes_over_for_nothing(&mut self, now: Instant) -> Result<(), TestCaseError> {
        let world = &self.world;
        for (node, since) in self.sound_since.iter_mut().enumerate() {
            let (this, other) = (&world.nodes[node], &world.nodes[1 - node]);
            // In a rehearsal it is meant to lose it.
            let is_silent = this.group.is_silent();
            let is_heard = world.loss == 0 && !world.ha_deaf[1 - node] && !is_silent;
            let is_sound = this.is_awake() && !this.links.contains(&false) && is_heard;
            let is_settled = since.is_some_and(|since| now - since >= SETTLED);
            if is_sound && is_settled && !self.setup.preempt {
                prop_assert!(this.is_active(now), "node {node} lost the role for nothing");
            }
            let has_all = this.is_awake() && !this.links.contains(&false);
            if has_all && self.was_active[node] && !self.setup.preempt {
                let lacks = other.links.contains(&false);
                let is_replaced = !this.is_active(now) && other.is_active(now) && lacks;
                prop_assert!(
                    !is_replaced,
                    "node {node} lost the role to one without a link"
                );
            }
            self.was_active[node] = has_all && this.is_active(now);
            let keeps = is_sound && this.is_active(now) && (is_settled || other.gate.is_none());
            *since = keeps.then(|| since.unwrap_or(now));
        }
        Ok(())
    }
}
