//! Decides which address a client gets (RFC 2131 §4.3).

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use config::valid::{DhcpHost, DhcpServer};
use types::MacAddr;
use wire::dhcp::{Kind, Message, option};

use crate::probe::{Probes, User};
use crate::table::{Availability, Binding, Host, Table};
use crate::time::Now;

/// How long an offered address is kept from other clients, while there are others to offer.
const OFFER_MS: u64 = 10_000;

/// The result of a client's message.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Decision {
    Offer(Ipv4Addr),
    /// The table has the lease, and must be committed before the reply is sent.
    Ack(Ipv4Addr),
    Inform(Ipv4Addr),
    /// The message must be decided again after a probe of this address.
    Probe(Ipv4Addr),
    Nak,
    /// The table has a release or decline, which needs no reply.
    Recorded,
    Exhausted,
    Ignore,
}

/// Recent offers, each with its client and time. They only avoid needless refusals.
pub(crate) type Offers = BTreeMap<Ipv4Addr, (Vec<u8>, u64)>;

/// A client's message to one server.
pub(crate) struct Request<'a> {
    server: &'a DhcpServer,
    message: &'a Message,
    host: Host,
    /// The client's static address, unless another host still has a lease on it.
    fixed: Option<Ipv4Addr>,
    probes: &'a Probes,
    now: Now,
}

impl<'a> Request<'a> {
    /// Returns `None` for a relayed message, one for another server, or an overlong identifier.
    pub(crate) fn new(
        server: &'a DhcpServer,
        message: &'a Message,
        table: &Table,
        probes: &'a Probes,
        now: Now,
    ) -> Option<Self> {
        let id = message.get(option::CLIENT_ID).filter(|id| !id.is_empty());
        let name = message.get(option::HOST_NAME).and_then(label);
        let mut host = Host {
            id: id.map_or_else(|| [&[1][..], &message.chaddr.0].concat(), Vec::from),
            mac: message.chaddr,
            name: name.unwrap_or_default(),
        };
        let server_id = message.address(option::SERVER_ID);
        let is_for_another = server_id.is_some_and(|id| id != server.address.addr());
        if is_for_another || !message.giaddr.is_unspecified() || host.id.len() > u8::MAX.into() {
            return None;
        }
        let mut fixed = None;
        let mut assignments = server.assignments.iter();
        if let Some((address, assignment)) = assignments.find(|(_, it)| matches(&it.host, &host)) {
            let holder = table.get(*address).filter(|it| it.is_live(now.ms));
            if holder.is_none_or(|it| matches(&assignment.host, &it.host)) {
                fixed = Some(*address);
                // A boot loader and its operating system share a MAC address but not an identifier.
                host.id = holder.map_or(host.id, |it| it.host.id.clone());
            }
        }
        Some(Self {
            server,
            message,
            host,
            fixed,
            probes,
            now,
        })
    }

    /// The assignment that the peer must make before [`Request::decide`] can grant this request.
    pub(crate) fn claim(&self, table: &Table) -> Option<(Ipv4Addr, Host)> {
        let is_request = self.message.kind() == Some(Kind::REQUEST);
        let address = self.address();
        (is_request
            && table.is_synchronized
            && !self.needs_probe(table, address)
            && self.availability(table, address) == Availability::Unknown)
            .then(|| (address, self.host.clone()))
    }

    pub(crate) fn decide(&self, table: &mut Table, offers: &mut Offers) -> Decision {
        let address = self.address();
        let is_on_link = self.server.address.contains(&address);
        let binding = table.get(address);
        let is_holder = is_on_link && binding.is_some_and(|it| it.host.id == self.host.id);
        match self.message.kind() {
            Some(Kind::DISCOVER) => self.offer(table, offers),
            Some(Kind::REQUEST) => self.acknowledge(table, address),
            Some(Kind::RELEASE) if is_holder => {
                table.release(address);
                Decision::Recorded
            }
            Some(Kind::DECLINE) if is_holder => {
                table.decline(address);
                Decision::Recorded
            }
            Some(Kind::INFORM) if is_on_link => Decision::Inform(address),
            Some(_) | None => Decision::Ignore,
        }
    }

    fn offer(&self, table: &Table, offers: &mut Offers) -> Decision {
        offers.retain(|_, (_, at_ms)| self.now.ms < *at_ms + OFFER_MS);
        let own = offers.extract_if(.., |_, (id, _)| *id == self.host.id);
        let offered = own.last().map(|(address, _)| address);
        let Some(address) = self.fixed.or_else(|| self.choose(table, offers, offered)) else {
            return if table.awaits_peer(self.now.ms) {
                Decision::Ignore
            } else {
                Decision::Exhausted
            };
        };
        offers.insert(address, (self.host.id.clone(), self.now.ms));
        if self.needs_probe(table, address) {
            Decision::Probe(address)
        } else {
            Decision::Offer(address)
        }
    }

