//! Passes events to router discovery and DHCP, and decides when the checkpoint is stored.

use core::time::Duration;

use types::{DropReason, Instant};
use wire::dhcpv6::{CLIENT_PORT, Message};
use wire::ndp::ALL_NODES;
use wire::router_discovery::{Advertisement, is_advertisement};
use wire::{Frame, Payload};

use crate::checkpoint::{Advertised, seconds};
use crate::dhcp::Dhcp;
use crate::discovery::Discovery;
use crate::{Checkpoint, Error, Settings, State};

/// The least time between two [`Action::Store`], which bounds the work that a provider can cause.
const MIN_STORE_INTERVAL: Duration = Duration::from_millis(500);
/// The least age of the stored checkpoint at which an advertisement that only extends lifetimes replaces it.
const MIN_REFRESH_INTERVAL: Duration = Duration::from_mins(1);

/// An input of the client.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Event<'a> {
    /// A router advertisement or a datagram for UDP port 546 has arrived.
    Frame(&'a [u8]),
    /// [`Client::next_deadline`] has passed.
    Timer,
    /// The link has returned, or the router does not answer. The client verifies its router and lease.
    LinkUp,
    /// The client must look for a router and a server again: an operator asks for it, or PPPoE has a new session.
    Reconnect,
    /// The client is no longer configured, and releases its lease.
    Close,
}

/// An output of the client.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Action {
    /// Send this frame on the uplink.
    Send(Vec<u8>),
    /// Count the received frame as dropped.
    Drop(DropReason),
    /// Apply and store [`Client::checkpoint`], which has changed.
    Store,
}

/// The IPv6 client of one uplink.
#[derive(Debug)]
pub struct Client {
    settings: Settings,
    /// The lifetimes in `known` count from `updated_at`.
    known: Checkpoint,
    updated_at: Instant,
    next_expiry: Option<Instant>,
    discovery: Discovery,
    dhcp: Dhcp,
    /// The last stored checkpoint, with all lifetimes zero.
    stored: Checkpoint,
    stored_at: Option<Instant>,
    needs_store: bool,
    is_closed: bool,
}

impl Client {
    /// Creates a client whose first deadline is `now`. It uses what `settings` allow of `stored` at once, and verifies it.
    pub fn new(settings: Settings, stored: Option<Checkpoint>, seed: u64, now: Instant) -> Self {
        let mut known = stored.unwrap_or_default();
        known.extend_to_grace_period();
        if known.ppp_peer != settings.ppp_peer {
            known.advertised.routers.clear();
            known.advertised.mtu = None;
        }
        (known.link_local, known.ppp_peer) = (Some(settings.link_local), settings.ppp_peer);
        Self {
            discovery: Discovery::new(&settings, &mut known.advertised, !seed, now),
            dhcp: Dhcp::new(&settings, &mut known, seed, now),
            settings,
            known,
            updated_at: now,
            next_expiry: None,
            stored: Checkpoint::default(),
            stored_at: None,
            needs_store: false,
            is_closed: false,
        }
    }

    /// Handles `event`, and all timers that are due.
    pub fn handle(&mut self, event: Event<'_>, now: Instant) -> Vec<Action> {
        if self.is_closed {
            let drop = Action::Drop(DropReason::Ipv6ClientUnexpected);
            return Vec::from_iter(matches!(event, Event::Frame(_)).then_some(drop));
        }
        self.known.age(now - self.updated_at);
        self.updated_at = self.updated_at.max(now);
        self.discovery
            .finish_verification(&mut self.known.advertised, now);
        self.known.expire();
        let mut actions = Vec::new();
        match event {
            Event::Frame(frame) => actions.extend(self.receive(frame, now).err().map(Action::Drop)),
            Event::Timer => {}
            Event::LinkUp => {
                self.discovery.verify(&self.known.advertised, now);
                self.dhcp.verify(&self.known, now);
            }
            Event::Reconnect => {
                self.discovery.verify(&self.known.advertised, now);
                self.dhcp.restart(&self.known, now);
            }
            Event::Close => return self.close(now),
        }
        self.next_expiry = self.known.expire().map(|it| self.updated_at + it);
        actions.extend(self.store_if_due(now));
        actions.extend(self.discovery.poll(&self.settings, now).map(Action::Send));
        actions.extend(
            self.dhcp
                .poll(&self.settings, &self.known, now)
                .map(Action::Send),
        );
        actions
    }

    /// When the client needs [`Event::Timer`]; `None` once it is closed.
    pub fn next_deadline(&self) -> Option<Instant> {
        let store = self.stored_at.filter(|_| self.needs_store);
        let deadlines = [
            store.map(|it| it + MIN_STORE_INTERVAL),
            self.next_expiry,
            Some(self.discovery.next_deadline()),
            self.dhcp.next_deadline(),
        ];
        deadlines
            .into_iter()
            .flatten()
            .min()
            .filter(|_| !self.is_closed)
    }

