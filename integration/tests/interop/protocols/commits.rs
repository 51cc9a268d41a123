//! Commits that change the routing protocols while they run.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::routes::{REMOTE_HOST_V6, RouteProbe};
use integration::wait;
use lab::cluster::Member;
use lab::sandbox::Sandbox;

use super::provider::{ProviderProtocols, RoutingSoftware};
use super::{
    BGP_CONFIG, EXPECTED_NON_STALE_BGP_ROUTE, LAN_PREFIX, OSPF_CONFIG, OSPF_LAN_CONFIG,
    expand_config_abbreviations, expect_no_frr_restart_or_error, start_with_provider,
};

pub(super) fn routing_policy_commit_does_not_reset_bgp_sessions(sandbox: &Sandbox) -> Result<()> {
    let (pair, active, provider) = start_with_provider(
        sandbox,
        &[BGP_CONFIG],
        RoutingSoftware::Frr,
        ProviderProtocols::Bgp,
    )?;
    pair.wait_for_routing_convergence(active, 1)?;
    let before = pair.running_config(active)?;
    let more = "I policy few statement 10 match 198.19.0.0/16 up-to 24
I policy few statement 10 permission deny
I policy few statement 20 set local-preference 200
I static-route 198.18.7.0/24 1 blackhole true
B redistribute static protocol static
B neighbor 203.0.113.10 inbound-policy few";
    pair.commit(
        active,
        &(before.clone() + &expand_config_abbreviations(more)),
    )?
    .expect_exit(0, &["is committed"])?;
    pair.wait_for_route(active.other(), "198.19.1.1", "")?;
    pair.wait_for_route(active, "198.51.100.7", EXPECTED_NON_STALE_BGP_ROUTE)?;
    provider.wait_for_route("198.18.7.0/24 ")?;
    let further = expand_config_abbreviations(more).replace("198.18.7.0/24 1 ", "198.18.7.0/24 7 ");
    pair.commit(active, &(before.clone() + &further))?
        .expect_exit(0, &["is committed"])?;
    wait::check_repeatedly_for(Duration::from_secs(2), || {
        ensure!(
            !provider.has_withdrawn("198.18.7.0/24"),
            "with its distance"
        );
        Ok(())
    })?;
    pair.commit(active, &before)?
        .expect_exit(0, &["is committed"])?;
    pair.wait_for_route(active, "198.19.1.1", EXPECTED_NON_STALE_BGP_ROUTE)?;
    wait::until_true("the static route to be withdrawn", || {
        Ok(provider.has_withdrawn("198.18.7.0/24"))
    })?;
    expect_no_frr_restart_or_error(&pair, active)?;
    ensure!(
        !provider.has_withdrawn(LAN_PREFIX),
        "{}",
        provider.log_tail()
    );

    // A planned switchover is a graceful restart too.
    pair.wait_for_ha_verdict(active, "protected")?;
    pair.run_cli(active, &["request", "ha", "switchover"])?
        .expect_exit(0, &["is active"])?;
    pair.wait_for_routing_convergence(active.other(), 1)?;
    ensure!(
        !provider.has_withdrawn(LAN_PREFIX),
        "{}",
        provider.log_tail()
    );
    pair.wait_for_same_routes()
}

pub(super) fn graceful_restart_works_when_enabled_by_a_later_commit(
    sandbox: &Sandbox,
) -> Result<()> {
    let helper = BGP_CONFIG.replace("mode enabled", "mode helper");
    let (pair, active, provider) = start_with_provider(
        sandbox,
        &[&helper],
        RoutingSoftware::Bird,
        ProviderProtocols::Bgp,
    )?;
    pair.wait_for_routing_convergence(active, 1)?;
    let enabled = pair.running_config(active)?.replace("helper", "enabled");
    pair.commit(active, &enabled)?
        .expect_exit(0, &["is committed"])?;
    // The capability can be announced only in a new BGP session.
    pair.wait_for_routing_convergence(active, 2)?;
    pair.wait_for_ha_verdict(active, "protected")?;
    let withdrawals = provider.withdrawal_count(LAN_PREFIX);
    pair.run_cli(active, &["request", "ha", "switchover"])?
        .expect_exit(0, &["is active"])?;
    pair.wait_for_routing_convergence(active.other(), 1)?;
    ensure!(
        provider.withdrawal_count(LAN_PREFIX) == withdrawals,
        "{}",
        provider.log_tail()
    );

    provider.disable_neighbors(&["203.0.113.1"])?;
    wait::until_true("the verdict to name the neighbour", || {
        let verdict = pair.wait_for_ha_verdict(active, "degraded")?.to_string();
        Ok(verdict.contains("no session with BGP neighbor 203.0.113.10"))
    })
}

pub(super) fn removing_a_protocol_withdraws_its_routes_immediately(
    sandbox: &Sandbox,
) -> Result<()> {
    let v3 = (OSPF_CONFIG.to_owned() + OSPF_LAN_CONFIG).replace("ospfv2", "ospfv3");
    let (pair, active, provider) = start_with_provider(
        sandbox,
        &[BGP_CONFIG, &v3],
        RoutingSoftware::Bird,
        ProviderProtocols::BgpAndOspfv3,
    )?;
    provider.wait_for_route("192.0.2.0/24 ")?;
    provider.wait_for_route("2001:db8:1::/64 via fe80:")?;
    pair.wait_for_route(active, "2001:db8:7::7", "ospf fe80 fresh")?;
    let probe = RouteProbe::start(&pair, REMOTE_HOST_V6.into())?;
    pair.wait_for_routing_convergence(active, 2)?;
    let since = probe.wait_for_reply()?;
    let all = std::fs::read_to_string(pair.member_dir(Member::Node(active)).join("site.conf"))?;
    let without = |text: &str, words: &str| {
        let lines = text.lines().filter(|line| !line.contains(words));
        lines.collect::<Vec<_>>().join("\n")
    };
    let ospf = without(&all, "routing-protocol bgp");
    let more = expand_config_abbreviations("I ospf ospfv3 redistribute static protocol static");
    pair.commit(active, &(ospf + &more))?
        .expect_exit(0, &["is committed"])?;
    // Graceful restart would keep the route for two minutes.
    provider.wait_for_last_route_event(LAN_PREFIX, "Deleted")?;
    wait::check_repeatedly_for(Duration::from_secs(2), || {
        pair.wait_for_route(active, "2001:db8:7::7", "ospf fe80 fresh")
    })?;
    ensure!(
        probe.probes_lost_until_next_reply(since)? == 0,
        "the adjacency was reset"
    );
    pair.commit(active, &without(&all, "routing default-instance"))?
        .expect_exit(0, &["is committed"])?;
    provider.wait_for_last_route_event("2001:db8:1::/64", "Deleted")
}
