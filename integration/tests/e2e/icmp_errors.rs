//! ICMP errors from the server, through the NAT, and from the gateway itself. The client's kernel acts on an error only
//! if the quoted packet matches one of its sockets.

use std::net::IpAddr;

use anyhow::{Result, ensure};
use integration::Pair;
use integration::icmp::{Family, IcmpSocket};
use integration::sockets::{
    bind_udp, check_two_way_bulk_transfer, connect_client_to_server, connect_udp, receive_datagram,
    seeded_bytes, udp_round_trip,
};
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{
    CLIENT, LAN_GATEWAY, LAN_GATEWAY_V6, SERVER, SERVER_V6, WAN_ADDRESS,
};

use crate::router;

pub(crate) const CASES: &[Case] = &[
    case!(port_unreachable_quotes_the_clients_untranslated_addresses),
    case!(the_gateway_is_the_first_hop_of_a_traceroute),
    case!(path_mtu_discovery_works_with_a_small_wan_mtu),
    case!(gateway_fragments_oversized_packets_without_df),
];

fn port_unreachable_quotes_the_clients_untranslated_addresses(sandbox: &Sandbox) -> Result<()> {
    /// The server's address and the ICMP type and code of "port unreachable" (RFC 792, RFC 4443 §3.1), per address
    /// family.
    const PORT_UNREACHABLE: [(Family, IpAddr, (u8, u8)); 2] = [
        (Family::V4, IpAddr::V4(SERVER), (3, 3)),
        (Family::V6, IpAddr::V6(SERVER_V6), (1, 4)),
    ];
    let (pair, _) = Pair::launch(sandbox, router())?;
    for (family, address, unreachable) in PORT_UNREACHABLE {
        let icmp = IcmpSocket::open(&pair.network.client, family)?;
        let closed = bind_udp(&pair.network.server, address)?.local_addr()?;
        let client = connect_udp(&pair.network.client, closed)?;
        let own = client.local_addr()?;
        client.send(b"is anybody there?")?;

        let message = icmp.wait_for("port unreachable", |message| {
            (message.kind, message.code) == unreachable
        })?;
        ensure!(message.from == address, "told by {}", message.from);
        ensure!(
            message.quoted_endpoints() == Some((own, closed)),
            "{message:?}"
        );
        // The client's kernel matched the quoted packet to the socket.
        let socket_error = client.recv(&mut [0; 16]).err().map(|error| error.kind());
        ensure!(
            socket_error == Some(std::io::ErrorKind::ConnectionRefused),
            "{socket_error:?}"
        );
    }
    Ok(())
}

fn the_gateway_is_the_first_hop_of_a_traceroute(sandbox: &Sandbox) -> Result<()> {
    /// The gateway's address and the type and code of "time exceeded in transit" (RFC 792, RFC 4443 §3.3), per family.
    const TIME_EXCEEDED: [(Family, IpAddr, IpAddr, (u8, u8)); 2] = [
        (
            Family::V4,
            IpAddr::V4(SERVER),
            IpAddr::V4(LAN_GATEWAY),
            (11, 0),
        ),
        (
            Family::V6,
            IpAddr::V6(SERVER_V6),
            IpAddr::V6(LAN_GATEWAY_V6),
            (3, 0),
        ),
    ];
    let (pair, active) = Pair::launch(sandbox, router())?;
    for (family, address, gateway, exceeded) in TIME_EXCEEDED {
        let icmp = IcmpSocket::open(&pair.network.client, family)?;
        let server = bind_udp(&pair.network.server, address)?;
        let target = server.local_addr()?;
        let client = connect_udp(&pair.network.client, target)?;
        let own = client.local_addr()?;
        let hops = |hops| {
            let socket = socket2::SockRef::from(&client);
            match family {
                Family::V4 => socket.set_ttl_v4(hops),
                Family::V6 => socket.set_unicast_hops_v6(hops),
            }
        };

        hops(1)?;
        client.send(b"one hop")?;
        let message = icmp.wait_for("time exceeded", |message| {
            (message.kind, message.code) == exceeded
        })?;
        ensure!(message.from == gateway, "told by {}", message.from);
        ensure!(
            message.quoted_endpoints() == Some((own, target)),
            "{message:?}"
        );

        hops(2)?;
        client.send(b"two hops")?;
        let (arrived, _) = receive_datagram(&server)?;
        ensure!(arrived == b"two hops", "{arrived:?}");
    }
    let counted = pair.drop_count(active, "ttl-exceeded")?;
    ensure!(counted == 2, "{counted} are counted");
    Ok(())
}

