//! The task that resolves neighbours and publishes the neighbour table.
//!
//! ```text
//!  workers ── events ─────────►┌───────────────┐── Solicit ──► its own sockets
//!  handle ─── replicated ─────►│ NeighborActor │── map ──────► ArcSwap, workers woken
//!  map's marks ── Used ───────►│ and its cache │── Neighbors ► events, while active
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
use neighbor::{Action, NeighborCache};
use runtime::{Clock, Mailbox, MailboxSender, Shutdown};
use tokio::sync::oneshot;
use types::{Giid, GroupEpochGates, Hop, Instant, InterfaceAddress, MacAddr, NeighborRecord};
use wire::{arp, build, ndp};

use crate::fabric::LinkUsage;
use crate::io::port::Offload;
use crate::io::waker::Waker;
use crate::model::event::Event;
use crate::model::plan::{AddressKind, Encapsulation, Interface, Topology};
use crate::neighbors::gateway_probes::GatewayProbes;
use crate::neighbors::multicast::ReportSchedule;
use crate::neighbors::table::{NeighborKey, NeighborMap};
use crate::state::shared::SharedState;
use crate::worker::command::Command;
use crate::worker::ports::Ports;

pub(crate) const MESSAGE_QUEUE_CAPACITY: usize = 4096;
/// The maximum number of messages handled before the neighbour table is published.
const MESSAGES_PER_ITERATION: usize = 256;
const NEIGHBOR_USAGE_SCAN_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) enum NeighborMessage {
    Event(neighbor::Event),
    /// An IGMP or MLD query has arrived on this interface.
    MembershipQuery(Giid),
    InstallReplicated(Vec<NeighborRecord>),
    /// Removes the neighbour entries that match the interface and the address, and replies with their count.
    Clear(Option<Giid>, Option<IpAddr>, oneshot::Sender<usize>),
    Reconfigure {
        topology: Arc<Topology>,
        /// The new transmit ports, in the order of the configured interfaces; `None` if they are unchanged.
        senders: Option<Box<Ports>>,
    },
    SetWorkers(Vec<WorkerNotifier>),
}

pub(crate) struct WorkerNotifier {
    pub(crate) commands: MailboxSender<Command>,
    pub(crate) waker: Waker,
}

/// The task that owns the neighbour state machine, and the sockets on which it sends solicitations.
pub(crate) struct NeighborActor {
    pub(crate) neighbor_cache: NeighborCache,
    pub(crate) messages: Mailbox<NeighborMessage>,
    pub(crate) topology: Arc<Topology>,
    pub(crate) tx_ports: Ports,
    pub(crate) shared: Arc<SharedState>,
    pub(crate) epoch_fences: GroupEpochGates,
    pub(crate) clock: Clock,
    pub(crate) events: MailboxSender<Event>,
    pub(crate) workers: Vec<WorkerNotifier>,
    pub(crate) state: ActorState,
}

#[derive(Default)]
pub(crate) struct ActorState {
    is_table_changed: bool,
    next_scan_at: Instant,
    probes: GatewayProbes,
    nat_announcements: crate::neighbors::nat_addresses::NatAnnouncements,
    membership_reports: ReportSchedule,
    scratch: Vec<u8>,
    /// Neighbours learned while active that have not been passed on for replication yet.
    unreplicated: HashMap<NeighborKey, NeighborRecord>,
}

impl NeighborActor {
    /// Handles messages and timers until the subsystem stops.
    pub(crate) async fn run(mut self, mut shutdown: Shutdown) {
        self.update_subnets();
        loop {
            let deadline = self.deadline();
            // Cancel safe: each branch only waits; a message is taken only by the branch that wins.
            let message = tokio::select! {
                () = shutdown.requested() => return,
                message = self.messages.next() => message,
                () = self.clock.wait_until(Some(deadline)) => None,
            };
            self.run_iteration(message);
        }
    }

