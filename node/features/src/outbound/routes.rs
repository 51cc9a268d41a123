//! Creates the link's devices, and the routes that lead to it.
//!
//! Linux consults these routes only after its main table, so any route of a management network comes first. They have the
//! protocol `kernel`, because systemd-networkd deletes other routes and rules that it does not know.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::{Context as _, Result};
use config::invitation::is_routable_unicast;
use futures::TryStreamExt as _;
use ipnet::IpNet;
use nix::ifaddrs::getifaddrs;
use nix::sys::socket::SockaddrStorage;
use rtnetlink::RouteMessageBuilder;
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::route::{
    RouteAddress, RouteAttribute, RouteFlags, RouteMessage, RouteProtocol, RouteScope, RouteType,
};
use rtnetlink::packet_route::rule::{RuleAction, RuleAttribute, RuleMessage};
use types::NodeId;

use super::addresses::{FAMILIES, Sender};
use crate::local_services::netlink::{Netlink, Veth, ignore_already_exists};

pub const LINUX_END: &str = "tandem-out";
const DATA_PLANE_END: &str = "tandem-relay";
/// The IPv6 minimum, so that the connections need no path MTU discovery.
const MTU: u16 = 1_280;
const PROCESS_TABLE: u32 = 7_401;
const LINUX_TABLE: u32 = 7_402;
const PROCESS_RULE_PRIORITY: u32 = 74;
/// The rule of the main table has the priority 32,766.
const LINUX_RULE_PRIORITY: u32 = 74_000;

/// What the routes depend on.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct RoutePlan {
    pub(super) node: NodeId,
    /// Without an IPv6 route, programs do not wait for servers that they cannot reach.
    pub(super) has_ipv6: bool,
    /// The members and the subnets of other devices. Their traffic must fail with its link, and not fall back to an uplink.
    pub(super) excluded: BTreeSet<IpNet>,
}

fn families() -> impl Iterator<Item = IpAddr> + Clone {
    let has_ipv6 = std::path::Path::new("/proc/sys/net/ipv6").exists();
    FAMILIES
        .into_iter()
        .filter(move |it| it.is_ipv4() || has_ipv6)
}

/// Creates or repairs the link, and returns the index of the data plane's end.
pub(super) async fn install(plan: &RoutePlan) -> Result<u32> {
    let mut addresses = BTreeSet::new();
    for family in families() {
        let linux = Sender::Linux.address(plan.node, family);
        addresses.insert(IpNet::new(linux, if family.is_ipv4() { 23 } else { 128 })?);
        addresses.insert(Sender::Process.address(plan.node, family).into());
    }
    let veth = Veth {
        linux_device: LINUX_END,
        data_plane_device: DATA_PLANE_END,
        mtu: MTU,
        addresses,
        is_noarp_and_link_scoped: true,
    };
    let netlink = Netlink::open()?;
    let [inner, outer] = netlink.ensure_veth(&veth).await?;
    let mut routes = Vec::new();
    for subnet in plan
        .excluded
        .iter()
        .filter(|net| families().any(|it| it.is_ipv4() == net.addr().is_ipv4()))
    {
        let route = new_route(LINUX_TABLE, *subnet);
        routes.push(route.kind(RouteType::Throw).build());
    }
    for family in families() {
        for (table, sender) in [
            (PROCESS_TABLE, Sender::Process),
            (LINUX_TABLE, Sender::Linux),
        ] {
            if family.is_ipv4() || plan.has_ipv6 || sender == Sender::Process {
                let route = new_route(table, IpNet::new(family, 0)?)
                    .pref_source(sender.address(plan.node, family));
                routes.push(
                    route
                        .scope(RouteScope::Link)
                        .output_interface(inner)
                        .build(),
                );
            }
        }
    }
    delete_routes_except(&netlink, &routes).await?;
    for route in routes {
        ignore_already_exists(netlink.handle.route().add(route).execute().await)
            .context("cannot add a route")?;
    }
    for rule in rules(plan.node) {
        ignore_already_exists(netlink.handle.rule().add(rule).execute().await)
            .context("cannot add a routing rule")?;
    }
    Ok(outer)
}

