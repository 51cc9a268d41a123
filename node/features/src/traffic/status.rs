//! `show clients`: joins reservations, leases, neighbours and the traffic through both nodes.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use config::valid::{DhcpClientIdentity, DnsRecord, NetworkInterface, Router};
use context::format::refused;
use ops::{ApiError, CallContext, Handler};
use proto::ops::{ClientHost, ClientsReply, ShowClientsRequest};
use session::table::ClientKey;
use types::{Giid, MacAddr, Name};

use super::Traffic;
use super::clients::{ClientTraffic, ClientTrafficTable};

const PEER_REPLY_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_CLIENTS_PER_REPLY: usize = 10_000;
const MAX_OTHER_ADDRESSES: usize = 8;

impl Handler<ShowClientsRequest> for Traffic {
    async fn handle(
        &self,
        request: ShowClientsRequest,
        _: &CallContext,
    ) -> Result<ClientsReply, ApiError> {
        let valid = self.node.valid_config();
        let router = valid
            .router(&self.node.identity.router)
            .ok_or_else(|| refused("this router is not in the configuration"))?;
        let mut interfaces: BTreeMap<_, _> =
            router.all_interfaces().map(|it| (it.giid, it)).collect();
        if let Some(name) = &request.interface {
            interfaces.retain(|_, it| it.name.as_str() == name);
            if interfaces.is_empty() {
                let name = config::quote(name);
                return Err(refused(&format!(
                    "there is no network-interface {name}: see 'tandem show interfaces'"
                )));
            }
        }
        let mut addresses = known_addresses(self).await;
        let notes = add_traffic(self, &mut addresses).await;
        add_vpn_user_names(router, &mut addresses);
        add_dns_names(router, &mut addresses);
        let search = request.search().to_lowercase();
        let mut hosts = group_by_host(addresses);
        hosts.retain(|it| interfaces.contains_key(&it.interface) && it.matches(&search));
        hosts.sort_by_key(|it| (it.facts.traffic.busiest_first(), it.address));
        sort_hosts(&mut hosts, request.sort(), &interfaces)?;
        if request.is_reversed {
            hosts.reverse();
        }
        let limit = match request.limit {
            0 => MAX_CLIENTS_PER_REPLY,
            limit => MAX_CLIENTS_PER_REPLY.min(limit as usize),
        };
        let row = |host: &Host| Some(host.row(interfaces.get(&host.interface)?));
        Ok(ClientsReply {
            clients: hosts
                .iter()
                .skip(request.skip as usize)
                .take(limit)
                .filter_map(row)
                .collect(),
            total: hosts.len() as u64,
            notes,
            ..ClientsReply::default()
        })
    }
}

/// Sorts `hosts`, which have the busiest first.
fn sort_hosts(
    hosts: &mut [Host],
    order: &str,
    interfaces: &BTreeMap<Giid, &NetworkInterface>,
) -> Result<(), ApiError> {
    match order {
        "" | "traffic" => {}
        "name" => hosts.sort_by_cached_key(|it| {
            (
                it.facts.name.is_none(),
                it.facts.name.as_deref().map(str::to_lowercase),
                it.address,
            )
        }),
        "address" => hosts.sort_by_key(|it| it.address),
        "network" => {
            hosts.sort_by_key(|it| (interfaces.get(&it.interface).map(|it| &it.name), it.address));
        }
        "total" => hosts.sort_by_key(|it| {
            Reverse(it.facts.traffic.download_bytes + it.facts.traffic.upload_bytes)
        }),
        "sessions" => hosts.sort_by_key(|it| Reverse(it.facts.traffic.sessions)),
        _ => {
            return Err(ApiError::invalid(
                "sort must be name, address, network, traffic, total or sessions",
            ));
        }
    }
    Ok(())
}

#[derive(Clone, Default)]
struct ClientFacts {
    name: Option<String>,
    mac: Option<MacAddr>,
    vpn_peer: Option<Name>,
    is_reserved: bool,
    lease_expires_unix_ms: Option<u64>,
    traffic: ClientTraffic,
}

