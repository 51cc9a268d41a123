//! Writes the firewall rules, and the conditions that NAT rules share with them.

use std::rc::Rc;

use crate::site::condition::{Condition, Term};
use crate::site::rule::{Action, Match, Rule};
use crate::site::{Domain, Site};
use crate::statement::{Statement, placeholder};

const LAST_RULE_NUMBER: &str = "999999";

pub(super) fn write_rules(site: &mut Site, firewall: &mut Statement) {
    // The other rules are for other hosts' flows. Those without an ingress interface would also match the nodes' Linux.
    let own = Match {
        source: Condition::router(),
        ..Match::default()
    };
    let own = Rule::new(
        &Rc::default(),
        "the connections of the nodes' Linux",
        own,
        Action::Allow,
    );
    let position = site
        .rules
        .iter()
        .take_while(|it| it.matching.ingress.is_some())
        .count();
    let (before, after) = site.rules.split_at(position);
    for rule in before
        .iter()
        .chain(&site.own_rules)
        .chain([&own])
        .chain(after)
    {
        if rule.matching.is_empty() {
            site.notes.dropped(
                &rule.origin,
                "it matches no new flow on the imported interfaces",
            );
            continue;
        }
        if !rule.is_enabled && !rule.omissions.is_empty() {
            site.notes.dropped(
                &rule.origin,
                "it is disabled, and has settings that Tandem lacks",
            );
            continue;
        }
        write_firewall_rule(rule, firewall);
    }
    let last = firewall.add_block("rule", &[LAST_RULE_NUMBER]);
    last.describe("default deny");
    last.set("action", "drop");
}

/// Appends `rule` with the next number.
fn write_firewall_rule(rule: &Rule, firewall: &mut Statement) {
    let (action, choice) = match rule.action {
        Action::Allow => (
            "allow",
            "false to skip this rule, or true to allow its flows",
        ),
        Action::Reject => (
            "reject",
            "true to reject these flows, or false to skip the rule,",
        ),
        Action::Drop | Action::Return => (
            "drop",
            "true to drop these flows, or false to skip the rule,",
        ),
    };
    let number = (firewall.body.len() + 1) * 10;
    let block = firewall.add_block("rule", &[&number.to_string()]);
    write_rule(&with_explicit_families(rule), choice, block);
    for (leaf, term) in &rule.exemptions {
        let text = format!("!{}", term.text);
        if block.first_args_at_path(leaf).all(|it| it != text) {
            block.add_leaf(leaf, &text);
        }
    }
    if let Some(schedule) = &rule.schedule {
        block.set("schedule", schedule);
    }
    block.set("action", action);
    if rule.is_logged {
        block.set("log", "true");
    }
}

/// Makes the negated addresses of an `allow` rule match the same families as in the source.
fn with_explicit_families(rule: &Rule) -> Rule {
    let mut rule = rule.clone();
    let matching = &mut rule.matching;
    if rule.action == Action::Allow {
        let mut families = Vec::from(Domain::FAMILIES);
        families.retain(|it| {
            matching.family.is_none_or(|only| only == *it) && matching.addresses_can_match(*it)
        });
        for condition in [&mut matching.source, &mut matching.destination] {
            *condition = std::mem::take(condition).in_families(&families);
        }
    }
    rule
}

/// Writes everything but the action. `choice` explains the values of `enabled`, if the user must decide.
pub(super) fn write_rule(rule: &Rule, choice: &str, block: &mut Statement) {
    block.describe(&rule.description);
    if !rule.is_enabled {
        block.set("enabled", "false");
    } else if !rule.omissions.is_empty() {
        block.set(
            "enabled",
            &placeholder(&format!(
                "{choice} regardless of {}",
                rule.omissions.join(" and ")
            )),
        );
    }
    let matching = &rule.matching;
    for (leaf, names) in [
        ("ingress-interface", &matching.ingress),
        ("egress-interface", &matching.egress),
    ] {
        for name in names.iter().flatten() {
            block.add_leaf(leaf, name);
        }
    }
    source_in_family(matching).write("source", block);
    matching.destination.write("destination", block);
    matching.protocol.write("protocol", block);
    matching.source_port.write("source-port", block);
    matching.destination_port.write("destination-port", block);
}

/// Tandem's rules have no address family, so the source excludes the other one unless the addresses already do.
fn source_in_family(matching: &Match) -> Condition {
    let source = matching.source.clone();
    let Some(family) = matching.family else {
        return source;
    };
    let other = if family == Domain::Ipv4 {
        Domain::Ipv6
    } else {
        Domain::Ipv4
    };
    if !matching.addresses_can_match(other) {
        source
    } else if source.is_any() {
        Condition::any_of([Term::prefix(family.default_route())])
    } else {
        source.except([Term::prefix(other.default_route())])
    }
}
