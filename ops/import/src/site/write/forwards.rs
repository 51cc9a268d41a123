//! Writes port forwards as `port-forward` entries or NAT rules.
//!
//! An entry selects flows by destination only, and its tenant stands for the ingress interface. A forward
//! with other conditions becomes a `destination-nat` rule.

use std::collections::BTreeMap;

use super::nat::shared_in_place_of;
use super::precedence::{Translation, exempt_servers};
use crate::report::ImportError;
use crate::site::condition::{Condition, Term};
use crate::site::interface::Interface;
use crate::site::rule::{Action, Combiner, Match, Rule};
use crate::site::{Domain, NatRule, PortForward, Site};
use crate::statement::{Statement, placeholder};

pub(super) fn write_forwards(site: &mut Site) -> Result<(), ImportError> {
    let forwards = take_forwards_to_hosts(site)?;
    let mut names = BTreeMap::new();
    for (forward, entry) in forwards.iter().zip(entries_of(site, &forwards)?) {
        if let Some(mut entry) = entry {
            // Forwards that differ only in their ingress interfaces share an entry.
            let tenants = forward.translated_flows().ingress;
            let mut key = tenants.is_some().to_string();
            for statement in &entry.body {
                statement.render(&mut key, 0);
            }
            let number = names.len() + 1;
            let name: &String = names.entry(key).or_insert_with(|| {
                entry.describe(&forward.rule.description);
                format!("forward-{number}")
            });
            for tenant in tenants.iter().flatten() {
                entry.add_leaf("tenant", tenant);
            }
            site.router.add_block("port-forward", &[name.as_str()]).body = entry.body;
        } else {
            add_destination_nat(site, forward);
        }
    }
    add_rules(site, &forwards)?;
    let forwarded = forwards.iter().map(|it| Translation {
        public: rule_with_reflection(it).matching,
        server: it.target.into(),
        port: it.target_port,
    });
    let mapped = site.mappings.iter().map(|it| Translation {
        public: Match {
            destination: Condition::any_of([Term::prefix(it.public)]),
            ..Match::default()
        },
        server: it.local,
        port: None,
    });
    let translations: Vec<_> = forwarded.chain(mapped).collect();
    exempt_servers(site, &translations)
}

/// Returns the enabled forwards that lead to a host, and converts those that lead to the router.
fn take_forwards_to_hosts(site: &mut Site) -> Result<Vec<PortForward>, ImportError> {
    let (mut to_hosts, mut work) = (Vec::<PortForward>::new(), Combiner::default());
    for mut forward in std::mem::take(&mut site.forwards) {
        let (rule, target) = (&forward.rule, forward.target);
        if !rule.is_enabled || rule.matching.is_empty() {
            site.notes.dropped(
                &rule.origin,
                "it is disabled, or matches no flow of an imported interface",
            );
        } else if target.is_loopback() || site.interfaces.iter().any(|it| it.has_address(target)) {
            work.count(to_hosts.len(), 0)?;
            if to_hosts
                .iter()
                .any(|it| it.rule.within(&rule.matching).is_some())
            {
                site.notes.require_decision(
                    &rule.origin,
                    "the redirect comes before an earlier forward of the same flows",
                );
            }
            add_redirect(site, forward);
        } else {
            resolve_public_addresses(site, &mut forward);
            to_hosts.push(forward);
        }
    }
    Ok(to_hosts)
}

/// Lists the fixed public addresses of `forward`, with shared ones in place of those that stay with node a.
fn resolve_public_addresses(site: &mut Site, forward: &mut PortForward) {
    let Rule {
        matching, origin, ..
    } = &mut forward.rule;
    if let Some(mut addresses) = matching.destination.literals() {
        for address in &mut addresses {
            if let Some(shared) = shared_in_place_of(site, address) {
                site.notes.changed(
                    origin,
                    &format!("it forwards the shared address {shared} in place of {address}"),
                );
                *address = shared.to_string();
            }
        }
        matching.destination =
            Condition::any_of(addresses.iter().filter_map(|it| Term::address(it)));
    } else if forward.is_reflected && forward.public_interface.is_none() {
        // On the inner interfaces, it would intercept traffic to the Internet.
        forward.is_reflected = false;
        site.notes.changed(origin, "it has no fixed public address, so it applies only on its own interface, without reflection");
    }
}

