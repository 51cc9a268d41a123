//! Two providers with source NAT, of which the first fails.

use std::fmt::Write as _;
use std::io::{ErrorKind, Read as _};
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::sockets::{receive, tcp_pair, transfer_bulk, udp, udp_round_trip};
use integration::{Pair, PairOptions, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::Host;
use lab::link::{Cut, PortConfig};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, WAN_ADDRESS};

use super::{reports, run};
use crate::TANDEM;

pub(crate) const CASES: &[Case] = &[
    case!(a_service_route_leaves_a_silent_gateway),
    case!(a_static_route_leaves_a_link_that_is_down),
    case!(flows_leave_a_provider_that_is_dead_behind_its_gateway),
    case!(a_fault_of_one_node_moves_the_role_and_ends_no_session).exclusive(),
];

/// Both providers lead to this address.
pub(super) const FAR: Ipv4Addr = Ipv4Addr::new(198, 19, 0, 1);

const NEXT_HOPS: &str = "\
service far address 198.19.0.0/24
service far access-policy lan permission allow
router pair service-route far service-name far
router pair service-route far next-hop a wan gateway-ip 203.0.113.10
router pair service-route far next-hop b wan gateway-ip 203.0.113.10
router pair service-route far next-hop a two gateway-ip 198.51.100.10
router pair service-route far next-hop b two gateway-ip 198.51.100.10
";

const STATIC_ROUTES: &str = "\
router pair routing default-instance static-route 0.0.0.0/0 1 next-hop 203.0.113.10
router pair routing default-instance static-route 0.0.0.0/0 9 next-hop 198.51.100.10
";

const TRACK_BEHIND: &str =
    "router pair redundancy-group pair track 198.19.0.9 gateway-ip 203.0.113.10\n";

/// A pair with a second uplink and these `settings`, its active node, and the second provider.
pub(super) fn site(sandbox: &Sandbox, settings: &str) -> Result<(Pair, Side, Host)> {
    let mut more = String::new();
    for line in settings.lines() {
        writeln!(more, "config authority {line}")?;
    }
    for (node, utility, priority) in [("a", 2, 110), ("b", 3, 100)] {
        writeln!(
            more,
            "config authority router pair redundancy-group pair member {node} two node {node}"
        )?;
        for line in [
            "interface-name two0",
            "vrrp enabled true",
            "vrrp vrid 30",
            "vrrp advertisement-interval 100",
            &format!("vrrp priority {priority}"),
            "network-interface two global-id 3",
            "network-interface two source-nat true",
            "network-interface two address 198.51.100.1 prefix-length 24",
            &format!(
                "network-interface two address 198.51.100.1 utility-ip-address 198.51.100.{utility}"
            ),
        ] {
            writeln!(
                more,
                "config authority router pair node {node} device-interface two {line}"
            )?;
        }
    }
    let edit =
        |name: &str, text: &str| [text, if name == "site.conf" { &more } else { "" }].concat();
    let mut pair = Pair::prepare(
        sandbox,
        TANDEM,
        PairOptions {
            edit: &edit,
            ..PairOptions::default()
        },
    )?;
    let (network, second) = (&pair.network, Host::new("second")?);
    network.switch.bridge("two")?;
    for host in [
        &second,
        &network.node(Side::A).host,
        &network.node(Side::B).host,
    ] {
        network
            .switch
            .connect(host, PortConfig::new("two", "two0"))?;
    }
    network.enable_xdp_redirect()?;
    run(&second, "ip address add 198.51.100.10/24 dev two0")?;
    run(&second, "ip address add 198.19.0.1/32 dev lo")?;
    run(&network.server, "ip address add 198.19.0.1/32 dev lo")?;
    run(&network.server, "ip address add 198.19.0.9/32 dev lo")?;
    for member in Member::ALL {
        pair.start(member)?;
    }
    let active = pair.wait_until_ready()?;
    pair.wait_for_verdict(active, "protected")?;
    Ok((pair, active, second))
}

