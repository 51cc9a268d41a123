//! Lists port forwards and services in the order in which the data plane tries them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use config::valid::{Authority, Node, Router, Service};
use forwarding::stats::hits::Hits;
use ipnet::IpNet;
use proto::ops::FirewallEntry;
use session::Policy;
use session::policy::Route;

use super::{MAX_VALUES, entry, listed, permission, source_text, transport_text};
use crate::plan;
use crate::plan::service_routes::Resolver;

/// The destinations and transports of one service that have one place in the order.
pub(super) struct Group<'a> {
    service: &'a Service,
    prefixes: Vec<IpNet>,
    transports: Vec<String>,
}

/// The longest prefix first, then the narrowest port range, then by name. A service may have several places.
pub(super) fn in_order<'a>(
    authority: &'a Authority,
    router: &'a Router,
    node: &'a Node,
) -> Vec<Group<'a>> {
    let resolver = Resolver::new(authority, router, node);
    let mut ranked = Vec::new();
    for service in &authority.services {
        let mut by_length = BTreeMap::<_, Vec<_>>::new();
        for prefix in resolver.prefixes(service) {
            let length = prefix.prefix_len();
            by_length.entry(length).or_default().push(prefix);
        }
        let mut by_width = BTreeMap::<_, Vec<_>>::new();
        for it in service.transports.iter().flat_map(plan::policy::transports) {
            let width = it.ports.len();
            by_width.entry(width).or_default().push(transport_text(&it));
        }
        if by_width.is_empty() {
            by_width.insert(usize::MAX, vec!["any".to_owned()]);
        }
        for (length, prefixes) in &by_length {
            for (width, transports) in &by_width {
                let group = Group {
                    service,
                    prefixes: prefixes.clone(),
                    transports: transports.clone(),
                };
                ranked.push(((Reverse(*length), *width, &service.name), group));
            }
        }
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    let mut groups: Vec<_> = ranked.into_iter().map(|(_, group)| group).collect();
    groups.dedup_by(|next, group| {
        let is_same = next.service.name == group.service.name && next.prefixes == group.prefixes;
        if is_same {
            group.transports.append(&mut next.transports);
        }
        is_same
    });
    groups.dedup_by(|next, group| {
        let is_same =
            next.service.name == group.service.name && next.transports == group.transports;
        if is_same {
            group.prefixes.append(&mut next.prefixes);
        }
        is_same
    });
    groups
}

impl Group<'_> {
    /// One entry for each line of the access policy, and one for its default.
    pub(super) fn entries(&self, policy: &Policy, hits: &Hits) -> Vec<FirewallEntry> {
        let Some(running) = policy.service(&self.service.name) else {
            return Vec::new();
        };
        let kind = if running.is_port_forward() {
            "port-forward"
        } else {
            "service"
        };
        let common = FirewallEntry {
            destination: listed(&self.prefixes),
            transport: listed(&self.transports),
            targets: targets(&running.route),
            ..entry(kind, running.name.as_str(), "")
        };
        let access = running.access.rules();
        let row = |(position, rule): (usize, &session::policy::Rule)| {
            let line = access.get(position);
            let is_default = line.is_none();
            FirewallEntry {
                action: permission(rule.allows).to_owned(),
                source: line
                    .and_then(source_text)
                    .unwrap_or_else(|| "any".to_owned()),
                hits: Some(hits.of_rule(rule)),
                options: Vec::from_iter(is_default.then(|| "default".to_owned())),
                ..common.clone()
            }
        };
        running.rules.iter().enumerate().map(row).collect()
    }
}

fn targets(route: &Route) -> Vec<String> {
    let Route::Hops(set) = route else {
        return Vec::new();
    };
    let targets = set.routes.iter().filter_map(|it| {
        let ip = it.target?;
        let with_port = |port| std::net::SocketAddr::new(ip, port).to_string();
        Some(it.target_port.map_or_else(|| ip.to_string(), with_port))
    });
    targets.take(MAX_VALUES).collect()
}
