//! The fabric thread: negotiates link use with the other node and receives its frames.

use core::sync::atomic::Ordering;
use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use ahash::HashMap;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use runtime::Shutdown;
use types::{DropReason, Giid, Instant, Part, PerGroup, VlanId};
use wire::fabric::{Message, OFFLOAD_LEN, RelayReason, Seen, Terms};
use wire::{arp, build, ndp};

use crate::control::context::Context;
use crate::control::devices::RunningPlan;
use crate::fabric::link_selection::LinkSelector;
use crate::fabric::negotiation::{Facts, HOLDS, Link, Others};
use crate::fabric::{PeerChannel, Use};
use crate::io::device::Device;
use crate::io::port::{Offload, Port, Tagger, VnetHeader};
use crate::model::plan::Interface;
use crate::state::outbox::Stage;

/// Between two looks at links and role while a link is borrowed or lent. Otherwise news come by themselves.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// While this node leaves the role: its own links are needed as soon as it has.
const LEAVING: Duration = Duration::from_millis(5);
/// The longest wait: the stop of the node is noticed within it.
const LONGEST_WAIT: Duration = Duration::from_millis(100);
/// Messages taken from one link before the others have their turn.
const BATCH: usize = 64;
/// Looks at which hosts beyond a borrowed link are told where the virtual addresses are, counted from the first.
const ANNOUNCED: [u32; 4] = [0, 2, 10, 100];

/// The state of the fabric thread.
pub(super) struct FabricAgent {
    context: Arc<Context>,
    /// Which of the other node's messages have come.
    seen: Seen,
    /// What the other node said last, and when.
    heard: Option<(Terms, Instant)>,
    choice: LinkSelector,
    /// Whether the other node has been told something that it should not believe for ever.
    has_spoken: bool,
    /// The use of an interface has changed, and the fast path does not know yet.
    has_changed: bool,
    next_look_at: Instant,
    /// Looks since each borrowed link was first used.
    borrowed: HashMap<Giid, u32>,
    /// The device index and VLAN of each lent interface.
    lent: HashMap<Giid, (u32, VlanId)>,
    /// The ports of those devices.
    senders: HashMap<u32, Sender>,
    tagger: Tagger,
    datagram: Vec<u8>,
}

struct Sender {
    /// The interface that last queued a frame, and is charged with the next flush.
    user: Giid,
    port: io::Result<Box<dyn Port>>,
}

impl FabricAgent {
    pub(super) fn new(context: Arc<Context>, links: usize) -> Self {
        Self {
            context,
            seen: Seen::default(),
            heard: None,
            choice: LinkSelector::among(links),
            has_spoken: false,
            has_changed: false,
            next_look_at: Instant::START,
            borrowed: HashMap::default(),
            lent: HashMap::default(),
            senders: HashMap::default(),
            tagger: Tagger::default(),
            datagram: Vec::new(),
        }
    }

    /// Until the subsystem stops.
    pub(super) fn run(mut self, shutdown: &Shutdown) {
        let shared = Arc::clone(&self.context.shared);
        let Some(channel) = shared.fabric.channel.get() else {
            return;
        };
        let mut buffer = vec![0; 1 << 16];
        while !shutdown.is_requested() {
            let now = self.now();
            if channel.is_news.swap(false, Ordering::AcqRel) || now >= self.next_look_at {
                self.look(channel, now);
            }
            self.wait(channel);
            if channel.is_news.load(Ordering::Acquire) {
                // What has arrived may belong to a link that is this node's own again.
                continue;
            }
            for (place, link) in channel.links.iter().enumerate() {
                for _ in 0..BATCH {
                    let Ok((length, from)) = link.socket.recv_from(&mut buffer) else {
                        break;
                    };
                    let datagram = buffer.get(..length).filter(|_| from == link.remote);
                    match datagram.map(|datagram| channel.codec.decode(datagram)) {
                        Some(Ok((mark, message))) if self.seen.is_new(mark) => {
                            self.take(message, place, channel);
                        }
                        Some(Ok(_) | Err(_)) | None => self.count(DropReason::NotForUs, 1),
                    }
                }
            }
            self.flush();
        }
    }

    fn now(&self) -> Instant {
        self.context.factory.clock.now()
    }

    fn wait(&self, channel: &PeerChannel) {
        let rest = self.next_look_at.saturating_since(self.now());
        let timeout = rest.min(LONGEST_WAIT).as_millis() + 1;
        let timeout = u16::try_from(timeout).unwrap_or(u16::MAX);
        let sockets = channel.links.iter().map(|link| link.socket.as_fd());
        let mut polled: Vec<_> = core::iter::once(channel.agent.as_fd())
            .chain(sockets)
            .map(|fd| PollFd::new(fd, PollFlags::POLLIN))
            .collect();
        channel.agent.falls_asleep();
        if !channel.is_news.load(Ordering::Acquire) {
            // An interrupted wait is a short wait, and any other error shows up at the sockets.
            let _ready = poll(&mut polled, PollTimeout::from(timeout));
        }
        channel.agent.is_awake();
    }

