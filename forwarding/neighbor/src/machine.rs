//! The state transitions of the neighbour cache.

use core::time::Duration;
use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;
use types::{Giid, Instant, LimitHits, MacAddr, NeighborRecord, Resource};

use crate::entry::{Entry, Key, State};
use crate::event::{Action, Event, MessageKind, Settings};
use crate::schedule::EntryTable;

/// The number of multicast solicitations before a neighbour is unreachable (`MAX_MULTICAST_SOLICIT`).
const MAX_MULTICAST_SOLICIT: u8 = 3;
/// The number of unicast probes (`MAX_UNICAST_SOLICIT`) before falling back to multicast, as RFC 7048 advises in case
/// the neighbour has moved.
const MAX_UNICAST_SOLICIT: u8 = 3;
/// At most one in this many entries may be incomplete, so that a subnet scan cannot evict real neighbours.
pub(crate) const INCOMPLETE_ENTRY_LIMIT_DIVISOR: usize = 4;
/// Divides the table's capacity to give the quota of entries per MAC address. When the table is full, a MAC address
/// over its quota has its entries evicted first.
const PER_MAC_ENTRY_QUOTA_DIVISOR: usize = 4;

/// The neighbour cache of all interfaces, as a state machine without I/O.
#[derive(Debug)]
pub struct NeighborCache {
    settings: Settings,
    subnets: BTreeMap<Giid, Vec<IpNet>>,
    entries: EntryTable,
    limit_hits: LimitHits,
}

impl NeighborCache {
    /// Creates an empty cache.
    pub fn new(settings: Settings) -> Self {
        Self {
            settings,
            subnets: BTreeMap::new(),
            entries: EntryTable::default(),
            limit_hits: LimitHits::default(),
        }
    }

    /// Makes the cache report the hosts that fill it to `limit_hits`.
    #[must_use]
    pub fn with_limit_hit_reporting(self, limit_hits: LimitHits) -> Self {
        Self { limit_hits, ..self }
    }

    /// Whether the cache is full, and `mac` has more than its share of the entries.
    pub fn is_full_and_mac_over_quota(&self, mac: MacAddr) -> bool {
        self.len() >= self.settings.max_entries
            && self.entries.count_with_mac(mac) > self.per_mac_entry_quota()
    }

    const fn per_mac_entry_quota(&self) -> usize {
        self.settings.max_entries / PER_MAC_ENTRY_QUOTA_DIVISOR
    }

    /// Sets the subnets of an interface. A sender outside them is not learned from its requests.
    pub fn set_subnets(&mut self, interface: Giid, subnets: Vec<IpNet>) {
        self.subnets.insert(interface, subnets);
    }

    /// Processes one event, and returns the actions for the caller to perform. An empty result does not allocate.
    pub fn handle(&mut self, event: Event, now: Instant) -> Vec<Action> {
        match event {
            Event::Needed { interface, ip } => self.on_resolution_request((interface, ip), now),
            Event::Used { interface, ip } => self.on_neighbor_used((interface, ip), now),
            Event::Received {
                interface,
                ip,
                mac,
                kind,
            } => {
                if can_be_neighbor(ip) && mac != MacAddr::ZERO && !mac.is_multicast_or_broadcast() {
                    self.on_arp_or_ndp_received((interface, ip), mac, kind, now)
                } else {
                    Vec::new()
                }
            }
            Event::Installed(record) => self.on_replicated_neighbor(record, now),
            Event::Tick => self.tick(now),
            Event::LinkDown(interface) => self.on_link_down(interface),
        }
    }

    /// Removes the resolved entries that match `interface` and `ip`, where `None` matches all. Returns their number.
    pub fn clear_resolved_entries(&mut self, interface: Option<Giid>, ip: Option<IpAddr>) -> usize {
        let matches = |it: &NeighborRecord| {
            interface.is_none_or(|giid| giid == it.interface) && ip.is_none_or(|ip| ip == it.ip)
        };
        let records: Vec<_> = self.iter().filter(matches).collect();
        for record in &records {
            self.entries.remove((record.interface, record.ip));
        }
        records.len()
    }

