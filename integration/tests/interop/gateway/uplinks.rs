//! Two providers with source NAT, of which the first fails.

use std::io::{ErrorKind, Read as _};
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::sockets::{
    bind_udp, check_two_way_bulk_transfer, connect_client_to_server, receive_datagram,
    udp_round_trip,
};
use integration::{Pair, wait};
use lab::harness::{Case, case};
use lab::host::Host;
use lab::link::LinkFault;
use lab::sandbox::Sandbox;
use lab::site::{HostSpec, LanOrWan};
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, WAN_ADDRESS};

use super::{run_on_host, wait_for_failed_check};
use crate::router;

pub(crate) const CASES: &[Case] = &[
    case!(service_route_moves_to_the_second_uplink_when_its_gateway_is_silent),
    case!(default_route_moves_to_the_second_uplink_when_its_link_is_down),
    case!(flows_move_to_the_second_uplink_when_a_tracked_remote_host_is_lost),
    case!(uplink_fault_on_one_node_causes_failover_and_keeps_sessions).run_alone(),
];

/// The address of a remote host that is reachable through both providers.
pub(super) const REMOTE_HOST: Ipv4Addr = Ipv4Addr::new(198, 19, 0, 1);

const TWO_NEXT_HOPS_CONFIG: &str = "\
service far address 198.19.0.0/24
service far access-policy lan permission allow
router pair service-route far service-name far
router pair service-route far next-hop a wan gateway-ip 203.0.113.10
router pair service-route far next-hop b wan gateway-ip 203.0.113.10
router pair service-route far next-hop a two gateway-ip 198.51.100.10
router pair service-route far next-hop b two gateway-ip 198.51.100.10
";

pub(super) const DEFAULT_ROUTES_CONFIG: &str = "\
router pair routing default-instance static-route 0.0.0.0/0 1 next-hop 203.0.113.10
router pair routing default-instance static-route 0.0.0.0/0 9 next-hop 198.51.100.10
";

const TRACK_REMOTE_HOST_CONFIG: &str =
    "router pair redundancy-group pair track 198.19.0.9 gateway-ip 203.0.113.10\n";

const SECOND_UPLINK_CONFIG: &str = "\
router pair redundancy-group pair member NODE two node NODE
TWO interface-name two0
TWO vrrp enabled true
TWO vrrp vrid 30
TWO vrrp advertisement-interval 100
TWO network-interface two global-id 3
TWO network-interface two source-nat true
TWO network-interface two address 198.51.100.1 prefix-length 24
router pair node a device-interface two vrrp priority 110
router pair node b device-interface two vrrp priority 100
router pair node a device-interface two network-interface two address 198.51.100.1 utility-ip-address 198.51.100.2
router pair node b device-interface two network-interface two address 198.51.100.1 utility-ip-address 198.51.100.3
";

/// Starts a pair with a second uplink and the additional `settings`. Also returns its active side and the second
/// provider's host.
pub(super) fn start_two_uplink_pair(
    sandbox: &Sandbox,
    settings: &str,
) -> Result<(Pair, Side, Host)> {
    let second = HostSpec::new("second")
        .address("198.19.0.1")
        .port("two", "two0")
        .address("198.51.100.10/24");
    let server = HostSpec::new("server").addresses(["198.19.0.1", "198.19.0.9"]);
    let uplink = SECOND_UPLINK_CONFIG.replace("TWO", "router pair node NODE device-interface two");
    let site = router()
        .settings(settings)
        .settings(&uplink)
        .site()
        .segment("two", "two0")
        .host(second)
        .host(server)
        .xdp_redirect();
    let (pair, active) = Pair::launch(sandbox, site)?;
    let second = pair.named_host("second")?;
    pair.wait_for_ha_verdict(active, "protected")?;
    Ok((pair, active, second))
}