    /// What the client has learned, with the lifetimes that remain at `now`.
    pub fn checkpoint(&self, now: Instant) -> Checkpoint {
        self.known.clone().aged(now - self.updated_at)
    }

    /// What the client is doing.
    pub fn state(&self) -> State {
        match self.dhcp.state() {
            _ if self.is_closed => State::Closed,
            Some(state) => state,
            None if self.known.router().is_some() && !self.lacks_address() => State::Bound,
            None => State::WaitingForRouter,
        }
    }

    /// Whether the uplink has a router, an address and, if it requests one, a prefix.
    pub fn is_up(&self) -> bool {
        let lacks_prefix = self.settings.requests_prefix && self.known.prefix().is_none();
        self.known.router().is_some() && !self.lacks_address() && !lacks_prefix
    }

    /// The most recent failure, until its cause has ended.
    pub fn last_error(&self) -> Option<&Error> {
        static NO_ROUTER: Error = Error::NoRouter;
        static NO_ADDRESS: Error = Error::NoAddress;
        let has_timed_out = self.discovery.has_timed_out();
        let lacks_router = has_timed_out && self.known.router().is_none();
        let has_waited = has_timed_out || !self.known.advertised.routers.is_empty();
        let lacks_address = has_waited && self.dhcp.state().is_none() && self.lacks_address();
        let reported = self.dhcp.error.as_ref().or(self.discovery.error.as_ref());
        lacks_router
            .then_some(&NO_ROUTER)
            .or(reported)
            .or(lacks_address.then_some(&NO_ADDRESS))
    }

    /// An uplink without an address of its own takes one from the delegated prefix.
    fn lacks_address(&self) -> bool {
        self.known.prefix().is_none() && self.known.addresses().is_empty()
    }

    fn receive(&mut self, frame: &[u8], now: Instant) -> Result<(), DropReason> {
        let (malformed, unexpected) = (
            DropReason::Ipv6ClientMalformed,
            DropReason::Ipv6ClientUnexpected,
        );
        let Frame::Ip(ip) = wire::packet::parse(frame)? else {
            return Err(unexpected);
        };
        let link_local = self.settings.link_local;
        if ip.src == link_local || ip.dst != link_local && ip.dst != ALL_NODES {
            return Err(unexpected);
        }
        if ip.fragment.is_some() || !ip.has_valid_checksum(frame) {
            return Err(malformed);
        }
        if is_advertisement(frame, &ip) {
            self.receive_advertisement(&Advertisement::parse(frame, &ip).ok_or(malformed)?, now);
        } else if matches!(
            ip.payload,
            Payload::Udp {
                dst_port: CLIENT_PORT,
                ..
            }
        ) {
            let message = Message::parse(ip.split_l4(frame).1).ok_or(malformed)?;
            let had_lease = self.known.binding.has_lease();
            self.needs_store |= self
                .dhcp
                .receive(&self.settings, &mut self.known, message, now)?;
            // Some providers answer router solicitations only from a client with a lease.
            if !had_lease && self.known.binding.has_lease() && self.known.router().is_none() {
                self.discovery.verify(&self.known.advertised, now);
            }
        } else {
            return Err(unexpected);
        }
        Ok(())
    }

    fn receive_advertisement(&mut self, advertisement: &Advertisement, now: Instant) {
        let before = (self.known.router(), self.known.addresses());
        self.discovery.receive(
            &self.settings,
            &mut self.known.advertised,
            advertisement,
            now,
        );
        // After a change of router or prefix, the provider may have lost or replaced the lease (RFC 8415 §18.2.12).
        let has_changed = before != (self.known.router(), self.known.addresses());
        if has_changed && self.known.router().is_some() {
            self.dhcp.verify_after_advertisement(&self.known, now);
        }
        let interval =
            MIN_REFRESH_INTERVAL.max(seconds(advertisement.router_lifetime_s.into()) / 3);
        self.needs_store |= self.stored_at.is_some_and(|it| now - it >= interval);
    }

    fn store_if_due(&mut self, now: Instant) -> Option<Action> {
        let without_lifetimes = self.known.clone().aged(Duration::MAX);
        self.needs_store |= without_lifetimes != self.stored;
        if !self.needs_store
            || self
                .stored_at
                .is_some_and(|it| now < it + MIN_STORE_INTERVAL)
        {
            return None;
        }
        (self.stored, self.stored_at, self.needs_store) = (without_lifetimes, Some(now), false);
        Some(Action::Store)
    }

    fn close(&mut self, now: Instant) -> Vec<Action> {
        let release = self.dhcp.release(&self.settings, &mut self.known, now);
        self.known.advertised = Advertised::default();
        self.known.binding.resolvers.clear();
        (self.known.link_local, self.known.ppp_peer) = (None, None);
        self.is_closed = true;
        let release = release.map(Action::Send).into_iter();
        release.chain([Action::Store]).collect()
    }
}
