//! Decides which address a client gets (RFC 2131 §4.3).

mod senders;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use config::valid::{DhcpClientIdentity, DhcpServer};
use types::MacAddr;
use wire::dhcp::{Message, MessageType, option};

pub(crate) use self::senders::SenderMacsByLeasedAddress;
use crate::names::requested_name;
use crate::probe::{ArpProbes, ProbeResponder};
use crate::table::{Availability, Binding, Host, LeaseTable};
use crate::time::Now;

/// How long an offered address is reserved for its client, as long as other addresses are free.
const OFFER_HOLD_MS: u64 = 10_000;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Decision {
    Offer(Ipv4Addr),
    /// Acknowledge this address. The lease is in the table, which must be committed before the reply is sent.
    Ack(Ipv4Addr),
    Inform(Ipv4Addr),
    /// Send an ARP probe for this address first, and then process the message again.
    Probe(Ipv4Addr),
    Nak,
    /// A RELEASE or DECLINE was recorded in the lease table, and needs no reply.
    Recorded,
    PoolExhausted,
    Ignore,
}

/// Recently offered addresses, each with the client's ID and the time. They are advisory, and only avoid needless NAKs.
pub(crate) type RecentOffersByAddress = BTreeMap<Ipv4Addr, (Vec<u8>, u64)>;

/// A DHCP client's message, with the server settings and probe results needed to process it.
pub(crate) struct ClientRequest<'a> {
    server: &'a DhcpServer,
    message: &'a Message,
    host: Host,
    /// The client's static address, unless another host still has a lease on it.
    static_address: Option<Ipv4Addr>,
    probes: &'a ArpProbes,
    now: Now,
}

impl<'a> ClientRequest<'a> {
    /// Identifies the client of `message` and its static address. Returns `None` for a relayed message, or one for
    /// another server.
    pub(crate) fn new(
        server: &'a DhcpServer,
        message: &'a Message,
        table: &LeaseTable,
        probes: &'a ArpProbes,
        now: Now,
    ) -> Option<Self> {
        let id = message.get(option::CLIENT_ID).filter(|id| !id.is_empty());
        let mut host = Host {
            id: id.map_or_else(|| [&[1][..], &message.chaddr.0].concat(), Vec::from),
            mac: message.chaddr,
            name: requested_name(message).unwrap_or_default(),
        };
        let server_id = message.option_address(option::SERVER_ID);
        let is_for_another = server_id.is_some_and(|id| id != server.address.addr());
        if is_for_another || !message.giaddr.is_unspecified() {
            return None;
        }
        let mut static_address = None;
        let mut assignments = server.static_assignments.iter();
        if let Some((address, assignment)) =
            assignments.find(|(_, it)| matches_host(&it.host, &host))
        {
            let holder = table
                .get(*address)
                .filter(|it| it.is_live(now.monotonic_ms));
            if holder.is_none_or(|it| matches_host(&assignment.host, &it.host)) {
                static_address = Some(*address);
                // A boot loader and its operating system share a MAC address but not an identifier.
                host.id = holder.map_or(host.id, |it| it.host.id.clone());
            }
        }
        Some(Self {
            server,
            message,
            host,
            static_address,
            probes,
            now,
        })
    }

    pub(crate) fn client_id(&self) -> &[u8] {
        &self.host.id
    }

    /// Whether the client asks for a dynamic address that it does not hold yet.
    pub(crate) fn needs_new_address(&self, table: &LeaseTable) -> bool {
        let is_held = |it: &Binding| {
            it.host.id == self.host.id && !it.is_declined && it.is_live(self.now.monotonic_ms)
        };
        let address = self.requested_address();
        self.static_address.is_none()
            && match self.message.message_type() {
                Some(MessageType::DISCOVER) => !table
                    .in_subnet(self.server.address)
                    .any(|(_, it)| is_held(it)),
                Some(MessageType::REQUEST) => {
                    self.server.is_dynamic_address(address)
                        && !table.get(address).is_some_and(is_held)
                }
                Some(_) | None => false,
            }
    }

    pub(crate) fn released_or_declined_address(&self) -> Option<Ipv4Addr> {
        let kind = self.message.message_type();
        matches!(kind, Some(MessageType::RELEASE | MessageType::DECLINE))
            .then(|| self.requested_address())
    }