/// The WAN's MTU in the MTU tests. The links themselves carry 1,500 bytes.
const SMALL_MTU: u32 = 1_400;

/// Starts a pair whose WAN interface has an MTU of `SMALL_MTU`. Also returns the active side.
fn start_with_small_wan_mtu(sandbox: &Sandbox) -> Result<(Pair, Side)> {
    let mtu = format!("source-nat  true\n mtu  {SMALL_MTU}\n");
    Pair::launch(
        sandbox,
        router().edit_config(move |text| text.replace("source-nat  true\n", &mtu)),
    )
}

fn path_mtu_discovery_works_with_a_small_wan_mtu(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = start_with_small_wan_mtu(sandbox)?;
    // RFC 1191 §4 and RFC 4443 §3.2, each with the datagram that fills 1 500 bytes.
    let v4 = (Family::V4, SERVER.into(), LAN_GATEWAY.into());
    let v6 = (Family::V6, SERVER_V6.into(), LAN_GATEWAY_V6.into());
    check_packet_too_big(&pair, v4, (3, 4), 1_472)?;
    check_packet_too_big(&pair, v6, (2, 0), 1_452)?;
    ensure!(pair.drop_count(active, "too-big")? >= 2);
    Ok(())
}

fn check_packet_too_big(
    pair: &Pair,
    (family, address, gateway): (Family, IpAddr, IpAddr),
    too_big: (u8, u8),
    length: usize,
) -> Result<()> {
    let icmp = IcmpSocket::open(&pair.network.client, family)?;
    let server = bind_udp(&pair.network.server, address)?;
    let client = connect_udp(&pair.network.client, server.local_addr()?)?;
    // Linux forbids fragmentation by default, for path MTU discovery.
    client.send(&seeded_bytes(1, length))?;
    let message = icmp.wait_for("packet too big", |message| {
        (message.kind, message.code) == too_big
    })?;
    ensure!(message.from == gateway, "told by {}", message.from);
    let mtu = message.rest_of_header & 0xffff;
    ensure!(mtu == SMALL_MTU, "the MTU told is {mtu}");
    let quoted = Some((client.local_addr()?, server.local_addr()?));
    ensure!(message.quoted_endpoints() == quoted, "{message:?}");
    // The client's kernel accepted the error: it reports it on the socket and fragments later datagrams.
    let socket_error = client.take_error()?.and_then(|error| error.raw_os_error());
    ensure!(
        socket_error == Some(nix::libc::EMSGSIZE),
        "the socket says {socket_error:?}"
    );
    let sent = seeded_bytes(2, length);
    client.send(&sent)?;
    let (arrived, _) = receive_datagram(&server)?;
    ensure!(arrived == sent, "{} of {length} bytes", arrived.len());

    let (mut client, mut server, _) = connect_client_to_server(&pair.network, address)?;
    check_two_way_bulk_transfer(&mut client, &mut server)
}

fn gateway_fragments_oversized_packets_without_df(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = start_with_small_wan_mtu(sandbox)?;
    // Disable path MTU discovery, so that the client does not set DF.
    pair.network
        .client
        .set_sysctl("ipv4.ip_no_pmtu_disc", "1")?;
    let server = bind_udp(&pair.network.server, SERVER.into())?;
    let client = bind_udp(&pair.network.client, CLIENT.into())?;
    // The longest payload that fits, one byte more, and one that fills the link.
    for length in [1_372, 1_373, 1_472] {
        udp_round_trip(&client, &server, length, WAN_ADDRESS.into())?;
    }
    let counted = pair.drop_count(active, "too-big")?;
    ensure!(counted == 0, "{counted} are dropped");
    Ok(())
}
