//! Forwarding between two Linux hosts, whose kernels verify every checksum.

use std::io::{Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::icmp::{Family, IcmpSocket};
use integration::sockets::{
    bind_udp, check_two_way_bulk_transfer, connect_client_to_server, connect_tcp, connect_udp,
    expect_no_datagram, listen_tcp, receive_datagram, udp_round_trip,
};
use integration::{Pair, wait};
use ipnet::IpNet;
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::NetChange;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{
    CLIENT, CLIENT_V6, LAN_GATEWAY, LAN_GATEWAY_V6, SERVER, SERVER_V6, WAN_ADDRESS,
};
use lab::traffic::Ping;
use nix::sys::signal::Signal;
use runtime::Clock;

use crate::router;

pub(crate) const CASES: &[Case] = &[
    case!(tcp_over_ipv4_is_translated_with_intact_payload),
    case!(udp_keeps_one_translated_port_towards_all_destinations),
    case!(ipv6_is_not_translated),
    case!(echo_requests_are_answered_over_both_families),
    case!(fragmented_datagrams_pass_both_ways),
    case!(packets_denied_by_policy_are_dropped_and_counted),
    case!(existing_session_follows_a_route_change_and_ends_when_denied),
    case!(kernel_neither_forwards_nor_replies_while_the_process_is_stopped),
];

/// The time after which any packet in flight has arrived.
const MAX_PACKET_TRANSIT_TIME: Duration = Duration::from_millis(300);

fn tcp_over_ipv4_is_translated_with_intact_payload(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::launch(sandbox, router())?;
    let (mut client, mut server, seen_by_server) =
        connect_client_to_server(&pair.network, SERVER.into())?;

    ensure!(
        seen_by_server.ip() == IpAddr::from(WAN_ADDRESS),
        "{seen_by_server}"
    );
    check_two_way_bulk_transfer(&mut client, &mut server)?;

    let reply = pair.show(active, "sessions")?;
    let text = reply.to_string();
    let port = client.local_addr()?.port();
    ensure!(
        text.contains(&format!("\"nat_port\":{}", seen_by_server.port()))
            && text.contains(&format!("\"src_port\":{port}")),
        "the session is not shown as it is: {text}"
    );
    // A reset for a closed port must reach the client through the NAT.
    let closed = listen_tcp(&pair.network.server, SERVER.into())?.local_addr()?;
    let refused = connect_tcp(&pair.network.client, closed);
    let why = refused.err().context("nobody listens there")?;
    let kind = why
        .downcast_ref::<std::io::Error>()
        .map(std::io::Error::kind);
    ensure!(
        kind == Some(std::io::ErrorKind::ConnectionRefused),
        "{why:#}"
    );
    Ok(())
}

/// Checks that source NAT uses endpoint-independent mapping (RFC 4787 REQ-1).
fn udp_keeps_one_translated_port_towards_all_destinations(sandbox: &Sandbox) -> Result<()> {
    let (pair, _) = Pair::launch(sandbox, router())?;
    let client = bind_udp(&pair.network.client, CLIENT.into())?;
    let servers = [
        bind_udp(&pair.network.server, SERVER.into())?,
        bind_udp(&pair.network.server, SERVER.into())?,
    ];
    let mut sources = Vec::new();
    for server in &servers {
        for length in [0, 1, 2, 511, 1472] {
            let source = udp_round_trip(&client, server, length, WAN_ADDRESS.into())?;
            sources.push(source);
        }
    }
    let first = sources.first().context("there was a datagram")?;
    ensure!(sources.iter().all(|source| source == first), "{sources:?}");
    Ok(())
}

fn ipv6_is_not_translated(sandbox: &Sandbox) -> Result<()> {
    let (pair, _) = Pair::launch(sandbox, router())?;
    let (mut client, mut server, seen_by_server) =
        connect_client_to_server(&pair.network, SERVER_V6.into())?;
    ensure!(seen_by_server == client.local_addr()?, "{seen_by_server}");
    check_two_way_bulk_transfer(&mut client, &mut server)?;

    let server = bind_udp(&pair.network.server, SERVER_V6.into())?;
    let client = bind_udp(&pair.network.client, CLIENT_V6.into())?;
    let source = udp_round_trip(&client, &server, 1_452, CLIENT_V6.into())?;
    ensure!(source == client.local_addr()?, "{source}");
    Ok(())
}

fn echo_requests_are_answered_over_both_families(sandbox: &Sandbox) -> Result<()> {
    let (pair, _) = Pair::launch(sandbox, router())?;
    // The server has no route to the client's IPv4 address, so a reply proves the translation.
    let targets: [IpAddr; 4] = [
        SERVER.into(),
        SERVER_V6.into(),
        LAN_GATEWAY.into(),
        LAN_GATEWAY_V6.into(),
    ];
    for target in targets {
        let interval = Duration::from_millis(10);
        let ping = Ping::start(&pair.network.client, target, interval, Clock::start())?;
        wait::until_true(&format!("ten answers of {target}"), || {
            let report = ping.timeline().overall_report();
            Ok(report.sent - report.lost >= 10)
        })?;
        let (twice, wrong) = (
            ping.timeline().duplicate_reply_count(),
            ping.timeline().corrupt_reply_count(),
        );
        ensure!((twice, wrong) == (0, 0), "{twice} twice, {wrong} wrong");
    }
    Ok(())
}

fn fragmented_datagrams_pass_both_ways(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::launch(sandbox, router())?;
    let ends: [(IpAddr, IpAddr, IpAddr); 2] = [
        (CLIENT.into(), SERVER.into(), WAN_ADDRESS.into()),
        (CLIENT_V6.into(), SERVER_V6.into(), CLIENT_V6.into()),
    ];
    for (client, server, outside) in ends {
        let client = bind_udp(&pair.network.client, client)?;
        let server = bind_udp(&pair.network.server, server)?;
        for length in [1_473, 4_000, 20_000, 60_000] {
            udp_round_trip(&client, &server, length, outside)
                .with_context(|| format!("drops: {:?}", pair.show(active, "drops")))?;
        }
    }
    Ok(())
}

/// A server port to which the test configuration denies access.
const DENIED_PORT: u16 = 9_999;

/// Limits the IPv4 service to the WAN subnet, and adds a service that denies access.
fn with_restrictive_policy(text: &str) -> String {
    const DENIED_SERVICE_CONFIG: &str = "\
        service  closed
            name  closed
            address  203.0.113.10/32
            transport  udp
                protocol  udp
                port-range  9999
                    start-port  9999
                exit
            exit
            access-policy  lan
                source  lan
                permission  deny
            exit
        exit
        router  pair
";
    text.replace("address  0.0.0.0/0\n", "address  203.0.113.0/24\n")
        .replacen("        router  pair\n", DENIED_SERVICE_CONFIG, 1)
}

fn packets_denied_by_policy_are_dropped_and_counted(sandbox: &Sandbox) -> Result<()> {
    let spec = router().edit_config(with_restrictive_policy);
    let (pair, active) = Pair::launch(sandbox, spec)?;
    let client = bind_udp(&pair.network.client, CLIENT.into())?;
    let denied = SocketAddr::from((SERVER, DENIED_PORT));
    let server = pair.network.server.run(|| UdpSocket::bind(denied))??;
    let nowhere = SocketAddr::from((Ipv4Addr::new(198, 51, 100, 1), 53));

    for (target, reason) in [(denied, "access-denied"), (nowhere, "no-service")] {
        let before = pair.drop_count(active, reason)?;
        for _ in 0..3 {
            client.send_to(b"let me in", target)?;
        }
        wait::until_true(&format!("three drops for {reason}"), || {
            Ok(pair.drop_count(active, reason)? == before + 3)
        })?;
    }
    expect_no_datagram(&server, MAX_PACKET_TRANSIT_TIME)?;
    let open = bind_udp(&pair.network.server, SERVER.into())?;
    client.send_to(b"let me in", open.local_addr()?)?;
    receive_datagram(&open).context("another port of the same server")?;
    Ok(())
}

/// Checks that an existing session follows a new route, also after a takeover, and ends when a commit denies it.
fn existing_session_follows_a_route_change_and_ends_when_denied(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    let next_hop = Ipv4Addr::new(203, 0, 113, 11);
    let address = NetChange::Address("wan0", IpNet::new(next_hop.into(), 24)?);
    pair.network.server.apply(&[address])?;
    let (mut client, mut server, _) = connect_client_to_server(&pair.network, SERVER.into())?;
    let text = pair.running_config(active)?;
    let nodes = "            node  a\n";
    let route = format!(
        "            routing  default-instance\n                type  default-instance\n                \
         static-route  {SERVER}/32 1\n                    destination-prefix  {SERVER}/32\n                    \
         distance  1\n                    next-hop  {next_hop}\n                exit\n            exit\n"
    );
    let routed = text.replace(nodes, &(route + nodes));
    pair.commit(active, &routed)?
        .expect_success("is committed")?;
    check_two_way_bulk_transfer(&mut client, &mut server)?;
    wait::until_true("the connection to be modified", || {
        Ok(pair.session_metric(active, "session-modified")? > 0.0)
    })?;

    pair.wait_for_replication(1)?;
    pair.power_off(active)?;
    let survivor = active.other();
    pair.wait_until_active(survivor)?;
    check_two_way_bulk_transfer(&mut client, &mut server)?;

    let closed = routed.replace("permission  allow", "permission  deny");
    pair.commit(survivor, &closed)?
        .expect_success("is committed")?;
    wait::until_true("the connection to end", || {
        Ok(pair.session_metric(survivor, "session-modified")? > 0.0)
    })?;
    let refused = pair.drop_count(survivor, "access-denied")?;
    client.write_all(b"is anybody there?")?;
    wait::until_true("its packets to be refused", || {
        Ok(pair.drop_count(survivor, "access-denied")? > refused)
    })
}

fn kernel_neither_forwards_nor_replies_while_the_process_is_stopped(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    let (mut client, mut server, _) = connect_client_to_server(&pair.network, SERVER.into())?;
    check_two_way_bulk_transfer(&mut client, &mut server)?;
    let receiver = bind_udp(&pair.network.server, SERVER.into())?;
    let sender = connect_udp(&pair.network.client, receiver.local_addr()?)?;
    sender.send(b"the way is open")?;
    receive_datagram(&receiver)?;
    pair.kill(Member::Node(active.other()))?;
    let icmp = IcmpSocket::open(&pair.network.client, Family::V4)?;

    pair.signal(Member::Node(active), Signal::SIGSTOP)?;
    while icmp.receive().is_some() {}
    sender.send(b"is the kernel there?")?;
    // The fast path forwards the offloaded connection until its fence expires.
    expect_no_datagram(&receiver, Duration::from_secs(1))?;
    client.write_all(b"still there?")?;
    expect_no_datagram(&receiver, MAX_PACKET_TRANSIT_TIME)?;
    let icmp_message = icmp.receive();
    ensure!(
        icmp_message.is_none(),
        "unexpected ICMP reply: {icmp_message:?}"
    );
    server.set_read_timeout(Some(Duration::from_millis(10)))?;
    let read = server.read(&mut [0; 16]).err().map(|error| error.kind());
    ensure!(read == Some(std::io::ErrorKind::WouldBlock), "{read:?}");
    for side in Side::BOTH {
        let host = &pair.network.node(side).host;
        let read = || std::fs::read_to_string("/proc/sys/net/ipv4/ip_forward");
        ensure!(host.run(read)??.trim() == "0", "a node's kernel forwards");
        for address in [IpAddr::from(LAN_GATEWAY), WAN_ADDRESS.into()] {
            ensure!(!host.has_address(address)?, "{address} is the kernel's");
        }
    }

    // Queued and retransmitted data arrives as soon as the process resumes.
    pair.signal(Member::Node(active), Signal::SIGCONT)?;
    server.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
    let mut words = [0; 12];
    server.read_exact(&mut words)?;
    ensure!(&words == b"still there?", "{words:?}");
    Ok(())
}
