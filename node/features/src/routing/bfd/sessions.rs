//! The BFD sessions with routing neighbours: when they start and end, and which of their changes are failures.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use ::bfd::{
    Action, Checkpoint, Event, NeighborCheckpoint, Session, SessionConfig, SessionKey, StateChange,
};
use fib::Origin;
use types::Instant;
use types::bfd::{ControlPacket, State};

use super::plan::{BfdPlan, IntervalAndMultiplier};

/// How long a new session only listens, so that it does not take down an earlier one that it could adopt.
const SILENCE_OF_NEW_SESSION: Duration = Duration::from_secs(1);
/// How long a new session may adopt one that the neighbour still has with an earlier process.
const ADOPTION_PERIOD: Duration = Duration::from_secs(10);
/// How long a neighbour that has itself taken the session down has to bring it up again, before it counts as
/// unreachable. It sends one packet per second meanwhile.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_millis(2_500);
/// A timer that runs this late shows that this node was stalled, and may have missed the neighbour's packets.
const STALL_THRESHOLD: Duration = Duration::from_millis(50);
/// The timers of a session whose `bfd` setting was deleted. It continues while it is Up, because BIRD and FRR treat
/// `AdminDown` as a failure.
const TIMERS_AFTER_REMOVAL: IntervalAndMultiplier = (Duration::from_secs(1), 8);
const ADMIN_DOWN_PACKET_COUNT: usize = 3;

/// One session, for operator output.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct SessionStatus {
    pub key: SessionKey,
    pub local_address: IpAddr,
    /// The protocols that act on a failure; none if the `bfd` setting was deleted.
    pub protocols: Vec<Origin>,
    pub status: ::bfd::Status,
}

/// What the caller must do for a session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Output {
    /// Send this packet from this local address.
    Send(IpAddr, ControlPacket),
    Log(StateChange),
    /// End this protocol's adjacency with the neighbour, because the session has failed.
    EndAdjacency(Origin),
    /// Stop using this protocol's stale routes from the neighbour, because it is unreachable.
    DropStaleRoutes(Origin),
}

#[derive(Debug)]
struct NeighborSession {
    key: SessionKey,
    machine: Session,
    local_address: IpAddr,
    is_ospf_neighbor: bool,
    adoptable_until: Option<Instant>,
    /// Whether the neighbour's last packet had the state Down, even if the state machine ignored it.
    has_neighbor_signalled_down: bool,
    /// When the neighbour of a failed session counts as unreachable, unless the session is Up again.
    unreachable_at: Option<Instant>,
    /// Whether a stall has already extended the detection time since the neighbour's last packet.
    was_detection_extended: bool,
    outputs: Vec<Output>,
}

/// All sessions of the node that runs the routing protocols. It has no socket or clock.
#[derive(Debug, Default)]
pub(super) struct SessionTable {
    plan: Arc<BfdPlan>,
    sessions: BTreeMap<SessionKey, NeighborSession>,
    outputs: Vec<(SessionKey, Output)>,
}

/// A neighbour that needs a session.
#[derive(Clone, Copy, Debug)]
pub(super) struct WantedSession {
    pub(super) local_address: IpAddr,
    pub(super) is_ospf_neighbor: bool,
}

impl SessionTable {
    /// Continues the peer node's sessions. [`Self::reconcile`] must follow.
    pub(super) fn resume(
        replicas: &[NeighborCheckpoint],
        plan: Arc<BfdPlan>,
        now: Instant,
    ) -> Self {
        let sessions = replicas.iter().map(|it| {
            let wanted = WantedSession {
                local_address: it.local_address,
                is_ospf_neighbor: it.is_ospf_neighbor,
            };
            NeighborSession::new(it.key, Session::resume(it.checkpoint, now), wanted)
        });
        let usable = sessions.filter(|it| it.is_routing_neighbor(&plan));
        Self {
            sessions: usable.map(|it| (it.key, it)).collect(),
            plan,
            outputs: Vec::new(),
        }
    }

