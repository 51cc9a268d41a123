//! Schedules ARP probes of addresses that the server is about to lease (RFC 2131 §2.2).

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use types::{Giid, MacAddr};
use wire::arp::Station;

const ATTEMPTS: u8 = 3;
const INTERVAL_MS: u64 = 150;
/// How long a result holds. It covers the request that follows an offer.
const VALID_MS: u64 = 10_000;
/// How long an address that was found in use stays the server's last choice.
const AVOID_MS: u64 = 86_400_000;
/// A host with several ports on the link may answer from each.
const MAX_USERS: usize = 4;

/// Who answered the probe of an address that a client is to get.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum User {
    Nobody,
    Client,
    Other,
}

struct Running {
    interface: Giid,
    attempts: u8,
    due_ms: u64,
}

struct Finished {
    users: Vec<MacAddr>,
    at_ms: u64,
}

impl Finished {
    const fn new(users: Vec<MacAddr>, at_ms: u64) -> Self {
        Self { users, at_ms }
    }
}

/// Running and finished probes: at most one of each per pool address.
#[derive(Default)]
pub(crate) struct Probes {
    running: BTreeMap<Ipv4Addr, Running>,
    finished: BTreeMap<Ipv4Addr, Finished>,
}

impl Probes {
    pub(crate) fn start(&mut self, interface: Giid, address: Ipv4Addr) {
        self.running.entry(address).or_insert(Running {
            interface,
            attempts: 0,
            due_ms: 0,
        });
    }

    pub(crate) fn is_running(&self, address: Ipv4Addr) -> bool {
        self.running.contains_key(&address)
    }

    /// Calls `send` for each ARP request that is due. If it fails, the probe ends without a result.
    pub(crate) fn poll(&mut self, now_ms: u64, mut send: impl FnMut(Giid, Ipv4Addr) -> bool) {
        self.running.retain(|address, probe| {
            if now_ms < probe.due_ms {
                return true;
            }
            if probe.attempts == ATTEMPTS {
                self.finished
                    .insert(*address, Finished::new(Vec::new(), now_ms));
                return false;
            }
            probe.attempts += 1;
            probe.due_ms = now_ms + INTERVAL_MS;
            send(probe.interface, *address)
        });
    }

    /// Records an ARP reply. A late one still prevents the ACK.
    pub(crate) fn record_reply(&mut self, sender: Station, now_ms: u64) {
        if self.running.remove(&sender.ip).is_some() {
            let probe = Finished::new(vec![sender.mac], now_ms);
            self.finished.insert(sender.ip, probe);
        } else if let Some(Finished { users, .. }) = self.finished.get_mut(&sender.ip)
            && users.len() < MAX_USERS
            && !users.contains(&sender.mac)
        {
            users.push(sender.mac);
        }
    }

    /// The result of a recent probe, for the client with the MAC address `client`.
    pub(crate) fn user(&self, address: Ipv4Addr, client: MacAddr, now_ms: u64) -> Option<User> {
        let probe = self
            .finished
            .get(&address)
            .filter(|it| now_ms < it.at_ms + VALID_MS)?;
        Some(match probe.users.as_slice() {
            [] => User::Nobody,
            users if users.contains(&client) => User::Client,
            _ => User::Other,
        })
    }

    /// Whether only hosts other than `client` answered the last probe, however long ago.
    pub(crate) fn had_conflict(&self, address: Ipv4Addr, client: MacAddr) -> bool {
        self.finished
            .get(&address)
            .is_some_and(|it| !it.users.is_empty() && !it.users.contains(&client))
    }

    /// Whether a probe has found a host in `subnet` that has got no lease since.
    pub(crate) fn has_unknown_host(&self, subnet: Ipv4Net) -> bool {
        let mut probes = self.finished.range(subnet.network()..=subnet.broadcast());
        probes.any(|(_, it)| !it.users.is_empty())
    }

    /// Discards the result for an address that is now leased.
    pub(crate) fn forget(&mut self, address: Ipv4Addr) {
        self.finished.remove(&address);
    }

    pub(crate) fn prune(&mut self, now_ms: u64) {
        self.finished.retain(|_, it| {
            let is_free = it.users.is_empty();
            now_ms < it.at_ms + if is_free { VALID_MS } else { AVOID_MS }
        });
    }
}
