//! Idempotent changes to the devices, addresses and routing rules that Tandem owns in the node's network namespace.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ::netlink::Connection;
use anyhow::{Context as _, Result};
use futures::TryStreamExt as _;
use ipnet::IpNet;
use nix::net::if_::if_nametoindex;
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::address::{
    AddressAttribute, AddressCacheInfo, AddressHeaderFlags, AddressMessage, AddressScope,
};
use rtnetlink::packet_route::route::{RouteAttribute, RouteMetric, RouteScope};
use rtnetlink::packet_route::rule::{RuleAction, RuleAttribute, RuleMessage};
use rtnetlink::{LinkUnspec, LinkVeth, RouteMessageBuilder};
use types::MacAddr;

/// The routing table for the replies of host services.
const ROUTING_TABLE_ID: u32 = 7_400;
/// The priority of Tandem's routing rules, which puts them ahead of those of VPNs and VRFs.
const RULE_PRIORITY: u32 = 74;

/// A veth pair between Linux and the data plane.
pub(crate) struct Veth<'a> {
    /// The name of the veth end that Linux uses. Its MAC address is the same on both nodes.
    pub(crate) linux_device: &'a str,
    pub(crate) data_plane_device: &'a str,
    pub(crate) mtu: u16,
    /// The addresses of the veth end that Linux uses.
    pub(crate) addresses: BTreeSet<IpNet>,
    /// Whether Linux uses no ARP on this link, and does not select its addresses as a source on other links.
    pub(crate) is_noarp_and_link_scoped: bool,
}

pub(crate) struct Netlink {
    pub(crate) handle: Connection,
}

impl Netlink {
    pub(crate) fn open() -> Result<Self> {
        let handle = Connection::open().context("cannot open a netlink socket")?;
        Ok(Self { handle })
    }

    /// Creates or repairs `veth`, and returns the device indexes of its Linux end and its data plane end.
    pub(crate) async fn ensure_veth(&self, veth: &Veth<'_>) -> Result<[u32; 2]> {
        let (linux, data_plane) = (veth.linux_device, veth.data_plane_device);
        if if_nametoindex(linux).is_err() || if_nametoindex(data_plane).is_err() {
            self.delete_device(data_plane).await?;
            let pair = LinkVeth::new(linux, data_plane)
                .address(MacAddr::PUNT_INTERFACE.0.to_vec())
                .arp(!veth.is_noarp_and_link_scoped);
            let request = self.handle.link().add(pair.build()).execute();
            request.await.context("cannot create the veth pair")?;
            set_ipv6_sysctl(data_plane, "disable_ipv6", "1")?;
            set_ipv6_sysctl(linux, "accept_ra", "0")?;
            set_ipv6_sysctl(linux, "disable_ipv6", "0")?;
        }
        let ends = [if_nametoindex(linux)?, if_nametoindex(data_plane)?];
        for index in ends {
            let link = LinkUnspec::new_with_ifindex(index)
                .mtu(veth.mtu.into())
                .up();
            self.handle
                .set(link)
                .await
                .context("cannot set the device up")?;
        }
        self.set_addresses(ends[0], veth).await?;
        Ok(ends)
    }

    pub(crate) async fn set_loopback_up(&self) -> Result<()> {
        self.handle
            .set_loopback_up()
            .await
            .context("cannot set the loopback device up")
    }

    /// Deletes a device, if it exists, and with it its peer, addresses and routes.
    pub(crate) async fn delete_device(&self, name: &str) -> Result<()> {
        let Ok(index) = if_nametoindex(name) else {
            return Ok(());
        };
        let deleted = self.handle.link().del_ifindex(index).execute().await;
        deleted.with_context(|| format!("cannot delete {name}"))
    }

