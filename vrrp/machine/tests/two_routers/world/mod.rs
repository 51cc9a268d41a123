//! Simulates two groups and their links in virtual time.
//!
//! Both members' LANs and the HA link deliver after [`LINK_LATENCY`]; each can be cut, for one direction alone as
//! well, and lose some of what they carry. Heartbeats leave every 5 ms and are missed after 15 ms, as in the
//! driver with 10 ms adverts. A process may stall: its input is queued, and its epoch fence stays valid for
//! two intervals.
#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    unreachable_pub,
    reason = "test support that only one test target uses"
)]

use std::time::Duration;

use types::{Epoch, Instant, NodeId, Vrid};
use vrrp_machine::fast_detection::{self, Evidence, FastDetector};
use vrrp_machine::{
    Action, AdvertInterval, Event, Family, Group, GroupPlan, GroupReport, GroupState, MemberId,
    MemberPlan, Priority, Transition,
};

mod node;
mod wire;

use node::FORWARDING_LEASE_TIME;
pub use node::Node;
use wire::Message;

pub const LINK_LATENCY: Duration = Duration::from_micros(100);
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(5);
pub const MEMBER_COUNT: u8 = 2;

pub fn at_ms(millis: u64) -> Instant {
    Instant::START + Duration::from_millis(millis)
}

#[expect(
    clippy::struct_excessive_bools,
    reason = "each is an independent fault"
)]
pub struct Simulation {
    pub now: Instant,
    pub nodes: [Node; 2],
    /// Which LANs are cut between the nodes.
    pub is_lan_partitioned: [bool; MEMBER_COUNT as usize],
    pub are_ha_links_down: bool,
    /// Whether the LANs drop VRRP advertisements.
    pub drops_adverts: bool,
    /// Whether the LANs drop conflict probes.
    pub drops_conflict_probes: bool,
    /// Whether the HA link drops pings.
    pub drops_pings: bool,
    /// For each LAN, which nodes receive nothing on it.
    pub lan_rx_blocked: [[bool; 2]; MEMBER_COUNT as usize],
    /// Which nodes receive nothing on the HA link.
    pub ha_rx_blocked: [bool; 2],
    /// Whether the nodes are a pair. Two separate routers send no heartbeats and no conflict probes.
    pub is_pair: bool,
    /// The packet loss of each link, in percent.
    pub loss_percent: u64,
    /// The xorshift state that selects the lost packets.
    pub rng_state: u64,
    advert_interval: AdvertInterval,
    in_flight: Vec<(Instant, usize, Message)>,
    /// How long both nodes have had the active role at the same time.
    pub dual_active_time: Duration,
    /// How long both nodes forwarded at the same time.
    pub dual_forwarding_time: Duration,
    /// How long neither node has forwarded since the last [`Simulation::reset_measurements`].
    pub outage_time: Duration,
}

pub struct PairSetup {
    pub priorities: [u8; 2],
    pub advert_interval: AdvertInterval,
    pub preempt: bool,
    /// Which nodes use the uptime tie-breaker; the first node has run for longer.
    pub uptime_tiebreaker: [bool; 2],
    pub startup_takeover_delay: Duration,
}

impl Default for PairSetup {
    fn default() -> Self {
        Self {
            priorities: [200, 110],
            advert_interval: AdvertInterval::from_centiseconds(1).unwrap(),
            preempt: false,
            uptime_tiebreaker: [false; 2],
            startup_takeover_delay: Duration::ZERO,
        }
    }
}