    /// When [`Event::Tick`] is due.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.entries.next_deadline()
    }

    /// The MAC address of a neighbour, if it is resolved.
    pub fn lookup(&self, interface: Giid, ip: IpAddr) -> Option<MacAddr> {
        self.entries.get((interface, ip))?.state.mac()
    }

    /// All neighbours whose MAC address is known.
    pub fn iter(&self) -> impl Iterator<Item = NeighborRecord> {
        self.entries
            .iter()
            .filter_map(|(key, state)| Some(neighbor_record(key, state.mac()?)))
    }

    /// The number of entries, including incomplete ones.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether the cache has no entries.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn on_resolution_request(&mut self, key: Key, now: Instant) -> Vec<Action> {
        let Some(entry) = self.entries.get(key) else {
            return self.start_resolution(key, now);
        };
        match entry.state {
            State::Incomplete { .. } => Vec::new(),
            // The requester has missed the earlier `Learned`, so repeat it.
            State::Reachable(mac) | State::Probe { mac, .. } => {
                self.mark_outgoing_traffic(key, entry);
                vec![Action::Learned(neighbor_record(key, mac))]
            }
            State::Stale(mac) => {
                let mut actions = vec![Action::Learned(neighbor_record(key, mac))];
                actions.extend(self.start_probe(key, entry, mac, now));
                actions
            }
        }
    }

    fn start_resolution(&mut self, key: Key, now: Instant) -> Vec<Action> {
        let (interface, ip) = key;
        let limit = (self.settings.max_entries / INCOMPLETE_ENTRY_LIMIT_DIVISOR).max(1);
        if !can_be_neighbor(ip) || self.entries.incomplete_count() >= limit {
            return vec![Action::Unreachable { interface, ip }];
        }
        let Some(mut actions) = self.evict_if_full(true, now) else {
            return vec![Action::Unreachable { interface, ip }];
        };
        let entry = Entry::new(State::Incomplete { attempts: 1 }, true, now);
        // The first solicitation is often lost while a switch learns this router's MAC address, so the second
        // is sent sooner than RFC 4861 specifies.
        let deadline = Some(now + self.settings.retransmit_interval / 5);
        self.entries.put(key, Entry { deadline, ..entry });
        actions.push(solicit(key, None));
        actions
    }

    fn on_neighbor_used(&mut self, key: Key, now: Instant) -> Vec<Action> {
        let Some(entry) = self.entries.get(key) else {
            return Vec::new();
        };
        match entry.state {
            State::Stale(mac) => self.start_probe(key, entry, mac, now),
            State::Reachable(_) => {
                self.mark_outgoing_traffic(key, entry);
                Vec::new()
            }
            State::Incomplete { .. } | State::Probe { .. } => Vec::new(),
        }
    }

    fn mark_outgoing_traffic(&mut self, key: Key, mut entry: Entry) {
        entry.has_outgoing_traffic = true;
        self.entries.put(key, entry);
    }

    fn start_probe(
        &mut self,
        key: Key,
        mut entry: Entry,
        mac: MacAddr,
        now: Instant,
    ) -> Vec<Action> {
        entry.has_outgoing_traffic = true;
        self.await_reply(key, entry, State::Probe { mac, attempts: 1 }, now);
        vec![solicit(key, Some(mac))]
    }

    /// Handles a received neighbour solicitation (RFC 4861 §7.2.3) or advertisement (§7.2.5). ARP is treated alike.
    fn on_arp_or_ndp_received(
        &mut self,
        key: Key,
        mac: MacAddr,
        kind: MessageKind,
        now: Instant,
    ) -> Vec<Action> {
        let Some(entry) = self.entries.get(key) else {
            // Learning the sender of a request saves a solicitation when traffic to it follows. Learning from
            // other unawaited messages would let any host fill the table.
            if kind == MessageKind::Request && self.is_on_link(key) {
                return self.insert_stale(key, mac, false, now);
            }
            return Vec::new();
        };
        let known = entry.state.mac();
        let same = known == Some(mac);
        match kind {
            MessageKind::Reply => self.update_entry(key, entry, State::Reachable(mac), now),
            MessageKind::ReplyWithoutOverride if same || known.is_none() => {
                self.update_entry(key, entry, State::Reachable(mac), now)
            }
            MessageKind::ReplyWithoutOverride => {
                if let State::Reachable(old) = entry.state {
                    // Two MAC addresses claim the IP address: keep the old one, but require a new confirmation.
                    self.update_entry(key, entry, State::Stale(old), now)
                } else {
                    Vec::new()
                }
            }
            // A request or announcement does not prove two-way reachability.
            MessageKind::Request | MessageKind::Gratuitous if same => Vec::new(),
            MessageKind::Request | MessageKind::Gratuitous => {
                self.update_entry(key, entry, State::Stale(mac), now)
            }
        }
    }

    fn update_entry(&mut self, key: Key, entry: Entry, state: State, now: Instant) -> Vec<Action> {
        let deadline = match state {
            State::Reachable(_) => Some(now + self.settings.reachable_time),
            State::Incomplete { .. } | State::Stale(_) | State::Probe { .. } => None,
        };
        let known = entry.state.mac();
        let entry = Entry::new(state, entry.has_outgoing_traffic, now);
        self.entries.put(key, Entry { deadline, ..entry });
        match state.mac() {
            Some(mac) if known != Some(mac) => vec![Action::Learned(neighbor_record(key, mac))],
            Some(_) | None => Vec::new(),
        }
    }

    fn on_replicated_neighbor(&mut self, installed: NeighborRecord, now: Instant) -> Vec<Action> {
        let NeighborRecord { interface, ip, mac } = installed;
        let key = (interface, ip);
        match self.entries.get(key) {
            None => self.insert_stale(key, mac, true, now),
            Some(entry) => match entry.state {
                // A recent local confirmation takes precedence over the replicated entry.
                State::Reachable(_) => Vec::new(),
                State::Stale(known) | State::Probe { mac: known, .. } if known == mac => Vec::new(),
                State::Incomplete { .. } | State::Stale(_) | State::Probe { .. } => {
                    self.update_entry(key, entry, State::Stale(mac), now)
                }
            },
        }
    }

    fn insert_stale(&mut self, key: Key, mac: MacAddr, needed: bool, now: Instant) -> Vec<Action> {
        let Some(mut actions) = self.evict_if_full(needed, now) else {
            return Vec::new();
        };
        let entry = Entry::new(State::Stale(mac), needed, now);
        self.entries.put(key, entry);
        actions.push(Action::Learned(neighbor_record(key, mac)));
        actions
    }

    fn tick(&mut self, now: Instant) -> Vec<Action> {
        let mut actions = Vec::new();
        while let Some((key, mut entry)) = self.entries.next_expired(now) {
            match entry.state {
                State::Incomplete { attempts } if attempts < MAX_MULTICAST_SOLICIT => {
                    let attempts = attempts + 1;
                    self.await_reply(key, entry, State::Incomplete { attempts }, now);
                    actions.push(solicit(key, None));
                }
                State::Probe { mac, attempts }
                    if attempts < MAX_UNICAST_SOLICIT + MAX_MULTICAST_SOLICIT =>
                {
                    let unicast = (attempts < MAX_UNICAST_SOLICIT).then_some(mac);
                    actions.push(solicit(key, unicast));
                    let attempts = attempts + 1;
                    self.await_reply(key, entry, State::Probe { mac, attempts }, now);
                }
                State::Incomplete { .. } | State::Probe { .. } => {
                    self.entries.remove(key);
                    let (interface, ip) = key;
                    actions.push(Action::Unreachable { interface, ip });
                }
                State::Reachable(mac) | State::Stale(mac) => {
                    (entry.state, entry.deadline) = (State::Stale(mac), None);
                    self.entries.put(key, entry);
                }
            }
        }
        actions
    }

    fn await_reply(&mut self, key: Key, mut entry: Entry, state: State, now: Instant) {
        (entry.state, entry.deadline) = (state, Some(now + self.settings.retransmit_interval));
        self.entries.put(key, entry);
    }

    fn on_link_down(&mut self, interface: Giid) -> Vec<Action> {
        let mut actions = Vec::new();
        for key in self.entries.keys_on_interface(interface) {
            let (_, ip) = key;
            let known = self.entries.remove(key).and_then(|entry| entry.state.mac());
            actions.push(match known {
                Some(_) => Action::Forget { interface, ip },
                None => Action::Unreachable { interface, ip },
            });
        }
        actions
    }

    /// Evicts an entry if the table is full, and returns the resulting `Forget` action; `None` if none may be evicted.
    fn evict_if_full(&mut self, needed: bool, now: Instant) -> Option<Vec<Action>> {
        if self.entries.len() < self.settings.max_entries {
            return Some(Vec::new());
        }
        let key = self
            .entries
            .eviction_candidate(needed, self.per_mac_entry_quota())?;
        if let Some(mac) = self
            .lookup(key.0, key.1)
            .filter(|it| self.is_full_and_mac_over_quota(*it))
        {
            self.limit_hits.record(Resource::NeighborTable, mac, now);
        }
        self.entries.remove(key);
        let (interface, ip) = key;
        Some(vec![Action::Forget { interface, ip }])
    }

    fn is_on_link(&self, (interface, ip): Key) -> bool {
        let mut subnets = self.subnets.get(&interface).into_iter().flatten();
        matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
            || subnets.any(|net| net.contains(&ip))
    }
}

/// Whether `ip` is a unicast address that a host on the link can have.
fn can_be_neighbor(ip: IpAddr) -> bool {
    let broadcast = matches!(ip, IpAddr::V4(ip) if ip.is_broadcast());
    !(ip.is_unspecified() || ip.is_multicast() || ip.is_loopback() || broadcast)
}

const fn solicit((interface, ip): Key, unicast: Option<MacAddr>) -> Action {
    Action::Solicit {
        interface,
        ip,
        unicast,
    }
}

const fn neighbor_record((interface, ip): Key, mac: MacAddr) -> NeighborRecord {
    NeighborRecord { interface, ip, mac }
}

impl Settings {
    /// The time from the first solicitation to [`Action::Unreachable`]: a packet's longest wait for a neighbour.
    pub fn resolution_timeout(&self) -> Duration {
        self.retransmit_interval / 5
            + self.retransmit_interval * (u32::from(MAX_MULTICAST_SOLICIT) - 1)
    }
}
