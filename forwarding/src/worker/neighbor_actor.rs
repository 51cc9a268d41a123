//! The task that resolves neighbours and publishes the neighbour table.
//!
//! ```text
//!  workers ── Needed, Heard ──►┌───────────────┐── Solicit ──► its own sockets
//!  handle ─── Learn ──────────►│ Neighbors     │── map ──────► ArcSwap, workers woken
//!  map's marks ── Used ───────►│ (the machine) │── Neighbors ► events, while active
//!  clock ──── Tick ───────────►└───────────────┘── failed ───► workers
//! ```
//!
//! Its queue tail-drops at 4096 messages, and workers retry. Refused events are offered again,
//! keeping the newest for each neighbour.

mod uplinks;

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use ahash::HashMap;
use ipnet::IpNet;
use neighbor::{Action, Neighbors};
use runtime::{Clock, Mailbox, Outlet, Shutdown};
use types::{Gates, Giid, Hop, Instant, InterfaceAddress, MacAddr, NeighborRecord};
use wire::{arp, build, ndp};

use crate::fabric::Use;
use crate::io::port::Offload;
use crate::io::waker::Waker;
use crate::model::event::Event;
use crate::model::plan::{Interface, OwnRole, Topology};
use crate::neighbors::gateway_probes::GatewayProbes;
use crate::neighbors::multicast::Reports;
use crate::neighbors::table::{NeighborKey, NeighborMap};
use crate::state::shared::Shared;
use crate::worker::command::Command;
use crate::worker::ports::Ports;

/// Messages that may wait for the actor.
pub(crate) const MESSAGES: usize = 4096;
/// Messages handled before what they changed is published.
const MESSAGES_A_TURN: usize = 256;
/// Between two looks at which neighbours packets went to.
const USE_INTERVAL: Duration = Duration::from_secs(1);

/// What the actor is told.
pub(crate) enum Message {
    /// By a worker.
    Event(neighbor::Event),
    /// An IGMP or MLD query has arrived on this interface.
    MembershipQuery(Giid),
    /// By the cluster.
    Learn(Vec<NeighborRecord>),
    /// Removes the matching entries, and replies with their number.
    Clear {
        interface: Option<Giid>,
        ip: Option<IpAddr>,
        reply: tokio::sync::oneshot::Sender<usize>,
    },
    /// A new plan.
    Reconfigure {
        /// The plan.
        topology: Arc<Topology>,
        /// The ports, in its order, if they are others than before.
        senders: Option<Ports>,
    },
    /// The workers that there are now.
    Workers(Vec<Listener>),
}

/// A worker, as the actor reaches it.
pub(crate) struct Listener {
    pub(crate) commands: Outlet<Command>,
    pub(crate) waker: Waker,
}

/// Owns the neighbour machine and the sockets it asks through.
pub(crate) struct NeighborActor {
    pub(crate) machine: Neighbors,
    pub(crate) messages: Mailbox<Message>,
    pub(crate) topology: Arc<Topology>,
    pub(crate) senders: Ports,
    pub(crate) shared: Arc<Shared>,
    pub(crate) gates: Gates,
    pub(crate) clock: Clock,
    pub(crate) events: Outlet<Event>,
    pub(crate) listeners: Vec<Listener>,
    pub(crate) state: Progress,
}

/// What the actor has under way.
#[derive(Default)]
pub(crate) struct Progress {
    changed: bool,
    scan_at: Instant,
    probes: GatewayProbes,
    announcements: crate::neighbors::nat_addresses::Announcements,
    reports: Reports,
    scratch: Vec<u8>,
    /// Learned while active and not yet taken by the node.
    unsent: HashMap<NeighborKey, NeighborRecord>,
}

impl NeighborActor {
    /// Until the subsystem stops.
    pub(crate) async fn run(mut self, mut shutdown: Shutdown) {
        self.learn_subnets();
        loop {
            let deadline = self.deadline();
            // Cancel safe: each branch only waits; a message is taken only by the branch that wins.
            let message = tokio::select! {
                () = shutdown.requested() => return,
                message = self.messages.next() => message,
                () = self.clock.wait_until(Some(deadline)) => None,
            };
            self.turn(message);
        }
    }

