//! Puts the results of the analysis into short sentences.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use ipnet::{IpNet, IpSubnets, Ipv4Subnets, Ipv6Subnets};
use session::policy::{
    IPV4_MAPPED_ADDRESS_RANGE, Range, RangeSet, address_from_key, address_key,
    match_values_of_protocol,
};
use types::{Endpoint, Protocol};

use super::AnalysisInput;
use super::address_names::AddressNames;
use super::assertion::Counterexample;
use super::change_list::{AccessChange, ChangeKind};
use super::classes::{all_addresses_of_family, valid_protocols_and_ports};
use super::source_nat::SourceTranslation;
use super::target::{DeliveryTarget, DestinationNat};

/// The maximum number of items that a sentence lists before "and N more".
const MAX_LISTED_ITEMS: usize = 4;

/// The number of sentences that a review shows.
pub const MAX_LISTED_CHANGES: usize = 40;

const MAX_DESCRIBED_RANGES: usize = 1_000;

/// The number of named ranges that the description of one set examines.
const MAX_NAMED_RANGES: usize = 4 * MAX_DESCRIBED_RANGES;

/// Formats access changes and flows as sentences, using names for known address sets.
#[derive(Debug)]
pub struct FlowFormatter {
    /// The addresses that no host can have. A printed prefix may cover them even if they are not in the described set.
    non_host_addresses: RangeSet,
    names: AddressNames,
    /// The addresses that stand for hosts in each subnet, by an ordinary address of that subnet.
    host_placeholders: BTreeMap<u128, RangeSet>,
}

impl FlowFormatter {
    /// Creates a formatter for `sites`. Each address set in `named_sets` is printed as its name.
    pub fn new(
        sites: &[&AnalysisInput],
        named_sets: Vec<(RangeSet, String)>,
        host_placeholders: BTreeMap<u128, RangeSet>,
    ) -> Self {
        let special = sites.iter().map(|it| it.non_host_addresses());
        let non_host_addresses = special.fold(RangeSet::default(), |all, it| all.union(&it));
        Self {
            non_host_addresses,
            names: AddressNames::new(named_sets),
            host_placeholders,
        }
    }

    /// Formats one sentence for each access change, gains first. Senders with the same change share a sentence.
    ///
    /// The first [`MAX_LISTED_CHANGES`] sentences cover as many kinds of change and interfaces as they can.
    pub fn describe_changes(&self, changes: &[AccessChange]) -> Vec<String> {
        let (mut order, mut subjects) = (Vec::new(), BTreeMap::new());
        let mut topic_counts = BTreeMap::new();
        // Each port forward is a change on every interface, and formatting is slow, so each text is formatted once.
        let (mut traffic_texts, mut sender_texts) = (BTreeMap::new(), BTreeMap::new());
        for change in changes {
            let (flows, egresses) = (&change.flows, &change.changed_egress_interfaces);
            let fields = [&flows.destinations, &flows.transports, &flows.source_ports];
            let traffic = traffic_texts
                .entry((change.kind, change.target, fields, egresses))
                .or_insert_with(|| self.describe_traffic(change));
            let key = (change.kind, traffic.clone());
            let (who, known) = subjects.entry(key.clone()).or_insert_with(|| {
                let topic = (change.kind, &change.ingress, change.target.is_forwarded());
                let earlier = topic_counts.entry(topic).and_modify(|it| *it += 1);
                order.push((*earlier.or_insert(0_usize), order.len(), key));
                (Vec::new(), BTreeSet::new())
            });
            let tenant = (&change.tenant, change.is_tenant_on_other_interfaces);
            let sources = [&flows.sources, &change.tenant_sources];
            let subject = sender_texts
                .entry((&change.ingress, tenant, sources))
                .or_insert_with(|| self.describe_senders(change));
            if known.insert(subject.clone()) {
                who.push(subject.clone());
            }
        }
        order.sort_by_key(|(earlier, position, (kind, _))| (*earlier, *kind, *position));
        for part in order.chunks_mut(MAX_LISTED_CHANGES) {
            part.sort_by_key(|(_, position, (kind, _))| (*kind, *position));
        }
        let sentence = |(_, _, key): (usize, usize, (ChangeKind, String))| {
            let (who, _) = subjects.get(&key)?;
            let verb = match key.0 {
                ChangeKind::Gains | ChangeKind::GainsOtherPaths => "gain",
                ChangeKind::Loses | ChangeKind::LosesSomePaths => "lose",
                ChangeKind::SourceNat(_) => "now send",
            };
            let ending = if who.len() == 1 { "s" } else { "" };
            let (who, what) = (join_abbreviated(who), key.1);
            Some(format!("{who} {verb}{ending} {what}"))
        };
        order.into_iter().filter_map(sentence).collect()
    }

