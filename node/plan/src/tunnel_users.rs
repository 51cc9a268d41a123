//! Compiles the `allowed-network` and `allowed-uplink` of WireGuard peers and VPN users into firewall rules.
//!
//! Rules before the configured ones drop everything else, so no `allow` rule lifts the restriction. Rules after them
//! allow what the peer names, so a `drop` rule still applies.

use std::sync::Arc;

use config::valid::{RemoteEnd, Router, Tunnel};
use ipnet::IpNet;
use session::policy::{
    Action, FieldCondition, FirewallRule, FlowMatch, RangeSet, interface_key,
    match_values_of_protocol, transport_key,
};
use types::{Giid, Protocol};

/// The numbers of the derived rules, which are outside the range of configured ones.
const BEFORE_ALL_RULES: u32 = 0;
const AFTER_ALL_RULES: u32 = 1_000_000;
const DNS_PORT: u16 = 53;

/// Each enabled peer or user of `router` that is confined, with its tunnel.
pub fn confined_peers(router: &Router) -> impl Iterator<Item = (&Tunnel, RemoteEnd<'_>)> {
    router.tunnels.iter().flat_map(|tunnel| {
        tunnel
            .remote_ends()
            .filter(RemoteEnd::is_confined)
            .map(move |it| (tunnel, it))
    })
}

/// Returns the `configured` rules between those of the confined peers of `router`.
pub(super) fn around(
    router: &Router,
    configured: impl Iterator<Item = FirewallRule>,
) -> Vec<FirewallRule> {
    let derived = confined_peers(router).flat_map(|(tunnel, peer)| rules_of(router, tunnel, &peer));
    let (mut rules, last): (Vec<_>, Vec<_>) = derived.partition(|it| it.number == BEFORE_ALL_RULES);
    rules.extend(configured.chain(last));
    rules
}

fn rules_of(router: &Router, tunnel: &Tunnel, peer: &RemoteEnd<'_>) -> Vec<FirewallRule> {
    let networks = RangeSet::of_prefixes(peer.allowed_networks.iter().copied());
    let uplinks = router
        .all_interfaces()
        .filter(|it| peer.allowed_uplinks.contains(&it.name));
    let uplinks = interface_set(uplinks.map(|it| it.giid));
    let own = router.all_interfaces().filter(|it| it.giid == tunnel.giid);
    let own = RangeSet::of_prefixes(
        own.flat_map(|it| &it.addresses)
            .map(|it| it.interface.ip.into()),
    );
    let dns = [Protocol::TCP, Protocol::UDP]
        .map(|it| transport_key(it, DNS_PORT))
        .map(|it| (it, it));
    let pings = [Protocol::ICMP, Protocol::ICMPV6].map(match_values_of_protocol);
    let (any, only) = (FieldCondition::default, FieldCondition::matching_values_in);
    let except = |set| FieldCondition {
        include: Vec::new(),
        exclude: vec![Arc::new(set)],
    };
    let sender = FlowMatch {
        ingress: only(interface_set([tunnel.giid].into_iter())),
        source: only(sources_of(tunnel, peer)),
        ..FlowMatch::default()
    };
    let rule = |action: Action, destination, egress, transport| {
        let number = if action == Action::Allow {
            AFTER_ALL_RULES
        } else {
            BEFORE_ALL_RULES
        };
        let conditions = FlowMatch {
            destination,
            egress,
            transport,
            ..sender.clone()
        };
        let text = format!("networks of tunnel {} peer {}", tunnel.name, peer.name);
        let mut rule = FirewallRule::new(number, action, conditions, &text);
        rule.label.text = text.into();
        rule
    };
    // The router's address in the tunnel is the peer's resolver, and still answers pings.
    let basic_services = dns.into_iter().chain(pings).collect();
    let mut rules = vec![
        rule(
            Action::Drop,
            except(networks.union(&own)),
            except(uplinks.clone()),
            any(),
        ),
        rule(
            Action::Drop,
            only(own.difference(&networks)),
            any(),
            except(basic_services),
        ),
    ];
    rules.extend((!networks.is_empty()).then(|| rule(Action::Allow, only(networks), any(), any())));
    rules.extend((!uplinks.is_empty()).then(|| rule(Action::Allow, any(), only(uplinks), any())));
    rules
}

fn interface_set(interfaces: impl Iterator<Item = Giid>) -> RangeSet {
    let keys = interfaces.map(|it| interface_key(Some(it)));
    keys.map(|it| (it, it)).collect()
}

/// The addresses from which the tunnel accepts packets of `peer`: its own, less the longer prefixes of other peers.
fn sources_of(tunnel: &Tunnel, peer: &RemoteEnd<'_>) -> RangeSet {
    let of_prefix = |prefix: &IpNet| {
        let limit = if prefix.prefix_len() == prefix.max_prefix_len() {
            0
        } else {
            usize::MAX
        };
        let others = tunnel
            .remote_ends()
            .take(limit)
            .filter(|it| it.name != peer.name);
        let longer = others
            .flat_map(|it| it.prefixes)
            .filter(|it| prefix.contains(it));
        RangeSet::of_prefixes([*prefix]).difference(&RangeSet::of_prefixes(longer))
    };
    let parts = peer.prefixes.iter().map(of_prefix);
    parts.fold(RangeSet::default(), |all, it| all.union(&it))
}