pub fn group_plan(node: u8, priority: u8) -> GroupPlan {
    // On the LAN the second node has the greater address, on the WAN the first one.
    let sources = match node {
        1 => ["192.0.2.11", "203.0.113.12"],
        _ => ["192.0.2.12", "203.0.113.11"],
    };
    GroupPlan {
        node: NodeId(node),
        priority: Priority::from_config(priority).unwrap(),
        preempt_mode: false,
        uptime_tiebreaker: false,
        has_other_router: false,
        boot: node.into(),
        interval: AdvertInterval::from_centiseconds(1).unwrap(),
        members: sources
            .iter()
            .map(|source| MemberPlan {
                vrid: Vrid::new(51).unwrap(),
                family: Family::V4,
                source: source.parse().unwrap(),
            })
            .collect(),
        peer_sources: Vec::new(),
        initial_epoch: Epoch::NONE,
        start_hold: Duration::ZERO,
    }
}

impl Simulation {
    pub fn new(setup: &PairSetup) -> Self {
        let node = |id: u8, priority| Node {
            group: Group::new(GroupPlan {
                preempt_mode: setup.preempt,
                interval: setup.advert_interval,
                uptime_tiebreaker: setup.uptime_tiebreaker[usize::from(id - 1)],
                start_hold: setup.startup_takeover_delay,
                ..group_plan(id, priority)
            })
            .unwrap(),
            fast_detector: FastDetector::default(),
            alive: false,
            forwarding_epoch: None,
            is_draining: false,
            action_log: Vec::new(),
            has_carrier: [true; MEMBER_COUNT as usize],
            stalled_until: None,
            forwarding_lease_ends_at: Instant::START,
            next_heartbeat_at: Instant::FAR_FUTURE,
            peer_last_seen_at: None,
            heartbeat_grace_until: Instant::START,
        };
        let [first, second] = setup.priorities;
        Self {
            now: Instant::START,
            nodes: [node(1, first), node(2, second)],
            is_lan_partitioned: [false; MEMBER_COUNT as usize],
            are_ha_links_down: false,
            drops_adverts: false,
            drops_conflict_probes: false,
            drops_pings: false,
            lan_rx_blocked: [[false; 2]; MEMBER_COUNT as usize],
            ha_rx_blocked: [false; 2],
            is_pair: true,
            loss_percent: 0,
            rng_state: 1,
            advert_interval: setup.advert_interval,
            in_flight: Vec::new(),
            dual_active_time: Duration::ZERO,
            dual_forwarding_time: Duration::ZERO,
            outage_time: Duration::ZERO,
        }
    }

    /// Creates a pair that has run for one second, with the higher-priority node Active and the measurements reset.
    pub fn with_elected_active(setup: &PairSetup) -> Self {
        let mut world = Self::new(setup);
        world.start(0);
        world.start(1);
        world.run_until(at_ms(1_000));
        world.reset_measurements();
        world
    }

    pub fn start(&mut self, node: usize) {
        self.nodes[node].alive = true;
        self.nodes[node].stalled_until = None;
        self.nodes[node].next_heartbeat_at = self.now;
        self.nodes[node].forwarding_lease_ends_at = self.now + FORWARDING_LEASE_TIME;
        for member in 0..MEMBER_COUNT {
            if self.nodes[node].has_carrier[usize::from(member)] {
                self.dispatch(node, Event::LinkUp(MemberId(member)));
            }
        }
        self.dispatch(node, Event::Paired(self.is_pair));
        self.dispatch(node, Event::Startup);
    }

    /// Simulates SIGKILL: the node sends nothing more, and its epoch fence disappears with the process.
    pub fn kill(&mut self, node: usize) {
        self.nodes[node].alive = false;
        self.nodes[node].forwarding_epoch = None;
        self.nodes[node].is_draining = false;
    }

    /// Restarts a killed node with `plan` and no remembered state.
    pub fn restart(&mut self, node: usize, plan: GroupPlan) {
        self.nodes[node].group = Group::new(plan).unwrap();
        self.nodes[node].peer_last_seen_at = None;
        self.start(node);
    }

    /// Sets the carrier of one of a node's links.
    pub fn set_link(&mut self, node: usize, member: u8, up: bool) {
        self.nodes[node].has_carrier[usize::from(member)] = up;
        let event = if up { Event::LinkUp } else { Event::LinkDown };
        if self.nodes[node].alive && self.nodes[node].stalled_until.is_none() {
            self.dispatch(node, event(MemberId(member)));
        }
    }