/// Calls `fail`, and checks that a UDP flow continues through the second provider and an idle TCP connection is reset.
pub(super) fn check_uplink_failover(
    pair: &Pair,
    second: &Host,
    fail: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let (client, server) = (
        bind_udp(&pair.network.client, CLIENT.into())?,
        bind_udp(&pair.network.server, REMOTE_HOST.into())?,
    );
    for _ in 0..3 {
        udp_round_trip(&client, &server, 100, WAN_ADDRESS.into())?;
    }
    let target = server.local_addr()?;
    let mirror = second.run(|| std::net::UdpSocket::bind(target))??;
    mirror.set_read_timeout(Some(Duration::from_millis(50)))?;
    let (mut connection, _server, _) = connect_client_to_server(&pair.network, REMOTE_HOST.into())?;
    fail()?;
    let (_, source) = wait::until("the flow to move", || {
        client.send_to(b"x", target)?;
        receive_datagram(&mirror).map(Some)
    })?;
    ensure!(source.ip() == Ipv4Addr::new(198, 51, 100, 1), "{source}");
    mirror.send_to(b"y", source)?;
    ensure!(receive_datagram(&client)?.0 == b"y");
    let read = connection.read(&mut [0]).map_err(|error| error.kind());
    ensure!(read == Err(ErrorKind::ConnectionReset), "{read:?}");
    Ok(())
}

fn service_route_moves_to_the_second_uplink_when_its_gateway_is_silent(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, active, second) = start_two_uplink_pair(sandbox, TWO_NEXT_HOPS_CONFIG)?;
    check_uplink_failover(&pair, &second, || {
        run_on_host(&pair.network.server, "ip link set wan0 down").map(drop)
    })?;
    run_on_host(&second, "ip link set two0 down")?;
    wait_for_failed_check(&pair, "next-hop")?;
    run_on_host(&pair.network.server, "ip link set wan0 up")?;
    wait::until_true("only the second uplink to be down", || {
        let reply = pair.wait_for_ha_verdict(active, "degraded")?.to_string();
        Ok(reply.contains("fails its probes on two") && !reply.contains("no live next hop"))
    })?;
    let (_, _, source) = connect_client_to_server(&pair.network, REMOTE_HOST.into())?;
    ensure!(source.ip() == WAN_ADDRESS, "{source}");
    run_on_host(&second, "ip link set two0 up")?;
    pair.wait_for_ha_verdict(active, "protected").map(drop)
}

fn default_route_moves_to_the_second_uplink_when_its_link_is_down(sandbox: &Sandbox) -> Result<()> {
    let (pair, active, second) = start_two_uplink_pair(sandbox, DEFAULT_ROUTES_CONFIG)?;
    let cut = |side| {
        pair.network
            .switch
            .cut_carriers([&pair.network.node(side).wan])
    };
    check_uplink_failover(&pair, &second, || {
        // Two carriers never fail at the same instant. In this order the role moves, so the standby needs the sessions.
        pair.wait_for_replication(2)?;
        cut(active)?;
        pair.wait_until_active(active.other())?;
        Ok(cut(active.other())?)
    })
}

fn flows_move_to_the_second_uplink_when_a_tracked_remote_host_is_lost(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, active, second) = start_two_uplink_pair(
        sandbox,
        &[DEFAULT_ROUTES_CONFIG, TRACK_REMOTE_HOST_CONFIG].concat(),
    )?;
    check_uplink_failover(&pair, &second, || {
        run_on_host(&pair.network.server, "ip address flush dev lo scope global").map(drop)
    })?;
    pair.wait_for_route(active, "198.19.0.1", "static 198.51.100.10 fresh")?;
    let routes = pair.show_nonempty_array(active, "rib static", "routes")?;
    ensure!(
        routes
            .iter()
            .map(|it| integration::reply::string_field(it, "state"))
            .eq(["dead", "selected"]),
        "{routes:?}"
    );
    pair.wait_for_alarm(active, "gateway-down").map(drop)
}

fn uplink_fault_on_one_node_causes_failover_and_keeps_sessions(sandbox: &Sandbox) -> Result<()> {
    let (pair, active, _second) = start_two_uplink_pair(
        sandbox,
        &[TWO_NEXT_HOPS_CONFIG, TRACK_REMOTE_HOST_CONFIG].concat(),
    )?;
    let (mut client, mut server, _) = connect_client_to_server(&pair.network, REMOTE_HOST.into())?;
    pair.wait_for_replication(1)?;
    pair.cut_link(active, LanOrWan::Wan, LinkFault::SilentDrop)?;
    pair.wait_until_active(active.other())?;
    check_two_way_bulk_transfer(&mut client, &mut server)
}
