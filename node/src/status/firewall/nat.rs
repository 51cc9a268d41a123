//! `show nat`: the configured translations, with the conditions written as in `show firewall`.

use std::net::SocketAddr;

use config::valid::{
    Authority, ForwardingMethod, NatAction, NatRule, Node, Router, SourceNatMode, SourcePortMode,
};
use ops::ApiError;
use plan::network_interfaces;
use plan::service_routes::ServiceResolver;
use proto::ops::{FirewallEntry, NatEntry, NatReply, ShowNatRequest};
use types::Name;

use super::{
    condition_text, join_conditions, join_with_omitted_count, transport_text, with_conditions,
};
use crate::status::{NodeView, Query};

impl Query for ShowNatRequest {
    async fn answer(self, ctx: &NodeView) -> Result<NatReply, ApiError> {
        let valid = ctx.valid_config();
        let (router, node) = ctx
            .identity
            .find_router_and_node(&valid)
            .map_err(ApiError::refused)?;
        let mut reply = NatReply::default();
        for rule in &router.nat_rules {
            match rule.action {
                NatAction::Redirect | NatAction::DestinationNat => {
                    reply.destination_nat.push(rule_entry(rule));
                }
                NatAction::NoNat | NatAction::SourceNat => reply.source_nat.push(rule_entry(rule)),
            }
        }
        add_bidirectional_nat(&mut reply, node);
        add_services(&mut reply, valid.authority(), router, node);
        for interface in network_interfaces(node) {
            let addresses: Vec<_> = interface
                .addresses
                .iter()
                .map(|it| it.interface.ip)
                .filter(std::net::IpAddr::is_ipv4)
                .collect();
            let translation = match (&interface.egress_nat_pool, addresses.as_slice()) {
                (Some(pool), _) => pool_text(router, pool),
                (None, _) if !interface.source_nat => continue,
                (None, [only]) => format!("address of {} ({only})", interface.name),
                (None, _) => format!("address of {}", interface.name),
            };
            reply.source_nat.push(NatEntry {
                destination: format!("interface {}", interface.name),
                ..entry_for_any_traffic("interface", &interface.name, translation)
            });
        }
        Ok(reply)
    }
}

fn entry_for_any_traffic(kind: &str, name: &Name, translation: String) -> NatEntry {
    NatEntry {
        kind: kind.to_owned(),
        name: name.to_string(),
        source: "any".to_owned(),
        destination: "any".to_owned(),
        transport: "any".to_owned(),
        translation,
    }
}

fn rule_entry(rule: &NatRule) -> NatEntry {
    let ports = match rule.source_port_mode {
        SourcePortMode::Keep => "",
        SourcePortMode::Static => "; static ports",
        SourcePortMode::Random => "; random ports",
    };
    let translation = match (rule.action, rule.to_address, rule.to_port) {
        (NatAction::NoNat, ..) | (NatAction::DestinationNat, None, _) => "none".to_owned(),
        (NatAction::SourceNat, Some(address), _) => format!("{address}{ports}"),
        (NatAction::SourceNat, None, _) => format!("address of the egress{ports}"),
        (NatAction::DestinationNat, Some(address), Some(port)) => format!("{address}, port {port}"),
        (NatAction::DestinationNat, Some(address), None) => address.to_string(),
        (NatAction::Redirect, _, Some(port)) => format!("router, port {port}"),
        (NatAction::Redirect, _, None) => "router".to_owned(),
    };
    let conditions = with_conditions(FirewallEntry::default(), &rule.conditions);
    NatEntry {
        kind: "nat-rule".to_owned(),
        name: rule.number.to_string(),
        source: conditions.source,
        destination: conditions.destination,
        transport: conditions.transport,
        translation,
    }
}

fn add_bidirectional_nat(reply: &mut NatReply, node: &Node) {
    for interface in network_interfaces(node) {
        for mapping in &interface.bidirectional_nat {
            let entry = |to| entry_for_any_traffic("bidirectional-nat", &interface.name, to);
            reply.destination_nat.push(NatEntry {
                destination: mapping.public_prefix.to_string(),
                ..entry(mapping.internal_prefix.to_string())
            });
            reply.source_nat.push(NatEntry {
                source: mapping.internal_prefix.to_string(),
                destination: join_conditions([condition_text(
                    "interface ",
                    mapping.egress_interface.as_slice(),
                )]),
                ..entry(mapping.public_prefix.to_string())
            });
        }
    }
}

/// Adds the port forwards, the services without source NAT, and the next hops that have a pool.
fn add_services(reply: &mut NatReply, authority: &Authority, router: &Router, node: &Node) {
    let resolver = ServiceResolver::new(authority, router, node);
    for service in &authority.services {
        let entry = |kind, name, tenants: &[Name], translation| {
            let transports = plan::policy::compile_transports(&service.transports).into_iter();
            let transports: Vec<_> = transports.map(|it| transport_text(&it)).collect();
            let prefixes = Vec::from_iter(resolver.destination_prefixes(service));
            NatEntry {
                source: join_conditions([condition_text("tenant ", tenants)]),
                destination: condition_text("", &prefixes)
                    .unwrap_or_else(|| "no address yet".to_owned()),
                transport: join_conditions([condition_text("", &transports)]),
                ..entry_for_any_traffic(kind, name, translation)
            }
        };
        if service.source_nat == SourceNatMode::Disabled {
            reply
                .source_nat
                .push(entry("service", &service.name, &[], "none".to_owned()));
        }
        for route in resolver.routes_of(service) {
            let (name, options) = (&route.name, &route.options);
            if let Some(ip) = options.dnat_address {
                let target = options.dnat_port.map_or_else(
                    || ip.to_string(),
                    |port| SocketAddr::new(ip, port).to_string(),
                );
                reply
                    .destination_nat
                    .push(entry("port-forward", name, &options.tenants, target));
            }
            if let ForwardingMethod::NextHops(hops) = &route.forwarding_method {
                let own = hops.iter().filter(|it| it.via.node == node.name);
                for pool in own.filter_map(|it| it.nat_pool.as_ref()) {
                    reply.source_nat.push(entry(
                        "service-route",
                        name,
                        &options.tenants,
                        pool_text(router, pool),
                    ));
                }
            }
        }
    }
}

fn pool_text(router: &Router, name: &Name) -> String {
    let pool = router.nat_pools.iter().filter(|it| it.name == *name);
    let prefixes: Vec<_> = pool
        .flat_map(|it| &it.entries)
        .map(|it| it.prefix)
        .collect();
    format!("nat-pool {name}; {}", join_with_omitted_count(&prefixes))
}
