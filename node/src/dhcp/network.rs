//! Implements the `dhcp` crate's access to the data plane and the peer.

use std::io;
use std::net::Ipv4Addr;
use std::sync::OnceLock;
use std::time::Duration;

use ::dhcp::{Acknowledgement, DnsTraffic, Network, Peer, Plan, Task, Update};
use forwarding::PuntSocket;
use forwarding::io::port::Offload;
use nix::net::if_::if_nametoindex;
use runtime::watch;
use types::{DropReason, Giid, MacAddr};
use wire::arp::Station;

use super::arp::ArpSocket;
use crate::peer::rpc::{PeerClient, Request, is_reachable};

/// How long an ACK waits for the peer's disk.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct DataPlane {
    pub(super) handle: forwarding::Handle,
    pub(super) peer: PeerClient,
    pub(super) plan: watch::Receiver<Plan>,
    /// Opened for the first probe.
    pub(super) arp: OnceLock<ArpSocket>,
}

impl Peer for DataPlane {
    fn is_reachable(&self) -> bool {
        self.peer
            .site
            .peer()
            .is_some_and(|it| is_reachable(&self.peer.cluster, it.name.as_str()))
    }

    async fn exchange(&self, update: Update) -> Option<Acknowledgement> {
        self.peer
            .call(Request::Leases(update), PEER_TIMEOUT)
            .await
            .ok()?
    }
}

impl Network for DataPlane {
    fn active_mac(&self, interface: Giid) -> Option<MacAddr> {
        let punt = self.handle.punt();
        let mac = punt
            .topology()
            .by_giid(interface)
            .map(|it| it.plan.virtual_mac_v4.unwrap_or(it.mac));
        mac.filter(|_| punt.is_active(interface))
    }

    fn has_link(&self, interface: Giid) -> bool {
        let link = self.handle.interfaces().link(interface);
        let uses_peer_link = || {
            let mut all = self.handle.interfaces().list().into_iter();
            all.any(|it| it.giid == interface && it.role == forwarding::InterfaceRole::ViaPeer)
        };
        link.is_some_and(|it| it.oper_up) || uses_peer_link()
    }

    fn send(&self, interface: Giid, frame: &[u8]) {
        self.handle.punt().send_frame(interface, frame);
    }

    fn route(&self, frame: &[u8]) {
        self.handle.punt().send_routed(frame, Offload::None);
    }

    fn probe(&self, interface: Giid, address: Ipv4Addr) {
        if self.arp.get().is_none() {
            match ArpSocket::open() {
                Ok(socket) => drop(self.arp.set(socket)),
                Err(error) => return tracing::warn!(%error, %address, "cannot probe the address"),
            }
        }
        if let Some(found) = self.handle.punt().topology().by_giid(interface) {
            // A probe has no sender address, so it changes no ARP cache (RFC 5227 §2.1.1).
            let sender = Station {
                mac: found.mac,
                ip: Ipv4Addr::UNSPECIFIED,
            };
            let mut frame = Vec::new();
            wire::build::arp_request(&mut frame, sender, address);
            self.send(interface, &frame);
        }
    }

    fn probe_replies(&self) -> Vec<Station> {
        let plan = self.plan.get();
        let topology = self.handle.punt().topology();
        let on_served_device = |(ifindex, sender): (u32, Station)| {
            let (giid, _) = plan
                .servers
                .iter()
                .find(|(_, it)| it.address.contains(&sender.ip))?;
            let device = topology.by_giid(*giid)?.plan.device.as_str();
            (if_nametoindex(device) == Ok(ifindex)).then_some(sender)
        };
        let replies = self.arp.get().into_iter().flat_map(ArpSocket::replies);
        replies.filter_map(on_served_device).collect()
    }

    fn count_drop(&self, reason: DropReason) {
        self.handle.punt().count_drop(reason);
    }

    fn carry_dns(&self, ifindex: u32, traffic: DnsTraffic) -> io::Result<Task> {
        Ok(Box::pin(super::dns::carry(
            PuntSocket::open(ifindex)?,
            self.handle.punt(),
            self.plan.clone(),
            traffic,
        )))
    }
}