    /// Handles pending messages and timers, and then publishes the neighbour table once.
    pub(crate) fn run_iteration(&mut self, first: Option<NeighborMessage>) {
        let now = self.clock.now();
        self.tx_ports.capture_tap = self.shared.capture_tap.load_full();
        let roles = self.epoch_fences.forwarding_states();
        self.tx_ports.roles = roles;
        let mut next = first;
        for _ in 0..MESSAGES_PER_ITERATION {
            let Some(message) = next.or_else(|| self.messages.try_next()) else {
                break;
            };
            self.handle_message(message, now);
            next = None;
        }
        self.run_periodic_scan(now);
        self.handle_neighbor_event(neighbor::Event::Tick, EventOrigin::Local, now);
        self.publish_table();
        for interface in self.topology.ethernet_interfaces() {
            let send = |frame: &[u8]| {
                self.tx_ports
                    .queue_control_frame(interface.port, frame, Offload::None);
            };
            let is_active = roles[interface.plan.group].is_active();
            let reports = &mut self.state.membership_reports;
            reports.send_due(interface, is_active, send, now);
        }
        // Timers repeat any message that a device refuses.
        let _dropped = self.tx_ports.flush();
        self.replicate_learned_neighbors();
    }

    fn deadline(&self) -> Instant {
        let retry = self.clock.now() + Duration::from_millis(10);
        let retry = (!self.state.unreplicated.is_empty()).then_some(retry);
        let reports = self.state.membership_reports.next_deadline();
        let others = [self.neighbor_cache.next_deadline(), retry, reports];
        let others = others.into_iter().flatten();
        others.fold(self.state.next_scan_at, Ord::min)
    }

    fn handle_message(&mut self, message: NeighborMessage, now: Instant) {
        match message {
            NeighborMessage::Event(event) => {
                if let neighbor::Event::Received {
                    interface,
                    ip,
                    kind: neighbor::MessageKind::Reply | neighbor::MessageKind::ReplyWithoutOverride,
                    ..
                } = event
                {
                    let gateway = Hop {
                        interface,
                        neighbor: ip,
                    };
                    self.state.probes.record_reply(gateway, now);
                }
                self.handle_neighbor_event(event, EventOrigin::Local, now);
            }
            NeighborMessage::MembershipQuery(interface) => {
                self.state.membership_reports.on_query(interface);
            }
            NeighborMessage::InstallReplicated(records) => {
                // The other node may have this node as a neighbour; skip those records.
                let is_other = |record: &NeighborRecord| {
                    let interface = self.topology.by_giid(record.interface);
                    // Another interface may have the link-local address of this one's gateway.
                    !interface.map_or_else(
                        || self.topology.is_router_address(record.ip),
                        |it| self.topology.is_own_on(it, record.ip),
                    )
                };
                let records: Vec<_> = records.into_iter().filter(is_other).collect();
                for record in records {
                    let event = neighbor::Event::Installed(record);
                    self.handle_neighbor_event(event, EventOrigin::Cluster, now);
                }
            }
            NeighborMessage::Reconfigure { topology, senders } => {
                self.topology = topology;
                if let Some(senders) = senders {
                    let roles = self.tx_ports.roles;
                    self.tx_ports = *senders;
                    self.tx_ports.roles = roles;
                    self.state.membership_reports = ReportSchedule::default();
                }
                self.update_subnets();
            }
            NeighborMessage::Clear(interface, ip, reply) => {
                let cleared = self.neighbor_cache.clear_resolved_entries(interface, ip);
                self.state.is_table_changed = true;
                self.publish_table();
                let _unwanted = reply.send(cleared);
            }
            NeighborMessage::SetWorkers(workers) => self.workers = workers,
        }
    }