    /// Formats the senders that `change` affects, such as `guest` or `lan (192.0.2.11)`.
    pub fn describe_senders(&self, change: &AccessChange) -> String {
        let name = match &change.tenant {
            Some(tenant) if change.is_tenant_on_other_interfaces => {
                format!("{tenant} on {}", change.ingress)
            }
            Some(tenant) => tenant.to_string(),
            None => format!("anyone on {}", change.ingress),
        };
        let sources = &change.flows.sources;
        let family = all_addresses_of_family(sources.intersects_range(IPV4_MAPPED_ADDRESS_RANGE));
        let others = change
            .tenant_sources
            .intersection(&family)
            .difference(sources)
            .difference(&self.non_host_addresses);
        if others.is_empty() {
            return name;
        }
        let [included, excluded] = [sources, &others].map(|it| self.describe_host_addresses(it));
        if excluded.len() < included.len() {
            format!(
                "{name} (except {})",
                self.list_addresses(&excluded, &others)
            )
        } else {
            format!("{name} ({})", self.list_addresses(&included, sources))
        }
    }

    /// Formats the traffic that `change` affects, such as `TCP 22 to 192.0.2.0/24`.
    pub(super) fn describe_traffic(&self, change: &AccessChange) -> String {
        let AccessChange { flows, target, .. } = change;
        let is_ipv4 = flows
            .destinations
            .intersects_range(IPV4_MAPPED_ADDRESS_RANGE);
        let included = describe_protocols_and_ports(&flows.transports);
        let others = valid_protocols_and_ports(is_ipv4).difference(&flows.transports);
        let mut what = match describe_protocols_and_ports(&others) {
            excluded if excluded.is_empty() => "all traffic".to_owned(),
            excluded if excluded.len() < included.len() => {
                format!("all traffic except {}", join_abbreviated(&excluded))
            }
            _ => join_abbreviated(&included),
        };
        let all_ports = RangeSet::from((1, u16::MAX.into()));
        if !all_ports.difference(&flows.source_ports).is_empty() {
            let ranges = flows.source_ports.ranges().iter();
            let ports: Vec<_> = ranges.map(|it| range_text(*it)).collect();
            what = format!("{what} from port {}", join_abbreviated(&ports));
        }
        let exact = || {
            join_abbreviated(&self.describe_addresses(&flows.destinations, &RangeSet::default()))
        };
        let hosts = flows.destinations.difference(&self.non_host_addresses);
        let to = match *target {
            DeliveryTarget::Router => format!("the router at {}", exact()),
            DeliveryTarget::Host(..) if hosts.is_empty() => exact(),
            DeliveryTarget::Host(..) | DeliveryTarget::Redirected(..) => {
                self.describe_destinations(&flows.destinations, is_ipv4)
            }
        };
        let names: Vec<_> = change
            .changed_egress_interfaces
            .iter()
            .map(ToString::to_string)
            .collect();
        let through = if names.is_empty() {
            "some paths".to_owned()
        } else {
            join_abbreviated(&names)
        };
        let paths = match change.kind {
            ChangeKind::Gains | ChangeKind::Loses => String::new(),
            ChangeKind::GainsOtherPaths => format!(" through {through} too"),
            ChangeKind::LosesSomePaths => {
                format!(" through {through}, but another path stays open")
            }
            ChangeKind::SourceNat(it) => format!(" through {through} {}", describe_source_nat(it)),
        };
        format!(
            "{what} to {to}{}{paths}",
            self.describe_destination_nat(*target)
        )
    }

    fn describe_destinations(&self, set: &RangeSet, is_ipv4: bool) -> String {
        let others = all_addresses_of_family(is_ipv4)
            .difference(set)
            .difference(&self.non_host_addresses);
        let (included, excluded) = (
            self.describe_host_addresses(set),
            self.describe_host_addresses(&others),
        );
        let any = format!("any IPv{} address", if is_ipv4 { 4 } else { 6 });
        // The ranges around a named set would show its addresses, which may be placeholders.
        let is_name = |item: &String| self.names.is_name(item);
        if excluded.is_empty() {
            any
        } else if is_larger(set, &others)
            && (excluded.len() < included.len() || excluded.iter().all(is_name))
        {
            format!("{any} except {}", self.list_addresses(&excluded, &others))
        } else {
            self.list_addresses(&included, set)
        }
    }