    fn acknowledge(&self, table: &mut Table, address: Ipv4Addr) -> Decision {
        let is_renewal = !self.message.ciaddr.is_unspecified();
        let is_adopted = table.may_adopt(self.now.ms) && self.user(address) == Some(User::Client);
        match self.availability(table, address) {
            Availability::Taken => Decision::Nak,
            Availability::Assigned | Availability::Free | Availability::Unknown
                if self.needs_probe(table, address) =>
            {
                Decision::Probe(address)
            }
            Availability::Unknown if !is_adopted => {
                // The peer may have granted this lease, so the client keeps it until it expires.
                if is_renewal || table.awaits_peer(self.now.ms) {
                    Decision::Ignore
                } else {
                    Decision::Nak
                }
            }
            Availability::Assigned | Availability::Free | Availability::Unknown => {
                let lease_ms = u64::from(self.server.lease_seconds) * 1_000;
                table.grant(address, &self.host, self.now, lease_ms);
                Decision::Ack(address)
            }
        }
    }

    fn user(&self, address: Ipv4Addr) -> Option<User> {
        self.probes.user(address, self.host.mac, self.now.ms)
    }

    /// Whether the client is entitled to `address`, even if another host uses it.
    fn holds(&self, table: &Table, address: Ipv4Addr) -> bool {
        self.fixed == Some(address) || table.is_held_by(address, &self.host.id, self.now.ms)
    }

    fn needs_probe(&self, table: &Table, address: Ipv4Addr) -> bool {
        !self.holds(table, address) && self.user(address).is_none()
    }

    fn address(&self) -> Ipv4Addr {
        self.message
            .address(option::REQUESTED_ADDRESS)
            .unwrap_or(self.message.ciaddr)
    }

    fn availability(&self, table: &Table, address: Ipv4Addr) -> Availability {
        match self.fixed {
            Some(fixed) if fixed == address => Availability::Assigned,
            None if self.user(address) == Some(User::Other) && !self.holds(table, address) => {
                Availability::Taken
            }
            None if self.server.is_dynamic(address) => {
                table.availability(address, &self.host.id, self.now.ms)
            }
            Some(_) | None => Availability::Taken,
        }
    }

    /// Prefers the client's last address, the one `offered` to it, the requested one, an unused one,
    /// and then the one that expired first. Addresses that a probe has found in use come last.
    fn choose(
        &self,
        table: &Table,
        offers: &Offers,
        offered: Option<Ipv4Addr>,
    ) -> Option<Ipv4Addr> {
        let is_usable =
            |address: &Ipv4Addr| can_offer(table, self.availability(table, *address), self.now.ms);
        let had_conflict = |address: &Ipv4Addr| self.probes.had_conflict(*address, self.host.mac);
        let known = || table.in_subnet(self.server.address);
        let own = known().filter(|(address, it)| {
            it.host.id == self.host.id && !it.is_declined && is_usable(address)
        });
        if let Some((address, _)) = own.max_by_key(|(_, it)| it.ends_ms()) {
            return Some(address);
        }
        let all = || self.server.pools.iter().flat_map(|pool| pool.range.clone());
        let is_preferred =
            |it: &Ipv4Addr| !offers.contains_key(it) && !had_conflict(it) && is_usable(it);
        let mut unused = all().filter(|it| table.get(*it).is_none() && is_preferred(it));
        // Pools fill from the start, so unknown leases of sleeping hosts are least likely at the end.
        let from_end =
            table.is_incomplete(self.now.ms) || self.probes.has_unknown_host(self.server.address);
        let age = |it: &Ipv4Addr| {
            let offered_ms = offers.get(it).map(|(_, at_ms)| *at_ms);
            let ends_ms = table.get(*it).map(Binding::ends_ms);
            (had_conflict(it), offered_ms, ends_ms)
        };
        offered
            .filter(is_usable)
            .or_else(|| Some(self.address()).filter(is_preferred))
            .or_else(|| {
                if from_end {
                    unused.next_back()
                } else {
                    unused.next()
                }
            })
            .or_else(|| all().filter(is_usable).min_by_key(age))
    }
}

/// Whether `server` has an address for a new client.
pub(crate) fn has_free_address(
    server: &DhcpServer,
    table: &Table,
    probes: &Probes,
    now_ms: u64,
) -> bool {
    let mut all = server.pools.iter().flat_map(|pool| pool.range.clone());
    all.any(|it| {
        server.is_dynamic(it)
            && !probes.had_conflict(it, MacAddr::ZERO)
            && can_offer(table, table.availability(it, &[], now_ms), now_ms)
    })
}

fn can_offer(table: &Table, availability: Availability, now_ms: u64) -> bool {
    match availability {
        Availability::Assigned | Availability::Free => true,
        Availability::Unknown => table.is_synchronized && !table.awaits_peer(now_ms),
        Availability::Taken => false,
    }
}

fn matches(configured: &DhcpHost, host: &Host) -> bool {
    match configured {
        DhcpHost::Mac(mac) => *mac == host.mac,
        // Some clients put type 0 before a textual identifier.
        DhcpHost::Identifier(id) => *id == host.id || host.id.strip_prefix(&[0]) == Some(id),
    }
}

/// The first label of a client's name, if it is safe to print and to publish in DNS.
fn label(name: &[u8]) -> Option<String> {
    let label = name.split(|byte| matches!(byte, b'.' | 0)).next()?;
    let is_allowed = |it: &u8| it.is_ascii_alphanumeric() || *it == b'-';
    let is_valid =
        label.len() < 64 && label.first()?.is_ascii_alphanumeric() && label.iter().all(is_allowed);
    is_valid.then(|| String::from_utf8_lossy(label).to_ascii_lowercase())
}
