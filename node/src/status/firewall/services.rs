//! Lists port forwards and services in the order in which the data plane tries them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use config::valid::{Authority, Node, Router, Service};
use forwarding::stats::hits::PolicyHits;
use ipnet::IpNet;
use plan::service_routes::ServiceResolver;
use proto::ops::FirewallEntry;
use session::Policy;
use session::policy::ServiceRouting;

use super::{
    MAX_VALUES_PER_CONDITION_OR_SET, action_text, join_with_omitted_count,
    row_matching_any_traffic, source_text, transport_text,
};

/// The prefixes and transports of one service that are adjacent in the data plane's match order.
pub(super) struct ServiceMatch<'a> {
    service: &'a Service,
    prefixes: Vec<IpNet>,
    transports: Vec<String>,
}

/// Lists the services in match order: by longest prefix, then narrowest port range, then name. A service may appear
/// several times.
pub(super) fn services_in_match_order<'a>(
    authority: &'a Authority,
    router: &'a Router,
    node: &'a Node,
) -> Vec<ServiceMatch<'a>> {
    let resolver = ServiceResolver::new(authority, router, node);
    let mut ranked = Vec::new();
    for service in &authority.services {
        let mut by_length = BTreeMap::<_, Vec<_>>::new();
        for prefix in resolver.destination_prefixes(service) {
            let length = prefix.prefix_len();
            by_length.entry(length).or_default().push(prefix);
        }
        let mut by_width = BTreeMap::<_, Vec<_>>::new();
        for it in plan::policy::compile_transports(&service.transports) {
            let width = it.ports.len();
            by_width.entry(width).or_default().push(transport_text(&it));
        }
        if by_width.is_empty() {
            by_width.insert(usize::MAX, vec!["any".to_owned()]);
        }
        for (length, prefixes) in &by_length {
            for (width, transports) in &by_width {
                let group = ServiceMatch {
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

impl ServiceMatch<'_> {
    /// The `show firewall` rows of this service: one per access-policy entry, and one for the default.
    pub(super) fn firewall_entries(
        &self,
        policy: &Policy,
        hits: &PolicyHits,
    ) -> Vec<FirewallEntry> {
        let Some(running) = policy.service(&self.service.name) else {
            return Vec::new();
        };
        let kind = if running.is_port_forward() {
            "port-forward"
        } else {
            "service"
        };
        let common = FirewallEntry {
            destination: join_with_omitted_count(&self.prefixes),
            transport: join_with_omitted_count(&self.transports),
            targets: nat_targets(&running.route),
            ..row_matching_any_traffic(kind, running.name.as_str(), "")
        };
        let access = running.access.rules();
        let row = |(position, rule): (usize, &session::policy::RuleLabel)| {
            let line = access.get(position);
            let (is_default, source) = (line.is_none(), line.and_then(source_text));
            FirewallEntry {
                action: action_text(rule.allows).to_owned(),
                source: source.unwrap_or_else(|| "any".to_owned()),
                hits: Some(hits.rule_hits(rule)),
                options: Vec::from_iter(is_default.then(|| "default".to_owned())),
                ..common.clone()
            }
        };
        running.rules.iter().enumerate().map(row).collect()
    }
}

fn nat_targets(route: &ServiceRouting) -> Vec<String> {
    let ServiceRouting::ServiceRoutes(set) = route else {
        return Vec::new();
    };
    let targets = set.routes.iter().filter_map(|it| {
        let ip = it.target?;
        let with_port = |port| std::net::SocketAddr::new(ip, port).to_string();
        Some(it.nat_target_port.map_or_else(|| ip.to_string(), with_port))
    });
    targets.take(MAX_VALUES_PER_CONDITION_OR_SET).collect()
}
