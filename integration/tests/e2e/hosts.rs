//! Rules that name a `host` follow its MAC address to every IPv4 and IPv6 address.

use std::io::{Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::sockets::{
    bind_udp, check_two_way_bulk_transfer, connect_client_to_server, expect_no_datagram,
    receive_datagram,
};
use integration::{Pair, wait};
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::site::{Fault, HostSpec};
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, SERVER, SERVER_V6, ip_prefix};
use types::MacAddr;

use crate::router;

pub(crate) const CASES: &[Case] = &[
    case!(a_blocked_host_loses_its_sessions_and_every_new_address_on_both_nodes),
    case!(a_rule_for_a_destination_host_holds_for_an_address_never_seen),
];

const CLIENT_MAC: MacAddr = MacAddr([2, 0, 0, 0, 0x70, 7]);
const SERVER_MAC: MacAddr = MacAddr([2, 0, 0, 0, 0x70, 8]);
const SILENCE: Duration = Duration::from_millis(500);

/// Starts a pair whose client and server have known MAC addresses.
fn start_pair(sandbox: &Sandbox) -> Result<(Pair, Side)> {
    let client = HostSpec::new("client").device("lan0").mac(CLIENT_MAC);
    let server = HostSpec::new("server").device("wan0").mac(SERVER_MAC);
    Pair::launch(sandbox, router().site().host(client).host(server))
}

/// Gives the client the further address `number` in each family. Returns a socket on each, connected to one of the server.
fn flows_from_new_addresses(pair: &Pair, number: u8) -> Result<Vec<(UdpSocket, UdpSocket)>> {
    let v4 = IpAddr::from(Ipv4Addr::new(192, 0, 2, number));
    let v6 = IpAddr::from(Ipv6Addr::new(0x2001, 0xdb8, 1, 0, 0, 0, 7, number.into()));
    let (client, server) = (&pair.network.client, &pair.network.server);
    let open = |(from, length, to): (IpAddr, u8, IpAddr)| {
        client.add_address("lan0", ip_prefix(from, length))?;
        let sender = wait::until("the new address", || bind_udp(client, from).map(Some))?;
        let receiver = bind_udp(server, to)?;
        sender.connect(receiver.local_addr()?)?;
        Ok((sender, receiver))
    };
    let flows = [(v4, 24, SERVER.into()), (v6, 64, SERVER_V6.into())];
    flows.into_iter().map(open).collect()
}

fn expect_delivery(flows: &[(UdpSocket, UdpSocket)], arrives: bool) -> Result<()> {
    for (sender, receiver) in flows {
        sender.send(b"hello")?;
        if arrives {
            receive_datagram(receiver)?;
        } else {
            expect_no_datagram(receiver, SILENCE)?;
        }
    }
    Ok(())
}

fn a_blocked_host_loses_its_sessions_and_every_new_address_on_both_nodes(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = start_pair(sandbox)?;
    let (mut client, mut server, _) = connect_client_to_server(&pair.network, SERVER.into())?;
    check_two_way_bulk_transfer(&mut client, &mut server)?;
    // These get no reply, so the router has no neighbour entry for their sources.
    let one_way = flows_from_new_addresses(&pair, 201)?;
    expect_delivery(&one_way, true)?;

    let rule = ["firewall rule 10 source tv", "firewall rule 10 action drop"];
    pair.commit_settings(
        active,
        &["host tv mac-address 02:00:00:00:70:09", rule[0], rule[1]],
    )?;
    check_two_way_bulk_transfer(&mut client, &mut server)?;
    expect_delivery(&one_way, true)?;

    pair.commit_settings(active, &[&format!("host tv mac-address {CLIENT_MAC}")])?;
    expect_delivery(&one_way, false)?;
    server.set_read_timeout(Some(SILENCE))?;
    client.write_all(b"x")?;
    ensure!(
        server.read_exact(&mut [0]).is_err(),
        "the connection still works"
    );
    expect_delivery(&flows_from_new_addresses(&pair, 202)?, false)?;
    let trace = pair.run_cli(active, &["trace", &CLIENT.to_string(), &SERVER.to_string()])?;
    ensure!(
        trace.text.contains("firewall rule 10 drop"),
        "{}",
        trace.text
    );
    let shown = pair.run_cli(active, &["show", "firewall"])?;
    shown.expect_success(&CLIENT_MAC.to_string())?;

    pair.fail_over(active, Fault::Kill)?;
    let after_takeover = flows_from_new_addresses(&pair, 203)?;
    expect_delivery(&after_takeover, false)?;
    wait::until("a commit on the survivor", || {
        pair.commit_settings(active.other(), &["firewall rule 10 enabled false"])
            .map(Some)
    })?;
    expect_delivery(&after_takeover, true)
}

fn a_rule_for_a_destination_host_holds_for_an_address_never_seen(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = start_pair(sandbox)?;
    let rule = [
        "firewall rule 10 destination nas",
        "firewall rule 10 action drop",
    ];
    let (client, server) = (&pair.network.client, &pair.network.server);
    for (mac, number, arrives) in [(CLIENT_MAC, 31, true), (SERVER_MAC, 32, false)] {
        pair.commit_settings(
            active,
            &[&format!("host nas mac-address {mac}"), rule[0], rule[1]],
        )?;
        let address = Ipv4Addr::new(203, 0, 113, number);
        server.add_address("wan0", ip_prefix(address, 24))?;
        let (sender, receiver) = (
            bind_udp(client, CLIENT.into())?,
            bind_udp(server, address.into())?,
        );
        sender.connect(receiver.local_addr()?)?;
        expect_delivery(&[(sender, receiver)], arrives)?;
    }
    Ok(())
}
