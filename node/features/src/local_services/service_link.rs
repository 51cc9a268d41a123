//! Carries the packets of host services over a veth pair. Only the router address is translated, so daemons see the client's.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use config::valid::{HostService, HostServiceType};
use forwarding::{PuntHandle, PuntSocket, PuntedFrame, flow_of};
use ipnet::IpNet;
use nix::net::if_::if_nametoindex;
use plan::host_services::HostServices;
use types::{DropReason, FlowKey, MacAddr};
use wire::packet::parse;
use wire::{Frame, IpPacket, Payload, rewrite};

use super::address_map::HostServiceAddressMap;
use super::netlink::{Netlink, Veth};

pub const VETH_LINUX_END: &str = "tandem-local";
const VETH_DATA_PLANE_END: &str = "tandem-punt";
/// The MTU of the host services' veth pair: the largest of any interface. The route's MTU limits what Linux sends.
const SERVICE_LINK_MTU: u16 = 9_216;

#[derive(Default)]
pub(super) struct HostServiceVeth {
    pub(super) services: Arc<HostServices>,
    address_map: HostServiceAddressMap,
    /// The packet socket on the data plane's end of the veth pair, with that device's index.
    socket: Option<(u32, PuntSocket)>,
    route_mtu: u16,
}

impl HostServiceVeth {
    /// Creates, repairs or deletes the veth pair, as the configured host services require.
    pub(super) async fn ensure_veth_pair(&mut self) -> Result<()> {
        self.address_map
            .update(&self.services.addresses().collect())?;
        if self.address_map.router_ip_by_internal_ip.is_empty() {
            self.socket = None;
            return delete_service_link().await;
        }
        let internal = self.address_map.router_ip_by_internal_ip.keys().copied();
        let veth = Veth {
            linux_device: VETH_LINUX_END,
            data_plane_device: VETH_DATA_PLANE_END,
            mtu: SERVICE_LINK_MTU,
            addresses: internal.map(IpNet::from).collect(),
            is_noarp_and_link_scoped: true,
        };
        let (netlink, mtu) = (Netlink::open()?, self.services.min_interface_mtu);
        let [inner, outer] = netlink.ensure_veth(&veth).await?;
        if self.socket.as_ref().is_none_or(|it| it.0 != outer) {
            let socket = PuntSocket::open(outer).context("cannot open a packet socket")?;
            self.socket = Some((outer, socket));
        }
        for prefix in HostService::INTERNAL_PREFIXES {
            if veth.addresses.iter().any(|it| prefix.contains(it)) {
                let replace = mtu != self.route_mtu;
                netlink
                    .add_source_route(prefix, inner, mtu, replace)
                    .await?;
            }
        }
        self.route_mtu = mtu;
        Ok(())
    }

    /// The router addresses that have a host service of `kind`, by their internal address.
    pub(super) fn addresses_of(&self, kind: HostServiceType) -> BTreeMap<IpAddr, IpAddr> {
        let entry = |ip| Some((*self.address_map.internal_ip_by_router_ip.get(&ip)?, ip));
        self.services.addresses_of(kind).filter_map(entry).collect()
    }

    pub(super) fn deliver_to_host_service(
        &mut self,
        punted: PuntedFrame,
    ) -> Result<(), DropReason> {
        let (_, socket) = self.socket.as_mut().ok_or(DropReason::EgressDown)?;
        let internal = |ip: IpAddr| self.address_map.internal_ip_by_router_ip.get(&ip).copied();
        deliver_to_linux(socket, punted, internal)
    }

    /// Waits for packets from Linux, and routes those from the port of a service. Cancel safe.
    pub(super) async fn forward_replies(&mut self, punt: &PuntHandle) {
        let Some((_, socket)) = &mut self.socket else {
            return std::future::pending().await;
        };
        let received = socket.receive(|frame, offload| {
            let Ok(Frame::Ip(ip)) = parse(frame) else {
                return;
            };
            // Daemons such as Avahi send to multicast groups on every device.
            let source = self.address_map.router_ip_by_internal_ip.get(&ip.src);
            let Some(&source) = source.filter(|_| !ip.dst.is_multicast()) else {
                return;
            };
            let mut flow = flow_of(&ip);
            flow.src.ip = source;
            let port = (!ip.is_later_fragment()).then_some(flow.src.port);
            if !self.services.has_service_on(source, flow.protocol, port) {
                return punt.count_drop(DropReason::HostServiceDenied);
            }
            match translate_packet(frame, &ip, (source, ip.dst), flow) {
                Ok(()) => punt.route_and_send(frame, offload),
                Err(reason) => punt.count_drop(reason),
            }
        });
        if let Err(error) = received.await {
            tracing::warn!(%error, "cannot receive from {VETH_DATA_PLANE_END}; reopening it");
            self.socket = None;
        }
    }
}

/// Deletes the host services' veth pair and its routing rules, if they exist.
pub(super) async fn delete_service_link() -> Result<()> {
    if if_nametoindex(VETH_DATA_PLANE_END).is_err() {
        return Ok(());
    }
    let netlink = Netlink::open()?;
    for prefix in HostService::INTERNAL_PREFIXES {
        netlink.delete_rule(prefix).await;
    }
    netlink.delete_device(VETH_DATA_PLANE_END).await
}

/// Sends a packet to Linux, with its destination replaced by the `internal` address.
pub(crate) fn deliver_to_linux(
    socket: &mut PuntSocket,
    mut punted: PuntedFrame,
    internal: impl Fn(IpAddr) -> Option<IpAddr>,
) -> Result<(), DropReason> {
    let Frame::Ip(ip) = parse(&punted.frame)? else {
        return Err(DropReason::Malformed);
    };
    let mut flow = flow_of(&ip);
    flow.dst.ip = internal(ip.dst).ok_or(DropReason::NoService)?;
    translate_packet(&mut punted.frame, &ip, (ip.src, flow.dst.ip), flow)?;
    rewrite::set_macs(&mut punted.frame, MacAddr::PUNT_INTERFACE, ip.src_mac);
    socket.send(&punted.frame, punted.offload);
    Ok(())
}

/// Rewrites a packet's addresses and ports to `flow`. In an ICMP error, the quoted packet gets the reverse of `flow`,
/// and the IP header gets `outer`.
pub(crate) fn translate_packet(
    frame: &mut [u8],
    ip: &IpPacket,
    outer: (IpAddr, IpAddr),
    flow: FlowKey,
) -> Result<(), DropReason> {
    if matches!(ip.payload, Payload::IcmpError(_)) {
        rewrite::translate_icmp_error(frame, ip, outer, (flow.dst, flow.src))?;
    } else {
        rewrite::translate(frame, ip, flow.src, flow.dst)?;
    }
    Ok(())
}