    fn handle_neighbor_event(&mut self, event: neighbor::Event, source: EventOrigin, now: Instant) {
        for action in self.neighbor_cache.handle(event, now) {
            match action {
                Action::Solicit {
                    interface,
                    ip,
                    unicast,
                } => self.send_solicitation(NeighborKey { interface, ip }, unicast),
                Action::Learned(record) => {
                    self.state.is_table_changed = true;
                    if source == EventOrigin::Local
                        && self.epoch_fences.forwarding_states().is_any_active()
                        && !self.neighbor_cache.is_full_and_mac_over_quota(record.mac)
                    {
                        let key = NeighborKey::of(&record);
                        self.state.unreplicated.insert(key, record);
                    }
                }
                Action::Unreachable { interface, ip } => {
                    self.state.is_table_changed = true;
                    self.notify_resolution_failure(NeighborKey { interface, ip });
                }
                Action::Forget { .. } => self.state.is_table_changed = true,
            }
        }
    }

    /// Reports the neighbours used since the last scan, so that they are confirmed before they go stale. Also runs the
    /// periodic probes and announcements.
    fn run_periodic_scan(&mut self, now: Instant) {
        if now < self.state.next_scan_at {
            return;
        }
        self.state.next_scan_at = now + NEIGHBOR_USAGE_SCAN_INTERVAL;
        self.probe_gateways(now);
        self.probe_paths(now);
        self.announce_nat_addresses();
        let map = self.shared.neighbors.load_full();
        let shared = Arc::clone(&self.shared);
        let fast_path = shared.fast_path();
        for (NeighborKey { interface, ip }, entry) in map.iter() {
            let is_used = fast_path
                .is_some_and(|it| it.take_neighbor_used_flag(&NeighborKey { interface, ip }));
            if entry.take_used_flag() || is_used {
                let event = neighbor::Event::Used { interface, ip };
                self.handle_neighbor_event(event, EventOrigin::Local, now);
            }
        }
    }

    /// Probes each gateway for which this node has a source address, by unicast as long as the gateway replies.
    fn probe_gateways(&mut self, now: Instant) {
        let routing = self.shared.routing.load_full();
        let can_probe = |hop: &Hop| {
            let interface = self.topology.by_giid(hop.interface);
            let identity = interface.and_then(|it| self.solicitation_source(it, hop.neighbor));
            identity.is_some_and(|(ip, _)| self.topology.is_router_address(ip))
        };
        let gateways = routing.next_hops.probed_gateways.iter().copied();
        let probed: Vec<_> = gateways.filter(can_probe).collect();
        for &hop in &probed {
            let (interface, ip) = (hop.interface, hop.neighbor);
            let known = self.neighbor_cache.lookup(interface, ip);
            if known.is_none() {
                // Creates the entry that stores the reply.
                let event = neighbor::Event::Needed { interface, ip };
                self.handle_neighbor_event(event, EventOrigin::Local, now);
            }
            let unicast = known.filter(|_| self.state.probes.is_answering(hop));
            self.send_solicitation(hop.into(), unicast);
        }
        *self.shared.gateway_round_trips.lock() = self.state.probes.round_trips();
        let mut responsive = self.state.probes.responsive_gateways();
        let mut unresponsive = self.state.probes.record_probes_sent(&probed, now);
        // LCP echoes test a PPPoE session, so its gateways are live for as long as it exists. The node reports a
        // failed tunnel as a link that is down.
        for &hop in &routing.next_hops.probed_gateways {
            match self
                .topology
                .by_giid(hop.interface)
                .map(|it| it.plan.encapsulation)
            {
                Some(Encapsulation::Pppoe(Some(_)) | Encapsulation::PointToPoint) => {
                    responsive.insert(hop)
                }
                Some(Encapsulation::Pppoe(None)) => unresponsive.insert(hop),
                Some(Encapsulation::Ethernet) | None => continue,
            };
        }
        *self.shared.responsive_gateways.lock() = responsive;
        *self.shared.unresponsive_gateways.lock() = unresponsive;
    }

    fn publish_table(&mut self) {
        if std::mem::take(&mut self.state.is_table_changed) {
            let old = self.shared.neighbors.load_full();
            let new = NeighborMap::new(self.neighbor_cache.iter(), &old);
            let new = Arc::new(new.with_remote_ends(&self.topology.plan.interfaces));
            self.shared.neighbors.store(Arc::clone(&new));
            if let Some(fast_path) = self.shared.fast_path() {
                fast_path.update_next_hops(&new);
            }
            for worker in &self.workers {
                worker.waker.wake();
            }
        }
    }

