//! Validates firewall rules, assertions and sets: their references, their limits and contradictory conditions.
//!
//! Problems that depend on routes and interfaces, such as a rule that can never match, are found by the node's policy
//! analysis.

use std::collections::{BTreeMap, BTreeSet};

use types::{Name, Protocol};

use super::references::check_reference;
use super::view::Router;
use crate::candidate::{Block, LocatedText};
use crate::findings::Findings;
use crate::schema::firewall::{
    ADDRESS_SET, ADDRESS_SET_HOST_NAME, ADDRESS_SET_MEMBER, ADDRESS_SET_URL, ASSERTION_EXPECTATION,
    DESTINATION, DESTINATION_PORT, EGRESS_INTERFACE, FIREWALL, ICMP_TYPE, INGRESS_INTERFACE,
    MAX_ADDRESS_SET_HOST_NAMES, MAX_FETCHED_ADDRESS_SETS, MAX_RULES, MAX_SET_NESTING_DEPTH,
    PORT_SET, PORT_SET_MEMBER, PROTOCOL, RATE_LIMIT, RATE_LIMIT_SCOPE, REACHABILITY_ASSERTION,
    RULE, RULE_ACTION, RULE_ENABLED, RULE_SCHEDULE, RULE_SERVICE, SOURCE, SOURCE_PORT, TENANT,
};
use crate::schema::interface::{DEVICE_INTERFACE, NETWORK_INTERFACE};
use crate::schema::kind::term::{ParseCondition, parse_set_name};
use crate::schema::nat::NAT_RULE;
use crate::schema::schedule::{SCHEDULE, SCHEDULE_END, SCHEDULE_START, TIME_ZONE};
use crate::schema::{Branch, InvalidValue, Leaf, authority};
use crate::valid::{
    AddressMatch, AssertionExpectation, IcmpType, IpProtocol, Moment, Negatable, PortMatch,
    RuleAction,
};

/// The names of the tenants, interfaces and sets that firewall conditions may refer to.
struct ReferenceableNames<'a> {
    tenants: BTreeSet<&'a str>,
    interfaces: BTreeSet<&'a str>,
    address_sets: BTreeSet<&'a str>,
    port_sets: BTreeSet<&'a str>,
}

pub(super) fn check_firewall(authority: &Block, routers: &[Router<'_>], findings: &mut Findings) {
    let keys = |list| -> BTreeSet<_> { authority.blocks(list).map(Block::key).collect() };
    // The view omits disabled devices, whose interfaces a rule may still name.
    let nodes = routers.iter().flat_map(|it| &it.nodes);
    let devices = nodes.flat_map(|it| it.block.blocks(&DEVICE_INTERFACE));
    let known = ReferenceableNames {
        tenants: keys(&authority::TENANT),
        interfaces: devices
            .flat_map(|it| it.blocks(&NETWORK_INTERFACE))
            .map(Block::key)
            .collect(),
        address_sets: &keys(&ADDRESS_SET) | &keys(&crate::schema::host::HOST),
        port_sets: keys(&PORT_SET),
    };
    for set in authority.blocks(&ADDRESS_SET) {
        known.check_addresses(set, &ADDRESS_SET_MEMBER, findings);
    }
    for set in authority.blocks(&PORT_SET) {
        known.check_ports(set, &PORT_SET_MEMBER, findings);
    }
    check_set_names_and_nesting(authority, (&ADDRESS_SET, &ADDRESS_SET_MEMBER), findings);
    check_set_names_and_nesting(authority, (&PORT_SET, &PORT_SET_MEMBER), findings);
    check_url_and_dns_set_limits(authority, findings);
    for schedule in authority.blocks(&SCHEDULE) {
        check_schedule(schedule, findings);
    }
    for rule in routers.iter().flat_map(|it| it.block.blocks(&NAT_RULE)) {
        known.check_conditions(rule, findings);
        check_ports_match_protocols(rule, findings);
        check_rule_number(rule, findings);
    }
    let Some(firewall) = authority.block(&FIREWALL) else {
        return;
    };
    for block in firewall
        .blocks(&RULE)
        .chain(firewall.blocks(&REACHABILITY_ASSERTION))
    {
        known.check_conditions(block, findings);
        check_ports_match_protocols(block, findings);
    }
    check_rules(firewall, findings);
    for rule in firewall.blocks(&RULE) {
        check_reference(
            rule,
            &RULE_SERVICE,
            (authority, &authority::SERVICE),
            findings,
        );
        check_reference(rule, &RULE_SCHEDULE, (authority, &SCHEDULE), findings);
    }
    for assertion in firewall.blocks(&REACHABILITY_ASSERTION) {
        if assertion.get_if_valid(&ASSERTION_EXPECTATION) == Some(AssertionExpectation::Always)
            && assertion.has(&EGRESS_INTERFACE)
        {
            let reason = "a flow without a route has no egress interface, so 'reaches always' could not detect it";
            let next_step = "name the destination instead";
            findings.error(assertion.leaf_problem(&EGRESS_INTERFACE, reason, next_step));
        }
    }
}

impl ReferenceableNames<'_> {
    fn check_conditions(&self, block: &Block, findings: &mut Findings) {
        for (leaf, what, names) in [
            (&TENANT, "tenant", &self.tenants),
            (&INGRESS_INTERFACE, "network-interface", &self.interfaces),
            (&EGRESS_INTERFACE, "network-interface", &self.interfaces),
        ] {
            for (word, name) in condition_values::<Name>(block, leaf) {
                require_known_name((block, leaf, word), (what, &name), names, findings);
            }
        }
        self.check_addresses(block, &SOURCE, findings);
        self.check_addresses(block, &DESTINATION, findings);
        self.check_ports(block, &SOURCE_PORT, findings);
        self.check_ports(block, &DESTINATION_PORT, findings);
    }

    fn check_addresses(&self, block: &Block, leaf: &'static Leaf, findings: &mut Findings) {
        for (word, value) in condition_values(block, leaf) {
            let (what, name, names) = match &value {
                AddressMatch::Set(name) => ("address-set or host", name, &self.address_sets),
                AddressMatch::Subnets(it) => ("network-interface", &it.interface, &self.interfaces),
                AddressMatch::Prefix(_) | AddressMatch::Range(..) | AddressMatch::Router => {
                    continue;
                }
            };
            require_known_name((block, leaf, word), (what, name), names, findings);
        }
    }

    fn check_ports(&self, block: &Block, leaf: &'static Leaf, findings: &mut Findings) {
        for (word, value) in condition_values(block, leaf) {
            if let PortMatch::Set(name) = &value {
                let wanted = ("port-set", name);
                require_known_name((block, leaf, word), wanted, &self.port_sets, findings);
            }
        }
    }
}

