//! Two service-routes with probes. The preferred uplink has no utility addresses, so only the active node can probe it.

use std::io::{ErrorKind, Read as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::reply::string_field;
use integration::sockets::{
    bind_udp, check_two_way_bulk_transfer, connect_hosts, connect_tcp, listen_tcp,
    receive_datagram, udp_round_trip,
};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::site::Fault;
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, WAN_ADDRESS};

use super::run_on_host;
use super::uplinks::{REMOTE_HOST, check_uplink_failover};

pub(crate) const CASES: &[Case] = &[
    case!(failed_uplink_probe_moves_traffic_to_the_backup_even_after_a_takeover),
    case!(unresponsive_gateway_stays_marked_down_after_a_takeover),
    case!(open_flows_fail_back_from_a_metered_uplink_after_a_takeover),
    case!(port_forward_avoids_a_silent_server_and_resets_its_clients_when_removed),
];

const SERVICE_ROUTES_CONFIG: &str = "\
service far address 198.19.0.0/24
service far access-policy lan permission allow
router pair service-route second service-name far
router pair service-route second next-hop a two gateway-ip 198.51.100.10
router pair service-route first service-name far
router pair service-route first next-hop a wan gateway-ip 203.0.113.10
router pair service-route first priority 10
service web interface-address two
service web scope public
service web transport tcp port-range 8080
router pair service-route web service-name web
router pair service-route web nat-target 192.0.2.100
";

const ICMP_PROBE_CONFIG: &str = "\
router pair icmp-probe-profile far probe-address 198.19.0.9
router pair service-route first reachability-detection probe far icmp-probe-profile far
router pair service-route first reachability-detection hold-down 1
";

const FAILBACK_CONFIG: &str = "\
router pair service-route second failback true
router pair service-route second failback-delay 1
";

/// A forward whose preferred server does not exist at first.
const TWO_SERVERS_CONFIG: &str = "\
service web interface-address wan
service web scope public
service web transport tcp port-range 8080
router pair service-route first service-name web
router pair service-route first nat-target 192.0.2.80
router pair service-route first priority 10
router pair service-route spare service-name web
router pair service-route spare nat-target 192.0.2.100
";

fn port_forward_avoids_a_silent_server_and_resets_its_clients_when_removed(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, active, _second) =
        super::uplinks::start_two_uplink_pair(sandbox, TWO_SERVERS_CONFIG)?;
    let (lan, wan) = (&pair.network.client, &pair.network.server);
    let listener = lan.run(|| TcpListener::bind((Ipv4Addr::UNSPECIFIED, 8080)))??;
    let connect_expecting = |server: Ipv4Addr| {
        let mut outside = connect_tcp(wan, (WAN_ADDRESS, 8080).into())?;
        let (mut inside, _) = listener.accept()?;
        ensure!(inside.local_addr()?.ip() == server, "{inside:?}");
        inside.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
        check_two_way_bulk_transfer(&mut outside, &mut inside)?;
        Ok((outside, inside))
    };
    for side in [active, active.other()] {
        wait::until("the server to count as down", || {
            expect_preferred_path(&pair, side, ["down", "server-down"]).map(Some)
        })?;
    }
    pair.wait_for_alarm(active, "service-path-down")?;
    let (mut outside, mut inside) = connect_expecting(CLIENT)?;

    run_on_host(lan, "ip address add 192.0.2.80/32 dev lo")?;
    wait::until("the server to return", || {
        expect_preferred_path(&pair, active, ["up", ""]).map(Some)
    })?;
    connect_expecting(Ipv4Addr::new(192, 0, 2, 80))?;
    check_two_way_bulk_transfer(&mut outside, &mut inside)?;

    let text = std::fs::read_to_string(pair.member_dir(Member::Node(active)).join("site.conf"))?;
    let disabled = text + "config authority service web enabled false\n";
    pair.commit(active, &disabled)?.expect_exit(0, &[])?;
    let read = outside.read(&mut [0]).map_err(|error| error.kind());
    ensure!(read == Err(ErrorKind::ConnectionReset), "{read:?}");
    Ok(())
}

fn start_multi_wan_pair(sandbox: &Sandbox, settings: &str) -> Result<(Pair, Side, Host)> {
    let (mut pair, active, second) = super::uplinks::start_two_uplink_pair(sandbox, settings)?;
    let text = std::fs::read_to_string(pair.member_dir(Member::Node(active)).join("site.conf"))?;
    let lines: Vec<_> = text
        .lines()
        .filter(|it| !(it.contains("utility-ip-address") && it.contains("203.0.113.")))
        .collect();
    pair.commit(active, &lines.join("\n"))?
        .expect_exit(0, &[])?;
    let active = pair.wait_until_ready()?;
    Ok((pair, active, second))
}

/// Fails unless the service path of the preferred uplink has the `expected` state and reason.
fn expect_preferred_path(pair: &Pair, side: Side, expected: [&str; 2]) -> Result<()> {
    let paths = pair.show_nonempty_array(side, "service-path", "paths")?;
    let path = paths
        .iter()
        .find(|it| string_field(it, "service_route") == "first")
        .context("no such path")?;
    ensure!(
        [string_field(path, "state"), string_field(path, "reason")] == expected,
        "{path}"
    );
    Ok(())
}