    /// Stalls a node for `time`, as SIGSTOP or CPU starvation would.
    pub fn stall(&mut self, node: usize, time: Duration) {
        self.nodes[node].stalled_until = Some(self.now + time);
    }

    pub fn reset_measurements(&mut self) {
        self.dual_active_time = Duration::ZERO;
        self.dual_forwarding_time = Duration::ZERO;
        self.outage_time = Duration::ZERO;
        for node in &mut self.nodes {
            node.action_log.clear();
        }
    }

    pub fn active_nodes(&self) -> Vec<usize> {
        let nodes = self.nodes.iter().enumerate();
        let active = nodes.filter(|(_, node)| node.is_active(self.now));
        active.map(|(n, _)| n).collect()
    }

    pub fn transitions(&self, node: usize) -> Vec<Transition> {
        self.nodes[node]
            .action_log
            .iter()
            .filter_map(|(_, action)| match action {
                Action::Report(GroupReport::Transition(transition)) => Some(*transition),
                Action::Report(_)
                | Action::OpenGate(_)
                | Action::Drain
                | Action::CloseGate
                | Action::Advertise { .. }
                | Action::Announce { .. }
                | Action::Probe(_)
                | Action::Heartbeat => None,
            })
            .collect()
    }

    pub fn run_for(&mut self, time: Duration) {
        self.run_until(self.now + time);
    }

    pub fn run_until(&mut self, end: Instant) {
        while self.step(end) {}
        self.advance_clock(end);
    }

    /// Advances to the next event and processes it. Returns `false` if there is none up to `end`.
    pub fn step(&mut self, end: Instant) -> bool {
        let Some(next) = self.next_event_at().filter(|next| *next <= end) else {
            return false;
        };
        self.advance_clock(next);
        let woken = [0, 1].map(|node| self.end_stall_if_due(node));
        self.deliver_due_messages();
        for (node, late) in woken.into_iter().enumerate() {
            if self.nodes[node].is_alive_and_not_stalled() {
                self.run_timers(node, late);
            }
        }
        true
    }

    /// Wakes a node whose stall has ended, and returns how late it is; zero for any other node.
    fn end_stall_if_due(&mut self, node: usize) -> Duration {
        let sleeper = &mut self.nodes[node];
        if sleeper.stalled_until.is_none_or(|until| until > self.now) {
            return Duration::ZERO;
        }
        sleeper.stalled_until = None;
        let links = sleeper.has_carrier;
        let late = self.now - sleeper.next_heartbeat_at;
        if sleeper.alive {
            for (member, up) in (0..).zip(links) {
                self.set_link(node, member, up);
            }
        }
        late
    }

    /// Passes `event` to a node's group, and performs the resulting actions in order.
    pub fn dispatch(&mut self, node: usize, event: Event) {
        let actions = self.nodes[node].group.handle(event, self.now);
        for action in actions {
            self.nodes[node].action_log.push((self.now, action.clone()));
            self.perform_action(node, &action);
        }
        let active = matches!(self.nodes[node].group.state(), GroupState::Active { .. });
        let has_gate = self.nodes[node].forwarding_epoch.is_some() && !self.nodes[node].is_draining;
        assert_eq!(has_gate, active, "gate open iff Active");
    }

    /// Gives a node evidence that its peer has failed.
    pub fn suspect_peer(&mut self, node: usize, evidence: Evidence) {
        self.dispatch_to_fast_detector(node, fast_detection::Event::Suspected(evidence));
    }

    pub fn send_routine_liveness_probe(&mut self, node: usize) {
        self.dispatch_to_fast_detector(node, fast_detection::Event::RoutineProbeSent);
        self.send_liveness_probes(node);
    }

