//! Puts the results of the analysis into short sentences.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use ipnet::{IpNet, IpSubnets, Ipv4Subnets, Ipv6Subnets};
use session::policy::{IPV4, Range, RangeSet, address_key, key_address, protocol_keys};
use types::{Endpoint, Protocol};

use super::Site;
use super::assertion::Counterexample;
use super::classes::{family, transports};
use super::difference::{Change, ChangeKind};
use super::target::{Target, Translation};

/// The items of one list.
const LISTED: usize = 4;

/// The ranges of a set that are turned into text.
const RANGES: usize = 1_000;

/// Names sets of addresses.
#[derive(Debug)]
pub struct Vocabulary {
    /// Addresses that a prefix may cover although they are not in the set.
    hostless: RangeSet,
    names: Vec<(RangeSet, String)>,
}

impl Vocabulary {
    /// `names` has the addresses that stand for something else.
    pub fn new(sites: &[&Site], names: Vec<(RangeSet, String)>) -> Self {
        let special = sites.iter().map(|it| it.hostless());
        let hostless = special.fold(RangeSet::default(), |all, it| all.union(&it));
        Self { hostless, names }
    }

    /// One sentence for each change, gains first. Senders with the same change share a sentence.
    pub fn changes(&self, changes: &[Change]) -> Vec<String> {
        let (mut order, mut subjects) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for change in changes {
            let key = (change.kind, self.object(change));
            let who = subjects.entry(key.clone()).or_insert_with(|| {
                order.push(key);
                Vec::new()
            });
            let subject = self.subject(change);
            if !who.contains(&subject) {
                who.push(subject);
            }
        }
        order.sort_by_key(|(kind, _)| *kind);
        let sentence = |key: (ChangeKind, String)| {
            let who = subjects.get(&key)?;
            let verb = match key.0 {
                ChangeKind::Gains | ChangeKind::GainsOtherPaths => "gain",
                ChangeKind::Loses | ChangeKind::LosesSomePaths => "lose",
            };
            let ending = if who.len() == 1 { "s" } else { "" };
            Some(format!("{} {verb}{ending} {}", list(who), key.1))
        };
        order.into_iter().filter_map(sentence).collect()
    }

    /// The senders of `change`, such as `guest` or `lan (192.0.2.11)`.
    pub fn subject(&self, change: &Change) -> String {
        let name = match &change.tenant {
            Some(tenant) if change.has_other_interfaces => {
                format!("{tenant} on {}", change.ingress)
            }
            Some(tenant) => tenant.to_string(),
            None => format!("anyone on {}", change.ingress),
        };
        let sources = &change.flows.sources;
        let others = change
            .tenant_sources
            .intersection(&family(sources.intersects_range(IPV4)));
        let others = others.difference(sources).difference(&self.hostless);
        if others.is_empty() {
            return name;
        }
        let [included, excluded] = [sources, &others].map(|it| self.hosts(it));
        if excluded.len() < included.len() {
            format!("{name} (except {})", list(&excluded))
        } else {
            format!("{name} ({})", list(&included))
        }
    }

    /// Such as `TCP 22 to 192.0.2.0/24`.
    fn object(&self, change: &Change) -> String {
        let Change { flows, target, .. } = change;
        let is_ipv4 = flows.destinations.intersects_range(IPV4);
        let included = protocols(&flows.transports);
        let others = transports(is_ipv4).difference(&flows.transports);
        let mut what = match protocols(&others) {
            excluded if excluded.is_empty() => "all traffic".to_owned(),
            excluded if excluded.len() < included.len() => {
                format!("all traffic except {}", list(&excluded))
            }
            _ => list(&included),
        };
        let all_ports = RangeSet::from((1, u16::MAX.into()));
        if !all_ports.difference(&flows.source_ports).is_empty() {
            let ranges = flows.source_ports.ranges().iter();
            let ports: Vec<_> = ranges.map(|it| span(*it)).collect();
            what = format!("{what} from port {}", list(&ports));
        }
        let exact = || list(&self.items(&flows.destinations, &RangeSet::default()));
        let to = match *target {
            Target::Router => format!("the router at {}", exact()),
            Target::Host(..) if flows.destinations.difference(&self.hostless).is_empty() => exact(),
            Target::Host(..) => self.destinations(&flows.destinations, is_ipv4),
        };
        let names: Vec<_> = change.egress.iter().map(ToString::to_string).collect();
        let through = if names.is_empty() {
            "some paths".to_owned()
        } else {
            list(&names)
        };
        let paths = match change.kind {
            ChangeKind::Gains | ChangeKind::Loses => String::new(),
            ChangeKind::GainsOtherPaths => format!(" through {through} too"),
            ChangeKind::LosesSomePaths => {
                format!(" through {through}, but another path stays open")
            }
        };
        format!("{what} to {to}{}{paths}", translation(*target))
    }

    fn destinations(&self, set: &RangeSet, is_ipv4: bool) -> String {
        let others = family(is_ipv4).difference(set).difference(&self.hostless);
        let (included, excluded) = (self.hosts(set), self.hosts(&others));
        let any = format!("any IPv{} address", if is_ipv4 { 4 } else { 6 });
        if excluded.is_empty() {
            any
        } else if excluded.len() < included.len() {
            format!("{any} except {}", list(&excluded))
        } else {
            list(&included)
        }
    }