    /// Joins the `items` that describe `set`, and names the hosts that they cover but `set` lacks.
    fn list_addresses(&self, items: &[String], set: &RangeSet) -> String {
        let lacking = self.covered_placeholders(set).difference(set);
        let parts = lacking
            .ranges()
            .iter()
            .flat_map(|it| self.names.within(*it));
        let hosts: BTreeMap<_, _> = parts.take(MAX_NAMED_RANGES).map(|it| it.1).collect();
        let hosts: Vec<_> = hosts.into_values().cloned().collect();
        let listed = join_abbreviated(items);
        if hosts.is_empty() {
            listed
        } else {
            format!("{listed} without {}", join_abbreviated(&hosts))
        }
    }

    /// The addresses of host placeholders that belong to `set` when an ordinary host has them.
    fn covered_placeholders(&self, set: &RangeSet) -> RangeSet {
        let ranges = set.ranges().iter();
        let subnets = ranges.flat_map(|(first, last)| self.host_placeholders.range(first..=last));
        subnets.flat_map(|(_, it)| it.ranges()).copied().collect()
    }

    fn describe_host_addresses(&self, set: &RangeSet) -> Vec<String> {
        let gaps = &self.non_host_addresses;
        self.describe_addresses(&set.difference(gaps), gaps)
    }

    /// Formats the addresses of `set` as names, prefixes and ranges. These may also cover addresses in `gaps`, but no
    /// others.
    fn describe_addresses(&self, set: &RangeSet, gaps: &RangeSet) -> Vec<String> {
        let named = || {
            let parts = set.ranges().iter().flat_map(|it| self.names.within(*it));
            parts.take(MAX_NAMED_RANGES)
        };
        // A name inside a wider range needs no mention.
        let is_inside = |it: Range| {
            let below = it.0.saturating_sub(1 << 16);
            set.contains(below) && self.names.of(below).is_none()
        };
        let mentioned = named().filter(|it| !is_inside(it.0)).map(|it| it.1);
        let mentioned: BTreeMap<_, _> = mentioned.collect();
        let parts = named().filter(|(_, (position, _))| mentioned.contains_key(position));
        let rest = set
            .difference(&parts.map(|it| it.0).collect())
            .union(&self.covered_placeholders(set));
        let listed = mentioned.into_values().take(MAX_DESCRIBED_RANGES);
        let mut items: Vec<_> = listed.cloned().collect();
        let joined = rest.union(gaps);
        let is_used = |it: &&Range| rest.intersects_range(**it);
        let ranges = joined.ranges().iter().filter(is_used);
        for &range in ranges.take(MAX_DESCRIBED_RANGES) {
            let part = rest.intersection(&range.into());
            let Some(((first, _), (_, last))) = part.ranges().first().zip(part.ranges().last())
            else {
                continue;
            };
            let (first, last) = (address_from_key(*first), address_from_key(*last));
            let hull = covering_prefix(first, last).filter(|it| {
                range.0 <= address_key(it.network()) && address_key(it.broadcast()) <= range.1
            });
            let subnets = || subnets_in_range(first, last).take(3).collect();
            let prefixes: Vec<_> = hull.map_or_else(subnets, |it| vec![it]);
            match prefixes[..] {
                _ if first == last => items.push(first.to_string()),
                [_] | [_, _] => items.extend(prefixes.iter().map(prefix_text)),
                _ => items.push(format!("{first}-{last}")),
            }
        }
        items
    }

    /// Formats a flow that violates an assertion, such as `TCP from 198.19.30.10:49152 (tenant guest, interface guest)
    /// to 192.0.2.10:443`.
    pub fn describe_flow(&self, example: &Counterexample) -> String {
        let key = example.key;
        let end = |it: Endpoint| self.describe_endpoint(it.ip, it.port);
        let tenant = example.tenant.as_ref().map(|it| format!("tenant {it}, "));
        let tenant = tenant.unwrap_or_default();
        format!(
            "{} from {} ({tenant}interface {}) to {}{}",
            protocol_name(key.protocol),
            end(key.src),
            example.ingress,
            end(key.dst),
            self.describe_destination_nat(example.target)
        )
    }

    fn name_of(&self, address: IpAddr) -> Option<&String> {
        self.names.of(address_key(address))
    }

    /// Formats an address, and its port unless that is 0.
    fn describe_endpoint(&self, address: IpAddr, port: u16) -> String {
        match (self.name_of(address), port) {
            (Some(name), 0) => name.clone(),
            (Some(name), _) => format!("port {port} of {name}"),
            (None, 0) => address.to_string(),
            (None, _) => SocketAddr::new(address, port).to_string(),
        }
    }

