//! Resolves the destination of ping and traceroute from the same sources as the DNS forwarder.

use std::net::IpAddr;

use config::schema::Kind;
use config::valid::{DnsDomain, DnsRecord};
use ops::ApiError;

use super::arguments::parse_unicast;
use crate::status::NodeView;

/// Returns the address that `destination` is or names. Of several, it takes the family of `source`, or else IPv4.
pub(super) async fn resolve_destination(
    view: &NodeView,
    destination: &str,
    source: Option<&str>,
) -> Result<IpAddr, ApiError> {
    let name = destination.trim_end_matches('.').to_ascii_lowercase();
    if !name.contains(char::is_alphabetic) || Kind::HostName.check(&name).is_err() {
        return parse_unicast(destination);
    }
    let refusal = |why: &str| ApiError::refused(format!("cannot resolve {name}: {why}"));
    let addresses = addresses_of(view, &name).await.map_err(|it| refusal(&it))?;
    let wants_ipv6 = source.is_some_and(|it| it.contains(':'));
    let best = addresses.iter().min_by_key(|it| it.is_ipv6() != wants_ipv6);
    parse_unicast(
        &best
            .ok_or_else(|| refusal("the name has no address"))?
            .to_string(),
    )
}

async fn addresses_of(view: &NodeView, name: &str) -> Result<Vec<IpAddr>, String> {
    let (valid, plan) = (view.valid_config(), view.features.dhcp.service().plan());
    let (router, _) = view
        .identity
        .find_router_and_node(&valid)
        .map_err(|it| it.to_string())?;
    let name = match router.dns.records.get(name).map(Vec::as_slice) {
        Some([DnsRecord::AliasOf(target)]) => target,
        Some(_) | None => name,
    };
    let mut addresses = Vec::new();
    for record in router.dns.records.get(name).into_iter().flatten() {
        if let DnsRecord::Address(address) = record {
            addresses.push(*address);
        }
    }
    if addresses.is_empty() {
        let leases = view.features.dhcp.service().granted_leases().await;
        addresses.extend(dhcp::client_address(&plan, &leases, name).map(IpAddr::from));
    }
    let servers = match router.dns.longest_matching_domain(name) {
        _ if !addresses.is_empty() => return Ok(addresses),
        Some(DnsDomain::Local) => return Ok(addresses),
        Some(DnsDomain::Servers(servers)) => servers.clone(),
        Some(DnsDomain::Upstream) | None => plan.resolvers.clone(),
    };
    if !view.roles.is_active() {
        return Err("only the active node asks resolvers; select it with --node".to_owned());
    }
    view.features
        .address_sets
        .look_up(name.to_owned(), servers)
        .await
}
