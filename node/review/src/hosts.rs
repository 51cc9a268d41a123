//! Gives each host that the policy names a placeholder address in every subnet where it could be.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use config::Valid;
use config::valid::{AddressMatch, Host, Router};
use ipnet::IpNet;
use session::policy::{RangeSet, address_from_key, address_key};
use types::{MacAddr, Name};

/// The maximum number of placeholders of all hosts together.
const MAX_PLACEHOLDERS: usize = 250_000;

/// The placeholders of each host. Its MAC addresses are part of its key, so that a change of them is a change of access.
#[derive(Default)]
pub(super) struct HostPlaceholders {
    by_host: BTreeMap<(Name, Vec<MacAddr>), Arc<RangeSet>>,
    /// The placeholders of each subnet, by the free address below them. Other hosts can have those addresses, and the
    /// policy treats them like that one.
    pub(super) by_neighbor: BTreeMap<u128, RangeSet>,
}

impl HostPlaceholders {
    /// Takes addresses downwards from the end of each subnet's upper half, except those that the policy names singly.
    /// If a subnet has no room for all hosts, the next subnet starts with those that were left out.
    pub(super) fn new(configurations: &[&Valid], router: &str) -> Self {
        let (mut hosts, mut subnets, mut taken) =
            (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
        for (valid, router) in configurations
            .iter()
            .filter_map(|it| Some((it, it.router(router)?)))
        {
            let all = &valid.authority().firewall.hosts;
            let mut named = BTreeSet::new();
            for value in address_values(valid, router).take_while(|_| !all.is_empty()) {
                if let AddressMatch::Set(name) = value {
                    named.insert(name);
                } else if let AddressMatch::Prefix(prefix) = value {
                    taken.insert(prefix.addr());
                }
            }
            let used = all.iter().filter(|it| named.contains(&it.name));
            hosts.extend(used.map(|it| (key_of(it), Vec::new())));
            taken.extend(all.iter().filter_map(|it| it.reservation));
            for interface in router.all_interfaces() {
                let is_inner = !interface.source_nat
                    && interface.addresses.iter().all(|it| it.gateway.is_none())
                    && router.tunnels.iter().all(|it| it.giid != interface.giid);
                for address in interface.addresses.iter().map(|it| it.interface) {
                    taken.extend(address.utility.into_iter().chain([address.ip]));
                    subnets.extend(address.subnet().filter(|_| is_inner).map(|it| it.trunc()));
                }
            }
        }
        let per_subnet = MAX_PLACEHOLDERS / subnets.len().max(1);
        let mut waiting: VecDeque<_> = hosts.values_mut().collect();
        let mut by_neighbor = BTreeMap::new();
        for subnet in subnets {
            let (first, last) = (
                address_key(subnet.network()),
                address_key(subnet.broadcast()),
            );
            let is_free = |it: &u128| !taken.contains(&address_from_key(*it));
            let free = (first.midpoint(last)..last).rev().filter(is_free);
            let placed: Vec<_> = free.take(per_subnet.min(waiting.len())).collect();
            for (addresses, key) in waiting.iter_mut().zip(&placed) {
                addresses.push(IpNet::from(address_from_key(*key)));
            }
            waiting.rotate_left(placed.len());
            if let Some(neighbor) = placed.last().and_then(|it| (first..*it).rfind(is_free)) {
                by_neighbor.insert(neighbor, placed.iter().map(|it| (*it, *it)).collect());
            }
        }
        let sets = hosts.into_iter();
        Self {
            by_host: sets
                .map(|(key, it)| (key, Arc::new(RangeSet::of_prefixes(it))))
                .collect(),
            by_neighbor,
        }
    }

    /// The placeholders of the hosts of `valid`, by name.
    pub(super) fn of(&self, valid: &Valid) -> impl Iterator<Item = (Name, Arc<RangeSet>)> {
        let hosts = valid.authority().firewall.hosts.iter();
        hosts.filter_map(|it| Some((it.name.clone(), Arc::clone(self.by_host.get(&key_of(it))?))))
    }

    pub(super) fn descriptions(&self) -> impl Iterator<Item = (RangeSet, String)> {
        self.by_host.iter().map(|((name, macs), set)| {
            let macs: Vec<_> = macs.iter().map(ToString::to_string).collect();
            (
                RangeSet::clone(set),
                format!("host {name} at {}", macs.join(" or ")),
            )
        })
    }
}

fn key_of(host: &Host) -> (Name, Vec<MacAddr>) {
    (host.name.clone(), host.macs.clone())
}

/// The address values of all rules, assertions and address-sets.
fn address_values<'a>(
    valid: &'a Valid,
    router: &'a Router,
) -> impl Iterator<Item = &'a AddressMatch> {
    let firewall = &valid.authority().firewall;
    let conditions = (firewall.rules.iter().map(|it| &it.conditions))
        .chain(firewall.assertions.iter().map(|it| &it.conditions))
        .chain(router.nat_rules.iter().map(|it| &it.conditions));
    let terms = conditions.flat_map(|it| it.sources.iter().chain(&it.destinations));
    let members = firewall.address_sets.iter().flat_map(|it| &it.addresses);
    terms.map(|it| &it.value).chain(members)
}