    /// What ends here is counted beside what ends at the first session processor.
    fn count(&self, reason: DropReason, frames: u64) {
        let pool = self.context.pool.load();
        if let Some(worker) = pool.workers.first() {
            for _ in 0..frames {
                worker.counters.drops.count(reason);
            }
        }
    }

    fn take(&mut self, message: Message<'_>, place: usize, channel: &PeerChannel) {
        let now = self.now();
        match message {
            Message::Terms { terms, hears_us } => {
                self.choice.hear(channel, place, hears_us, now);
                let before = self.heard.replace((terms.clone(), now));
                if before.is_none_or(|(before, _)| before != terms) {
                    self.look(channel, now);
                }
            }
            Message::Frame {
                errand,
                interface,
                offload,
                frame,
            } => self.pass_on((errand, interface), (frame, offload), now),
        }
    }

    /// Towards the network, or towards the session processors.
    fn pass_on(
        &mut self,
        (errand, interface): (RelayReason, Giid),
        (frame, offload): (&[u8], [u8; OFFLOAD_LEN]),
        now: Instant,
    ) {
        let offload = VnetHeader::from_peer(offload).offload();
        let stage = match (errand, self.lent.get(&interface)) {
            (RelayReason::Session, _) => Stage::Crossed,
            (RelayReason::Link, Some(&(device, vlan))) => {
                if self
                    .senders
                    .get(&device)
                    .is_some_and(|it| it.user != interface)
                {
                    self.flush();
                }
                if let Some(Sender {
                    user,
                    port: Ok(port),
                }) = self.senders.get_mut(&device)
                {
                    *user = interface;
                    return self.tagger.queue(port.as_mut(), vlan, frame, offload);
                }
                return self.count(DropReason::EgressDown, 1);
            }
            (RelayReason::Link, _) if self.borrowed.contains_key(&interface) => Stage::Arrived,
            // The last ones of a link that is not used any more.
            (RelayReason::Link, _) => return self.count(DropReason::EgressDown, 1),
        };
        self.context
            .inject((interface, stage), (frame, offload), now);
    }

    /// Hands what the other node has sent to the devices of lent links.
    fn flush(&mut self) {
        let (mut refused, mut down) = (0, 0);
        for sender in self.senders.values_mut() {
            if let Ok(port) = &mut sender.port {
                let flushed = port.flush();
                let lane = self.context.shared.fabric.lane(sender.user);
                lane.counters.tx_packets.add(flushed.packets);
                lane.counters.tx_bytes.add(flushed.bytes);
                lane.counters.tx_drops.add(flushed.refused + flushed.down);
                refused += flushed.refused;
                down += flushed.down;
            }
        }
        self.count(DropReason::EgressFull, refused);
        self.count(DropReason::EgressDown, down);
    }

    /// Decides about every shared interface, and tells the other node what follows for it.
    fn look(&mut self, channel: &PeerChannel, now: Instant) {
        let live = self.context.live.load_full();
        let parts = self.context.gates.parts();
        if channel.is_contested.swap(false, Ordering::AcqRel) {
            self.borrowed.values_mut().for_each(|looks| *looks = 0);
        }
        let terms = self.decide(&live, &parts, now);
        self.senders
            .retain(|device, _| self.lent.values().any(|(it, _)| it == device));
        let shared = &self.context.shared;
        if std::mem::take(&mut self.has_changed)
            && let Some(fast_path) = shared.fast_path()
        {
            fast_path.refresh(&shared.neighbors.load(), &shared.fabric);
        }
        // Where groups may be apart, the nodes have to know at any time whether packets could cross.
        let is_silent = terms == Terms::default() && !self.context.gates.are_several();
        if !is_silent || self.has_spoken {
            self.choice.tell(channel, &terms, &mut self.datagram, now);
        }
        self.has_spoken = !is_silent;
        self.choice.choose(channel, now);
        let is_busy = !is_silent || !self.lent.is_empty() || !self.borrowed.is_empty();
        let is_leaving = parts.any(|part| matches!(part, Part::Leaving(_)));
        self.next_look_at = now
            + match (is_leaving, is_busy) {
                (true, _) => LEAVING,
                (false, true) => POLL_INTERVAL,
                (false, false) => IDLE_INTERVAL,
            };
    }