    fn dispatch_to_fast_detector(&mut self, node: usize, event: fast_detection::Event) {
        match self.nodes[node].fast_detector.handle(event, self.now) {
            Some(fast_detection::Action::HeartbeatOverdue) => {
                self.suspect_peer(node, Evidence::Silence);
            }
            Some(fast_detection::Action::Probe) => self.send_liveness_probes(node),
            Some(fast_detection::Action::PeerFailed) => {
                self.nodes[node].peer_last_seen_at = None;
                self.dispatch(node, Event::PeerSilent);
                for member in (0..MEMBER_COUNT).map(MemberId) {
                    self.dispatch(
                        node,
                        Event::RouterSilent(member, fast_detection::PROBE_INTERVAL * 2),
                    );
                }
            }
            None => {}
        }
    }

    /// Applies a new group configuration on one node.
    pub fn reconfigure(
        &mut self,
        node: usize,
        plan: GroupPlan,
        origins: &[vrrp_machine::KeptOrAddedMember],
    ) {
        for action in self.nodes[node]
            .group
            .reconfigure(plan, origins, self.now)
            .unwrap()
        {
            self.nodes[node].action_log.push((self.now, action.clone()));
            self.perform_action(node, &action);
        }
    }

    fn advance_clock(&mut self, to: Instant) {
        let passed = to - self.now;
        let now = self.now;
        if !self.nodes.iter().any(|node| node.is_forwarding(now)) {
            self.outage_time += passed;
        }
        if self.nodes.iter().all(|node| node.is_forwarding(now)) {
            self.dual_forwarding_time += passed;
        }
        if self.active_nodes().len() > 1 {
            self.dual_active_time += passed;
        }
        self.now = to;
    }

    fn next_event_at(&self) -> Option<Instant> {
        let wire = self.in_flight.iter();
        let wire = wire.filter(|(_, to, _)| self.nodes[*to].stalled_until.is_none());
        let nodes = self.nodes.iter().filter(|node| node.alive);
        let timers = nodes.flat_map(|node| match node.stalled_until {
            Some(until) => {
                let expires = node
                    .is_forwarding(self.now)
                    .then_some(node.forwarding_lease_ends_at);
                [Some(until), expires, None, None]
            }
            None => [
                Some(node.next_heartbeat_at),
                node.group.next_deadline(),
                node.heartbeat_timeout_at(),
                node.fast_detector.next_deadline(),
            ],
        });
        wire.map(|(at, ..)| *at)
            .chain(timers.flatten())
            .min()
            .map(|at| at.max(self.now))
    }

    /// Runs a node's timers as the driver does after draining its sockets. `late` is how late its thread woke.
    fn run_timers(&mut self, node: usize, late: Duration) {
        self.nodes[node].forwarding_lease_ends_at = self.now + FORWARDING_LEASE_TIME;
        if late >= HEARTBEAT_INTERVAL {
            let heard_at = self.nodes[node].peer_last_seen_at;
            // The grace period is granted only once per received heartbeat.
            if heard_at.is_some_and(|at| self.nodes[node].heartbeat_grace_until < at) {
                self.nodes[node].heartbeat_grace_until = self.now + HEARTBEAT_INTERVAL;
            }
        }
        if late >= HEARTBEAT_INTERVAL * 2 {
            self.dispatch(node, Event::Late(late));
        }
        let silent_at = self.nodes[node].heartbeat_timeout_at();
        if silent_at.is_some_and(|at| at <= self.now) {
            self.nodes[node].peer_last_seen_at = None;
            self.dispatch(node, Event::PeerSilent);
        }
        if self.nodes[node].next_heartbeat_at <= self.now {
            self.nodes[node].next_heartbeat_at = self.now + HEARTBEAT_INTERVAL;
            self.send_heartbeat(node);
        }
        self.dispatch_to_fast_detector(node, fast_detection::Event::Tick);
        let due = self.nodes[node].group.next_deadline();
        if due.is_some_and(|due| due <= self.now) {
            self.dispatch(node, Event::Tick);
        }
    }
}
