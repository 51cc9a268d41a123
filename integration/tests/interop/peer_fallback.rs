//! Two routers on one LAN, each of which prefers its own uplink and falls back to the other router as a peer.

use std::net::{IpAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::sockets::connect_hosts;
use integration::{Pair, sockets, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::link::LinkFault;
use lab::sandbox::Sandbox;
use lab::site::SiteSpec;
use lab::topology::pair_witness::{CLIENT, LAN_GATEWAY, SERVER};
use lab::topology::{Side, dual_router};

use crate::router;

pub(crate) const CASES: &[Case] = &[case!(router_uses_its_peers_uplink_while_its_own_is_down)];

/// The configuration of the router on `side`. Router a is the client's gateway.
fn site_config(side: Side) -> String {
    let lan = |side: Side| match side {
        Side::A => LAN_GATEWAY,
        Side::B => side.lan_address(),
    };
    let (name, other) = (side.name(), side.other().name());
    let (own_lan, other_lan, wan) = (lan(side), lan(side.other()), side.wan_address());
    let router = format!("router edge-{name}");
    let [inside, outside] = ["lan", "wan"]
        .map(|it| format!("{router} node {name} device-interface {it} network-interface {it}"));
    let lines = format!(
        "name lab
         tenant lan name lan
         service internet address 0.0.0.0/0
         service internet access-policy lan permission allow
         security routers key 1 secret a-secret-that-only-the-lab-uses
         {router} service-route uplink service-name internet
         {router} service-route uplink next-hop {name} wan gateway-ip {SERVER}
         {router} service-route other service-name internet
         {router} service-route other priority 200
         {router} service-route other peer edge-{other} peer edge-{other}
         {router} node {name} device-interface lan interface-name lan0
         {inside} tenant lan
         {inside} address {own_lan} prefix-length 24
         {inside} inter-router-security routers
         {inside} adjacency {other_lan} edge-{other} cost 1
         {router} node {name} device-interface wan interface-name wan0
         {outside} source-nat true
         {outside} address {wan} prefix-length 24"
    );
    let lines = lines
        .lines()
        .flat_map(|it| ["config authority ", it.trim(), "\n"]);
    lines.collect()
}

/// Sends datagrams until the server receives one from the uplink address of the router on `side`.
fn wait_until_server_sees(client: &UdpSocket, server: &UdpSocket, side: Side) -> Result<()> {
    server.set_read_timeout(Some(Duration::from_millis(200)))?;
    wait::until_true("a datagram from the expected uplink", || {
        client.send_to(b"which uplink?", server.local_addr()?)?;
        let (_, source) = server.recv_from(&mut [0; 64])?;
        Ok(source.ip() == IpAddr::from(side.wan_address()))
    })
}

fn router_uses_its_peers_uplink_while_its_own_is_down(sandbox: &Sandbox) -> Result<()> {
    let edge = |side| dual_router::edge_router(router(), side).config(&site_config(side));
    let (mut pair, _) = Pair::launch(sandbox, SiteSpec::dual_router(edge))?;
    let network = &pair.network;
    let client = sockets::bind_udp(&network.client, CLIENT.into())?;
    let server = sockets::bind_udp(&network.server, SERVER.into())?;
    wait_until_server_sees(&client, &server, Side::A)?;

    let uplink = &network.node(Side::A).wan;
    network.cut(Side::A, uplink, LinkFault::CarrierLoss)?;
    wait_until_server_sees(&client, &server, Side::B)?;
    let (mut client_end, mut server_end, source) =
        connect_hosts(&network.client, &network.server, SERVER.into())?;
    ensure!(
        source.ip() == IpAddr::from(Side::B.wan_address()),
        "{source}"
    );
    sockets::check_two_way_bulk_transfer(&mut client_end, &mut server_end)?;

    network.restore(Side::A, uplink)?;
    wait::until_true("a new flow on the router's own uplink", || {
        let fresh = sockets::bind_udp(&network.client, CLIENT.into())?;
        fresh.send_to(b"which uplink?", server.local_addr()?)?;
        let (_, source) = server.recv_from(&mut [0; 64])?;
        Ok(source.ip() == IpAddr::from(Side::A.wan_address()))
    })?;
    sockets::check_two_way_bulk_transfer(&mut client_end, &mut server_end)?;

    pair.kill(Member::Node(Side::B))?;
    wait_until_server_sees(&client, &server, Side::A)
}
