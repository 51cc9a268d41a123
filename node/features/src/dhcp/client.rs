//! Gives the DHCP clients the cluster's identity, the state of their uplinks and the replies to their ARP probes.

use std::net::Ipv4Addr;

use ::dhcp::{ClientNetwork, UplinkHealth};
use nix::net::if_::if_nametoindex;
use types::{Giid, Hop};
use wire::arp::HostAddresses;

use super::arp::ArpSocket;
use super::network::DhcpDataPlane;

impl ClientNetwork for DhcpDataPlane {
    fn cluster_name(&self) -> &str {
        self.node.bootstrap.cluster_name.as_str()
    }

    fn uplink_health(&self, interface: Giid, gateway: Option<Ipv4Addr>) -> UplinkHealth {
        let neighbor = gateway.unwrap_or(Ipv4Addr::UNSPECIFIED).into();
        self.routing.get().uplink_health(Hop {
            interface,
            neighbor,
        })
    }

    fn listen_for_arp(&mut self, is_needed: bool) {
        let socket = &mut self.client_arp_socket;
        if !is_needed {
            // Closing a packet socket waits for the kernel's readers, which takes tens of milliseconds.
            if let Some(socket) = socket.take() {
                tokio::task::spawn_blocking(move || drop(socket));
            }
        } else if socket.is_none() {
            match ArpSocket::open() {
                Ok(opened) => *socket = Some(opened),
                Err(error) => tracing::warn!(%error, "cannot probe the leased address"),
            }
        }
    }

    fn arp_replies(&self) -> Vec<(Giid, HostAddresses)> {
        let Some(socket) = &self.client_arp_socket else {
            return Vec::new();
        };
        let received: Vec<_> = socket.read_replies().collect();
        let mut replies = Vec::new();
        for interface in &self.node.data_plane.punt().topology().plan.interfaces {
            let index = if_nametoindex(interface.device.as_str());
            let on_device = received.iter().filter(|(it, _)| index == Ok(*it));
            replies.extend(on_device.map(|(_, sender)| (interface.giid, *sender)));
        }
        replies
    }
}