    fn hosts(&self, set: &RangeSet) -> Vec<String> {
        self.items(&set.difference(&self.hostless), &self.hostless)
    }

    /// Names, prefixes and ranges that cover `set`, and otherwise only `gaps`.
    fn items(&self, set: &RangeSet, gaps: &RangeSet) -> Vec<String> {
        let (mut items, mut rest) = (Vec::new(), set.clone());
        for (addresses, name) in self.names.iter().filter(|(it, _)| it.intersects(set)) {
            // A name inside a wider range needs no mention.
            let part = addresses.intersection(set);
            let is_inside = |it: &Range| set.contains(it.0.saturating_sub(1 << 16));
            if !part.ranges().iter().all(is_inside) {
                items.push(name.clone());
                rest = rest.difference(addresses);
            }
        }
        let joined = rest.union(gaps);
        let ranges = joined.ranges().iter();
        for &range in ranges.filter(|it| rest.intersects_range(**it)).take(RANGES) {
            let part = rest.intersection(&range.into());
            let Some(((first, _), (_, last))) = part.ranges().first().zip(part.ranges().last())
            else {
                continue;
            };
            let (first, last) = (key_address(*first), key_address(*last));
            let hull = covering_prefix(first, last).filter(|it| {
                range.0 <= address_key(it.network()) && address_key(it.broadcast()) <= range.1
            });
            let prefixes: Vec<_> =
                hull.map_or_else(|| subnets(first, last).take(3).collect(), |it| vec![it]);
            match prefixes[..] {
                _ if first == last => items.push(first.to_string()),
                [_] | [_, _] => items.extend(prefixes.iter().map(prefix_text)),
                _ => items.push(format!("{first}-{last}")),
            }
        }
        items
    }

    /// Such as `TCP from 198.19.30.10:49152 (guest, on guest) to 192.0.2.10:443`.
    pub fn flow(&self, example: &Counterexample) -> String {
        let key = example.key;
        let end = |it: Endpoint| {
            let mut all = self.names.iter();
            let named = all.find(|(set, _)| set.contains(address_key(it.ip)));
            match (named, it.port) {
                (Some((_, name)), 0) => name.clone(),
                (Some((_, name)), port) => format!("port {port} of {name}"),
                (None, 0) => it.ip.to_string(),
                (None, port) => SocketAddr::new(it.ip, port).to_string(),
            }
        };
        let tenant = example.tenant.as_ref().map(|it| format!("tenant {it}, "));
        let tenant = tenant.unwrap_or_default();
        format!(
            "{} from {} ({tenant}interface {}) to {}{}",
            protocol_name(key.protocol),
            end(key.src),
            example.ingress,
            end(key.dst),
            translation(example.target)
        )
    }
}

fn translation(target: Target) -> String {
    match target {
        Target::PLAIN | Target::Router => String::new(),
        Target::Host(Translation::Fixed(address), None) => format!(", forwarded to {address}"),
        Target::Host(Translation::Fixed(address), Some(port)) => {
            format!(", forwarded to {}", SocketAddr::new(address, port))
        }
        Target::Host(Translation::Mapped { local, .. }, None) => format!(", mapped to {local}"),
        Target::Host(_, Some(port)) => format!(", forwarded to port {port}"),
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

fn subnets(first: IpAddr, last: IpAddr) -> impl Iterator<Item = IpNet> {
    let subnets: Option<IpSubnets> = match (first, last) {
        (IpAddr::V4(first), IpAddr::V4(last)) => Some(Ipv4Subnets::new(first, last, 0).into()),
        (IpAddr::V6(first), IpAddr::V6(last)) => Some(Ipv6Subnets::new(first, last, 0).into()),
        _ => None,
    };
    subnets.into_iter().flatten()
}

/// One item for each protocol or range of ports, such as `ping`, `UDP`, `TCP 80-90` or `TCP (not 25)`.
fn protocols(keys: &RangeSet) -> Vec<String> {
    let mut items = Vec::new();
    let all = (1..=254).map(Protocol);
    for protocol in all.filter(|it| keys.intersects_range(protocol_keys(*it))) {
        let name = protocol_name(protocol);
        let own = keys.intersection(&protocol_keys(protocol).into());
        let (first, last) = protocol_keys(protocol);
        let others = RangeSet::from((first + 1, last)).difference(&own);
        let spans = |set: &RangeSet| -> Vec<_> {
            let ranges = set.ranges().iter();
            ranges
                .map(|it| span((it.0 - first, it.1 - first)))
                .collect()
        };
        if others.is_empty() {
            items.push(name);
        } else if others.ranges().len() < own.ranges().len() {
            items.push(format!("{name} (not {})", list(&spans(&others))));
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

fn span((first, last): Range) -> String {
    if first == last {
        first.to_string()
    } else {
        format!("{first}-{last}")
    }
}

/// Such as `a, b and c`, or `a, b, c, d and 7 more`.
fn list(items: &[String]) -> String {
    match items.split_at_checked(LISTED) {
        Some((first, rest @ [_, _, ..])) => format!("{} and {} more", first.join(", "), rest.len()),
        _ => match items {
            [first @ .., last] if !first.is_empty() => format!("{} and {last}", first.join(", ")),
            _ => items.concat(),
        },
    }
}
