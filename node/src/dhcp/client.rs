//! Gives the DHCP clients the cluster's identity, the state of their uplinks and the replies to their ARP probes.

use std::net::Ipv4Addr;

use ::dhcp::{ClientNetwork, UplinkHealth};
use nix::net::if_::if_nametoindex;
use types::Giid;
use wire::arp::HostAddresses;

use super::arp::ArpSocket;
use super::network::DhcpDataPlane;

/// Returns the state of an uplink, given its interface and the gateway of its lease.
type UplinkHealthLookup = Box<dyn Fn(Giid, Option<Ipv4Addr>) -> UplinkHealth + Send + Sync>;

pub(crate) struct DhcpClientDependencies {
    cluster_name: String,
    health: UplinkHealthLookup,
    /// The socket for ARP replies, which is open only while a client probes an address.
    arp_socket: Option<ArpSocket>,
}

impl DhcpClientDependencies {
    pub(crate) fn new(cluster_name: String, health: UplinkHealthLookup) -> Self {
        Self {
            cluster_name,
            health,
            arp_socket: None,
        }
    }
}

impl ClientNetwork for DhcpDataPlane {
    fn cluster_name(&self) -> &str {
        &self.dhcp_client_dependencies.cluster_name
    }

    fn uplink_health(&self, interface: Giid, gateway: Option<Ipv4Addr>) -> UplinkHealth {
        (self.dhcp_client_dependencies.health)(interface, gateway)
    }

    fn listen_for_arp(&mut self, is_needed: bool) {
        let socket = &mut self.dhcp_client_dependencies.arp_socket;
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
        let Some(socket) = &self.dhcp_client_dependencies.arp_socket else {
            return Vec::new();
        };
        let received: Vec<_> = socket.read_replies().collect();
        let mut replies = Vec::new();
        for interface in &self.data_plane.punt().topology().plan.interfaces {
            let index = if_nametoindex(interface.device.as_str());
            let on_device = received.iter().filter(|(it, _)| index == Ok(*it));
            replies.extend(on_device.map(|(_, sender)| (interface.giid, *sender)));
        }
        replies
    }
}