    /// Starts the `wanted` sessions, applies the timers of `plan`, and ends the sessions that are of no more use.
    pub(super) fn reconcile(
        &mut self,
        plan: Arc<BfdPlan>,
        wanted: &BTreeMap<SessionKey, WantedSession>,
        now: Instant,
    ) {
        self.sessions.retain(|key, session| {
            // A restarting OSPF daemon does not yet know its neighbours, so a session that is Up need not be wanted.
            let is_kept = session.is_routing_neighbor(&plan)
                && (wanted.contains_key(key)
                    || session.machine.state() == State::Up
                    || session.unreachable_at.is_some());
            if !is_kept {
                session.signal_admin_down(now);
                let outputs = session.outputs.drain(..);
                self.outputs.extend(outputs.map(|it| (*key, it)));
            }
            is_kept
        });
        for (&key, &wanted) in wanted {
            let session = self.sessions.entry(key);
            let session = session.or_insert_with(|| NeighborSession::start(key, wanted, now));
            session.is_ospf_neighbor |= wanted.is_ospf_neighbor;
            if session.machine.state() != State::Up {
                session.local_address = wanted.local_address;
            }
        }
        for session in self.sessions.values_mut() {
            let configured = session.protocols_and_timers(&plan).map(|(_, it)| it);
            let fastest = configured.min_by_key(|(interval, count)| *interval * u32::from(*count));
            let (interval, multiplier) = fastest.unwrap_or(TIMERS_AFTER_REMOVAL);
            session.machine.set_timers(interval, multiplier, now);
        }
        self.plan = plan;
    }

    /// Handles a control packet that the neighbour of `key` has sent to `local_address`.
    pub(super) fn receive(
        &mut self,
        key: SessionKey,
        local_address: IpAddr,
        packet: ControlPacket,
        now: Instant,
    ) {
        let Some(session) = self.sessions.get_mut(&key) else {
            return;
        };
        if session.adoptable_until.is_some_and(|until| now < until)
            && packet.your_discriminator != Some(session.machine.config().discriminator)
            && let Some(earlier) =
                Checkpoint::from_received_packet(&packet, session.machine.config())
        {
            tracing::info!(neighbor = %key.neighbor, "continuing the neighbour's BFD session");
            session.machine = Session::resume(earlier, now);
            (session.local_address, session.adoptable_until) = (local_address, None);
        }
        if local_address == session.local_address {
            session.has_neighbor_signalled_down = packet.state == State::Down;
            session.was_detection_extended = false;
            session.dispatch(Event::Received(packet), &self.plan, now);
        }
    }

    /// Runs the timers that are due, and returns what the caller must do. All received packets must precede the call.
    pub(super) fn poll(&mut self, now: Instant) -> Vec<(SessionKey, Output)> {
        for (key, session) in &mut self.sessions {
            session.run_timers(&self.plan, now);
            let outputs = session.outputs.drain(..);
            self.outputs.extend(outputs.map(|it| (*key, it)));
        }
        std::mem::take(&mut self.outputs)
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let sessions = self.sessions.values();
        let deadlines = sessions.flat_map(|it| [it.machine.next_deadline(), it.unreachable_at]);
        deadlines.flatten().min()
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = SessionKey> {
        self.sessions.keys().copied()
    }

    /// The sessions that the peer node would continue.
    pub(super) fn replicas(&self) -> Vec<NeighborCheckpoint> {
        let replica = |it: &NeighborSession| {
            Some(NeighborCheckpoint {
                key: it.key,
                local_address: it.local_address,
                is_ospf_neighbor: it.is_ospf_neighbor,
                checkpoint: it.machine.checkpoint()?,
            })
        };
        self.sessions.values().filter_map(replica).collect()
    }

    pub(super) fn statuses(&self) -> Vec<SessionStatus> {
        let status = |it: &NeighborSession| SessionStatus {
            key: it.key,
            local_address: it.local_address,
            protocols: it.protocols(&self.plan).collect(),
            status: it.machine.status(),
        };
        self.sessions.values().map(status).collect()
    }
}

impl NeighborSession {
    const fn new(key: SessionKey, machine: Session, wanted: WantedSession) -> Self {
        Self {
            key,
            machine,
            local_address: wanted.local_address,
            is_ospf_neighbor: wanted.is_ospf_neighbor,
            adoptable_until: None,
            has_neighbor_signalled_down: false,
            unreachable_at: None,
            was_detection_extended: false,
            outputs: Vec::new(),
        }
    }

