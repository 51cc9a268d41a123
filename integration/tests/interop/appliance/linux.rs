//! The connections of the nodes' Linux.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::sockets::{
    bind_udp, check_two_way_bulk_transfer, connect_tcp, expect_no_datagram, listen_tcp,
    receive_datagram,
};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::pppoe::{PASSWORD, USER_NAME};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, LAN_GATEWAY, SERVER, WAN_ADDRESS};
use lab::topology::pppoe::{provider_options, start_provider};

use super::servers::{HOST, Servers};
use super::{site, start};
use crate::dhcp::programs::start_dnsmasq;
use crate::dynamic_dns::recipe::NAME_SERVER;
use crate::gateway::local_services::wait_for_output;
use crate::gateway::run_on_host;

const SILENCE: Duration = Duration::from_secs(1);

/// Checks that both nodes resolve a name, and exchange data with the provider's host from `public_address`.
fn check_internet(pair: &Pair, public_address: Ipv4Addr) -> Result<()> {
    let listener = listen_tcp(&pair.network.server, NAME_SERVER.into())?;
    for side in Side::BOTH {
        let node = pair.host(Member::Node(side));
        wait_for_output(
            node,
            &format!("getent ahostsv4 {HOST}"),
            &NAME_SERVER.to_string(),
        )?;
        let mut client = connect_tcp(node, listener.local_addr()?)?;
        let (mut server, from) = listener.accept()?;
        ensure!(from.ip() == public_address, "{from}");
        check_two_way_bulk_transfer(&mut client, &mut server)?;
    }
    Ok(())
}

/// Sends datagrams from a socket on all addresses of a node until one arrives. Returns the socket, and its source there.
fn reach(pair: &Pair, side: Side, server: &UdpSocket) -> Result<(UdpSocket, SocketAddr)> {
    let socket = bind_udp(pair.host(Member::Node(side)), Ipv4Addr::UNSPECIFIED.into())?;
    socket.send_to(b"hello", server.local_addr()?)?;
    Ok((socket, receive_datagram(server)?.1))
}

pub(super) fn both_nodes_reach_the_lan_and_the_internet_and_obey_the_firewall(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, _servers) = start(
        sandbox,
        site().settings("router pair dns record nas.office.example address 192.0.2.20"),
    )?;
    check_internet(&pair, WAN_ADDRESS)?;
    let standby = pair.host(Member::Node(Side::B));
    wait_for_output(standby, "getent hosts nas.office.example", "192.0.2.20")?;
    wait_for_output(
        standby,
        &format!("dig +tcp +short @{LAN_GATEWAY} {HOST}"),
        &NAME_SERVER.to_string(),
    )?;
    run_on_host(standby, &format!("ping -c 1 -W 10 {CLIENT}"))?;

    let listener = listen_tcp(&pair.network.client, CLIENT.into())?;
    let mut client = connect_tcp(standby, listener.local_addr()?)?;
    let (mut server, from) = listener.accept()?;
    ensure!(from.ip() == LAN_GATEWAY, "{from}");
    check_two_way_bulk_transfer(&mut client, &mut server)?;
    pair.run_cli(Side::A, &["request", "ha", "switchover"])?
        .expect_exit(0, &[])?;
    check_two_way_bulk_transfer(&mut client, &mut server)?;

    check_only_replies_enter_until_a_rule_ends_them(&pair)?;
    check_other_routes_come_first(&pair)
}

const VYOS_WITH_DEFAULT_DROP: &str = "\
set system host-name pair
set system name-server 198.19.0.1
set interfaces ethernet lan0 address 192.0.2.2/24
set interfaces ethernet wan0 address 203.0.113.2/24
set high-availability vrrp group LAN interface lan0
set high-availability vrrp group LAN vrid 20
set high-availability vrrp group LAN address 192.0.2.1/24
set high-availability vrrp group WAN interface wan0
set high-availability vrrp group WAN vrid 21
set high-availability vrrp group WAN address 203.0.113.1/24
set protocols static route 0.0.0.0/0 next-hop 203.0.113.10
set nat source rule 10 outbound-interface name wan0
set nat source rule 10 translation address 203.0.113.1
set firewall ipv4 forward filter default-action drop
set firewall ipv4 input filter default-action drop
";

