//! Writes port forwards as services.
//!
//! A service selects flows by destination only. The tenant of its route stands for the ingress interface, and a
//! firewall rule drops the sources that the forward excludes.

use std::collections::BTreeMap;

use super::nat::shared_in_place_of;
use crate::report::ImportError;
use crate::site::condition::Condition;
use crate::site::rule::{Action, Combiner, Match, Rule};
use crate::site::{Domain, NatRule, PortForward, Site};
use crate::statement::{Statement, placeholder};

pub(super) fn write_forwards(
    site: &mut Site,
    authority: &mut Statement,
) -> Result<(), ImportError> {
    let (mut names, mut written) = (BTreeMap::new(), Vec::new());
    for forward in std::mem::take(&mut site.forwards) {
        let rule = &forward.rule;
        if !rule.is_enabled || rule.matching.is_empty() {
            site.notes.dropped(
                &rule.origin,
                "it is disabled, or matches no flow of an imported interface",
            );
        } else if forward.target.is_loopback()
            || site
                .interfaces
                .iter()
                .any(|it| it.has_address(forward.target))
        {
            add_redirect(site, forward);
        } else if let Some(mut service) = service_of(site, &forward) {
            let mut route = route_of(&forward);
            // Forwards that differ only in their sources or ingress interfaces share a service.
            let mut key = format!(
                "{} {:?} {}",
                forward.target,
                forward.target_port,
                route.child("tenant").is_some()
            );
            for statement in &service.body {
                statement.render(&mut key, 0);
            }
            let number = names.len() + 1;
            let name: &String = names.entry(key).or_insert_with(|| {
                service.describe(&rule.description);
                format!("forward-{number}")
            });
            route.set("service-name", name);
            authority.add_block("service", &[name.as_str()]).body = service.body;
            site.router
                .add_block("service-route", &[name.as_str()])
                .body = route.body;
            written.push((forward.translated_flows(), forward));
        } else {
            site.notes.require_decision(&rule.origin, "the forward is left out, because it needs a fixed list of public addresses, protocols and ports");
        }
    }
    add_rules(site, &written)
}

/// Puts the rules that the `written` forwards imply before all others.
fn add_rules(site: &mut Site, written: &[(Match, PortForward)]) -> Result<(), ImportError> {
    let mut rules = Vec::new();
    for (flows, forward) in written {
        if let Some(rule) = source_restriction(forward, flows, written) {
            site.notes.changed(&rule.origin, "a firewall rule now drops the other sources, also if they address the server directly");
            rules.push(rule);
        }
    }
    for (flows, forward) in written.iter().filter(|it| it.1.bypasses_rules) {
        site.notes.require_decision(
            &forward.rule.origin,
            "a firewall rule allows the forward's flows, also if they address the server directly",
        );
        let own = forward.rule.matching.clone();
        rules.push(Rule {
            matching: Match {
                source: own.source,
                ingress: own.ingress,
                ..flows.clone()
            },
            ..forward.rule.clone()
        });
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

fn service_of(site: &mut Site, forward: &PortForward) -> Option<Statement> {
    let mut service = Statement::default();
    let mut rule = forward.rule.clone();
    if !rule.matching.source_port.is_any() {
        rule.omit_setting("source port");
    }
    if !rule.omissions.is_empty() {
        let choice = format!(
            "false to skip this forward, or true to use it regardless of {}",
            rule.omissions.join(" and ")
        );
        service.set("enabled", &placeholder(&choice));
    }
    write_public_addresses(site, forward, &mut service)?;
    let listed = |it: &Condition| {
        if it.is_any() {
            Some(Vec::new())
        } else {
            it.literals()
        }
    };
    for protocol in listed(&rule.matching.protocol)? {
        let keyword = if protocol.parse::<u8>().is_ok() {
            "ip-protocol"
        } else {
            "transport"
        };
        let transport = service.get_or_add_block(keyword, &[protocol.trim_end_matches("v6")]);
        for ports in listed(&rule.matching.destination_port)? {
            let (first, last) = ports.split_once('-').unwrap_or((&ports, &ports));
            transport
                .add_block("port-range", &[first])
                .set("end-port", last);
        }
    }
    Some(service)
}

fn write_public_addresses(
    site: &mut Site,
    forward: &PortForward,
    service: &mut Statement,
) -> Option<()> {
    let Rule {
        matching, origin, ..
    } = &forward.rule;
    if let Some(interface) = &forward.public_interface {
        service.set("interface-address", interface);
    } else if matching.destination.is_any() {
        // On an inner interface, such a rule intercepts traffic to the Internet.
        let uplinks =
            site.interface_names(|it| it.is_uplink() && it.has_family(Domain::of(forward.target)));
        for name in matching
            .ingress
            .as_ref()
            .filter(|it| it.is_subset(&uplinks))?
        {
            let interface = site.interfaces.iter().find(|it| it.name == *name)?;
            if interface.is_dynamic(Domain::of(forward.target)) {
                service.add_leaf("interface-address", name);
                continue;
            }
            for (address, _) in interface.shared_addresses() {
                if address.addr().is_ipv4() == forward.target.is_ipv4() {
                    service.add_leaf("address", &address.addr().to_string());
                }
            }
        }
        site.notes.changed(
            origin,
            "it names no destination, and now forwards only the addresses of its interface",
        );
    } else {
        for mut address in matching.destination.literals()? {
            if let Some(shared) = shared_in_place_of(site, &address) {
                site.notes.changed(
                    origin,
                    &format!("it forwards the shared address {shared} in place of {address}"),
                );
                address = shared.to_string();
            }
            if address.contains(':') == forward.target.is_ipv6() {
                service.add_leaf("address", &address);
            }
        }
    }
    Some(())
}

fn route_of(forward: &PortForward) -> Statement {
    let mut route = Statement::default();
    route.set("nat-target", &forward.target.to_string());
    if let Some(port) = forward.target_port {
        route.set("port-target", &port.to_string());
    }
    for tenant in forward.translated_flows().ingress.iter().flatten() {
        route.add_leaf("tenant", tenant);
    }
    route
}

/// The rule that drops the `flows` of `forward` from the sources that no forward to the same server and port admits.
fn source_restriction(
    forward: &PortForward,
    flows: &Match,
    all: &[(Match, PortForward)],
) -> Option<Rule> {
    let mut rule = Rule::new(
        &forward.rule.origin,
        "sources that a port forward excludes",
        flows.clone(),
        Action::Drop,
    );
    // Inner hosts may reach the server directly, and the other rules decide that.
    rule.matching
        .ingress
        .clone_from(&forward.rule.matching.ingress);
    let excluded = |it: &PortForward| it.rule.matching.source.clone().negated_if(true);
    rule.matching.source = rule.or_omit(excluded(forward), "source");
    for (other_flows, other) in all {
        if rule.matching.source.is_empty() {
            break;
        }
        if other.target == forward.target
            && other.rule.omissions.is_empty()
            && other_flows.covers(flows)
            && let Some(both) = excluded(other).and_then(|it| it.and(&rule.matching.source))
        {
            rule.matching.source = both;
        }
    }
    (!rule.matching.is_empty()).then_some(rule)
}