    /// Creates a session in the Down state. The caller sets its timers.
    fn start(key: SessionKey, wanted: WantedSession, now: Instant) -> Self {
        let discriminator = NonZeroU32::new(rand::random()).unwrap_or(NonZeroU32::MIN);
        let (interval, detect_mult) = TIMERS_AFTER_REMOVAL;
        let config = SessionConfig {
            discriminator,
            desired_min_tx: interval,
            required_min_rx: interval,
            detect_mult,
            is_multihop: key.interface.is_none(),
            seed: rand::random::<u64>() | 1,
        };
        let machine = Session::new(config, now + SILENCE_OF_NEW_SESSION);
        Self {
            adoptable_until: Some(now + ADOPTION_PERIOD),
            ..Self::new(key, machine, wanted)
        }
    }

    /// Whether `plan` still has the neighbour, with or without `bfd`, and the session's local address.
    fn is_routing_neighbor(&self, plan: &BfdPlan) -> bool {
        let is_for_ospf = self.is_ospf_neighbor && plan.is_on_ospf_interface(self.key);
        (is_for_ospf || plan.is_bgp_neighbor(self.key))
            && plan.local_addresses.contains(&self.local_address)
    }

    fn protocols_and_timers(
        &self,
        plan: &BfdPlan,
    ) -> impl Iterator<Item = (Origin, IntervalAndMultiplier)> + use<> {
        let bgp = plan.bgp_timers(self.key).map(|it| (Origin::Bgp, it));
        let ospf = plan.ospf_timers(self.key).map(|it| (Origin::Ospf, it));
        bgp.into_iter()
            .chain(ospf.filter(|_| self.is_ospf_neighbor))
    }

    fn protocols(&self, plan: &BfdPlan) -> impl Iterator<Item = Origin> + use<> {
        self.protocols_and_timers(plan).map(|(origin, _)| origin)
    }

    fn run_timers(&mut self, plan: &BfdPlan, now: Instant) {
        if let Some(due) = self.machine.next_deadline().filter(|due| *due <= now) {
            if now > due + STALL_THRESHOLD && !self.was_detection_extended {
                self.was_detection_extended = true;
                self.machine.restart_detection_time(now);
            }
            self.dispatch(Event::Tick, plan, now);
        }
        if self.unreachable_at.take_if(|at| *at <= now).is_some() {
            let protocols = self.protocols(plan);
            self.outputs.extend(protocols.map(Output::DropStaleRoutes));
        }
    }

    fn dispatch(&mut self, event: Event, plan: &BfdPlan, now: Instant) {
        for action in self.machine.handle(event, now) {
            match action {
                Action::Send(packet) => self.outputs.push(Output::Send(self.local_address, packet)),
                Action::Report(change) => self.on_state_change(change, plan, now),
            }
        }
    }

    fn on_state_change(&mut self, change: StateChange, plan: &BfdPlan, now: Instant) {
        if change.to == State::Up {
            (self.adoptable_until, self.unreachable_at) = (None, None);
        } else if change.from != State::Up {
            return;
        }
        self.outputs.push(Output::Log(change));
        // A neighbour's `AdminDown` is not a failure (RFC 5882 §4.1).
        if change.from == State::Up && self.machine.status().remote_state != State::AdminDown {
            let protocols = self.protocols(plan);
            self.outputs.extend(protocols.map(Output::EndAdjacency));
            // A neighbour also signals Down when it restarts its session, or after a slow takeover. The path then works.
            self.unreachable_at = Some(if self.has_neighbor_signalled_down {
                now + HANDSHAKE_TIMEOUT
            } else {
                now
            });
        }
    }

    /// Sends `AdminDown`, several times in case a packet is lost.
    fn signal_admin_down(&mut self, now: Instant) {
        for action in self.machine.handle(Event::Disable, now) {
            if let Action::Send(packet) = action {
                let output = Output::Send(self.local_address, packet);
                self.outputs.extend([output; ADMIN_DOWN_PACKET_COUNT]);
            }
        }
    }
}

#[cfg(test)]
mod tests;