pub(super) fn both_nodes_of_an_imported_site_reach_the_internet(sandbox: &Sandbox) -> Result<()> {
    let file = sandbox.directory().join("vyos.txt");
    std::fs::write(&file, VYOS_WITH_DEFAULT_DROP)?;
    let output = std::process::Command::new(crate::TANDEM_BINARY)
        .args(["import", "vyos"])
        .arg(file)
        .output()?;
    let mut config = String::from_utf8(output.stdout)?;
    for subnet in ["192.0.2", "203.0.113"] {
        let placeholder = format!("\"SUPPLY: the own address of node b in {subnet}.0/24\"");
        config = config.replace(&placeholder, &format!("{subnet}.3"));
    }
    let (pair, _servers) = start(sandbox, crate::router().config(&config))?;
    check_internet(&pair, WAN_ADDRESS)
}

fn check_only_replies_enter_until_a_rule_ends_them(pair: &Pair) -> Result<()> {
    let server = bind_udp(&pair.network.server, SERVER.into())?;
    let other_hosts = [
        bind_udp(&pair.network.server, SERVER.into())?,
        bind_udp(&pair.network.client, CLIENT.into())?,
    ];
    let mut flows = Vec::new();
    for side in Side::BOTH {
        let (socket, public) = reach(pair, side, &server)?;
        for host in &other_hosts {
            host.send_to(b"unsolicited", public)?;
        }
        server.send_to(b"reply", public)?;
        ensure!(receive_datagram(&socket)?.0 == b"reply");
        expect_no_datagram(&socket, SILENCE)?;
        flows.push((socket, public));
    }
    let rule = [
        "source router",
        &format!("destination {SERVER}"),
        "action drop",
    ]
    .map(|it| format!("firewall rule 5 {it}"));
    pair.commit_settings(Side::A, &rule.each_ref().map(String::as_str))?;
    for (socket, public) in flows {
        wait::until_true("the rule to end the flow", || {
            socket.send_to(b"denied", server.local_addr()?)?;
            Ok(expect_no_datagram(&server, SILENCE).is_ok())
        })?;
        server.send_to(b"late", public)?;
        expect_no_datagram(&socket, SILENCE)?;
    }
    check_internet(pair, WAN_ADDRESS)
}

fn check_other_routes_come_first(pair: &Pair) -> Result<()> {
    let (node, peer) = (
        pair.host(Member::Node(Side::A)),
        Side::B.switched_ha_address(),
    );
    run_on_host(
        node,
        &format!("ip route add default via {peer} metric 4000"),
    )?;
    wait_for_output(
        node,
        &format!("ip route get {SERVER}"),
        &format!("via {peer}"),
    )?;
    run_on_host(node, "ip link set ha0 down")?;
    wait_for_output(node, &format!("ip route get {SERVER}"), "tandem-out")?;
    run_on_host(node, "ip address flush dev ha0")?;
    for address in [peer, Ipv4Addr::new(198, 18, 0, 50)] {
        let route = run_on_host(node, &format!("ip route get {address}"));
        ensure!(
            route.is_err(),
            "the HA network falls back to the router: {route:?}"
        );
    }
    Ok(())
}

pub(super) fn both_nodes_reach_the_internet_by_dhcp_and_by_pppoe(sandbox: &Sandbox) -> Result<()> {
    let home = sandbox.directory();
    std::fs::write(home.join("password"), PASSWORD)?;
    let pppoe = format!(
        "pppoe --pppoe-user {USER_NAME} --pppoe-password-file {}/password",
        home.display()
    );
    for uplink in ["dhcp", &pppoe] {
        let options =
            format!("--lan lan0 --lan-address 192.0.2.1/24 --wan wan0 --wan-address {uplink}");
        let mut pair = Pair::build(
            sandbox,
            site()
                .setup(&options)
                .edit_config(|it| it.replace("(hidden)", PASSWORD)),
        )?;
        let _servers = Servers::start(&pair.network.server, home)?;
        let leases = format!(
            "--port=0 --dhcp-range={WAN_ADDRESS},{WAN_ADDRESS} --dhcp-option=6,{NAME_SERVER}"
        );
        let mut options = provider_options();
        options.resolver = Some(NAME_SERVER);
        let _dhcp = (uplink == "dhcp")
            .then(|| start_dnsmasq(&pair.network.server, home, &leases))
            .transpose()?;
        let _pppoe = (uplink != "dhcp")
            .then(|| start_provider(&pair.network, options))
            .transpose()?;
        let active = pair.start_and_wait()?;
        check_internet(&pair, WAN_ADDRESS)?;
        pair.wait_until_protected()?;
        pair.run_cli(active, &["request", "ha", "switchover"])?
            .expect_exit(0, &[])?;
        check_internet(&pair, WAN_ADDRESS)?;
    }
    Ok(())
}