/// The subnets of the machine's devices, other than Tandem's own.
pub(super) fn subnets_of_other_devices() -> impl Iterator<Item = IpNet> {
    let ip = |it: SockaddrStorage| {
        let ipv4 = it.as_sockaddr_in().map(|it| IpAddr::from(it.ip()));
        ipv4.or_else(|| Some(it.as_sockaddr_in6()?.ip().into()))
    };
    let others = getifaddrs()
        .into_iter()
        .flatten()
        .filter(|it| !it.interface_name.starts_with("tandem-"));
    let subnets =
        others.filter_map(move |it| IpNet::with_netmask(ip(it.address?)?, ip(it.netmask?)?).ok());
    subnets
        .filter(|it| is_routable_unicast(it.addr()) && it.prefix_len() > 0)
        .map(|it| it.trunc())
}

/// Deletes the link with its rules and routes.
pub(super) async fn remove(node: NodeId) -> Result<()> {
    let netlink = Netlink::open()?;
    for rule in rules(node) {
        let _may_not_exist = netlink.handle.rule().del(rule).execute().await;
    }
    delete_routes_except(&netlink, &[]).await?;
    netlink.delete_device(DATA_PLANE_END).await
}

fn new_route(table: u32, to: IpNet) -> RouteMessageBuilder<IpAddr> {
    let route = RouteMessageBuilder::<IpAddr>::new()
        .kind(RouteType::Unicast)
        .table_id(table)
        .protocol(RouteProtocol::Kernel);
    route.destination_prefix(to.addr(), to.prefix_len())
}

fn destination(route: &RouteMessage) -> (AddressFamily, u8, Option<&RouteAddress>) {
    let address = route.attributes.iter().find_map(|it| {
        let RouteAttribute::Destination(address) = it else {
            return None;
        };
        (route.header.destination_prefix_length > 0).then_some(address)
    });
    (
        route.header.address_family,
        route.header.destination_prefix_length,
        address,
    )
}

async fn delete_routes_except(netlink: &Netlink, wanted: &[RouteMessage]) -> Result<()> {
    // A dump also has the path MTUs that the kernel has cached, which cannot be deleted.
    let is_in_table = |route: &RouteMessage| {
        route
            .attributes
            .contains(&RouteAttribute::Table(LINUX_TABLE))
            && !route.header.flags.contains(RouteFlags::Cloned)
    };
    let dump = netlink.handle.route().dump().execute();
    let present: Vec<_> = dump
        .try_filter(|it| std::future::ready(is_in_table(it)))
        .try_collect()
        .await?;
    for route in present {
        if !wanted
            .iter()
            .any(|it| is_in_table(it) && destination(it) == destination(&route))
        {
            netlink
                .handle
                .route()
                .del(route)
                .execute()
                .await
                .context("cannot delete a route")?;
        }
    }
    Ok(())
}

fn rules(node: NodeId) -> Vec<RuleMessage> {
    let rule = |family: IpAddr, table, priority, condition| {
        let mut rule = RuleMessage::default();
        let (address_family, host_len) = if family.is_ipv4() {
            (AddressFamily::Inet, 32)
        } else {
            (AddressFamily::Inet6, 128)
        };
        rule.header.family = address_family;
        rule.header.src_len = if table == PROCESS_TABLE { host_len } else { 0 };
        rule.header.action = RuleAction::ToTable;
        rule.attributes = vec![
            condition,
            RuleAttribute::Table(table),
            RuleAttribute::Priority(priority),
            RuleAttribute::Protocol(RouteProtocol::Kernel),
        ];
        rule
    };
    let of_family = |it| {
        let source = RuleAttribute::Source(Sender::Process.address(node, it));
        // Packets that Linux would forward have another input device.
        let is_local = RuleAttribute::IifName("lo".to_owned());
        [
            rule(it, PROCESS_TABLE, PROCESS_RULE_PRIORITY, source),
            rule(it, LINUX_TABLE, LINUX_RULE_PRIORITY, is_local),
        ]
    };
    families().flat_map(of_family).collect()
}
