//! BGP and OSPF with real neighbours, while nodes and daemons die.

mod bfd;
mod both;
mod commits;
mod next_hops;
mod options;
mod provider;
mod read_only;
mod restarts;
mod versions;

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::reply::{array_field, string_field, u64_field};
use integration::routes::{REMOTE_HOST, REMOTE_HOST_V6, RouteProbe};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use crate::router;
use provider::{ProviderProtocols, ProviderRouter, RoutingSoftware};
use restarts::Takeover;

pub(crate) const CASES: &[Case] = &[
    Case::new("frr_never_withdraws_our_prefix_in_a_takeover", |sandbox| {
        check_bgp_takeover(sandbox, RoutingSoftware::Frr)
    })
    .run_alone()
    .mark_as_slow(),
    Case::new("bird_never_withdraws_our_prefix_in_a_takeover", |sandbox| {
        check_bgp_takeover(sandbox, RoutingSoftware::Bird)
    })
    .run_alone()
    .mark_as_slow(),
    Case::new(
        "ospf_routes_from_frr_are_kept_through_a_takeover",
        |sandbox| check_ospf_takeover(sandbox, RoutingSoftware::Frr),
    )
    .run_alone()
    .mark_as_slow(),
    Case::new(
        "ospf_routes_from_bird_are_kept_through_a_takeover",
        |sandbox| check_ospf_takeover(sandbox, RoutingSoftware::Bird),
    )
    .mark_as_slow()
    .run_alone(),
    case!(options::bgp_between_loopbacks_follows_policy_and_can_be_cleared),
    case!(options::ospf_keys_and_filters_apply_at_commit).mark_as_slow(),
    case!(options::static_routes_through_on_link_gateways_are_redistributed).mark_as_slow(),
    case!(restarts::frr_neighbour_keeps_ospf_routes_when_its_designated_router_fails_over)
        .mark_as_slow(),
    case!(restarts::bird_neighbour_keeps_ospf_routes_through_a_node_failure),
    case!(restarts::ospf_neighbour_keeps_routes_through_takeovers_at_default_timers)
        .mark_as_slow()
        .with_timeout(Duration::from_mins(9)),
    case!(restarts::ospfv3_neighbour_keeps_routes_through_takeovers_with_frr_9_or_later)
        .mark_as_slow(),
    Case::new(
        "twenty_bgp_takeovers_with_frr_withdraw_nothing",
        |sandbox| restarts::check_twenty_bgp_takeovers(sandbox, RoutingSoftware::Frr),
    )
    .mark_as_slow()
    .with_timeout(Duration::from_mins(9)),
    Case::new(
        "twenty_bgp_takeovers_with_bird_withdraw_nothing",
        |sandbox| restarts::check_twenty_bgp_takeovers(sandbox, RoutingSoftware::Bird),
    )
    .mark_as_slow()
    .with_timeout(Duration::from_mins(9)),
    Case::new("bird_keeps_its_bfd_sessions_through_takeovers", |sandbox| {
        let takeovers = [Takeover::Switchover, Takeover::KilledProcess];
        bfd::check_takeovers_removal_and_failure(sandbox, RoutingSoftware::Bird, &takeovers)
    })
    .with_timeout(Duration::from_mins(5)),
    Case::new("frr_keeps_its_bfd_sessions_through_takeovers", |sandbox| {
        let takeovers = [Takeover::NodeFailure, Takeover::Switchover];
        bfd::check_takeovers_removal_and_failure(sandbox, RoutingSoftware::Frr, &takeovers)
    })
    .mark_as_slow()
    .with_timeout(Duration::from_mins(5)),
    Case::new(
        "ten_takeovers_with_fast_bfd_to_bird_withdraw_nothing",
        |sandbox| bfd::check_ten_takeovers(sandbox, RoutingSoftware::Bird),
    )
    .run_alone()
    .mark_as_slow()
    .with_timeout(Duration::from_mins(9)),
    Case::new(
        "ten_takeovers_with_fast_bfd_to_frr_withdraw_nothing",
        |sandbox| bfd::check_ten_takeovers(sandbox, RoutingSoftware::Frr),
    )
    .run_alone()
    .mark_as_slow()
    .with_timeout(Duration::from_mins(9)),
    case!(bfd::ospfv3_adjacency_ends_when_bfd_fails).mark_as_slow(),
    case!(next_hops::equal_cost_bgp_paths_survive_a_node_failure),
    case!(next_hops::equal_cost_bgp_paths_survive_a_switchover).mark_as_slow(),
    case!(next_hops::equal_cost_bgp_paths_survive_a_daemon_restart).mark_as_slow(),
    case!(next_hops::equal_cost_ospf_paths_survive_a_node_failure).mark_as_slow(),
    case!(next_hops::bgp_backup_that_returns_first_takes_no_session).mark_as_slow(),
    case!(next_hops::ospf_backup_takes_no_session_in_a_daemon_restart).mark_as_slow(),
    case!(read_only::frr_restarts_with_a_read_only_data_directory),
    case!(versions::an_unsupported_frr_is_refused_until_it_is_replaced),
    case!(killing_any_frr_daemon_loses_no_packets)
        .run_alone()
        .mark_as_slow(),
    case!(bgp_neighbour_without_graceful_restart_is_reported).mark_as_slow(),
    case!(commits::routing_policy_commit_does_not_reset_bgp_sessions)
        .run_alone()
        .mark_as_slow(),
    case!(commits::graceful_restart_works_when_enabled_by_a_later_commit)
        .run_alone()
        .mark_as_slow(),
    case!(commits::removing_a_protocol_withdraws_its_routes_immediately)
        .run_alone()
        .mark_as_slow(),
    case!(both::each_node_has_its_own_bgp_session_if_routing_runs_on_both).mark_as_slow(),
    case!(both::provider_route_follows_the_active_role_between_two_routers)
        .run_alone()
        .mark_as_slow(),
];

