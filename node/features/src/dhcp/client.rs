//! Gives the DHCP clients the cluster's identity, the state of their uplinks and the replies to their ARP probes.

use std::net::Ipv4Addr;

use ::dhcp::{ClientNetwork, UplinkHealth};
use forwarding::PuntService;
use types::{Giid, Hop};
use wire::arp::HostAddresses;

use super::arp::ArpReplies;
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
        let punt = self.node.data_plane.punt();
        let subscribe = || ArpReplies::subscribe(&punt, PuntService::DhcpClientProbes);
        let current = self.client_arp_replies.take();
        self.client_arp_replies = is_needed.then(|| current.unwrap_or_else(subscribe));
    }

    fn arp_replies(&mut self) -> Vec<(Giid, HostAddresses)> {
        let replies = self.client_arp_replies.iter_mut();
        replies.flat_map(ArpReplies::read).collect()
    }
}
