//! `show firewall`: the rules, assertions and sets, and the policy that applies if no rule matches.

mod nat;
mod router;
mod services;

use config::valid::{
    AddressSet, AssertionExpectation, FirewallRule, FlowConditions, Host, PortSet, RateLimitScope,
    ReachabilityAssertion, RemoteEnd, RuleAction, Tunnel,
};
use forwarding::stats::hits::PolicyHits;
use ops::ApiError;
use proto::ops::{FirewallEntry, FirewallReply, FirewallSet};
use session::Policy;

use super::NodeView;

const MAX_LIST_ENTRIES: usize = 5_000;
/// The maximum number of values shown for one rule condition, address set or port set.
const MAX_VALUES_PER_CONDITION_OR_SET: usize = 16;

pub(crate) fn answer_firewall(
    ctx: &NodeView,
    limit: usize,
    numbers: &[u32],
) -> Result<FirewallReply, ApiError> {
    let (valid, flows) = (ctx.valid_config(), ctx.data_plane.flows());
    let (policy, hits) = (flows.policy(), flows.policy_hits());
    let (router, node) = ctx
        .identity
        .find_router_and_node(&valid)
        .map_err(ApiError::refused)?;
    let firewall = &valid.authority().firewall;
    let mut bound = ListLimiter {
        limit: limit.min(MAX_LIST_ENTRIES),
        omitted: 0,
    };
    let numbers: std::collections::HashSet<_> = numbers.iter().collect();
    let rules = firewall
        .rules
        .iter()
        .filter(|it| numbers.is_empty() || numbers.contains(&it.number));
    let inactive: std::collections::BTreeSet<_> =
        plan::schedules::inactive_rules(&ctx.running_config.get().fetched_addresses).collect();
    let rules = rules.map(|it| rule_entry(it, !inactive.contains(&it.number), &policy, &hits));
    let users = plan::tunnel_users::confined_peers(router);
    let rules = users
        .map(|(tunnel, peer)| vpn_user_entry(tunnel, &peer))
        .chain(rules);
    let address_sets = firewall.address_sets.iter();
    let address_sets = address_sets.map(|it| address_set_row(ctx, it));
    let address_sets = address_sets.chain(firewall.hosts.iter().map(host_row));
    let address_sets = address_sets.chain(
        router
            .dns
            .block_lists
            .iter()
            .map(|it| block_list_row(ctx, it)),
    );
    let groups = services::services_in_match_order(valid.authority(), router, node);
    let services = groups
        .iter()
        .flat_map(|it| it.firewall_entries(&policy, &hits));
    let mut reply = FirewallReply {
        rules: bound.truncate(rules),
        router_policy: bound
            .truncate(router::router_bound_policy_entries(router, node).into_iter()),
        service_policy: bound.truncate(services),
        sets: bound.truncate(address_sets.chain(firewall.port_sets.iter().map(port_set_row))),
        assertions: bound.truncate(firewall.assertions.iter().map(assertion_entry)),
        omitted: bound.omitted,
        ..FirewallReply::default()
    };
    // The limit never hides a default.
    reply.router_policy.push(router::default_reject_entry());
    let default = row_matching_any_traffic("default", "default", "drop");
    reply.service_policy.push(default);
    Ok(reply)
}

/// Truncates the lists of a reply to `limit` entries each, and counts the omitted entries.
struct ListLimiter {
    limit: usize,
    omitted: u64,
}

impl ListLimiter {
    fn truncate<T>(&mut self, mut all: impl Iterator<Item = T>) -> Vec<T> {
        let kept = all.by_ref().take(self.limit).collect();
        self.omitted += all.count() as u64;
        kept
    }
}

/// Builds a `show firewall` row whose source, destination and transport are all `any`.
fn row_matching_any_traffic(kind: &str, name: &str, action: &str) -> FirewallEntry {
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

/// The action shown for an access-policy entry: `allow` or `drop`.
const fn action_text(allows: bool) -> &'static str {
    if allows { "allow" } else { "drop" }
}