/// The well-formed values of the condition `leaf`, each with its token and without any negation.
fn condition_values<'a, T: ParseCondition>(
    block: &'a Block,
    leaf: &'static Leaf,
) -> impl Iterator<Item = (&'a LocatedText, T)> {
    let words = block.leaf_values(leaf);
    words.filter_map(|word| Some((word, Negatable::<T>::parse(&word.text).ok()?.value)))
}

fn require_known_name(
    (block, leaf, word): (&Block, &'static Leaf, &LocatedText),
    (what, name): (&str, &Name),
    known: &BTreeSet<&str>,
    findings: &mut Findings,
) {
    if known.contains(name.as_str()) {
        return;
    }
    findings.add_error_with(|| {
        let near = crate::closest_match(name.as_str(), known.iter().copied().take(1_000));
        let next_step = match near {
            _ if name.as_str() == "any" => "omit the line to match everything".to_owned(),
            Some(near) => format!("did you mean {near}?"),
            None => format!("correct the name, or add the {what}"),
        };
        let reason = format!("there is no {what} of this name");
        block.invalid_value_problem(leaf, word, InvalidValue::new(reason, next_step))
    });
}

/// Checks that the address-sets or port-sets in `list` have valid names, and that their references in `leaf` form no
/// cycle and do not nest too deeply.
fn check_set_names_and_nesting(
    authority: &Block,
    (list, leaf): (&'static Branch, &'static Leaf),
    findings: &mut Findings,
) {
    // Each round resolves the sets whose members are all resolved.
    let mut pending: BTreeMap<_, _> = authority.blocks(list).map(|it| (it.key(), it)).collect();
    for _ in 0..MAX_SET_NESTING_DEPTH {
        let names: BTreeSet<_> = pending.keys().copied().collect();
        pending.retain(|_, set| set.value_texts(leaf).any(|it| names.contains(it)));
    }
    for set in pending.values() {
        let reason =
            format!("its sets contain each other, or nest more than {MAX_SET_NESTING_DEPTH} deep");
        findings.error(set.block_problem(reason, "remove one of the references"));
    }
    for set in authority.blocks(list) {
        if parse_set_name(set.key()).is_none() || set.key().eq_ignore_ascii_case("router") {
            let reason = "a set's name must start with a letter, and cannot be 'router'";
            findings.error(set.block_problem(reason, "rename the set"));
        }
    }
}

fn check_url_and_dns_set_limits(authority: &Block, findings: &mut Findings) {
    let (mut sets, mut names) = (0, 0);
    for set in authority.blocks(&ADDRESS_SET) {
        if !set.has(&ADDRESS_SET_URL) && !set.has(&ADDRESS_SET_HOST_NAME) {
            continue;
        }
        sets += 1;
        names += set.leaf_values(&ADDRESS_SET_HOST_NAME).count();
        if sets > MAX_FETCHED_ADDRESS_SETS || names > MAX_ADDRESS_SET_HOST_NAMES {
            return findings.error(set.block_problem(
                format!(
                    "at most {MAX_FETCHED_ADDRESS_SETS} sets may have a url or host names, with \
                     {MAX_ADDRESS_SET_HOST_NAMES} host names in all"
                ),
                "merge or remove some",
            ));
        }
    }
}

/// Reports port or ICMP type conditions that would silently exclude a protocol that the same rule lists.
fn check_ports_match_protocols(block: &Block, findings: &mut Findings) {
    let has_ports = block.has(&SOURCE_PORT) || block.has(&DESTINATION_PORT);
    let has_types = block.has(&ICMP_TYPE);
    if has_ports && has_types {
        return findings.error(block.block_problem(
            "no protocol has both ports and an icmp-type",
            "use one entry for each protocol",
        ));
    }
    for word in block.leaf_values(&PROTOCOL) {
        let (is_icmp, is_ported) = match IpProtocol::parse(&word.text) {
            Ok(IpProtocol::Icmp) => (true, false),
            Ok(IpProtocol::Number(it)) => {
                (it.is_icmp(), matches!(it, Protocol::TCP | Protocol::UDP))
            }
            // A negated protocol only excludes.
            Err(_) => continue,
        };
        let reason = if has_ports && !is_ported {
            "only tcp and udp can be matched by port"
        } else if has_types && !is_icmp {
            "only icmp and icmpv6 have an icmp-type"
        } else {
            continue;
        };
        let fault = InvalidValue::new(reason, "use one entry for each protocol");
        findings.error(block.invalid_value_problem(&PROTOCOL, word, fault));
    }
}

fn check_schedule(schedule: &Block, findings: &mut Findings) {
    let time = |leaf| {
        Some(
            schedule
                .get_if_valid::<Moment>(leaf)?
                .in_zone(&schedule.get_if_valid(&TIME_ZONE)?),
        )
    };
    if time(&SCHEDULE_START)
        .zip(time(&SCHEDULE_END))
        .is_some_and(|(start, end)| end <= start)
    {
        findings.error(schedule.leaf_problem(
            &SCHEDULE_END,
            "it is not after starts",
            "type a later time; a date stands for its start",
        ));
    }
}

fn check_rule_number(rule: &Block, findings: &mut Findings) {
    if rule.key().len() > 1 && rule.key().starts_with('0') {
        findings.error(rule.block_problem("its number has a leading zero", "remove the zero"));
    }
}

fn check_rules(firewall: &Block, findings: &mut Findings) {
    let is_enabled = |rule: &&Block| rule.is_true(&RULE_ENABLED);
    if let Some(rule) = firewall.blocks(&RULE).filter(is_enabled).nth(MAX_RULES) {
        let reason = format!("there are more than {MAX_RULES} rules");
        let next_step = "combine rules with an address-set or a port-set";
        findings.error(rule.block_problem(reason, next_step));
    }
    for rule in firewall.blocks(&RULE) {
        check_rule_number(rule, findings);
        let refuses = matches!(
            rule.get_if_valid(&RULE_ACTION),
            Some(RuleAction::Drop | RuleAction::Reject)
        );
        if refuses && rule.has(&RATE_LIMIT) {
            let reason = "only an allow rule opens sessions";
            let next_step = "use action allow, which drops the flows above the limit";
            findings.error(rule.leaf_problem(&RATE_LIMIT, reason, next_step));
        }
        if rule.has(&RATE_LIMIT_SCOPE) && !rule.has(&RATE_LIMIT) {
            let reason = "it has no effect without rate-limit";
            let next_step = "add rate-limit, or delete rate-limit-per";
            findings.error(rule.leaf_problem(&RATE_LIMIT_SCOPE, reason, next_step));
        }
        if refuses && rule.is_true(&RULE_ENABLED) {
            check_denial_can_apply(rule, findings);
        }
    }
}

/// Reports a `drop` or `reject` rule that names only traffic to which rules do not apply.
fn check_denial_can_apply(rule: &Block, findings: &mut Findings) {
    let has_only = |leaf: &'static Leaf, is_exempt: &dyn Fn(&str) -> bool| {
        rule.has(leaf) && rule.value_texts(leaf).all(is_exempt)
    };
    let is_no_request =
        |text: &str| IcmpType::parse(text).is_ok_and(|it| it.v4 != Some(8) && it.v6 != Some(128));
    if has_only(&ICMP_TYPE, &is_no_request) {
        let reason =
            "it has no effect: rules see only echo requests, and other types follow their session";
        let next_step = "name icmp-type echo-request, or delete the rule";
        findings.error(rule.leaf_problem(&ICMP_TYPE, reason, next_step));
    }
}