/// The entry of each of `forwards`, or `None` for one that needs a NAT rule. That includes each forward that overlaps
/// such a rule, because only rules have an order.
fn entries_of(
    site: &Site,
    forwards: &[PortForward],
) -> Result<Vec<Option<Statement>>, ImportError> {
    let uplinks = site.interface_names(Interface::is_uplink);
    let (mut entries, mut unchecked, mut work) = (Vec::new(), Vec::new(), Combiner::default());
    for forward in forwards {
        let (rule, ingress) = (
            rule_with_reflection(forward),
            &forward.rule.matching.ingress,
        );
        let entry =
            entry_of(forward).filter(|_| ingress.as_ref().is_none_or(|it| it.is_subset(&uplinks)));
        if entry.is_none() {
            unchecked.push(rule.matching.clone());
        }
        entries.push(entry.map(|it| (it, rule)));
    }
    while let Some(matching) = unchecked.pop() {
        work.count(entries.iter().flatten().count(), 0)?;
        for entry in &mut entries {
            let overlapping = entry.take_if(|(_, rule)| rule.within(&matching).is_some());
            unchecked.extend(overlapping.map(|(_, rule)| rule.matching));
        }
    }
    Ok(entries.into_iter().map(|it| Some(it?.0)).collect())
}

fn rule_with_reflection(forward: &PortForward) -> Rule {
    let mut rule = forward.rule.clone();
    rule.matching.ingress.take_if(|_| forward.is_reflected);
    rule
}

fn add_destination_nat(site: &mut Site, forward: &PortForward) {
    let (mut rule, mut translation) = (rule_with_reflection(forward), Statement::default());
    // `to-address` selects the family.
    rule.matching
        .family
        .take_if(|it| *it == Domain::of(forward.target));
    translation.set("action", "destination-nat");
    translation.set("to-address", &forward.target.to_string());
    if let Some(port) = forward.target_port {
        translation.set("to-port", &port.to_string());
        if rule.matching.destination_port.is_any() {
            rule.matching.destination_port = Condition::any_of(Term::port("1-65535"));
        }
    }
    site.nat_rules.push(NatRule { rule, translation });
}

/// Puts the firewall rules that `forwards` imply before all others.
fn add_rules(site: &mut Site, forwards: &[PortForward]) -> Result<(), ImportError> {
    let mut rules = Vec::new();
    for forward in forwards.iter().filter(|it| it.bypasses_rules) {
        site.notes.require_decision(
            &forward.rule.origin,
            "a firewall rule allows the forward's flows, also if they address the server directly",
        );
        rules.push(forward.allowing_rule());
    }
    let rules = Combiner::default().continue_with(rules, Action::Allow, &site.outbound_rules)?;
    site.rules.splice(..0, rules);
    Ok(())
}

fn add_redirect(site: &mut Site, forward: PortForward) {
    let rule = forward.rule;
    if forward.public_interface.is_some() || rule.matching.destination_port.is_any() {
        return site.notes.require_decision(
            &rule.origin,
            "the forward is left out, because it leads to the router itself",
        );
    }
    site.notes.changed(
        &rule.origin,
        "it redirects to the address of the ingress interface, which a firewall rule must allow",
    );
    let mut translation = Statement::default();
    translation.set("action", "redirect");
    if let Some(port) = forward.target_port {
        translation.set("to-port", &port.to_string());
    }
    site.nat_rules.push(NatRule { rule, translation });
}

/// The entry of `forward`; `None` unless it takes fixed addresses and ports from all sources.
fn entry_of(forward: &PortForward) -> Option<Statement> {
    let (mut entry, rule) = (Statement::default(), &forward.rule);
    if !rule.matching.source.is_any() || !rule.matching.source_port.is_any() {
        return None;
    }
    if !rule.omissions.is_empty() {
        let choice = format!(
            "false to skip this forward, or true to use it regardless of {}",
            rule.omissions.join(" and ")
        );
        entry.set("enabled", &placeholder(&choice));
    }
    if let Some(interface) = &forward.public_interface {
        entry.set("public-interface", interface);
    } else {
        for address in rule.matching.destination.literals()? {
            if address.contains(':') == forward.target.is_ipv6() {
                entry.add_leaf("public-address", &address);
            }
        }
    }
    let listed = |it: &Condition| {
        if it.is_any() {
            Some(Vec::new())
        } else {
            it.literals()
        }
    };
    for protocol in listed(&rule.matching.protocol)? {
        entry.add_leaf("protocol", protocol.trim_end_matches("v6"));
    }
    for ports in listed(&rule.matching.destination_port)? {
        entry.add_leaf("public-port", &ports);
    }
    entry.set("server", &forward.target.to_string());
    if let Some(port) = forward.target_port {
        entry.set("server-port", &port.to_string());
    }
    entry.set("scope", "rules");
    Some(entry)
}