    /// Handles what waits, then publishes once.
    pub(crate) fn turn(&mut self, first: Option<Message>) {
        let now = self.clock.now();
        self.senders.tap = self.shared.tap.load_full();
        let mut next = first;
        for _ in 0..MESSAGES_A_TURN {
            let Some(message) = next.or_else(|| self.messages.try_next()) else {
                break;
            };
            self.obey(message, now);
            next = None;
        }
        self.mark_used(now);
        self.feed(neighbor::Event::Tick, Source::Ourselves, now);
        self.publish();
        for interface in &self.topology.interfaces {
            let send = |frame: &[u8]| self.senders.queue(interface.port, frame, Offload::None);
            self.state.reports.send_due(interface, send, now);
        }
        // Timers repeat any message that a device refuses.
        let _dropped = self.senders.flush();
        self.report();
    }

    fn deadline(&self) -> Instant {
        let retry = self.clock.now() + Duration::from_millis(10);
        let retry = (!self.state.unsent.is_empty()).then_some(retry);
        self.machine
            .next_deadline()
            .into_iter()
            .chain(retry)
            .chain(self.state.reports.next_deadline())
            .chain([self.state.scan_at])
            .min()
            .unwrap_or(self.state.scan_at)
    }

    fn obey(&mut self, message: Message, now: Instant) {
        match message {
            Message::Event(event) => {
                if let neighbor::Event::Heard {
                    interface,
                    ip,
                    kind: neighbor::Heard::Reply | neighbor::Heard::ReplyWithoutOverride,
                    ..
                } = event
                {
                    self.state.probes.answered(Hop {
                        interface,
                        neighbor: ip,
                    });
                }
                self.feed(event, Source::Ourselves, now);
            }
            Message::MembershipQuery(interface) => self.state.reports.queried(interface),
            Message::Learn(records) => {
                // The other node has this one for a neighbour.
                let is_other = |record: &NeighborRecord| self.topology.own(record.ip).is_none();
                let records: Vec<_> = records.into_iter().filter(is_other).collect();
                for record in records {
                    let event = neighbor::Event::Installed(record);
                    self.feed(event, Source::Cluster, now);
                }
            }
            Message::Reconfigure { topology, senders } => {
                self.topology = topology;
                if let Some(senders) = senders {
                    self.senders = senders;
                    self.state.reports = Reports::default();
                }
                self.learn_subnets();
            }
            Message::Clear {
                interface,
                ip,
                reply,
            } => {
                let cleared = self.machine.clear(interface, ip);
                self.state.changed = true;
                self.publish();
                let _unwanted = reply.send(cleared);
            }
            Message::Workers(listeners) => self.listeners = listeners,
        }
    }

    fn feed(&mut self, event: neighbor::Event, source: Source, now: Instant) {
        for action in self.machine.handle(event, now) {
            match action {
                Action::Solicit {
                    interface,
                    ip,
                    unicast,
                } => self.solicit(NeighborKey { interface, ip }, unicast),
                Action::Learned(record) => {
                    self.state.changed = true;
                    if source == Source::Ourselves && self.gates.parts().has_role() {
                        let key = NeighborKey {
                            interface: record.interface,
                            ip: record.ip,
                        };
                        self.state.unsent.insert(key, record);
                    }
                }
                Action::Unreachable { interface, ip } => {
                    self.state.changed = true;
                    self.tell_failed(NeighborKey { interface, ip });
                }
                Action::Forget { .. } => self.state.changed = true,
            }
        }
    }

    /// Neighbours that packets went to since the last look are confirmed before they go stale.
    fn mark_used(&mut self, now: Instant) {
        if now < self.state.scan_at {
            return;
        }
        self.state.scan_at = now + USE_INTERVAL;
        self.probe_gateways(now);
        self.probe_paths(now);
        self.announce_nat_addresses();
        let map = self.shared.neighbors.load_full();
        let shared = Arc::clone(&self.shared);
        let fast_path = shared.fast_path();
        for (NeighborKey { interface, ip }, entry) in map.iter() {
            let is_used = fast_path.is_some_and(|it| it.take_used(&NeighborKey { interface, ip }));
            if entry.take_used() || is_used {
                let event = neighbor::Event::Used { interface, ip };
                self.feed(event, Source::Ourselves, now);
            }
        }
    }