fn rule_entry(
    rule: &FirewallRule,
    is_active: bool,
    policy: &Policy,
    hits: &PolicyHits,
) -> FirewallEntry {
    let running = policy.firewall().rules();
    let position = running.binary_search_by_key(&rule.number, |it| it.number);
    let label = position.ok().and_then(|it| Some(&running.get(it)?.label));
    let action = match rule.action {
        RuleAction::Allow if rule.max_new_sessions_per_second.is_some() => "limit",
        RuleAction::Allow => "allow",
        RuleAction::Drop => "drop",
        RuleAction::Reject => "reject",
    };
    let limit = rule
        .max_new_sessions_per_second
        .map(|rate| match rule.rate_limit_scope {
            RateLimitScope::Rule => format!("rate-limit {rate}/s"),
            RateLimitScope::Source => format!("rate-limit {rate}/s per source"),
        });
    let limited_label = rule.max_new_sessions_per_second.and(label);
    let service = rule.service.as_ref().map(|it| format!("service {it}"));
    let schedule = rule.schedule.as_ref().map(|it| {
        format!(
            "schedule {it} (now {})",
            if is_active { "on" } else { "off" }
        )
    });
    let log = rule.log.then(|| "log".to_owned());
    let priority =
        Some(rule.marking.priority()).filter(|it| *it != types::shaping::Priority::Normal);
    let priority = priority.map(|it| format!("priority {}", it.as_str()));
    let dscp = rule.marking.dscp().map(|it| format!("dscp {it}"));
    let base = row_matching_any_traffic("rule", &rule.number.to_string(), action);
    FirewallEntry {
        hits: label.map(|it| hits.rule_hits(it)),
        rate_limited: limited_label.map(|it| hits.rate_limit_drops(it)),
        options: [service, schedule, log, limit, priority, dscp]
            .into_iter()
            .flatten()
            .collect(),
        description: rule.description.clone(),
        ..with_conditions(base, &rule.conditions)
    }
}

fn vpn_user_entry(tunnel: &Tunnel, peer: &RemoteEnd<'_>) -> FirewallEntry {
    let networks = condition_text("", peer.allowed_networks);
    let uplinks = condition_text("interface ", peer.allowed_uplinks);
    let allowed: Vec<_> = networks.into_iter().chain(uplinks).collect();
    FirewallEntry {
        source: format!(
            "interface {}; {}",
            tunnel.name,
            join_with_omitted_count(&peer.prefixes)
        ),
        destination: format!("all but {}", allowed.join(" and ")),
        description: Some("VPN user, confined to these; a rule can refuse them too".to_owned()),
        ..row_matching_any_traffic(
            "vpn-user",
            &format!("{}/{}", tunnel.name, peer.name),
            "drop",
        )
    }
}

fn host_row(host: &Host) -> FirewallSet {
    let macs = host.macs.iter().map(ToString::to_string);
    let values: Vec<_> = macs
        .chain(host.reservation.map(|it| it.to_string()))
        .collect();
    FirewallSet {
        name: host.name.to_string(),
        kind: "host".to_owned(),
        values: truncated_value_list(&values),
        value_count: values.len() as u64,
        ..FirewallSet::default()
    }
}

fn assertion_entry(assertion: &ReachabilityAssertion) -> FirewallEntry {
    let action = match assertion.expectation {
        AssertionExpectation::Never => "never",
        AssertionExpectation::Always => "always",
    };
    let base = row_matching_any_traffic("assertion", assertion.name.as_str(), action);
    FirewallEntry {
        description: assertion.description.clone(),
        ..with_conditions(base, &assertion.conditions)
    }
}

fn with_conditions(entry: FirewallEntry, conditions: &FlowConditions) -> FirewallEntry {
    FirewallEntry {
        source: join_conditions([
            condition_text("tenant ", &conditions.tenants),
            condition_text("interface ", &conditions.ingress_interfaces),
            condition_text("", &conditions.sources),
            condition_text("port ", &conditions.source_ports),
        ]),
        destination: join_conditions([
            condition_text("interface ", &conditions.egress_interfaces),
            condition_text("", &conditions.destinations),
        ]),
        transport: join_conditions([
            condition_text("", &conditions.protocols),
            condition_text("port ", &conditions.destination_ports),
            condition_text("type ", &conditions.icmp_types),
        ]),
        ..entry
    }
}