    fn replicate_learned_neighbors(&mut self) {
        if self.state.unreplicated.is_empty() {
            return;
        }
        let records = self.state.unreplicated.values().copied().collect();
        if self.events.try_send(Event::Neighbors(records)).is_ok() {
            self.state.unreplicated.clear();
        }
    }

    fn notify_resolution_failure(&self, neighbor: NeighborKey) {
        for worker in &self.workers {
            // If a worker's queue is full, its own timeout drops the frames.
            let _times_out_anyway = worker.commands.try_send(Command::NeighborFailed(neighbor));
            worker.waker.wake();
        }
    }

    fn update_subnets(&mut self) {
        // The table includes the other ends of PPPoE lines and tunnel links.
        self.state.is_table_changed = true;
        for interface in &self.topology.interfaces {
            let addresses = interface.plan.addresses.iter();
            let subnets: Vec<IpNet> = addresses.filter_map(InterfaceAddress::subnet).collect();
            self.neighbor_cache
                .set_subnets(interface.plan.giid, subnets);
        }
    }

    /// Sends an ARP request or neighbour solicitation, if this node has a source address: its utility (per-node)
    /// address in any role, or the virtual address while active. A node that is active only for another group uses the
    /// unspecified (IPv4) or link-local (IPv6) address.
    fn send_solicitation(&mut self, neighbor: NeighborKey, unicast: Option<MacAddr>) {
        let Some(interface) = self.topology.by_giid(neighbor.interface) else {
            return;
        };
        let Some((ip, mac)) = self.solicitation_source(interface, neighbor.ip) else {
            return;
        };
        let scratch = &mut self.state.scratch;
        match (ip, neighbor.ip) {
            (IpAddr::V4(ip), IpAddr::V4(target)) => {
                let sender = arp::HostAddresses { mac, ip };
                match unicast {
                    None => build::arp_request(scratch, sender, target),
                    Some(mac) => {
                        let known = arp::HostAddresses { mac, ip: target };
                        build::unicast_arp_request(scratch, sender, known);
                    }
                }
            }
            (IpAddr::V6(ip), IpAddr::V6(target)) => {
                let sender = ndp::HostAddresses { mac, ip };
                match unicast {
                    None => build::neighbor_solicitation(scratch, sender, target),
                    Some(mac) => {
                        let known = ndp::HostAddresses { mac, ip: target };
                        build::unicast_neighbor_solicitation(scratch, sender, known);
                    }
                }
            }
            (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => return,
        }
        self.tx_ports
            .queue_control_frame(interface.port, scratch, Offload::None);
    }

    fn solicitation_source(
        &self,
        interface: &Interface,
        peer: IpAddr,
    ) -> Option<(IpAddr, MacAddr)> {
        if !interface.plan.encapsulation.is_ethernet() {
            return None;
        }
        let address = interface.source_for(peer)?;
        // A request sent through the other node's link must have its reply addressed to the virtual router.
        let uses_peer_link =
            self.shared.fabric.current_link_usage(interface.plan.giid) == LinkUsage::ViaPeer;
        if let Some(utility) = address.utility.filter(|_| !uses_peer_link) {
            return Some((utility, interface.mac));
        }
        if !interface.plan.shared {
            return Some((address.ip, interface.mac));
        }
        let mac = interface.mac_for(AddressKind::Virtual, peer);
        let roles = self.epoch_fences.forwarding_states();
        if roles[interface.plan.group].is_active() || uses_peer_link {
            return Some((address.ip, mac));
        }
        let anonymous = match peer {
            IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            IpAddr::V6(_) => interface.mac.link_local().into(),
        };
        roles.is_any_active().then_some((anonymous, interface.mac))
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum EventOrigin {
    /// This node learned the neighbour, and replicates it.
    Local,
    /// The neighbour was replicated from the cluster.
    Cluster,
}
