//! Learned routes, with the test in place of zebra, and tracked and recursive static routes.

use std::io::{Read as _, Write as _};
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::reply::{array_field, string_field, u64_field};
use integration::routes::{REMOTE_HOST, RouteProbe};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::{SERVER, ip_prefix};
use lab::topology::{QuorumMode, Side};
use lab::zebra::{MockZebra, bgp_route_message, encode_fpm_frames, without_frr};
use wire::fpm::Message;

use crate::router;
const ROUTER_CONFIG_PATH: &str = "config authority router pair";

pub(crate) const CASES: &[Case] = &[
    case!(replicated_route_is_used_after_failover_until_the_hold_time_expires),
    case!(malformed_fpm_frame_closes_the_connection_but_keeps_routes),
    case!(surviving_node_republishes_its_routes_after_the_raft_state_group_restarts).mark_as_slow(),
    case!(tracked_and_recursive_static_routes_follow_gateway_reachability),
];

/// Starts a pair whose active node has learned a route to `REMOTE_HOST` from the mock zebra. Also returns the active
/// side and the zebra connection.
fn start_with_learned_route(
    sandbox: &Sandbox,
    quorum_mode: QuorumMode,
    more: &str,
) -> Result<(Pair, Side, MockZebra)> {
    let spec = without_frr(router().quorum(quorum_mode)).more_config(more);
    let (pair, active) = Pair::launch(sandbox, spec)?;
    let mut zebra = connect_zebra(&pair, active)?;
    zebra.send([bgp_route_message(
        ip_prefix(REMOTE_HOST, 24),
        zebra.wan_ifindex,
        SERVER.into(),
    )])?;
    pair.wait_for_route(active, "198.51.100.7", "bgp 203.0.113.10 fresh")?;
    pair.wait_for_route(active.other(), "198.51.100.7", "bgp 203.0.113.10 copy")?;
    Ok((pair, active, zebra))
}

fn connect_zebra(pair: &Pair, side: Side) -> Result<MockZebra> {
    let node = pair.process_id(Member::Node(side))?;
    wait::until("the node to listen for zebra", || {
        MockZebra::connect(node).map(Some)
    })
}

fn replicated_route_is_used_after_failover_until_the_hold_time_expires(
    sandbox: &Sandbox,
) -> Result<()> {
    let hold = format!("{ROUTER_CONFIG_PATH} ha routing hold-fib-time 6\n");
    let (mut pair, first, _zebra) = start_with_learned_route(sandbox, QuorumMode::Witness, &hold)?;
    let second = first.other();
    for (metric, expected) in [
        ("routing route-updates received add", 1.0..=1.0),
        ("fib programming-latency", 1.0..=5e6),
    ] {
        let reply = pair.show(first, &format!("stats {metric}"))?;
        let value = reply
            .pointer("/stats/0/value")
            .and_then(serde_json::Value::as_f64);
        ensure!(value.is_some_and(|it| expected.contains(&it)), "{reply}");
    }
    let status = pair.wait_for_ha_verdict(second, "degraded")?.to_string();
    ensure!(
        status.contains("FRR is not installed") && status.contains("apt-get install frr"),
        "{status}"
    );
    let probe = RouteProbe::start(&pair, REMOTE_HOST.into())?;
    probe.wait_for_reply()?;
    pair.wait_for_replication(1)?;

    pair.power_off(first)?;
    pair.wait_for_route(second, "198.51.100.7", "bgp 203.0.113.10 stale")?;
    probe.wait_for_reply()?;
    let reply = pair.wait_for_routing_convergence(second, 1)?;
    let is_it = |sweep| {
        (string_field(sweep, "cause"), u64_field(sweep, "swept")) == ("hold time".to_owned(), 1)
    };
    ensure!(
        array_field(&reply, "sweeps")
            .iter()
            .any(|sweep| is_it(sweep) && u64_field(sweep, "held_ms") >= 6_000),
        "{reply}"
    );
    wait::until_true("packets to end", || {
        Ok(pair.drop_count(second, "no-route")? > 0)
    })?;

    // The session survives without a route.
    ensure!(pair.ha_status(second)?.installed_session_count == 1);
    let mut zebra = connect_zebra(&pair, second)?;
    zebra.send([bgp_route_message(
        ip_prefix(REMOTE_HOST, 25),
        zebra.wan_ifindex,
        SERVER.into(),
    )])?;
    probe.wait_for_reply()?;
    pair.power_on(first)?;
    pair.wait_for_same_routes()
}