type FactsByAddress = BTreeMap<ClientKey, ClientFacts>;

/// The addresses that have a neighbour entry, a reservation or a lease.
async fn known_addresses(feature: &Traffic) -> FactsByAddress {
    let mut all = FactsByAddress::new();
    let scope = &feature.node.data_plane.punt().topology().plan.client_scope;
    for neighbor in feature.node.data_plane.status().neighbors() {
        let key = (neighbor.interface, neighbor.ip);
        if scope.contains(key) && !plan::is_link_local(neighbor.ip) {
            all.entry(key).or_default().mac = Some(neighbor.mac);
        }
    }
    for (interface, server) in &feature.dhcp.plan().servers {
        for (address, assignment) in &server.static_assignments {
            let facts = all.entry((*interface, (*address).into())).or_default();
            facts.is_reserved = true;
            facts.name = assignment.host_name.as_ref().map(ToString::to_string);
            if let DhcpClientIdentity::Mac(mac) = assignment.host {
                facts.mac = Some(mac);
            }
        }
    }
    for lease in feature
        .dhcp
        .granted_leases()
        .await
        .into_iter()
        .filter(|it| !it.is_declined)
    {
        let facts = all
            .entry((lease.interface, lease.address.into()))
            .or_default();
        facts.name = Some(lease.host_name).filter(|it| !it.is_empty());
        facts.mac = Some(lease.mac);
        facts.is_reserved = lease.is_static_assignment;
        facts.lease_expires_unix_ms = Some(lease.expires_ms);
    }
    all
}

/// Adds the traffic through both nodes. Returns a note for each reason why it is incomplete.
async fn add_traffic(feature: &Traffic, all: &mut FactsByAddress) -> Vec<String> {
    let (mut notes, mut of_peer) = (Vec::new(), ClientTrafficTable::default());
    if let Some(peer) = feature.node.identity.peer() {
        match feature
            .node
            .peer
            .call(super::CLIENT_TRAFFIC, (), PEER_REPLY_TIMEOUT)
            .await
        {
            Ok(table) => of_peer = table,
            Err(_) => notes.push(format!(
                "Node {} does not answer, so the traffic that it forwarded is missing.",
                peer.name
            )),
        }
    }
    let own = &feature.summary.get().clients;
    for (key, traffic) in own.addresses.iter().chain(&of_peer.addresses) {
        all.entry(*key).or_default().traffic.add(*traffic);
    }
    if own.is_incomplete || of_peer.is_incomplete {
        notes.push("Too many addresses are active, so some of them are not counted.".to_owned());
    }
    notes
}

/// Lists each VPN peer or user by name, at its first single address of each family. Its other addresses are hosts behind it.
fn add_vpn_user_names(router: &Router, all: &mut FactsByAddress) {
    for tunnel in &router.tunnels {
        for peer in tunnel.remote_ends() {
            let hosts = peer
                .prefixes
                .iter()
                .filter(|it| it.prefix_len() == it.max_prefix_len());
            let first = |is_ipv4| hosts.clone().find(|it| it.addr().is_ipv4() == is_ipv4);
            for host in [true, false].into_iter().filter_map(first) {
                let facts = all.entry((tunnel.giid, host.addr())).or_default();
                facts.name = Some(peer.name.to_string());
                facts.vpn_peer = Some(peer.name.clone());
            }
        }
    }
}

/// Gives each address without a name that of a static DNS record.
fn add_dns_names(router: &Router, all: &mut FactsByAddress) {
    let mut names = BTreeMap::new();
    for (name, records) in &router.dns.records {
        for record in records {
            if let DnsRecord::Address(address) = record {
                names.entry(address).or_insert(name);
            }
        }
    }
    for ((_, address), facts) in all.iter_mut().filter(|(_, it)| it.name.is_none()) {
        facts.name = names.get(address).copied().cloned();
    }
}

struct Host {
    interface: Giid,
    address: IpAddr,
    other_addresses: Vec<IpAddr>,
    /// The facts of `address`, with the traffic of all addresses.
    facts: ClientFacts,
}