    /// The address and client that the peer must assign before [`ClientRequest::decide`] can grant this request; `None`
    /// if the peer is not needed.
    pub(crate) fn assignment_to_request_from_peer(
        &self,
        table: &LeaseTable,
    ) -> Option<(Ipv4Addr, Host)> {
        let is_request = self.message.message_type() == Some(MessageType::REQUEST);
        let address = self.requested_address();
        (is_request
            && table.is_peer_up_to_date
            && !self.needs_probe(table, address)
            && self.address_availability(table, address) == Availability::Unknown)
            .then(|| (address, self.host.clone()))
    }

    pub(crate) fn decide(
        &self,
        table: &mut LeaseTable,
        offers: &mut RecentOffersByAddress,
    ) -> Decision {
        let address = self.requested_address();
        let is_on_link = self.server.address.contains(&address);
        let binding = table.get(address);
        let is_holder = is_on_link && binding.is_some_and(|it| it.host.id == self.host.id);
        match self.message.message_type() {
            Some(MessageType::DISCOVER) => self.offer(table, offers),
            Some(MessageType::REQUEST) => self.acknowledge(table, address),
            Some(MessageType::RELEASE) if is_holder => {
                table.release(address);
                Decision::Recorded
            }
            Some(MessageType::DECLINE) if is_holder => {
                table.decline(address);
                Decision::Recorded
            }
            Some(MessageType::INFORM) if is_on_link => Decision::Inform(address),
            Some(_) | None => Decision::Ignore,
        }
    }

    fn offer(&self, table: &LeaseTable, offers: &mut RecentOffersByAddress) -> Decision {
        offers.retain(|_, (_, at_ms)| self.now.monotonic_ms < *at_ms + OFFER_HOLD_MS);
        let own = offers.extract_if(.., |_, (id, _)| *id == self.host.id);
        let offered = own.last().map(|(address, _)| address);
        let choose = || self.choose_address(table, offers, offered);
        let Some(address) = self.static_address.or_else(choose) else {
            return if table.awaits_peer_table(self.now.monotonic_ms) {
                Decision::Ignore
            } else {
                Decision::PoolExhausted
            };
        };
        offers.insert(address, (self.host.id.clone(), self.now.monotonic_ms));
        if self.needs_probe(table, address) {
            Decision::Probe(address)
        } else {
            Decision::Offer(address)
        }
    }

    fn acknowledge(&self, table: &mut LeaseTable, address: Ipv4Addr) -> Decision {
        let is_renewal = !self.message.ciaddr.is_unspecified();
        let is_adopted = table.may_lease_used_peer_owned_address(self.now.monotonic_ms)
            && self.probe_responder(address) == Some(ProbeResponder::Client);
        match self.address_availability(table, address) {
            Availability::Taken => Decision::Nak,
            Availability::Assigned | Availability::Free | Availability::Unknown
                if self.needs_probe(table, address) =>
            {
                Decision::Probe(address)
            }
            Availability::Unknown if !is_adopted => {
                // The peer may have granted this lease, so the client keeps it until it expires.
                if is_renewal || table.awaits_peer_table(self.now.monotonic_ms) {
                    Decision::Ignore
                } else {
                    Decision::Nak
                }
            }
            Availability::Assigned | Availability::Free | Availability::Unknown => {
                let lease_ms = u64::from(self.server.lease_seconds) * 1_000;
                table.grant(address, &self.host, self.now, lease_ms);
                self.release_other_addresses(table, address);
                Decision::Ack(address)
            }
        }
    }

    /// Ends the client's leases in this subnet except that of `kept`, because it has one binding (RFC 2131 §2.1).
    fn release_other_addresses(&self, table: &mut LeaseTable, kept: Ipv4Addr) {
        let assignment = self.server.static_assignments.get(&kept);
        let is_client = |host: &Host| {
            host.id == self.host.id || assignment.is_some_and(|it| matches_host(&it.host, host))
        };
        let others = table
            .in_subnet(self.server.address)
            .filter(|(address, it)| {
                is_client(&it.host)
                    && *address != kept
                    && !it.is_declined
                    && it.is_live(self.now.monotonic_ms)
            });
        for address in others.map(|(address, _)| address).collect::<Vec<_>>() {
            table.release(address);
        }
    }

