//! Changes to a namespace's devices, addresses and routes, by netlink.
//!
//! A batch of changes uses one thread and one netlink socket, so cutting all links of a node takes about a
//! millisecond.

use std::future::Future;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::{AsRawFd, BorrowedFd};

use ipnet::IpNet;
use rtnetlink::packet_route::address::AddressHeaderFlags;
use rtnetlink::packet_route::link::{InfoBridge, InfoData, InfoVeth};
use rtnetlink::packet_route::route::RouteScope;
use rtnetlink::{
    Handle, LinkBridge, LinkBridgePort, LinkMessageBuilder, LinkUnspec, LinkVeth,
    RouteMessageBuilder,
};
use types::MacAddr;

/// One change to the devices, addresses or routes of a namespace. Device names are local to that namespace.
#[derive(Clone, Debug)]
pub enum NetChange<'a> {
    /// Sets a device up.
    Up(&'a str),
    /// Sets a device down; the other end of a veth pair loses its carrier.
    Down(&'a str),
    /// Sets a device's MAC address.
    Mac(&'a str, MacAddr),
    /// Sets a device's MTU.
    Mtu(&'a str, u32),
    /// Turns ARP and Neighbor Discovery off, as on a point-to-point link.
    DisableArp(&'a str),
    /// Deletes a device, and a veth's other end with it.
    Delete(&'a str),
    /// Makes a device a port of a bridge.
    JoinBridge {
        /// The name of the device to add.
        device: &'a str,
        /// The name of the bridge.
        bridge: &'a str,
        /// How the port handles unknown unicast frames.
        unknown_unicast: UnknownUnicastPolicy,
    },
    /// Removes a device from its bridge. The carrier stays up, but frames are dropped.
    LeaveBridge(&'a str),
    /// Stops multicast flooding to a bridge port, until it joins a bridge again.
    BlockMulticast(&'a str),
    /// Adds an address with its prefix length to a device.
    Address(&'a str, IpNet),
    /// Adds a route through a gateway.
    Route {
        /// The destination prefix.
        to: IpNet,
        /// The gateway, of the same address family as the destination.
        via: IpAddr,
    },
    /// Adds or replaces the route to one address on a device's link.
    DeviceRoute(&'a str, Ipv4Addr),
    /// Creates a plain learning bridge without multicast snooping.
    AddBridge(&'a str),
    /// Creates a veth pair with one end in this namespace and one in another.
    Veth {
        /// The veth end that stays in the namespace where the change is applied.
        local: VethEnd<'a>,
        /// The veth end that is moved to `namespace`.
        peer: VethEnd<'a>,
        /// The network namespace that receives the peer end of the veth pair.
        namespace: BorrowedFd<'a>,
    },
}

/// How a bridge port handles unknown unicast frames.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum UnknownUnicastPolicy {
    /// Floods unknown unicast frames to the port.
    Flood,
    /// Does not send unknown unicast frames to the port.
    Block,
}

/// One end of a veth pair.
#[derive(Clone, Copy, Debug)]
pub struct VethEnd<'a> {
    /// The device name.
    pub device: &'a str,
    /// The interface index, or `None` to let the kernel choose.
    pub index: Option<u32>,
    /// The MAC address, or `None` for a random one.
    pub mac: Option<MacAddr>,
}

/// A failed netlink change.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    /// The netlink socket could not be opened.
    #[error("cannot open a netlink socket")]
    Socket(#[source] io::Error),
    /// The netlink socket closed before the reply arrived.
    #[error("the netlink socket closed before the answer came")]
    Closed,
    /// The namespace has no device with the given name.
    #[error("there is no device {device}")]
    NoDevice {
        /// The name of the missing device.
        device: String,
    },
    /// A route's gateway and destination have different address families.
    #[error("gateway {via} and destination {to} have different address families")]
    FamilyMismatch {
        /// The route's prefix.
        to: IpNet,
        /// The route's gateway.
        via: IpAddr,
    },
    /// The kernel rejected a netlink request.
    #[error("the kernel refused {change}")]
    Refused {
        /// A description of the requested change.
        change: String,
        /// The netlink error.
        #[source]
        source: Box<rtnetlink::Error>,
    },
}

/// Applies `changes` in the namespace of the calling thread.
pub(super) fn apply_changes(changes: &[NetChange<'_>]) -> Result<(), ChangeError> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()
        .map_err(ChangeError::Socket)?;
    runtime.block_on(async {
        let (connection, handle, _) = rtnetlink::new_connection().map_err(ChangeError::Socket)?;
        let work = async {
            for change in changes {
                apply_change(&handle, change).await?;
            }
            Ok(())
        };
        // Cancel safe: once either future completes, the other is no longer needed.
        tokio::select! {
            outcome = work => outcome,
            _ = connection => Err(ChangeError::Closed),
        }
    })
}

async fn apply_change(handle: &Handle, change: &NetChange<'_>) -> Result<(), ChangeError> {
    let set = |message: LinkMessageBuilder<LinkUnspec>| {
        execute_request(change, handle.link().set(message.build()).execute())
    };
    let add = |message| execute_request(change, handle.link().add(message).execute());
    let link = |device: &str| device_index(device).map(LinkUnspec::new_with_ifindex);
    match change {
        NetChange::Up(device) => set(link(device)?.up()).await,
        NetChange::Down(device) => set(link(device)?.down()).await,
        NetChange::Mac(device, mac) => set(link(device)?.address(mac.0.to_vec())).await,
        NetChange::Mtu(device, mtu) => set(link(device)?.mtu(*mtu)).await,
        NetChange::DisableArp(device) => set(link(device)?.arp(false)).await,
        NetChange::Delete(device) => {
            let request = handle.link().del_ifindex(device_index(device)?);
            execute_request(change, request.execute()).await
        }
        NetChange::JoinBridge {
            device,
            bridge,
            unknown_unicast,
        } => {
            let port = device_index(device)?;
            set(LinkUnspec::new_with_ifindex(port).controller(device_index(bridge)?)).await?;
            let flood = *unknown_unicast == UnknownUnicastPolicy::Flood;
            let message = LinkBridgePort::new(port).flood(flood).mcast_flood(true);
            execute_request(change, handle.link().set_port(message.build()).execute()).await
        }
        NetChange::BlockMulticast(device) => {
            let message = LinkBridgePort::new(device_index(device)?).mcast_flood(false);
            execute_request(change, handle.link().set_port(message.build()).execute()).await
        }
        NetChange::LeaveBridge(device) => set(link(device)?.nocontroller()).await,
        NetChange::Address(device, address) => add_address(handle, change, device, *address).await,
        NetChange::Route { to, via } => add_route(handle, change, *to, *via).await,
        NetChange::DeviceRoute(device, to) => add_device_route(handle, change, device, *to).await,
        NetChange::AddBridge(name) => {
            // Without a querier, snooping would expire multicast groups, including VRRP's.
            let quiet = InfoData::Bridge(vec![InfoBridge::MulticastSnooping(false)]);
            add(LinkBridge::new(*name).up().set_info_data(quiet).build()).await
        }
        NetChange::Veth {
            local,
            peer: there,
            namespace,
        } => {
            let peer = with_veth_end(LinkMessageBuilder::<LinkUnspec>::new(), there)
                .setns_by_fd(namespace.as_raw_fd());
            let pair = InfoData::Veth(vec![InfoVeth::Peer(peer.build())]);
            let near = LinkMessageBuilder::<LinkVeth>::new_with_info_kind(
                rtnetlink::packet_route::link::InfoKind::Veth,
            );
            add(with_veth_end(near, local).set_info_data(pair).build()).await
        }
    }
}

fn with_veth_end<T>(message: LinkMessageBuilder<T>, end: &VethEnd<'_>) -> LinkMessageBuilder<T> {
    let named = message.name(end.device);
    let numbered = match end.index {
        Some(index) => named.ifindex(index),
        None => named,
    };
    match end.mac {
        Some(mac) => numbered.address(mac.0.to_vec()),
        None => numbered,
    }
}

async fn add_address(
    handle: &Handle,
    change: &NetChange<'_>,
    device: &str,
    address: IpNet,
) -> Result<(), ChangeError> {
    let (addr, length) = (address.addr(), address.prefix_len());
    let mut request = handle.address().add_ip(device_index(device)?, addr, length);
    if addr.is_ipv6() {
        // Even with duplicate address detection off, a new address is briefly tentative and cannot be bound.
        request.message_mut().header.flags |= AddressHeaderFlags::NoDad;
    }
    execute_request(change, request.execute()).await
}

async fn add_route(
    handle: &Handle,
    change: &NetChange<'_>,
    to: IpNet,
    via: IpAddr,
) -> Result<(), ChangeError> {
    let message = match (to, via) {
        (IpNet::V4(to), IpAddr::V4(via)) => RouteMessageBuilder::<Ipv4Addr>::new_static()
            .destination_prefix(to.network(), to.prefix_len())
            .gateway(via)
            .build(),
        (IpNet::V6(to), IpAddr::V6(via)) => RouteMessageBuilder::<std::net::Ipv6Addr>::new_static()
            .destination_prefix(to.network(), to.prefix_len())
            .gateway(via)
            .build(),
        (IpNet::V4(_), IpAddr::V6(_)) | (IpNet::V6(_), IpAddr::V4(_)) => {
            return Err(ChangeError::FamilyMismatch { to, via });
        }
    };
    execute_request(change, handle.route().add(message).execute()).await
}

async fn add_device_route(
    handle: &Handle,
    change: &NetChange<'_>,
    device: &str,
    to: Ipv4Addr,
) -> Result<(), ChangeError> {
    let message = RouteMessageBuilder::<Ipv4Addr>::new_static()
        .destination_prefix(to, 32)
        .output_interface(device_index(device)?)
        .scope(RouteScope::Link)
        .build();
    execute_request(change, handle.route().replace(message).execute()).await
}

async fn execute_request(
    change: &NetChange<'_>,
    request: impl Future<Output = Result<(), rtnetlink::Error>>,
) -> Result<(), ChangeError> {
    request.await.map_err(|source| ChangeError::Refused {
        change: format!("{change:?}"),
        source: Box::new(source),
    })
}

fn device_index(device: &str) -> Result<u32, ChangeError> {
    nix::net::if_::if_nametoindex(device).map_err(|_| ChangeError::NoDevice {
        device: device.to_owned(),
    })
}
