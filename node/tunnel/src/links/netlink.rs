//! Idempotent changes to the devices, addresses and routes of one namespace.

use std::io;
use std::net::IpAddr;

use ::netlink::Connection;
use futures::TryStreamExt as _;
use ipnet::IpNet;
use nix::errno::Errno;
use rtnetlink::packet_route::address::{AddressAttribute, AddressMessage};
use rtnetlink::packet_route::link::{InfoKind, LinkAttribute, LinkFlags, LinkInfo, LinkMessage};
use rtnetlink::packet_route::route::RouteScope;
use rtnetlink::{LinkUnspec, RouteMessageBuilder};

/// The errors that mean that an IPv6 address or route exists already, or that the kernel or device has no IPv6.
const PRESENT_OR_NO_IPV6: &[Errno] = &[
    Errno::EEXIST,
    Errno::EOPNOTSUPP,
    Errno::EACCES,
    Errno::ENODEV,
];

pub(super) struct Netlink {
    pub(super) handle: Connection,
}

#[derive(Default)]
pub(super) struct Device {
    pub(super) ifindex: u32,
    pub(super) is_xfrm: bool,
    pub(super) packet_count: u64,
    is_up: bool,
    mtu: u32,
}

impl From<LinkMessage> for Device {
    fn from(message: LinkMessage) -> Self {
        let mut device = Self {
            ifindex: message.header.index,
            is_up: message.header.flags.contains(LinkFlags::Up),
            ..Self::default()
        };
        for attribute in message.attributes {
            if let LinkAttribute::Mtu(mtu) = attribute {
                device.mtu = mtu;
            } else if let LinkAttribute::Stats64(stats) = attribute {
                device.packet_count = stats.rx_packets.wrapping_add(stats.tx_packets);
            } else if let LinkAttribute::LinkInfo(info) = attribute {
                device.is_xfrm = info.contains(&LinkInfo::Kind(InfoKind::Xfrm));
            }
        }
        device
    }
}

impl Netlink {
    /// Connects to the calling thread's namespace.
    pub(super) fn open() -> io::Result<Self> {
        let handle = Connection::open()?;
        Ok(Self { handle })
    }

    pub(super) async fn find(&self, name: &str) -> io::Result<Option<Device>> {
        let request = self.handle.link().dump().match_name(name.to_owned());
        let found = request.execute().try_collect::<Vec<_>>().await;
        let mut found = check(found, &[Errno::ENODEV], "read the device", name)?;
        Ok(found.pop().map(Device::from))
    }

    pub(super) async fn get(&self, name: &str) -> io::Result<Device> {
        let absent = || {
            io::Error::new(
                io::ErrorKind::NotFound,
                format!("the device {name} is missing"),
            )
        };
        self.find(name).await?.ok_or_else(absent)
    }

    pub(super) async fn add(&self, name: &str, link: LinkMessage) -> io::Result<()> {
        let added = self.handle.link().add(link).execute().await;
        check(added, &[], "create the device", name)
    }

    pub(super) async fn delete(&self, name: &str) -> io::Result<()> {
        let Some(device) = self.find(name).await? else {
            return Ok(());
        };
        let deleted = self
            .handle
            .link()
            .del_ifindex(device.ifindex)
            .execute()
            .await;
        check(deleted, &[Errno::ENODEV], "delete the device", name)
    }

    pub(super) async fn set_up(&self, name: &str, mtu: u32) -> io::Result<()> {
        let device = self.get(name).await?;
        if device.is_up && device.mtu == mtu {
            return Ok(());
        }
        let link = LinkUnspec::new_with_ifindex(device.ifindex).mtu(mtu).up();
        let set = self.handle.link().set(link.build()).execute().await;
        check(set, &[], "set up the device", name)
    }

    /// Makes `wanted` the only addresses of a device, each without a subnet.
    pub(super) async fn set_addresses(&self, ifindex: u32, wanted: &[IpAddr]) -> io::Result<()> {
        let has = |message: &AddressMessage, ip: &IpAddr| {
            message.attributes.contains(&AddressAttribute::Address(*ip))
        };
        let request = self.handle.address().dump().match_ifindex(ifindex);
        let present = request.execute().try_collect::<Vec<_>>().await;
        let present = check(present, &[], "list", "the addresses")?;
        // Adding comes first, because a device loses its IPv4 routes with its last address.
        for ip in wanted {
            if !present.iter().any(|it| has(it, ip)) {
                let length = IpNet::from(*ip).prefix_len();
                let added = self
                    .handle
                    .address()
                    .add_ip(ifindex, *ip, length)
                    .execute()
                    .await;
                check(
                    added,
                    harmless_errors(*ip),
                    "add the address",
                    &ip.to_string(),
                )?;
            }
        }
        for message in present {
            if !wanted.iter().any(|ip| has(&message, ip)) {
                let deleted = self.handle.address().del(message).execute().await;
                check(deleted, &[Errno::EADDRNOTAVAIL], "delete", "an address")?;
            }
        }
        Ok(())
    }

    /// Adds a default route without a gateway. `any` is the unspecified address of its IP version.
    pub(super) async fn add_default_route(
        &self,
        any: IpAddr,
        ifindex: u32,
        metric: u32,
    ) -> io::Result<()> {
        let route = RouteMessageBuilder::<IpAddr>::new_static()
            .destination_prefix(any, 0)
            .output_interface(ifindex)
            .scope(RouteScope::Link)
            .priority(metric);
        let added = self.handle.route().add(route.build()).execute().await;
        check(added, harmless_errors(any), "add", "a default route")
    }
}

const fn harmless_errors(added: IpAddr) -> &'static [Errno] {
    match added {
        IpAddr::V4(_) => &[Errno::EEXIST],
        IpAddr::V6(_) => PRESENT_OR_NO_IPV6,
    }
}

/// Turns the `harmless` errors into an empty result, and names the failed `action` and its `object` in the others.
fn check<T: Default>(
    result: Result<T, rtnetlink::Error>,
    harmless: &[Errno],
    action: &str,
    object: &str,
) -> io::Result<T> {
    result.or_else(|error| {
        if let rtnetlink::Error::NetlinkError(message) = &error
            && Errno::try_from(message.to_io()).is_ok_and(|it| harmless.contains(&it))
        {
            return Ok(T::default());
        }
        Err(io::Error::other(format!(
            "cannot {action} {object}: {error}"
        )))
    })
}
