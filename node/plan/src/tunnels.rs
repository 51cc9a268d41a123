//! Compiles the outer link of each tunnel: the hidden interface that carries its encrypted packets.

use std::sync::Arc;

use config::valid::{Node, Tunnel, TunnelProtocol};
use forwarding::{Encapsulation, InterfacePlan, TunnelPlan, TunnelTransport};
use types::Endpoint;

use super::firewall::FetchedAddresses;
use super::redundancy::GroupAssignment;
use super::tunnel_hosts::addresses_of;

pub(super) fn outer_link(
    tunnel: &Tunnel,
    node: &Node,
    grouping: &GroupAssignment,
    fetched: &FetchedAddresses,
) -> InterfacePlan {
    let uplinks = tunnel.uplinks.iter().filter_map(|name| {
        Some(
            super::network_interfaces(node)
                .find(|it| it.name == *name)?
                .giid,
        )
    });
    InterfacePlan {
        giid: tunnel.outer_giid,
        name: tunnel.name.clone(),
        device: tunnel.outer_device_name(),
        encapsulation: Encapsulation::PointToPoint,
        group: grouping.group_of(tunnel.giid),
        // The device's MTU applies.
        mtu: u16::MAX,
        outer_link_of: Some(Arc::new(TunnelPlan {
            inner: tunnel.giid,
            uplinks: if tunnel.is_enabled {
                (!tunnel.uplinks.is_empty()).then(|| uplinks.collect())
            } else {
                // Without an uplink, the tunnel's ports are closed.
                Some(Vec::new())
            },
            transport: transport_of(&tunnel.protocol, fetched),
        })),
        ..InterfacePlan::default()
    }
}

fn transport_of(protocol: &TunnelProtocol, fetched: &FetchedAddresses) -> TunnelTransport {
    match protocol {
        TunnelProtocol::WireGuard(settings) => {
            let endpoints = settings.peers.iter().flat_map(|peer| {
                let addresses = peer
                    .endpoint
                    .iter()
                    .flat_map(|it| addresses_of(it, fetched));
                addresses.map(|it| Endpoint::new(it, peer.endpoint_port))
            });
            TunnelTransport::WireGuard {
                port: settings.listen_port,
                endpoints: endpoints.collect(),
            }
        }
        TunnelProtocol::Ipsec(settings) => TunnelTransport::Ipsec {
            local_address: settings.local_address,
            remote_addresses: settings
                .remote_address
                .as_ref()
                .map(|it| addresses_of(it, fetched)),
        },
    }
}