    fn probe_responder(&self, address: Ipv4Addr) -> Option<ProbeResponder> {
        self.probes
            .probe_result_for_client(address, self.host.mac, self.now.monotonic_ms)
    }

    /// Whether the client is entitled to `address`, even if another host uses it.
    fn is_entitled_to(&self, table: &LeaseTable, address: Ipv4Addr) -> bool {
        self.static_address == Some(address)
            || table.is_held_by(address, &self.host.id, self.now.monotonic_ms)
    }

    fn needs_probe(&self, table: &LeaseTable, address: Ipv4Addr) -> bool {
        !self.is_entitled_to(table, address) && self.probe_responder(address).is_none()
    }

    fn requested_address(&self) -> Ipv4Addr {
        let requested = self.message.option_address(option::REQUESTED_ADDRESS);
        requested.unwrap_or(self.message.ciaddr)
    }

    fn address_availability(&self, table: &LeaseTable, address: Ipv4Addr) -> Availability {
        match self.static_address {
            Some(fixed) if fixed == address => Availability::Assigned,
            None if self.probe_responder(address) == Some(ProbeResponder::OtherHost)
                && !self.is_entitled_to(table, address) =>
            {
                Availability::Taken
            }
            None if self.server.is_dynamic_address(address) => {
                table.availability(address, &self.host.id, self.now.monotonic_ms)
            }
            Some(_) | None => Availability::Taken,
        }
    }

    /// Chooses the address to offer. Prefers the client's last address, the one `offered` to it, the requested one, an
    /// unused one, and then the one that expired first. Addresses that a probe has found in use come last.
    fn choose_address(
        &self,
        table: &LeaseTable,
        offers: &RecentOffersByAddress,
        offered: Option<Ipv4Addr>,
    ) -> Option<Ipv4Addr> {
        let is_usable = |address: &Ipv4Addr| {
            can_offer(
                table,
                self.address_availability(table, *address),
                self.now.monotonic_ms,
            )
        };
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
        let from_end = table.is_incomplete(self.now.monotonic_ms)
            || self.probes.found_host_without_lease(self.server.address);
        let age = |it: &Ipv4Addr| {
            let offered_ms = offers.get(it).map(|(_, at_ms)| *at_ms);
            let ends_ms = table.get(*it).map(Binding::ends_ms);
            (had_conflict(it), offered_ms, ends_ms)
        };
        offered
            .filter(is_usable)
            .or_else(|| Some(self.requested_address()).filter(is_preferred))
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

pub(crate) fn has_free_address(
    server: &DhcpServer,
    table: &LeaseTable,
    probes: &ArpProbes,
    now_ms: u64,
) -> bool {
    free_addresses(server, table, now_ms).any(|it| !probes.had_conflict(it, MacAddr::ZERO))
}

/// The dynamic addresses of `server` that the lease table allows this node to offer to a new client.
fn free_addresses(
    server: &DhcpServer,
    table: &LeaseTable,
    now_ms: u64,
) -> impl Iterator<Item = Ipv4Addr> {
    let all = server.pools.iter().flat_map(|pool| pool.range.clone());
    all.filter(move |it| {
        server.is_dynamic_address(*it)
            && can_offer(table, table.availability(*it, &[], now_ms), now_ms)
    })
}

fn can_offer(table: &LeaseTable, availability: Availability, now_ms: u64) -> bool {
    match availability {
        Availability::Assigned | Availability::Free => true,
        Availability::Unknown => table.is_peer_up_to_date && !table.awaits_peer_table(now_ms),
        Availability::Taken => false,
    }
}

pub(crate) fn matches_host(configured: &DhcpClientIdentity, host: &Host) -> bool {
    match configured {
        DhcpClientIdentity::Mac(mac) => *mac == host.mac,
        // Some clients put type 0 before a textual identifier.
        DhcpClientIdentity::Identifier(id) => {
            *id == host.id || host.id.strip_prefix(&[0]) == Some(id)
        }
    }
}