/// Formats a rule condition as `label` followed by its `values`; `None` if there are no values.
fn condition_text(label: &str, values: &[impl ToString]) -> Option<String> {
    (!values.is_empty()).then(|| format!("{label}{}", join_with_omitted_count(values)))
}

fn join_conditions<const N: usize>(conditions: [Option<String>; N]) -> String {
    let present: Vec<_> = conditions.into_iter().flatten().collect();
    if present.is_empty() {
        "any".to_owned()
    } else {
        present.join("; ")
    }
}

fn truncated_value_list(values: &[impl ToString]) -> Vec<String> {
    let first = values.iter().take(MAX_VALUES_PER_CONDITION_OR_SET);
    first.map(ToString::to_string).collect()
}

/// Joins the first `MAX_VALUES_PER_CONDITION_OR_SET` values with commas, followed by "and N more" if there are others.
fn join_with_omitted_count(values: &[impl ToString]) -> String {
    let first = truncated_value_list(values);
    match values.len() - first.len() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

fn address_set_row(ctx: &NodeView, set: &AddressSet) -> FirewallSet {
    let url = set
        .url
        .iter()
        .map(|it| config::secrets::mask_url(it).into_owned());
    let sources = url.chain(set.host_names.iter().cloned());
    let addresses = set.addresses.iter().map(ToString::to_string);
    let values = sources.clone().chain(addresses);
    let row = FirewallSet {
        name: set.name.to_string(),
        kind: "address-set".to_owned(),
        values: values.take(MAX_VALUES_PER_CONDITION_OR_SET).collect(),
        value_count: (sources.count() + set.addresses.len()) as u64,
        fetched: set.has_url_or_host_names().then_some(0),
        ..FirewallSet::default()
    };
    with_fetch_status(row, ctx.features.address_sets.status(&set.name))
}

fn block_list_row(ctx: &NodeView, list: &config::valid::DnsBlockList) -> FirewallSet {
    let url = list
        .url
        .iter()
        .map(|it| config::secrets::mask_url(it).into_owned());
    let values = url.chain(list.domains.iter().cloned());
    let row = FirewallSet {
        name: list.name.to_string(),
        kind: "dns-block-list".to_owned(),
        value_count: values.clone().count() as u64,
        values: values.take(MAX_VALUES_PER_CONDITION_OR_SET).collect(),
        ..FirewallSet::default()
    };
    with_fetch_status(row, ctx.features.address_sets.block_list_status(&list.name))
}

fn with_fetch_status(
    mut row: FirewallSet,
    status: Option<features::address_sets::AddressSetStatus>,
) -> FirewallSet {
    if let Some(status) = status {
        row.fetched = Some(status.range_count);
        row.fetched_unix_ms = status.fetched_unix_ms;
        row.error = status.error;
        row.checksum = Some(format!("{:016x}", status.checksum));
    }
    row
}

fn port_set_row(set: &PortSet) -> FirewallSet {
    FirewallSet {
        name: set.name.to_string(),
        kind: "port-set".to_owned(),
        values: truncated_value_list(&set.ports),
        value_count: set.ports.len() as u64,
        ..FirewallSet::default()
    }
}

/// Formats a protocol and port range, such as `tcp 443`, `udp 5000-5010` or `icmp`.
fn transport_text(transport: &session::policy::Transport) -> String {
    let protocol = transport.protocol.to_string().to_ascii_lowercase();
    match (*transport.ports.start(), *transport.ports.end()) {
        (0, u16::MAX) => protocol,
        (first, last) if first == last => format!("{protocol} {first}"),
        (first, last) => format!("{protocol} {first}-{last}"),
    }
}

/// Formats the source tenant and prefix of an access-policy entry; `None` if it matches every source.
fn source_text(rule: &session::policy::AccessRule) -> Option<String> {
    let tenant = rule.tenant.as_ref().map(|it| format!("tenant {it}"));
    let prefix = rule.prefix.map(|it| it.to_string());
    (tenant.is_some() || prefix.is_some()).then(|| join_conditions([tenant, prefix]))
}