const BGP_CONFIG: &str = "
B local-as 64500
B graceful-restart mode enabled
B network 192.0.2.0/24 prefix 192.0.2.0/24
B neighbor 203.0.113.10 neighbor-as 64510
";
const BGP_V6_CONFIG: &str = "
B network 2001:db8:9::/48 prefix 2001:db8:9::/48
B neighbor 2001:db8:2::10 neighbor-as 64510
";
const STATIC_ROUTE_CONFIG: &str = "
I static-route 198.18.7.0/24 1 blackhole true
B redistribute static protocol static
";
const OSPF_CONFIG: &str = "
I ospf ospfv2 area 0.0.0.0 interface a wan hello-interval 1
I ospf ospfv2 area 0.0.0.0 interface a wan dead-interval 4
";
/// Configuration that adds the LAN to OSPF as a passive interface, so that the provider learns its prefix.
const OSPF_LAN_CONFIG: &str = "
I ospf ospfv2 area 0.0.0.0 interface a lan passive true
";
const LAN_PREFIX: &str = "192.0.2.0/24";
const EXPECTED_NON_STALE_BGP_ROUTE: &str = "bgp 203.0.113.10 fresh";

/// Expands the one-letter prefixes of configuration lines: O for OSPF on the WAN, B for BGP, I for the routing instance
/// and R for the router.
fn expand_config_abbreviations(lines: &str) -> String {
    format!("\n{lines}\n")
        .replace("\nO ", "\nI ospf ospfv2 area 0.0.0.0 interface a wan ")
        .replace("\nB ", "\nI routing-protocol bgp ")
        .replace("\nI ", "\nR routing default-instance ")
        .replace("\nR ", "\nconfig authority router pair ")
}

/// Starts a pair with the routing configuration `lines`, and a provider router. Also returns the active side.
fn start_with_provider(
    sandbox: &Sandbox,
    lines: &[&str],
    software: RoutingSoftware,
    protocols: ProviderProtocols,
) -> Result<(Pair, Side, ProviderRouter)> {
    let mut pair = build_pair_with_routing(sandbox, lines)?;
    let provider = ProviderRouter::start(&pair, software, protocols)?;
    let active = pair.start_and_wait()?;
    Ok((pair, active, provider))
}

fn build_pair_with_routing(sandbox: &Sandbox, lines: &[&str]) -> Result<Pair> {
    let more = expand_config_abbreviations(&format!("I router-id 203.0.113.1{}", lines.concat()));
    Pair::build(sandbox, router().more_config(&more))
}

fn last_stale_route_removal(reply: &Value) -> Result<&Value> {
    array_field(reply, "sweeps")
        .last()
        .context("nothing was swept")
}

/// Powers off `side` and changes the provider's routes before the other node can learn them. Leaves the provider
/// paused, which delays its End-of-RIB for longer than the routes take to settle.
fn power_off_and_change_routes(
    pair: &mut Pair,
    side: Side,
    provider: &ProviderRouter,
) -> Result<()> {
    let change_block = |pair: &Pair, verb: &str| {
        ["sport", "dport"].into_iter().try_for_each(|port| {
            let line = format!("ip rule {verb} ipproto tcp {port} 179 blackhole");
            crate::gateway::run_on_host(&pair.network.server, &line).map(drop)
        })
    };
    change_block(pair, "add")?;
    pair.power_off(side)?;
    provider.withdraw_and_change_routes()?;
    provider.signal(Signal::SIGSTOP)?;
    change_block(pair, "del")
}