/// After `fail`, a UDP flow continues through the second provider and an idle TCP connection is reset.
pub(super) fn flows_move(
    pair: &Pair,
    second: &Host,
    fail: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let (client, server) = (
        udp(&pair.network.client, CLIENT.into())?,
        udp(&pair.network.server, FAR.into())?,
    );
    for _ in 0..3 {
        udp_round_trip(&client, &server, 100, WAN_ADDRESS.into())?;
    }
    let target = server.local_addr()?;
    let mirror = second.run(|| std::net::UdpSocket::bind(target))??;
    mirror.set_read_timeout(Some(Duration::from_millis(50)))?;
    let (mut connection, _server, _) = tcp_pair(&pair.network, FAR.into())?;
    fail()?;
    let (_, source) = wait::until("the flow to move", || {
        client.send_to(b"x", target)?;
        receive(&mirror).map(Some)
    })?;
    ensure!(source.ip() == Ipv4Addr::new(198, 51, 100, 1), "{source}");
    mirror.send_to(b"y", source)?;
    ensure!(receive(&client)?.0 == b"y");
    let read = connection.read(&mut [0]).map_err(|error| error.kind());
    ensure!(read == Err(ErrorKind::ConnectionReset), "{read:?}");
    Ok(())
}

fn a_service_route_leaves_a_silent_gateway(sandbox: &Sandbox) -> Result<()> {
    let (pair, active, second) = site(sandbox, NEXT_HOPS)?;
    flows_move(&pair, &second, || {
        run(&pair.network.server, "ip link set wan0 down").map(drop)
    })?;
    run(&second, "ip link set two0 down")?;
    reports(&pair, "next-hop")?;
    run(&pair.network.server, "ip link set wan0 up")?;
    wait::until_true("only the second uplink to be down", || {
        let reply = pair.wait_for_verdict(active, "degraded")?.to_string();
        Ok(reply.contains("fails its probes on two") && !reply.contains("no live next hop"))
    })?;
    let (_, _, source) = tcp_pair(&pair.network, FAR.into())?;
    ensure!(source.ip() == WAN_ADDRESS, "{source}");
    run(&second, "ip link set two0 up")?;
    pair.wait_for_verdict(active, "protected").map(drop)
}

fn a_static_route_leaves_a_link_that_is_down(sandbox: &Sandbox) -> Result<()> {
    let (pair, active, second) = site(sandbox, STATIC_ROUTES)?;
    let cut = |side| {
        pair.network
            .switch
            .cut_carriers([&pair.network.node(side).wan])
    };
    flows_move(&pair, &second, || {
        // Two carriers never fail at the same instant. In this order the role moves, so the standby needs the sessions.
        pair.wait_for_replication(2)?;
        cut(active)?;
        pair.wait_until_active(active.other())?;
        Ok(cut(active.other())?)
    })
}

fn flows_leave_a_provider_that_is_dead_behind_its_gateway(sandbox: &Sandbox) -> Result<()> {
    let (pair, active, second) = site(sandbox, &[STATIC_ROUTES, TRACK_BEHIND].concat())?;
    flows_move(&pair, &second, || {
        run(&pair.network.server, "ip address flush dev lo scope global").map(drop)
    })?;
    pair.wait_for_route(active, "198.19.0.1", "static 198.51.100.10 fresh")?;
    let routes = pair.list(active, "rib static", "routes")?;
    ensure!(
        routes
            .iter()
            .map(|it| integration::reply::string_field(it, "state"))
            .eq(["dead", "selected"]),
        "{routes:?}"
    );
    pair.wait_for_alarm(active, "gateway-down").map(drop)
}

fn a_fault_of_one_node_moves_the_role_and_ends_no_session(sandbox: &Sandbox) -> Result<()> {
    let (pair, active, _second) = site(sandbox, &[NEXT_HOPS, TRACK_BEHIND].concat())?;
    let (mut client, mut server, _) = tcp_pair(&pair.network, FAR.into())?;
    pair.wait_for_replication(1)?;
    pair.network
        .cut(active, &pair.network.node(active).wan, Cut::Silent)?;
    pair.wait_until_active(active.other())?;
    transfer_bulk(&mut client, &mut server)
}
