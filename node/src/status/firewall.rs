//! `show firewall`: the rules, assertions and sets, and the policy that applies if no rule matches.

mod router;
mod services;

use config::valid::{
    AddressSet, Assertion, FirewallRule, FlowConditions, PortSet, RateScope, Reaches, RuleAction,
};
use forwarding::stats::hits::Hits;
use ops::ApiError;
use proto::ops::{FirewallEntry, FirewallReply, FirewallSet};
use session::Policy;

use super::NodeView;
use crate::plan;

/// The most entries of each list.
const MAX_ENTRIES: usize = 5_000;
/// The most values of one condition or set.
const MAX_VALUES: usize = 16;

pub(crate) fn answer_firewall(ctx: &NodeView, limit: usize) -> Result<FirewallReply, ApiError> {
    let (valid, flows) = (ctx.valid(), ctx.data_plane.flows());
    let (policy, hits) = (flows.policy(), flows.hits());
    let located = plan::locate(&valid, &ctx.site.router, &ctx.site.node);
    let (router, node) = located.map_err(ApiError::refused)?;
    let firewall = &valid.authority().firewall;
    let mut bound = Bound {
        limit: limit.min(MAX_ENTRIES),
        omitted: 0,
    };
    let rules = firewall.rules.iter().map(|it| rule(it, &policy, &hits));
    let address_sets = firewall.address_sets.iter().map(|it| address_set(ctx, it));
    let groups = services::in_order(valid.authority(), router, node);
    let services = groups.iter().flat_map(|it| it.entries(&policy, &hits));
    let mut reply = FirewallReply {
        rules: bound.take(rules),
        router_policy: bound.take(router::entries(router, node).into_iter()),
        service_policy: bound.take(services),
        sets: bound.take(address_sets.chain(firewall.port_sets.iter().map(port_set))),
        assertions: bound.take(firewall.assertions.iter().map(assertion)),
        omitted: bound.omitted,
        ..FirewallReply::default()
    };
    // The limit never hides a default.
    reply.router_policy.push(router::default_entry());
    reply
        .service_policy
        .push(entry("default", "default", "drop"));
    Ok(reply)
}

/// Cuts lists to a limit, and counts what it leaves out.
struct Bound {
    limit: usize,
    omitted: u64,
}

impl Bound {
    fn take<T>(&mut self, mut all: impl Iterator<Item = T>) -> Vec<T> {
        let kept = all.by_ref().take(self.limit).collect();
        self.omitted += all.count() as u64;
        kept
    }
}

/// An entry that matches every flow.
fn entry(kind: &str, name: &str, action: &str) -> FirewallEntry {
    FirewallEntry {
        kind: kind.to_owned(),
        name: name.to_owned(),
        action: action.to_owned(),
        source: "any".to_owned(),
        destination: "any".to_owned(),
        transport: "any".to_owned(),
        ..FirewallEntry::default()
    }
}

/// The action of an access-policy entry.
const fn permission(allows: bool) -> &'static str {
    if allows { "allow" } else { "drop" }
}

fn rule(rule: &FirewallRule, policy: &Policy, hits: &Hits) -> FirewallEntry {
    let running = policy.firewall().rules();
    let position = running.binary_search_by_key(&rule.number, |it| it.number);
    let label = position.ok().and_then(|it| Some(&running.get(it)?.label));
    let action = match rule.action {
        RuleAction::Allow => "allow",
        RuleAction::Drop => "drop",
        RuleAction::Reject => "reject",
    };
    let limit = rule.rate_limit.map(|rate| match rule.rate_limit_per {
        RateScope::Rule => format!("rate-limit {rate}/s"),
        RateScope::Source => format!("rate-limit {rate}/s per source"),
    });
    let log = rule.log.then(|| "log".to_owned());
    let base = entry("rule", &rule.number.to_string(), action);
    FirewallEntry {
        hits: label.map(|it| hits.of_rule(it)),
        rate_limited: rule.rate_limit.and(label).map(|it| hits.limited_by(it)),
        options: log.into_iter().chain(limit).collect(),
        description: rule.description.clone(),
        ..with_conditions(base, &rule.conditions)
    }
}