fn malformed_fpm_frame_closes_the_connection_but_keeps_routes(sandbox: &Sandbox) -> Result<()> {
    let (pair, active, _first) = start_with_learned_route(sandbox, QuorumMode::Witness, "")?;
    let withdrawal = encode_fpm_frames([Message::Withdrawal(ip_prefix(REMOTE_HOST, 24))]);
    for (offset, byte) in [(0, 2), (1, 2), (3, 3), (4, 200), (21, 33), (32, 1)] {
        let mut zebra = connect_zebra(&pair, active)?;
        zebra.send([bgp_route_message(
            ip_prefix(REMOTE_HOST, 24),
            zebra.wan_ifindex,
            SERVER.into(),
        )])?;
        let mut frame = withdrawal.clone();
        frame.splice(offset..=offset, [byte]);
        zebra.stream.write_all(&frame)?;
        zebra.stream.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
        ensure!(zebra.stream.read(&mut [0])? == 0, "the connection is open");
        pair.wait_for_route(active, "198.51.100.7", "bgp 203.0.113.10 stale")?;
    }
    let log = pair.log_tail(Member::Node(active), 50);
    ensure!(
        log.matches("zebra's FPM connection closed").count() == 6 && log.contains("version 2"),
        "{log}"
    );
    pair.wait_for_same_routes()
}

/// Checks that the surviving node republishes its routes after the state group is lost with its peer, as happens
/// without a witness.
fn surviving_node_republishes_its_routes_after_the_raft_state_group_restarts(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, first, _zebra) = start_with_learned_route(sandbox, QuorumMode::ForceQuorum, "")?;
    let second = first.other();
    pair.power_off(first)?;
    pair.wait_for_route(second, "198.51.100.7", "bgp 203.0.113.10 stale")?;
    pair.wait_for_ha_verdict(second, "no-quorum")?;
    pair.wait_for_ha_verdict(second, "unprotected")?;
    pair.power_on(first)?;
    pair.wait_for_route(first, "198.51.100.7", "bgp 203.0.113.10 copy")?;
    wait::check_repeatedly_for(Duration::from_millis(500), || {
        ensure!(pair.fib_route(second, "198.51.100.7")? == "bgp 203.0.113.10 stale");
        Ok(())
    })
}

fn tracked_and_recursive_static_routes_follow_gateway_reachability(
    sandbox: &Sandbox,
) -> Result<()> {
    let routes = format!("{ROUTER_CONFIG_PATH} routing default-instance static-route");
    let more = format!(
        "{ROUTER_CONFIG_PATH} redundancy-group pair track 203.0.113.20 weight 1\n\
         {routes} 198.51.100.0/24 5 next-hop 203.0.113.20\n{routes} 198.51.100.0/24 5 tracked true\n\
         {routes} 198.19.0.0/16 1 next-hop {REMOTE_HOST}\n{routes} 198.19.0.0/16 1 recursive true\n"
    );
    let (pair, active, mut zebra) = start_with_learned_route(sandbox, QuorumMode::Witness, &more)?;
    let rib = pair.show(active, "rib static")?.to_string();
    ensure!(
        rib.contains("gateway 203.0.113.20 does not answer"),
        "{rib}"
    );
    for side in Side::BOTH {
        pair.wait_for_route(side, "198.19.0.1", "static 203.0.113.10 fresh")?;
    }
    zebra.send([Message::Withdrawal(ip_prefix(REMOTE_HOST, 24))])?;
    pair.wait_for_route(active.other(), "198.19.0.1", "")?;
    let gateway = ip_prefix([203, 0, 113, 20], 24);
    pair.network.server.add_address("wan0", gateway)?;
    for side in Side::BOTH {
        pair.wait_for_route(side, "198.19.0.1", "static 203.0.113.20 fresh")?;
    }
    Ok(())
}