    fn describe_destination_nat(&self, target: DeliveryTarget) -> String {
        match target {
            DeliveryTarget::UNTRANSLATED | DeliveryTarget::Router => String::new(),
            DeliveryTarget::Redirected(_, None) => ", redirected to the router".to_owned(),
            DeliveryTarget::Redirected(_, Some(port)) => {
                format!(", redirected to port {port} of the router")
            }
            DeliveryTarget::Host(DestinationNat::Fixed(address), port) => {
                format!(
                    ", forwarded to {}",
                    self.describe_endpoint(address, port.unwrap_or(0))
                )
            }
            DeliveryTarget::Host(DestinationNat::Mapped { local, .. }, None) => {
                let name = self.name_of(local.network()).cloned();
                format!(", mapped to {}", name.unwrap_or_else(|| local.to_string()))
            }
            DeliveryTarget::Host(_, Some(port)) => format!(", forwarded to port {port}"),
        }
    }
}

/// Whether `one` has more members than `other`.
fn is_larger(one: &RangeSet, other: &RangeSet) -> bool {
    let size = |set: &RangeSet| {
        let sizes = set
            .ranges()
            .iter()
            .map(|it| (it.1 - it.0).saturating_add(1));
        sizes.fold(0, u128::saturating_add)
    };
    size(one) > size(other)
}

fn describe_source_nat(translation: SourceTranslation) -> String {
    match translation {
        SourceTranslation::None => "without source NAT".to_owned(),
        SourceTranslation::Automatic => "with source NAT".to_owned(),
        SourceTranslation::Fixed(address) => format!("with source address {address}"),
    }
}

fn prefix_text(prefix: &IpNet) -> String {
    if prefix.prefix_len() == prefix.max_prefix_len() {
        prefix.addr().to_string()
    } else {
        prefix.to_string()
    }
}

/// The longest prefix that holds both addresses.
fn covering_prefix(first: IpAddr, last: IpAddr) -> Option<IpNet> {
    let mut prefix = IpNet::from(first);
    while !prefix.contains(&last) {
        prefix = prefix.supernet()?;
    }
    Some(prefix)
}

pub(super) fn subnets_in_range(first: IpAddr, last: IpAddr) -> impl Iterator<Item = IpNet> {
    let subnets: Option<IpSubnets> = match (first, last) {
        (IpAddr::V4(first), IpAddr::V4(last)) => Some(Ipv4Subnets::new(first, last, 0).into()),
        (IpAddr::V6(first), IpAddr::V6(last)) => Some(Ipv6Subnets::new(first, last, 0).into()),
        _ => None,
    };
    subnets.into_iter().flatten()
}

/// Formats the transport keys `keys` as one label per protocol or port range, such as `ping`, `UDP`, `TCP 80-90` or
/// `TCP (not 25)`.
fn describe_protocols_and_ports(keys: &RangeSet) -> Vec<String> {
    let mut items = Vec::new();
    let all = (1..=254).map(Protocol);
    for protocol in all.filter(|it| keys.intersects_range(match_values_of_protocol(*it))) {
        let name = protocol_name(protocol);
        let own = keys.intersection(&match_values_of_protocol(protocol).into());
        let (first, last) = match_values_of_protocol(protocol);
        let others = RangeSet::from((first + 1, last)).difference(&own);
        let spans = |set: &RangeSet| -> Vec<_> {
            let text = |it: &Range| range_text((it.0 - first, it.1 - first));
            set.ranges().iter().map(text).collect()
        };
        if others.is_empty() {
            items.push(name);
        } else if others.ranges().len() < own.ranges().len() {
            let excluded = join_abbreviated(&spans(&others));
            items.push(format!("{name} (not {excluded})"));
        } else {
            items.extend(spans(&own).iter().map(|it| format!("{name} {it}")));
        }
    }
    items.sort_by_key(|it| it != "ping");
    items
}

fn protocol_name(protocol: Protocol) -> String {
    match protocol {
        Protocol::TCP => "TCP".to_owned(),
        Protocol::UDP => "UDP".to_owned(),
        Protocol::ICMP | Protocol::ICMPV6 => "ping".to_owned(),
        Protocol(number) => format!("protocol {number}"),
    }
}

fn range_text((first, last): Range) -> String {
    if first == last {
        first.to_string()
    } else {
        format!("{first}-{last}")
    }
}

/// Joins `items` into an English list, such as `a, b and c` or `a, b, c, d and 7 more`.
fn join_abbreviated(items: &[String]) -> String {
    match items.split_at_checked(MAX_LISTED_ITEMS) {
        Some((first, _)) if items.len() >= MAX_DESCRIBED_RANGES => {
            format!("{} and many more", first.join(", "))
        }
        Some((first, rest @ [_, _, ..])) => format!("{} and {} more", first.join(", "), rest.len()),
        _ => match items {
            [first @ .., last] if !first.is_empty() => format!("{} and {last}", first.join(", ")),
            _ => items.concat(),
        },
    }
}