/// Merges the addresses that have the same interface, and the same MAC address or VPN peer.
fn group_by_host(addresses: FactsByAddress) -> Vec<Host> {
    let mut preferred_first: Vec<_> = addresses.into_iter().collect();
    preferred_first.sort_by_key(|(_, it)| (it.lease_expires_unix_ms.is_none(), !it.is_reserved));
    let mut hosts = BTreeMap::<_, Host>::new();
    for ((interface, address), facts) in preferred_first {
        let is_alone = facts.mac.is_none() && facts.vpn_peer.is_none();
        let identity = (
            interface,
            facts.mac,
            facts.vpn_peer.clone(),
            is_alone.then_some(address),
        );
        if let Some(host) = hosts.get_mut(&identity) {
            host.other_addresses.push(address);
            host.facts.traffic.add(facts.traffic);
            host.facts.name = host.facts.name.take().or(facts.name);
        } else {
            hosts.insert(
                identity,
                Host {
                    interface,
                    address,
                    other_addresses: Vec::new(),
                    facts,
                },
            );
        }
    }
    hosts.into_values().collect()
}

impl Host {
    /// Whether the name or an address contains `search`, which is in lower case.
    fn matches(&self, search: &str) -> bool {
        let addresses = std::iter::once(&self.address).chain(&self.other_addresses);
        let mut texts = addresses
            .map(ToString::to_string)
            .chain(self.facts.mac.iter().map(ToString::to_string))
            .chain(self.facts.name.iter().map(|it| it.to_lowercase()));
        search.is_empty() || texts.any(|it| it.contains(search))
    }

    fn row(&self, interface: &NetworkInterface) -> ClientHost {
        let (facts, traffic) = (&self.facts, self.facts.traffic);
        let assignment = match (facts.is_reserved, facts.lease_expires_unix_ms) {
            (true, _) => "reservation",
            (false, Some(_)) => "lease",
            (false, None) => "none",
        };
        let others = self.other_addresses.iter().take(MAX_OTHER_ADDRESSES);
        ClientHost {
            name: facts.name.clone(),
            address: self.address.to_string(),
            other_addresses: others.map(ToString::to_string).collect(),
            mac: facts.mac.map(|it| it.to_string()),
            interface: interface.name.to_string(),
            vlan: Some(interface.vlan.0.into()).filter(|it| *it != 0),
            assignment: assignment.to_owned(),
            lease_expires_unix_ms: facts.lease_expires_unix_ms,
            sessions: traffic.sessions,
            download_bps: traffic.download_bps,
            upload_bps: traffic.upload_bps,
            download_bytes: traffic.download_bytes.to_string(),
            upload_bytes: traffic.upload_bytes.to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_one_mac_address_form_one_host_under_the_leased_one() {
        let mac = Some(MacAddr([2, 0, 0, 0, 0, 1]));
        let entry = |giid, address: &str, mac, lease_expires_unix_ms| {
            let traffic = ClientTraffic {
                sessions: 1,
                ..ClientTraffic::default()
            };
            let facts = ClientFacts {
                mac,
                lease_expires_unix_ms,
                traffic,
                ..ClientFacts::default()
            };
            ((Giid(giid), address.parse().unwrap()), facts)
        };
        let hosts = group_by_host(FactsByAddress::from([
            entry(1, "192.0.2.9", mac, None),
            entry(1, "192.0.2.100", mac, Some(1)),
            entry(1, "2001:db8::9", mac, None),
            entry(1, "198.18.0.1", None, None),
            entry(1, "198.18.0.2", None, None),
            entry(2, "198.51.100.9", mac, None),
        ]));
        let lines: Vec<_> = hosts
            .iter()
            .map(|it| format!("{} {}", it.address, it.facts.traffic.sessions))
            .collect();
        assert_eq!(
            lines,
            [
                "198.18.0.1 1",
                "198.18.0.2 1",
                "192.0.2.100 3",
                "198.51.100.9 1"
            ]
        );
        assert_eq!(hosts.iter().position(|it| it.matches("db8::9")), Some(2));
    }
}