    /// Probes each gateway that this node has an address to ask from: by unicast while it answers.
    fn probe_gateways(&mut self, now: Instant) {
        let routing = self.shared.routing.load_full();
        let can_ask = |hop: &Hop| {
            let interface = self.topology.by_giid(hop.interface);
            let identity = interface.and_then(|it| self.identity(it, hop.neighbor));
            identity.is_some_and(|(ip, _)| self.topology.own(ip).is_some())
        };
        let probed: Vec<_> = routing
            .next_hops
            .probed
            .iter()
            .copied()
            .filter(can_ask)
            .collect();
        for &hop in &probed {
            let (interface, ip) = (hop.interface, hop.neighbor);
            let known = self.machine.lookup(interface, ip);
            if known.is_none() {
                // Creates the entry that stores the reply.
                self.feed(
                    neighbor::Event::Needed { interface, ip },
                    Source::Ourselves,
                    now,
                );
            }
            self.solicit(
                NeighborKey { interface, ip },
                known.filter(|_| self.state.probes.is_answering(hop)),
            );
        }
        *self.shared.answering_gateways.lock() = self.state.probes.answering();
        *self.shared.silent_gateways.lock() = self.state.probes.sent(&probed);
    }

    fn publish(&mut self) {
        if std::mem::take(&mut self.state.changed) {
            let old = self.shared.neighbors.load_full();
            let new = NeighborMap::new(self.machine.iter(), &old);
            let new = Arc::new(new);
            self.shared.neighbors.store(Arc::clone(&new));
            if let Some(fast_path) = self.shared.fast_path() {
                fast_path.learn(&new);
            }
            for listener in &self.listeners {
                listener.waker.wake();
            }
        }
    }

    fn report(&mut self) {
        if self.state.unsent.is_empty() {
            return;
        }
        let records = self.state.unsent.values().copied().collect();
        if self.events.offer(Event::Neighbors(records)).is_ok() {
            self.state.unsent.clear();
        }
    }

    fn tell_failed(&self, neighbor: NeighborKey) {
        for listener in &self.listeners {
            // A worker too busy to hear it ends the frames by its own clock.
            let _by_its_own_clock = listener.commands.offer(Command::NeighborFailed(neighbor));
            listener.waker.wake();
        }
    }

    fn learn_subnets(&mut self) {
        for interface in &self.topology.interfaces {
            let addresses = interface.plan.addresses.iter();
            let subnets: Vec<IpNet> = addresses.filter_map(InterfaceAddress::subnet).collect();
            self.machine.set_subnets(interface.plan.giid, subnets);
        }
    }

    /// Asks, if this node may show itself: with its utility address whatever its role, with the virtual
    /// one only while it is active. Who has neither and forwards for another group asks as nobody.
    fn solicit(&mut self, neighbor: NeighborKey, unicast: Option<MacAddr>) {
        let Some(interface) = self.topology.by_giid(neighbor.interface) else {
            return;
        };
        let Some((ip, mac)) = self.identity(interface, neighbor.ip) else {
            return;
        };
        let scratch = &mut self.state.scratch;
        match (ip, neighbor.ip) {
            (IpAddr::V4(ip), IpAddr::V4(target)) => {
                let sender = arp::Station { mac, ip };
                match unicast {
                    None => build::arp_request(scratch, sender, target),
                    Some(mac) => {
                        build::arp_request_to(scratch, sender, arp::Station { mac, ip: target });
                    }
                }
            }
            (IpAddr::V6(ip), IpAddr::V6(target)) => {
                let sender = ndp::Station { mac, ip };
                match unicast {
                    None => build::neighbor_solicitation(scratch, sender, target),
                    Some(mac) => {
                        let known = ndp::Station { mac, ip: target };
                        build::neighbor_solicitation_to(scratch, sender, known);
                    }
                }
            }
            (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => return,
        }
        self.senders.queue(interface.port, scratch, Offload::None);
    }

    fn identity(&self, interface: &Interface, peer: IpAddr) -> Option<(IpAddr, MacAddr)> {
        let address = interface.source_for(peer)?;
        // What leaves by the other node's link has to come back to the virtual router.
        let is_borrowed = self.shared.fabric.usage(interface.plan.giid) == Use::Borrowed;
        if let Some(utility) = address.utility.filter(|_| !is_borrowed) {
            return Some((utility, interface.mac));
        }
        if !interface.plan.shared {
            return Some((address.ip, interface.mac));
        }
        let mac = interface.mac_for(OwnRole::Virtual, peer);
        let parts = self.gates.parts();
        if parts[interface.plan.group].has_role() || is_borrowed {
            return Some((address.ip, mac));
        }
        let nobody = match peer {
            IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            IpAddr::V6(_) => interface.mac.link_local().into(),
        };
        parts.has_role().then_some((nobody, interface.mac))
    }
}

/// Who knew it first.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Source {
    /// This node heard it: the others shall know.
    Ourselves,
    /// The others know.
    Cluster,
}
