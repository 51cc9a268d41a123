//! Routing protocols that run on both nodes, or on each of two routers.

use anyhow::{Result, ensure};
use integration::routes::{REMOTE_HOST, RouteProbe};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::link::LinkFault;
use lab::sandbox::Sandbox;
use lab::site::{Fault, SiteSpec};
use lab::topology::{Side, dual_router};

use super::provider::{ProviderProtocols, ProviderRouter, RoutingSoftware};
use super::{
    BGP_CONFIG, EXPECTED_NON_STALE_BGP_ROUTE, LAN_PREFIX, expect_no_frr_restart_or_error,
    start_with_provider,
};
use crate::router;

/// Node a's own WAN address, with which the provider peers.
const NODE_A_WAN_ADDRESS: &str = "203.0.113.2";
const NODE_B_WAN_ADDRESS: &str = "203.0.113.3";

pub(super) fn each_node_has_its_own_bgp_session_if_routing_runs_on_both(
    sandbox: &Sandbox,
) -> Result<()> {
    let both = "R ha routing prefer both
B standby prepend 2
B neighbor 203.0.113.10 auth-password s3cr3t!
B neighbor 203.0.113.10 bfd interval 200
";
    let (mut pair, second, provider) = start_with_provider(
        sandbox,
        &[BGP_CONFIG, both],
        RoutingSoftware::Bird,
        ProviderProtocols::BgpWithBothNodes,
    )?;
    let first = second.other();
    for side in Side::BOTH {
        pair.wait_for_routing_convergence(side, 1)?;
        pair.wait_for_route(side, "198.51.100.7", EXPECTED_NON_STALE_BGP_ROUTE)?;
    }
    provider.wait_for_route("192.0.2.0/24 via 203.0.113.1 ")?;
    let probe = RouteProbe::start(&pair, REMOTE_HOST.into())?;
    pair.wait_for_ha_verdict(second, "protected")?;
    pair.wait_until_active(second)?;

    // A node without routes gives up the active role, and is refused as a switchover target.
    provider.disable_neighbors(&[if second == Side::A {
        NODE_A_WAN_ADDRESS
    } else {
        NODE_B_WAN_ADDRESS
    }])?;
    pair.wait_until_active(first)?;
    probe.wait_for_reply()?;
    pair.run_cli(first, &["request", "ha", "switchover"])?
        .expect_exit(5, &[])?;
    provider.disable_neighbors(&[])?;
    pair.wait_for_ha_verdict(first, "protected")?;

    let withdrawals = provider.withdrawal_count(LAN_PREFIX);
    pair.fail_over(first, Fault::PowerCut)?;
    probe.wait_for_reply()?;
    // BFD withdraws the dead node's path long before the BGP hold time expires.
    wait::until("BFD to miss the dead node", || {
        ensure!(
            provider.withdrawal_count(LAN_PREFIX) > withdrawals,
            "{}",
            provider.log_tail()
        );
        Ok(Some(()))
    })?;
    ensure!(pair.fib_route(second, "198.51.100.7")? == EXPECTED_NON_STALE_BGP_ROUTE);
    expect_no_frr_restart_or_error(&pair, second)
}

/// Checks that the provider's BGP route follows the active one of two independent routers, as in the example of
/// docs/operate/routing.md.
pub(super) fn provider_route_follows_the_active_role_between_two_routers(
    sandbox: &Sandbox,
) -> Result<()> {
    let text = include_str!("../../../../proto/config/examples/dual-router.conf");
    let edge = |side| dual_router::edge_router(router(), side).config(text);
    let (mut pair, _) = Pair::launch(sandbox, SiteSpec::dual_router(edge))?;
    let provider = ProviderRouter::start(
        &pair,
        RoutingSoftware::Bird,
        ProviderProtocols::BgpWithBothNodes,
    )?;
    for side in Side::BOTH {
        pair.wait_for_routing_convergence(side, 1)?;
        pair.wait_for_route(side, "198.51.100.7", EXPECTED_NON_STALE_BGP_ROUTE)?;
    }
    let probe = RouteProbe::start(&pair, REMOTE_HOST.into())?;
    let serves = |pair: &Pair, side, address| {
        pair.wait_until_active(side)?;
        provider.wait_for_last_route_event(LAN_PREFIX, &format!("via {address} "))?;
        probe.wait_for_reply()
    };
    serves(&pair, Side::A, NODE_A_WAN_ADDRESS)?;
    let standby = pair.show(Side::B, "ha")?.to_string();
    ensure!(!standby.contains("no node is active"), "{standby}");

    // BGP stays up when the LAN is down, so only the longer AS path redirects the provider.
    let node = pair.network.node(Side::A);
    for port in [&node.lan, &node.wan] {
        pair.network.cut(Side::A, port, LinkFault::CarrierLoss)?;
        serves(&pair, Side::B, NODE_B_WAN_ADDRESS)?;
        pair.network.restore(Side::A, port)?;
        serves(&pair, Side::A, NODE_A_WAN_ADDRESS)?;
    }
    let maintenance = ["request", "ha", "maintenance"];
    // The output must not warn that the router is still active.
    pair.run_cli(Side::A, &maintenance)?
        .expect_exit(0, &["at the latest.\nRun 'tandem request"])?;
    serves(&pair, Side::B, NODE_B_WAN_ADDRESS)?;
    pair.run_cli(Side::A, &[&maintenance[..], &["--end"]].concat())?
        .expect_exit(0, &[])?;
    let since = serves(&pair, Side::A, NODE_A_WAN_ADDRESS)?;
    for side in Side::BOTH {
        expect_no_frr_restart_or_error(&pair, side)?;
    }
    pair.terminate(Member::Node(Side::A))?;
    serves(&pair, Side::B, NODE_B_WAN_ADDRESS)?;
    let (lost, log) = (
        probe.probes_lost_until_next_reply(since)?,
        provider.log_tail(),
    );
    ensure!(
        log.contains("Received: Administrative shutdown"),
        "{lost} are lost: {log}"
    );
    Ok(())
}
