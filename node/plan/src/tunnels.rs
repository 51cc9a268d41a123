//! Compiles the outer link of each tunnel: the hidden interface that carries its encrypted packets.

use std::sync::Arc;

use config::valid::{Node, Tunnel};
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
            transport: transport_of(tunnel, fetched),
        })),
        ..InterfacePlan::default()
    }
}

fn transport_of(tunnel: &Tunnel, fetched: &FetchedAddresses) -> TunnelTransport {
    let Some((protocol, port)) = tunnel.listen_port() else {
        let remote = tunnel.ipsec().and_then(|it| it.remote_address.as_ref());
        return TunnelTransport::Ipsec {
            local_address: tunnel.local_address(),
            remote_addresses: remote.map(|it| addresses_of(it, fetched)),
        };
    };
    let peers = tunnel.wireguard().into_iter().flat_map(|it| &it.peers);
    let peers = peers.filter_map(|it| Some((it.endpoint.as_ref()?, it.endpoint_port)));
    let servers = tunnel.openvpn_client().into_iter();
    let servers = servers.flat_map(|it| {
        it.remote_addresses
            .iter()
            .map(|host| (host, it.remote_port))
    });
    let endpoints = peers.chain(servers).flat_map(|(host, port)| {
        addresses_of(host, fetched)
            .into_iter()
            .map(move |it| Endpoint::new(it, port))
    });
    TunnelTransport::Translated {
        protocol,
        port,
        endpoints: endpoints.collect(),
    }
}
