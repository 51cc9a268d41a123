//! Two service-routes with probes. The preferred uplink has no utility addresses, so only the active node can probe it.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::reply::string_field;
use integration::sockets::{connect, listener, transfer_bulk};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::CLIENT;

use super::run;
use super::uplinks::{FAR, flows_move};

pub(crate) const CASES: &[Case] = &[
    case!(a_failed_probe_moves_traffic_and_outlasts_a_takeover),
    case!(a_silent_gateway_stays_dead_after_a_takeover),
];

const ROUTES: &str = "\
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

const PROBE: &str = "\
router pair icmp-probe-profile far probe-address 198.19.0.9
router pair service-route first reachability-detection probe far icmp-probe-profile far
router pair service-route first reachability-detection hold-down 1
";

fn site(sandbox: &Sandbox, settings: &str) -> Result<(Pair, Side, Host)> {
    let (mut pair, active, second) = super::uplinks::site(sandbox, settings)?;
    let text = std::fs::read_to_string(pair.home(Member::Node(active)).join("site.conf"))?;
    let lines: Vec<_> = text
        .lines()
        .filter(|it| !(it.contains("utility-ip-address") && it.contains("203.0.113.")))
        .collect();
    pair.commit(active, &lines.join("\n"))?
        .expect_exit(0, &[])?;
    let active = pair.wait_until_ready()?;
    Ok((pair, active, second))
}

/// Fails unless the preferred path has this state and reason.
fn first_is(pair: &Pair, side: Side, expected: [&str; 2]) -> Result<()> {
    let paths = pair.list(side, "service-path", "paths")?;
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

/// Kills the active node, and checks that the other one keeps off the first uplink.
fn take_over(pair: &mut Pair, active: Side, second: &Host, reason: &str) -> Result<()> {
    let standby = active.other();
    wait::until("the standby to adopt the failure", || {
        first_is(pair, standby, ["down", reason]).map(Some)
    })?;
    pair.wait_for_alarm(active, "service-path-down")?;
    pair.fail(active)?;
    pair.wait_until_active(standby)?;
    wait::throughout(Duration::from_secs(3), || {
        first_is(pair, standby, ["down", reason])
    })?;
    let server = listener(second, FAR.into())?;
    connect(&pair.network.client, server.local_addr()?).map(drop)
}

fn a_failed_probe_moves_traffic_and_outlasts_a_takeover(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active, second) = site(sandbox, &[ROUTES, PROBE].concat())?;
    // A remote client connects through the backup uplink, while the preferred route to it is up.
    run(&second, "ip route add 198.51.100.1 dev two0 src 198.19.0.1")?;
    let web = pair
        .network
        .client
        .run(|| TcpListener::bind((CLIENT, 8080)))??;
    let mut outside = connect(
        &second,
        SocketAddr::from((Ipv4Addr::new(198, 51, 100, 1), 8080)),
    )?;
    let (mut inside, source) = web.accept()?;
    ensure!(source.ip() == FAR, "{source}");
    flows_move(&pair, &second, || {
        run(&pair.network.server, "ip address del 198.19.0.9/32 dev lo").map(drop)
    })?;
    take_over(&mut pair, active, &second, "probe-failed")?;
    run(&pair.network.server, "ip address add 198.19.0.9/32 dev lo")?;
    wait::until("the path to return", || {
        first_is(&pair, active.other(), ["up", ""]).map(Some)
    })?;
    let server = listener(&pair.network.server, FAR.into())?;
    connect(&pair.network.client, server.local_addr()?)?;
    inside.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
    transfer_bulk(&mut outside, &mut inside)
}

fn a_silent_gateway_stays_dead_after_a_takeover(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active, second) = site(sandbox, ROUTES)?;
    run(&pair.network.server, "ip link set wan0 down")?;
    take_over(&mut pair, active, &second, "gateway-down")?;
    run(&pair.network.server, "ip link set wan0 up")?;
    wait::until("the path to return", || {
        first_is(&pair, active.other(), ["up", ""]).map(Some)
    })
}
