//! The clients of the services that only the broadband site has.

use std::net::IpAddr;
use std::sync::Arc;

use anyhow::{Context as _, Result};

use super::provider::Delegation;
use super::{SHAPED_MBIT_PER_S, STATIC_HOST_INTERFACE_ID, delegated_address};
use crate::site::clients::{datagram, tcp};
use crate::site::layout::{INTERNET_HOST, INTERNET_HOST_V6, WAN_DEVICE};
use crate::site::model::ServiceDependency::{AnyUplink, CurrentAddress, Lan, UsualPrefix};
use crate::site::services::{INTERNAL_WEB_PORT, Services, WEB_PORT};
use crate::site::topology::{LanHosts, Topology};

pub(in crate::site) fn start(services: &mut Services, topology: &Topology) -> Result<()> {
    let delegation = topology.delegations().next().context("no delegation")?;
    for hosts in &topology.lans {
        start_outbound_ipv6_clients(services, hosts, delegation)?;
    }
    start_inbound_clients(services, topology)?;
    let hosts = topology.first_lan()?;
    let guests = topology.lans.last().context("the layout has no LAN")?;
    let sender = (&hosts.static_host, hosts.lan.address(255));
    services.start_client(
        "relayed broadcast",
        &hosts.static_host,
        &[Lan(hosts.lan), Lan(guests.lan)],
        datagram::broadcast_client(sender, &guests.static_host)?,
    )?;
    services.start_client(
        "shaped transfer",
        &hosts.static_host,
        &[Lan(hosts.lan), AnyUplink],
        tcp::rate_limit_checking_client((INTERNET_HOST, WEB_PORT).into(), SHAPED_MBIT_PER_S),
    )
}

fn start_outbound_ipv6_clients(
    services: &mut Services,
    hosts: &LanHosts,
    delegation: &Delegation,
) -> Result<()> {
    let (lan, server) = (hosts.lan, (INTERNET_HOST_V6, WEB_PORT).into());
    let source = delegated_address(delegation.usual_prefix, lan, STATIC_HOST_INTERFACE_ID);
    let prefix = Arc::clone(&delegation.current_prefix);
    let subnet = move || delegated_address(*prefix.lock(), lan, 0);
    for (name, needs, client) in [
        (
            "new TCP over IPv6 from",
            &[Lan(lan), AnyUplink][..],
            tcp::new_connection_client(server),
        ),
        (
            "long TCP over IPv6 from",
            &[Lan(lan), UsualPrefix(WAN_DEVICE)],
            tcp::long_connection_client(server, Some(source.into())),
        ),
        (
            "router discovery on",
            &[Lan(lan)],
            datagram::router_discovery_client(subnet),
        ),
    ] {
        services.start_client(
            &format!("{name} {}", lan.name),
            &hosts.static_host,
            needs,
            client,
        )?;
    }
    Ok(())
}

/// Starts the clients on the Internet. Most of them know only what the address hook has registered.
fn start_inbound_clients(services: &mut Services, topology: &Topology) -> Result<()> {
    let (lan, internet) = (topology.first_lan()?.lan, &topology.internet);
    for family in ["ipv4", "ipv6"] {
        let dns = topology.dynamic_dns.clone();
        services.start_client(
            &format!("new TCP in at the registered {family} address"),
            internet,
            &[Lan(lan), AnyUplink],
            tcp::client_with_lookup(move || Ok((dns.look_up::<IpAddr>(family)?, WEB_PORT).into())),
        )?;
    }
    let dns = topology.dynamic_dns.clone();
    services.start_client(
        "new TCP in by a firewall rule, in the registered prefix",
        internet,
        &[Lan(lan), CurrentAddress(WAN_DEVICE)],
        tcp::client_with_lookup(move || {
            let server = delegated_address(dns.look_up("prefix")?, lan, STATIC_HOST_INTERFACE_ID);
            Ok((server, INTERNAL_WEB_PORT).into())
        }),
    )?;
    let backup = topology.backup_provider()?;
    let address = backup
        .delegation
        .as_ref()
        .and_then(|it| it.uplink_address)
        .context("no IPv6 address on wan2")?;
    services.start_client(
        "new TCP over IPv6 in through wan2",
        internet,
        &[Lan(lan), CurrentAddress(backup.uplink.device)],
        tcp::new_connection_client((address, WEB_PORT).into()),
    )
}
