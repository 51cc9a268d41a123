//! Carries the packets of host services over a veth pair. Only the router address is translated, so daemons see the client's.

use std::net::IpAddr;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use config::valid::HostService;
use forwarding::{PuntHandle, PuntSocket, Punted, flow_of};
use ipnet::IpNet;
use nix::net::if_::if_nametoindex;
use types::{DropReason, FlowKey, MacAddr};
use wire::packet::parse;
use wire::{Frame, IpPacket, Payload, rewrite};

use super::address_map::AddressMap;
use super::netlink::{Netlink, Veth};
use crate::plan::host_services::HostServices;

/// Linux's end.
pub(super) const DEVICE: &str = "tandem-local";
const PEER: &str = "tandem-punt";
/// The largest MTU of an interface. The route limits what Linux sends.
const MTU: u16 = 9_216;

#[derive(Default)]
pub(super) struct ServiceLink {
    pub(super) services: Arc<HostServices>,
    map: AddressMap,
    /// With the index of its device.
    socket: Option<(u32, PuntSocket)>,
    route_mtu: u16,
}

impl ServiceLink {
    /// Creates, repairs or deletes the link, as `services` requires.
    pub(super) async fn ensure(&mut self) -> Result<()> {
        self.map.update(&self.services.addresses().collect())?;
        if self.map.to_router.is_empty() {
            self.socket = None;
            return delete().await;
        }
        let internal = self.map.to_router.keys().copied();
        let veth = Veth {
            inner: DEVICE,
            outer: PEER,
            mtu: MTU,
            addresses: internal.map(IpNet::from).collect(),
            is_internal: true,
        };
        let (netlink, mtu) = (Netlink::open()?, self.services.mtu);
        let [inner, outer] = netlink.ensure_veth(&veth).await?;
        if self.socket.as_ref().is_none_or(|it| it.0 != outer) {
            let socket = PuntSocket::open(outer).context("cannot open a packet socket")?;
            self.socket = Some((outer, socket));
        }
        for prefix in HostService::INTERNAL_PREFIXES {
            if veth.addresses.iter().any(|it| prefix.contains(it)) {
                let replace = mtu != self.route_mtu;
                netlink.route_source(prefix, inner, mtu, replace).await?;
            }
        }
        self.route_mtu = mtu;
        Ok(())
    }

    pub(super) fn web_addresses(&self) -> Vec<IpAddr> {
        self.services
            .web_addresses()
            .filter_map(|it| self.map.to_internal.get(&it).copied())
            .collect()
    }

    /// Passes an admitted packet to Linux.
    pub(super) fn deliver(&mut self, punted: Punted) -> Result<(), DropReason> {
        let (_, socket) = self.socket.as_mut().ok_or(DropReason::EgressDown)?;
        deliver(socket, punted, |ip| self.map.to_internal.get(&ip).copied())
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
            let source = self.map.to_router.get(&ip.src);
            let Some(&source) = source.filter(|_| !ip.dst.is_multicast()) else {
                return;
            };
            let mut flow = flow_of(&ip);
            flow.src.ip = source;
            let port = (!ip.is_later_fragment()).then_some(flow.src.port);
            if !self.services.offers(source, flow.protocol, port) {
                return punt.count_drop(DropReason::HostServiceDenied);
            }
            match translate(frame, &ip, (source, ip.dst), flow) {
                Ok(()) => punt.send_routed(frame, offload),
                Err(reason) => punt.count_drop(reason),
            }
        });
        if let Err(error) = received.await {
            tracing::warn!(%error, "cannot receive from {PEER}; reopening it");
            self.socket = None;
        }
    }
}

/// Deletes the link and its routing rules, if it exists.
pub(super) async fn delete() -> Result<()> {
    if if_nametoindex(PEER).is_err() {
        return Ok(());
    }
    let netlink = Netlink::open()?;
    for prefix in HostService::INTERNAL_PREFIXES {
        netlink.delete_rule(prefix).await;
    }
    netlink.delete(PEER).await
}

/// Sends a packet to Linux, with its destination replaced by the `internal` address.
pub(super) fn deliver(
    socket: &mut PuntSocket,
    mut punted: Punted,
    internal: impl Fn(IpAddr) -> Option<IpAddr>,
) -> Result<(), DropReason> {
    let Frame::Ip(ip) = parse(&punted.frame)? else {
        return Err(DropReason::Malformed);
    };
    let mut flow = flow_of(&ip);
    flow.dst.ip = internal(ip.dst).ok_or(DropReason::NoService)?;
    translate(&mut punted.frame, &ip, (ip.src, flow.dst.ip), flow)?;
    rewrite::set_macs(&mut punted.frame, MacAddr::PUNT_INTERFACE, ip.src_mac);
    socket.send(&punted.frame, punted.offload);
    Ok(())
}

/// Rewrites a packet to `flow`. An ICMP error quotes the reverse of `flow`, and gets the addresses `outer`.
fn translate(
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