fn assertion(assertion: &Assertion) -> FirewallEntry {
    let action = match assertion.reaches {
        Reaches::Never => "never",
        Reaches::Always => "always",
    };
    let base = entry("assertion", assertion.name.as_str(), action);
    FirewallEntry {
        description: assertion.description.clone(),
        ..with_conditions(base, &assertion.conditions)
    }
}

fn with_conditions(entry: FirewallEntry, conditions: &FlowConditions) -> FirewallEntry {
    FirewallEntry {
        source: all_of([
            condition("tenant ", &conditions.tenants),
            condition("interface ", &conditions.ingress),
            condition("", &conditions.sources),
            condition("port ", &conditions.source_ports),
        ]),
        destination: all_of([
            condition("interface ", &conditions.egress),
            condition("", &conditions.destinations),
        ]),
        transport: all_of([
            condition("", &conditions.protocols),
            condition("port ", &conditions.destination_ports),
            condition("type ", &conditions.icmp_types),
        ]),
        ..entry
    }
}

/// `None` without values.
fn condition(label: &str, values: &[impl ToString]) -> Option<String> {
    (!values.is_empty()).then(|| format!("{label}{}", listed(values)))
}

fn all_of<const N: usize>(conditions: [Option<String>; N]) -> String {
    let present: Vec<_> = conditions.into_iter().flatten().collect();
    if present.is_empty() {
        "any".to_owned()
    } else {
        present.join("; ")
    }
}

fn first_values(values: &[impl ToString]) -> Vec<String> {
    let first = values.iter().take(MAX_VALUES);
    first.map(ToString::to_string).collect()
}

/// The first values, and the number of the others.
fn listed(values: &[impl ToString]) -> String {
    let first = first_values(values);
    match values.len() - first.len() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

fn address_set(ctx: &NodeView, set: &AddressSet) -> FirewallSet {
    let sources = set.url.iter().chain(&set.host_names);
    let addresses = set.addresses.iter().map(ToString::to_string);
    let values = sources.clone().cloned().chain(addresses);
    let mut row = FirewallSet {
        name: set.name.to_string(),
        kind: "address-set".to_owned(),
        values: values.take(MAX_VALUES).collect(),
        value_count: (sources.count() + set.addresses.len()) as u64,
        fetched: set.is_fetched().then_some(0),
        ..FirewallSet::default()
    };
    if let Some(status) = ctx.address_sets.status(&set.name) {
        row.fetched = Some(status.ranges);
        row.fetched_unix_ms = status.fetched_unix_ms;
        row.error = status.error;
        row.checksum = Some(format!("{:016x}", status.checksum));
    }
    row
}

fn port_set(set: &PortSet) -> FirewallSet {
    FirewallSet {
        name: set.name.to_string(),
        kind: "port-set".to_owned(),
        values: first_values(&set.ports),
        value_count: set.ports.len() as u64,
        ..FirewallSet::default()
    }
}

/// Such as `tcp 443`, `udp 5000-5010` or `icmp`.
fn transport_text(transport: &session::policy::Transport) -> String {
    let protocol = transport.protocol.to_string().to_ascii_lowercase();
    match (*transport.ports.start(), *transport.ports.end()) {
        (0, u16::MAX) => protocol,
        (first, last) if first == last => format!("{protocol} {first}"),
        (first, last) => format!("{protocol} {first}-{last}"),
    }
}

/// The senders of an access-policy entry; `None` for all.
fn source_text(rule: &session::policy::AccessRule) -> Option<String> {
    let tenant = rule.tenant.as_ref().map(|it| format!("tenant {it}"));
    let prefix = rule.prefix.map(|it| it.to_string());
    (tenant.is_some() || prefix.is_some()).then(|| all_of([tenant, prefix]))
}