    async fn set_addresses(&self, index: u32, veth: &Veth<'_>) -> Result<()> {
        let addresses = self.handle.address();
        let request = addresses.dump().match_ifindex(index);
        let present: Vec<_> = request.execute().try_collect().await?;
        let mut missing = veth.addresses.clone();
        for message in present {
            if let Some(net) = configured_address(&message)
                && !missing.remove(&net)
            {
                let removed = addresses.del(message).execute().await;
                removed.with_context(|| format!("cannot remove address {net}"))?;
            }
        }
        for net in missing {
            let mut request = addresses.add_ip(index, net.addr(), net.prefix_len());
            let message = request.message_mut();
            message.header.flags = AddressHeaderFlags::NoDad;
            if veth.is_noarp_and_link_scoped && net.addr().is_ipv4() {
                message.header.scope = AddressScope::Link;
            } else if veth.is_noarp_and_link_scoped {
                let mut deprecated = AddressCacheInfo::default();
                deprecated.ifa_valid = u32::MAX;
                let attribute = AddressAttribute::CacheInfo(deprecated);
                message.attributes.push(attribute);
            }
            let added = request.execute().await;
            added.with_context(|| format!("cannot add address {net}"))?;
        }
        Ok(())
    }

    /// Routes packets from `source` to the device `index`. An existing route is changed only if `replace` is set.
    pub(crate) async fn add_source_route(
        &self,
        source: IpNet,
        index: u32,
        mtu: u16,
        replace: bool,
    ) -> Result<()> {
        let mut route = match source {
            IpNet::V4(_) => RouteMessageBuilder::<Ipv4Addr>::new_static()
                .scope(RouteScope::Link)
                .table_id(ROUTING_TABLE_ID)
                .build(),
            IpNet::V6(_) => RouteMessageBuilder::<Ipv6Addr>::new_static()
                .table_id(ROUTING_TABLE_ID)
                .build(),
        };
        route.attributes.extend([
            RouteAttribute::Oif(index),
            RouteAttribute::Metrics(vec![RouteMetric::Mtu(mtu.into())]),
        ]);
        let routes = self.handle.route();
        let request = if replace {
            routes.replace(route)
        } else {
            routes.add(route)
        };
        ignore_already_exists(request.execute().await)
            .with_context(|| format!("cannot add a route to table {ROUTING_TABLE_ID}"))?;
        let request = self.handle.rule().add(source_rule(source));
        ignore_already_exists(request.execute().await)
            .with_context(|| format!("cannot add a routing rule for {source}"))
    }

    /// Deletes the routing rule for packets from `source`, if it exists.
    pub(crate) async fn delete_rule(&self, source: IpNet) {
        let _may_not_exist = self.handle.rule().del(source_rule(source)).execute().await;
    }
}

fn source_rule(source: IpNet) -> RuleMessage {
    let mut rule = RuleMessage::default();
    rule.header.family = if source.addr().is_ipv4() {
        AddressFamily::Inet
    } else {
        AddressFamily::Inet6
    };
    rule.header.src_len = source.prefix_len();
    rule.header.action = RuleAction::ToTable;
    rule.attributes = vec![
        RuleAttribute::Source(source.addr()),
        RuleAttribute::Table(ROUTING_TABLE_ID),
        RuleAttribute::Priority(RULE_PRIORITY),
    ];
    rule
}

/// The address and prefix in a netlink `message`, unless it is an IPv6 link-local address.
fn configured_address(message: &AddressMessage) -> Option<IpNet> {
    message.attributes.iter().find_map(|attribute| {
        let AddressAttribute::Address(ip) = *attribute else {
            return None;
        };
        let is_link_local = matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
        let net = IpNet::new(ip, message.header.prefix_len).ok();
        net.filter(|_| !is_link_local)
    })
}

pub(crate) fn ignore_already_exists(
    result: Result<(), rtnetlink::Error>,
) -> Result<(), rtnetlink::Error> {
    match result {
        Err(rtnetlink::Error::NetlinkError(error))
            if error.to_io().kind() == io::ErrorKind::AlreadyExists =>
        {
            Ok(())
        }
        other => other,
    }
}

/// Writes an IPv6 sysctl `setting` of `device`. Does nothing on a kernel without IPv6.
fn set_ipv6_sysctl(device: &str, setting: &str, value: &str) -> Result<()> {
    let path = format!("/proc/sys/net/ipv6/conf/{device}/{setting}");
    match std::fs::write(&path, value) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other.with_context(|| format!("cannot write {path}")),
    }
}