    fn decide(&mut self, live: &RunningPlan, parts: &PerGroup<Part>, now: Instant) -> Terms {
        let heard = self.heard.as_ref();
        let heard = heard.filter(|(_, at)| now.saturating_since(*at) < HOLDS);
        let heard = heard.map(|(terms, _)| terms.clone()).unwrap_or_default();
        let is_shared = |id: &Giid| {
            let found = live.topology.by_giid(*id);
            found.is_some_and(|interface| interface.plan.shared)
        };
        // The configuration may have changed.
        self.lent.retain(|id, _| is_shared(id));
        self.borrowed.retain(|id, _| is_shared(id));
        self.context.shared.fabric.forget_all_but(is_shared);
        let others = match (self.context.gates.are_several(), parts.has_role()) {
            (false, _) => Others::None,
            (true, false) => Others::Elsewhere,
            (true, true) => Others::Here,
        };
        let (mut terms, mut carriers) = (Terms::default(), HashMap::default());
        for (interface, device) in live.topology.interfaces.iter().zip(&live.found.devices) {
            let id = interface.plan.giid;
            if !interface.plan.shared {
                continue;
            }
            let is_wanted = heard.wants.contains(&id);
            let is_of_interest = parts.has_role() || is_wanted;
            let inner = &self.context;
            let has_link = is_of_interest
                && *device != Device::NONE
                && !inner.shared.fabric.isolated.lock().contains(&id)
                && *carriers
                    .entry(device.ifindex)
                    .or_insert_with(|| inner.devices.link_state(&interface.plan).oper_up);
            let facts = Facts {
                part: parts[interface.plan.group],
                others,
                link: match (has_link, inner.shared.fabric.deaf.lock().contains(&id)) {
                    (true, false) => Link::Up,
                    (true, true) => Link::Deaf,
                    (false, _) => Link::Down,
                },
                is_wanted,
                is_offered: heard.lends.contains(&id),
            };
            // Without a MAC address that moves with the role, switches would not find the way.
            if facts.wants() && has_moving_mac(interface) {
                terms.wants.push(id);
            }
            if self.follow(interface, *device, facts).is_offered() {
                terms.lends.push(id);
            }
        }
        terms
    }

    /// Uses an interface from now on as the facts want it, if it can.
    fn follow(&mut self, interface: &Interface, device: Device, facts: Facts) -> Use {
        let (id, wanted) = (interface.plan.giid, facts.decide());
        let is_refused = wanted.is_offered() && !self.lends(interface, device);
        let usage = if is_refused { Use::Own } else { wanted };
        if !wanted.is_offered() {
            self.lent.remove(&id);
        }
        let shared = &self.context.shared;
        if shared.fabric.lane(id).set(usage) {
            tell(interface, usage);
            self.has_changed = true;
        }
        if usage == Use::Borrowed {
            let looks = self.borrowed.entry(id).or_default();
            let has_role = facts.part.has_role();
            let is_due = has_role && ANNOUNCED.contains(looks);
            *looks = if has_role { looks.saturating_add(1) } else { 0 };
            if is_due {
                self.announce(interface);
            }
        } else {
            self.borrowed.remove(&id);
        }
        usage
    }

    /// Whether the other node's frames can leave by this interface.
    fn lends(&mut self, interface: &Interface, device: Device) -> bool {
        let id = interface.plan.giid;
        self.lent.insert(id, (device.ifindex, interface.plan.vlan));
        let sender = self.senders.entry(device.ifindex).or_insert_with(|| {
            let port = self.context.devices.open_sender(&interface.plan, device);
            if let Err(error) = &port {
                let name = &interface.plan.name;
                tracing::warn!(interface = %name, %error, "cannot open this link for the peer node's fabric traffic");
            }
            Sender { user: id, port } });
        sender.port.is_ok()
    }

    /// Tells hosts and switches at the other node's link that the virtual addresses are there now.
    fn announce(&mut self, interface: &Interface) {
        let mut frame = Vec::new();
        for address in &interface.plan.addresses {
            let Some(mac) = interface.plan.virtual_mac(address.ip) else {
                continue;
            };
            match address.ip {
                std::net::IpAddr::V4(ip) => {
                    build::gratuitous_arp(&mut frame, arp::Station { mac, ip });
                }
                std::net::IpAddr::V6(ip) => {
                    build::unsolicited_na(&mut frame, ndp::Station { mac, ip });
                }
            }
            let whole = (&*frame, Offload::None);
            let fabric = &self.context.shared.fabric;
            // It is said again.
            let _lost = fabric.carry(
                (RelayReason::Link, interface.plan.giid),
                whole,
                &mut self.datagram,
            );
        }
    }
}

fn tell(interface: &Interface, usage: Use) {
    let interface = &interface.plan.name;
    match usage {
        Use::Own => tracing::info!(%interface, "interface no longer uses the fabric"),
        Use::Borrowed => {
            tracing::warn!(event = "fabric", %interface, "local link unusable; forwarding through the peer node");
        }
        Use::Lent | Use::Shared => {
            tracing::warn!(event = "fabric", %interface, "active node's link unusable; carrying its traffic on the local link");
        }
    }
}

/// Whether all its addresses are answered for by a MAC address that is not the device's.
fn has_moving_mac(interface: &Interface) -> bool {
    let mut addresses = interface.plan.addresses.iter();
    addresses.all(|address| {
        let mac = interface.plan.virtual_mac(address.ip);
        mac.is_some_and(|mac| mac != interface.mac)
    })
}