/// Fails the active node, and checks that its peer keeps the preferred uplink down for `reason` and uses the second
/// one.
fn check_takeover_keeps_backup_uplink(
    pair: &mut Pair,
    active: Side,
    second: &Host,
    reason: &str,
) -> Result<()> {
    let standby = active.other();
    wait::until("the standby to adopt the failure", || {
        expect_preferred_path(pair, standby, ["down", reason]).map(Some)
    })?;
    pair.wait_for_alarm(active, "service-path-down")?;
    pair.fail_over(active, Fault::PowerCut)?;
    wait::check_repeatedly_for(Duration::from_secs(3), || {
        expect_preferred_path(pair, standby, ["down", reason])
    })?;
    let server = listen_tcp(second, REMOTE_HOST.into())?;
    connect_tcp(&pair.network.client, server.local_addr()?).map(drop)
}

fn failed_uplink_probe_moves_traffic_to_the_backup_even_after_a_takeover(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active, second) = start_multi_wan_pair(
        sandbox,
        &[SERVICE_ROUTES_CONFIG, ICMP_PROBE_CONFIG].concat(),
    )?;
    // A remote client connects through the backup uplink, while the preferred route to it is up.
    run_on_host(&second, "ip route add 198.51.100.1 dev two0 src 198.19.0.1")?;
    let web = pair
        .network
        .client
        .run(|| TcpListener::bind((CLIENT, 8080)))??;
    let mut outside = connect_tcp(
        &second,
        SocketAddr::from((Ipv4Addr::new(198, 51, 100, 1), 8080)),
    )?;
    let (mut inside, source) = web.accept()?;
    ensure!(source.ip() == REMOTE_HOST, "{source}");
    check_uplink_failover(&pair, &second, || {
        run_on_host(&pair.network.server, "ip address del 198.19.0.9/32 dev lo").map(drop)
    })?;
    check_takeover_keeps_backup_uplink(&mut pair, active, &second, "probe-failed")?;
    run_on_host(&pair.network.server, "ip address add 198.19.0.9/32 dev lo")?;
    wait::until("the path to return", || {
        expect_preferred_path(&pair, active.other(), ["up", ""]).map(Some)
    })?;
    let server = listen_tcp(&pair.network.server, REMOTE_HOST.into())?;
    connect_tcp(&pair.network.client, server.local_addr()?)?;
    inside.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
    check_two_way_bulk_transfer(&mut outside, &mut inside)
}

fn open_flows_fail_back_from_a_metered_uplink_after_a_takeover(sandbox: &Sandbox) -> Result<()> {
    let settings = [SERVICE_ROUTES_CONFIG, ICMP_PROBE_CONFIG, FAILBACK_CONFIG].concat();
    let (mut pair, active, second) = start_multi_wan_pair(sandbox, &settings)?;
    run_on_host(&pair.network.server, "ip address del 198.19.0.9/32 dev lo")?;
    // The standby probes by itself until it applies the commit, so its state says nothing about the active node's.
    for side in Side::BOTH {
        wait::until("the preferred path to fail", || {
            expect_preferred_path(&pair, side, ["down", "probe-failed"]).map(Some)
        })?;
    }
    let backup = Ipv4Addr::new(198, 51, 100, 1).into();
    let client = bind_udp(&pair.network.client, CLIENT.into())?;
    let metered = bind_udp(&second, REMOTE_HOST.into())?;
    udp_round_trip(&client, &metered, 100, backup)?;
    let (mut connection, mut accepted, _) =
        connect_hosts(&pair.network.client, &second, REMOTE_HOST.into())?;
    accepted.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
    pair.wait_for_replication(2)?;
    check_takeover_keeps_backup_uplink(&mut pair, active, &second, "probe-failed")?;
    udp_round_trip(&client, &metered, 100, backup)?;
    check_two_way_bulk_transfer(&mut connection, &mut accepted)?;

    let target = metered.local_addr()?;
    let preferred = pair.network.server.run(|| UdpSocket::bind(target))??;
    preferred.set_read_timeout(Some(Duration::from_millis(50)))?;
    run_on_host(&pair.network.server, "ip address add 198.19.0.9/32 dev lo")?;
    let (_, source) = wait::until("the flow to return", || {
        client.send_to(b"x", target)?;
        receive_datagram(&preferred).map(Some)
    })?;
    ensure!(source.ip() == WAN_ADDRESS, "{source}");
    let read = connection.read(&mut [0]).map_err(|error| error.kind());
    ensure!(read == Err(ErrorKind::ConnectionReset), "{read:?}");
    Ok(())
}

fn unresponsive_gateway_stays_marked_down_after_a_takeover(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active, second) = start_multi_wan_pair(sandbox, SERVICE_ROUTES_CONFIG)?;
    run_on_host(&pair.network.server, "ip link set wan0 down")?;
    check_takeover_keeps_backup_uplink(&mut pair, active, &second, "gateway-down")?;
    run_on_host(&pair.network.server, "ip link set wan0 up")?;
    wait::until("the path to return", || {
        expect_preferred_path(&pair, active.other(), ["up", ""]).map(Some)
    })
}