fn check_bgp_takeover(sandbox: &Sandbox, software: RoutingSoftware) -> Result<()> {
    let parts = [BGP_CONFIG, BGP_V6_CONFIG, STATIC_ROUTE_CONFIG];
    let (mut pair, first, provider) =
        start_with_provider(sandbox, &parts, software, ProviderProtocols::Bgp)?;
    let second = first.other();
    pair.wait_for_routing_convergence(first, 1)?;
    provider.wait_for_route("192.0.2.0/24 ")?;
    provider.wait_for_route("2001:db8:9::/48 ")?;
    provider.wait_for_route("198.18.7.0/24 ")?;
    pair.wait_for_same_routes()?;
    let [near, far, far_v6] = [SERVER.into(), REMOTE_HOST.into(), REMOTE_HOST_V6.into()]
        .map(|address| RouteProbe::start(&pair, address));
    let (near, far) = (near?, [far?, far_v6?]);
    let since = near
        .wait_for_reply()?
        .max(far[0].wait_for_reply()?)
        .max(far[1].wait_for_reply()?);
    pair.wait_for_replication(3)?;

    power_off_and_change_routes(&mut pair, first, &provider)?;
    pair.wait_for_route(second, "198.19.1.1", "bgp 203.0.113.10 stale")?;
    wait::check_repeatedly_for(Duration::from_secs(7), || {
        ensure!(pair.fib_route(second, "198.19.1.1")? == "bgp 203.0.113.10 stale");
        Ok(())
    })?;
    provider.signal(Signal::SIGCONT)?;
    let reply = pair.wait_for_routing_convergence(second, 1)?;
    let sweep = last_stale_route_removal(&reply)?;
    let found = (
        string_field(sweep, "cause"),
        u64_field(sweep, "swept"),
        u64_field(sweep, "kept"),
    );
    ensure!(found == ("converged".to_owned(), 1, 3), "{reply}");
    for (address, route) in [
        ("198.19.1.1", ""),
        ("198.19.2.1", "bgp 203.0.113.11 fresh"),
        ("198.51.100.7", EXPECTED_NON_STALE_BGP_ROUTE),
    ] {
        ensure!(pair.fib_route(second, address)? == route, "{address}");
    }
    for prefix in [LAN_PREFIX, "198.18.7.0/24"] {
        ensure!(!provider.has_withdrawn(prefix), "{}", provider.log_tail());
    }
    let beside = near.probes_lost_until_next_reply(since)?;
    for probe in far {
        // The probes do not leave at the same moments, and IPv6 is announced after IPv4.
        let lost = probe.probes_lost_until_next_reply(since)?;
        ensure!(
            lost <= beside + 25,
            "{lost} are lost, and {beside} on the connected subnet"
        );
    }
    pair.power_on(first)?;
    pair.wait_for_same_routes()
}

fn check_ospf_takeover(sandbox: &Sandbox, software: RoutingSoftware) -> Result<()> {
    let v3 = (OSPF_CONFIG.to_owned() + OSPF_LAN_CONFIG).replace("ospfv2", "ospfv3");
    let v3 = if matches!(software, RoutingSoftware::Bird) {
        &v3
    } else {
        ""
    };
    let (mut pair, first, provider) = start_with_provider(
        sandbox,
        &[OSPF_CONFIG, OSPF_LAN_CONFIG, v3],
        software,
        ProviderProtocols::Ospf,
    )?;
    let (second, probe) = (first.other(), RouteProbe::start(&pair, REMOTE_HOST.into())?);
    pair.wait_for_route(second, "198.51.100.7", "ospf 203.0.113.10 copy")?;
    provider.wait_for_route("192.0.2.0/24 ")?;
    if !v3.is_empty() {
        pair.wait_for_route(second, "2001:db8:7::7", "ospf fe80 copy")?;
        provider.wait_for_route("2001:db8:1::/64 via fe80:")?;
        RouteProbe::start(&pair, REMOTE_HOST_V6.into())?.wait_for_reply()?;
    }
    pair.power_off(first)?;
    pair.wait_for_route(second, "198.51.100.7", "ospf 203.0.113.10 stale")?;
    let since = probe.wait_for_reply()?;
    let reply = pair.wait_for_routing_convergence(second, 1)?;
    let sweep = last_stale_route_removal(&reply)?;
    ensure!(
        string_field(sweep, "cause") == "converged" && u64_field(sweep, "swept") == 0,
        "{reply}"
    );
    let neighbors = array_field(&reply, "ospf_neighbors");
    let is_full = |it| {
        ["router_id", "interface", "state"].map(|name| string_field(it, name))
            == ["203.0.113.10", "wan", "Full"]
    };
    ensure!(
        neighbors.len() == if v3.is_empty() { 1 } else { 2 } && neighbors.iter().all(is_full),
        "{reply}"
    );
    ensure!(probe.probes_lost_until_next_reply(since)? == 0);
    Ok(())
}

