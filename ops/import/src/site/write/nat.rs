//! Writes source NAT rules, redirects and 1:1 mappings.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::rules::write_rule;
use crate::site::condition::{Condition, Term};
use crate::site::rule::Match;
use crate::site::{NatMapping, NatRule, Site};

pub(super) fn write_nat(site: &mut Site) {
    let rules = std::mem::take(&mut site.nat_rules);
    for mapping in std::mem::take(&mut site.mappings) {
        write_mapping(site, &mapping);
    }
    let mappings = std::mem::take(&mut site.nat_rules);
    let (mut number, mut translating) = (0, BTreeSet::new());
    let loopback = Condition::any_of(["127.0.0.0/8", "::1"].into_iter().filter_map(Term::address));
    for NatRule {
        mut rule,
        mut translation,
    } in mappings.into_iter().chain(rules)
    {
        if !rule.is_enabled || rule.matching.is_empty() || loopback.covers(&rule.matching.source) {
            site.notes.dropped(
                &rule.origin,
                "it is disabled, or matches no forwarded flow of an imported interface",
            );
            continue;
        }
        if translation.child_value("action") == Some("source-nat") {
            let egress = rule
                .matching
                .egress
                .get_or_insert_with(|| site.interface_names(|_| true));
            translating.extend(egress.iter().cloned());
        }
        if let Some(address) = translation
            .child_value("to-address")
            .and_then(|it| shared_in_place_of(site, it))
        {
            site.notes.changed(
                &rule.origin,
                &format!("it translates to the shared address {address}"),
            );
            translation.set("to-address", &address.to_string());
        }
        number += 10;
        let block = site.router.add_block("nat-rule", &[&number.to_string()]);
        write_rule(&rule, "false to skip this rule, or true to apply it", block);
        block.body.extend(translation.body);
    }
    // `source-nat` makes an interface an uplink and gives it port blocks. The last rule exempts what no other matches.
    for uplink in site
        .interfaces
        .iter_mut()
        .filter(|it| it.is_uplink() && translating.contains(&it.name))
    {
        uplink.settings.set("source-nat", "true");
        let last = site.router.get_or_add_block("nat-rule", &["999999"]);
        last.describe("other flows keep their source");
        last.add_leaf("egress-interface", &uplink.name);
        last.set("action", "no-nat");
    }
}

/// The shared address of the subnet, if `address` stays with node a.
pub(super) fn shared_in_place_of(site: &Site, address: &str) -> Option<IpAddr> {
    let address = address.parse().ok()?;
    let shared = site
        .interfaces
        .iter()
        .find(|it| it.has_address(address))?
        .shared_addresses();
    shared
        .iter()
        .find(|it| it.1 == Some(address))
        .map(|it| it.0.addr())
}

fn write_mapping(site: &mut Site, mapping: &NatMapping) {
    let routes = site
        .routes
        .iter()
        .filter(|it| it.destination.contains(&mapping.local));
    let gateway = routes
        .max_by_key(|it| it.destination.prefix_len())
        .and_then(|it| it.gateway);
    let mut neighbors = [mapping.local.addr()].into_iter().chain(gateway);
    let inner = neighbors.find_map(|ip| {
        site.interfaces
            .iter()
            .position(|it| it.name != mapping.egress && it.is_on_link(ip))
    });
    let Some(inner) = inner.and_then(|it| site.interfaces.get_mut(it)) else {
        return site.notes.require_decision(
            &mapping.origin,
            "the mapping is left out, because no interface leads to its local address",
        );
    };
    let block = inner
        .settings
        .add_block("bidirectional-nat", &[&mapping.local.to_string()]);
    block.set("remote-ip", &mapping.public.to_string());
    block.set("egress-interface", &mapping.egress);
    // Tandem answers ARP for a mapped address, which therefore is no interface address.
    for interface in site.interfaces.iter_mut().filter(|it| {
        it.all_addresses()
            .any(|it| !mapping.public.contains(&it.addr()))
    }) {
        interface
            .virtual_addresses
            .retain(|it| !mapping.public.contains(&it.addr()));
        interface
            .addresses
            .retain(|it| !mapping.public.contains(&it.addr()));
    }
    // NAT rules override a mapping, unless an earlier one selects the default address.
    let matching = Match {
        source: Condition::any_of([Term::prefix(mapping.local)]),
        ..Match::between(None, Some([mapping.egress.clone()].into()))
    };
    site.add_masquerade(&mapping.origin, "1:1 NAT", matching);
}