fn killing_any_frr_daemon_loses_no_packets(sandbox: &Sandbox) -> Result<()> {
    let (pair, active, provider) = start_with_provider(
        sandbox,
        &[BGP_CONFIG, OSPF_CONFIG],
        RoutingSoftware::Bird,
        ProviderProtocols::BgpAndOspf,
    )?;
    let mut reply = pair.wait_for_routing_convergence(active, 2)?;
    let [by_bgp, by_ospf] = [REMOTE_HOST.into(), [198, 19, 3, 1].into()]
        .map(|address| RouteProbe::start(&pair, address));
    let probes = [by_bgp?, by_ospf?];
    let since = probes[0].wait_for_reply()?.max(probes[1].wait_for_reply()?);
    let before = string_field(&pair.show(active, "fib")?, "learnt_checksum");
    let has_mgmtd = integration::packages::find_program("mgmtd").is_ok();
    // The daemons to kill, each with the number of stale-route holds that its exit starts.
    for (names, holds) in [
        (&["bgpd", "ospfd"][..], 2),
        (&["zebra"], 2),
        (&["staticd"], 2),
        (&["mgmtd"], if has_mgmtd { 2 } else { 0 }),
    ] {
        for daemon in array_field(&reply, "daemons")
            .iter()
            .filter(|it| names.contains(&&*string_field(it, "name")))
        {
            kill(
                Pid::from_raw(u64_field(daemon, "process_id").try_into()?),
                Signal::SIGKILL,
            )?;
        }
        reply =
            pair.wait_for_routing_convergence(active, array_field(&reply, "sweeps").len() + holds)?;
        let is_harmless =
            |it| string_field(it, "cause") == "converged" && u64_field(it, "swept") == 0;
        ensure!(
            array_field(&reply, "sweeps").iter().all(is_harmless),
            "{names:?}: {reply}"
        );
    }
    ensure!(
        array_field(&reply, "daemons")
            .iter()
            .all(|it| u64_field(it, "failures") == 1),
        "{reply}"
    );
    ensure!(string_field(&pair.show(active, "fib")?, "learnt_checksum") == before);
    ensure!(
        probes[0].probes_lost_until_next_reply(since)?
            + probes[1].probes_lost_until_next_reply(since)?
            == 0
    );
    ensure!(
        !provider.has_withdrawn(LAN_PREFIX),
        "{}",
        provider.log_tail()
    );
    pair.wait_for_same_routes()
}

fn bgp_neighbour_without_graceful_restart_is_reported(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active, provider) = start_with_provider(
        sandbox,
        &[BGP_CONFIG],
        RoutingSoftware::Bird,
        ProviderProtocols::BgpNoGracefulRestart,
    )?;
    pair.wait_for_routing_convergence(active, 1)?;
    provider.wait_for_route("192.0.2.0/24 ")?;
    let restart = ["request", "routing", "restart"];
    pair.run_cli(active.other(), &restart)?
        .expect_exit(1, &["runs on the active node"])?;
    pair.run_cli(active, &restart)?
        .expect_exit(0, &["3 learnt routes"])?;
    pair.wait_for_route(active, "198.51.100.7", "bgp 203.0.113.10 stale")?;
    // A switchover is refused until the RIB has converged.
    wait::until("the switchover to be refused", || {
        let output = pair.run_cli(active, &["request", "ha", "switchover", "--dry-run"])?;
        output.expect_exit(5, &["bgp has not converged"]).map(Some)
    })?;
    pair.wait_for_routing_convergence(active, 2)?;
    ensure!(
        provider.has_withdrawn(LAN_PREFIX),
        "{}",
        provider.log_tail()
    );
    let page = pair.run_cli(active, &["show", "routing", "convergence"])?;
    page.expect_exit(0, &["203.0.113.10 lacked our routes for"])?;

    pair.power_off(active)?;
    let absence = wait::until("the takeover timeline to list the neighbour", || {
        let history = pair.show(active.other(), "ha history")?;
        let newest = array_field(&history, "changes")
            .first()
            .filter(|it| string_field(it, "name") == active.other().name());
        Ok(newest.and_then(|it| {
            it.pointer("/takeover/routing/0/without_graceful_restart/0")
                .cloned()
        }))
    })?;
    ensure!(
        string_field(&absence, "neighbor") == "203.0.113.10" && u64_field(&absence, "away_ms") > 0,
        "{absence}"
    );
    Ok(())
}

/// Checks that no FRR daemon on a node was restarted or rejected a configuration line.
fn expect_no_frr_restart_or_error(pair: &Pair, side: Side) -> Result<()> {
    let (reply, log) = (
        pair.wait_for_routing_convergence(side, 1)?,
        pair.log_tail(Member::Node(side), 200),
    );
    let is_calm = array_field(&reply, "sweeps").len() == 1 && !log.contains("config line");
    ensure!(is_calm, "{log}");
    Ok(())
}
