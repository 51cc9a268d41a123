//! Policies, session options and authentication, against BIRD.

use anyhow::{Result, ensure};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::host::NetChange;
use lab::sandbox::Sandbox;
use lab::topology::Side;

use super::provider::{ProviderProtocols, RoutingSoftware};
use super::{
    EXPECTED_NON_STALE_BGP_ROUTE, LAN_PREFIX, OSPF_CONFIG, expand_config_abbreviations,
    expect_no_frr_restart_or_error, start_with_provider,
};

const LOOPBACK_BGP_CONFIG: &str = "
I interface lo ip-address 198.18.0.1
I static-route 198.18.0.2/32 1 next-hop 203.0.113.10
I policy in statement 10 match-community 64510:666
I policy in statement 10 match-community blackhole
I policy in statement 10 permission deny
I policy in statement 20 match-as-path _(64509|64511)$
I policy in statement 20 permission deny
I policy in statement 30 set weight 7
I policy in statement 30 set remove-as 64508
I policy in statement 30 match 0.0.0.0/0 from 8
I policy in statement 30 match 0.0.0.0/0 up-to 32
I policy in statement 30 permission allow
I policy lan statement 10 match 192.0.2.0/24 up-to 24
I policy lan statement 10 set community 64500:1
B local-as 64500
B graceful-restart mode enabled
B redistribute connected policy lan
B neighbor 198.18.0.2 neighbor-as 64510
B neighbor 198.18.0.2 multihop-ttl 2
B neighbor 198.18.0.2 transport local-address routing-interface lo
B neighbor 198.18.0.2 timers hold-time 33
B neighbor 198.18.0.2 next-hop-self true
B neighbor 198.18.0.2 weight 5
B neighbor 198.18.0.2 remove-private-as true
B neighbor 198.18.0.2 inbound-policy in
B neighbor 198.18.0.2 maximum-prefixes 2
B neighbor 198.18.0.2 maximum-prefixes-restart 60
";
const BIRD_LOOPBACK_CONFIG: &str = "
protocol static { ipv4; route 198.18.0.1/32 via 203.0.113.1; }
protocol bgp { local 198.18.0.2 as 64510; neighbor 198.18.0.1 as 64500; multihop; passive; error wait time 1, 2; debug { states, routes, packets };
  ipv4 { import where (64500, 1) ~ bgp_community; export filter {
    if source != RTS_STATIC || net.len = 32 then reject;
    if net = 198.19.1.0/24 then bgp_community.add((64510, 666));
    if net = 198.19.2.0/24 then bgp_path.prepend(64511);
    accept; }; }; }";

const ON_LINK_ROUTES_CONFIG: &str = "
I static-route 198.18.7.0/24 1 next-hop 198.18.8.1
I static-route 198.18.7.0/24 1 next-hop-interface a lan node a
I static-route 198.18.7.0/24 1 next-hop-interface b lan node b
I static-route 2001:db8:77::/48 1 next-hop fe80::1
I static-route 2001:db8:77::/48 1 next-hop-interface a lan node a
I static-route 2001:db8:77::/48 1 next-hop-interface b lan node b
B redistribute static protocol static
";

/// Checks that FRR accepts, announces and withdraws static routes whose gateways are in no subnet.
pub(super) fn static_routes_through_on_link_gateways_are_redistributed(
    sandbox: &Sandbox,
) -> Result<()> {
    let parts = [
        super::BGP_CONFIG,
        super::BGP_V6_CONFIG,
        ON_LINK_ROUTES_CONFIG,
    ];
    let (pair, active, provider) = start_with_provider(
        sandbox,
        &parts,
        RoutingSoftware::Bird,
        ProviderProtocols::Bgp,
    )?;
    let prefixes = ["198.18.7.0/24", "2001:db8:77::/48"];
    for prefix in prefixes {
        provider.wait_for_route(prefix)?;
    }
    let path = "config authority router pair routing default-instance static-route";
    let [v4, v6] = prefixes.map(|it| format!("delete {path} {it} 1"));
    pair.run_cli(active, &["shell", &v4, &v6, "commit"])?
        .expect_exit(0, &[])?;
    for prefix in prefixes {
        provider.wait_for_last_route_event(prefix, "Deleted")?;
    }
    expect_no_frr_restart_or_error(&pair, active)
}

pub(super) fn bgp_between_loopbacks_follows_policy_and_can_be_cleared(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, first, provider) = start_with_provider(
        sandbox,
        &[LOOPBACK_BGP_CONFIG],
        RoutingSoftware::Bird,
        ProviderProtocols::Custom(BIRD_LOOPBACK_CONFIG),
    )?;
    pair.network.server.apply(&[
        NetChange::Up("lo"),
        NetChange::Address("lo", "198.18.0.2/32".parse()?),
        NetChange::Route {
            to: "198.18.0.1/32".parse()?,
            via: "203.0.113.1".parse()?,
        },
    ])?;
    provider.wait_for_route("192.0.2.0/24 via 203.0.113.1")?;
    expect_no_frr_restart_or_error(&pair, first)?;
    let log = provider.log_tail();
    ensure!(log.contains("hold=33"), "{log}");
    pair.wait_for_route(first, "198.51.100.7", EXPECTED_NON_STALE_BGP_ROUTE)?;
    ensure!(
        pair.fib_route(first, "198.19.1.1")?.is_empty()
            && pair.fib_route(first, "198.19.2.1")?.is_empty()
    );

    let second = first.other();
    pair.run_cli(second, &["clear", "bgp", "all"])?
        .expect_exit(1, &["runs on the active node"])?;
    pair.run_cli(first, &["clear", "bgp", "198.18.0.9"])?
        .expect_exit(1, &["no BGP neighbor"])?;
    pair.run_cli(first, &["clear", "bgp", "all", "--soft"])?
        .expect_exit(0, &["Refreshed routes with 198.18.0.2"])?;
    let logs = |words: &str| {
        wait::until(words, || {
            let log = provider.log_tail();
            ensure!(log.contains(words), "{log}");
            Ok(Some(()))
        })
    };
    logs("Got ROUTE-REFRESH")?;
    commit_with_text_replaced(&pair, first, "64510:666", "64510:667")?;
    pair.wait_for_route(second, "198.19.1.1", "bgp 203.0.113.10 copy")?;
    expect_no_frr_restart_or_error(&pair, first)?;

    pair.power_off(first)?;
    pair.wait_for_routing_convergence(second, 1)?;
    ensure!(
        !provider.has_withdrawn(LAN_PREFIX),
        "{}",
        provider.log_tail()
    );
    pair.run_cli(second, &["clear", "bgp", "198.18.0.2"])?
        .expect_exit(0, &["Reset BGP"])?;
    logs("Administrative reset")?;
    wait::until_true("the audit event", || {
        let events = pair.show(second, "events audit")?.to_string();
        Ok(events.contains(r#"neighbor=\"198.18.0.2"#))
    })?;
    commit_with_text_replaced(&pair, second, "|64511", "|64508")?;
    logs("Maximum number of prefixes")
}

pub(super) fn ospf_keys_and_filters_apply_at_commit(sandbox: &Sandbox) -> Result<()> {
    const NEIGHBOR_CONFIG: &str = r#"protocol ospf v2 { ipv4 { import all; export where source = RTS_STATIC; };
        area 0 { interface "wan0" { type ptp; hello 1; dead 4; authentication cryptographic; password "right-s3cr3t" { id 7; }; }; }; }"#;
    const OSPF_FILTER_CONFIG: &str = "
O network-type point-to-point
O authentication-type md5
O message-digest-key 7 secret wrong-s3cr3t
I static-route 198.18.6.0/24 1 blackhole true
I static-route 198.18.8.0/24 1 blackhole true
I policy some statement 10 match 198.18.6.0/23 up-to 24
I policy some statement 10 match 198.19.1.0/24 up-to 24
I ospf ospfv2 redistribute static policy some
I ospf ospfv2 inbound-policy some
";
    let (pair, active, provider) = start_with_provider(
        sandbox,
        &[OSPF_CONFIG, OSPF_FILTER_CONFIG],
        RoutingSoftware::Bird,
        ProviderProtocols::Custom(NEIGHBOR_CONFIG),
    )?;
    wait::until_true("BIRD to refuse the key", || {
        Ok(provider.log_tail().contains("Authentication failed"))
    })?;
    ensure!(
        pair.fib_route(active, "198.19.1.1")?.is_empty()
            && !pair.running_config(active)?.contains("s3cr3t")
    );
    let hidden = expand_config_abbreviations("O message-digest-key 7 secret (hidden)");
    commit_with_text_replaced(
        &pair,
        active,
        hidden.trim(),
        &hidden.replace("(hidden)", "right-s3cr3t"),
    )?;
    provider.wait_for_route("198.18.6.0/24 ")?;
    expect_no_frr_restart_or_error(&pair, active)?;
    pair.wait_for_route(active, "198.19.1.1", "ospf 203.0.113.10 fresh")?;
    ensure!(pair.fib_route(active, "198.19.2.1")?.is_empty());

    commit_with_text_replaced(&pair, active, "198.19.1.0/24", "198.19.2.0/24")?;
    pair.wait_for_route(active, "198.19.2.1", "ospf 203.0.113.10 fresh")?;
    pair.wait_for_route(active, "198.19.1.1", "")?;
    commit_with_text_replaced(&pair, active, "198.18.6.0/23", "198.18.8.0/23")?;
    provider.wait_for_route("198.18.8.0/24 ")?;
    provider.wait_for_last_route_event("198.18.6.0/24", "Deleted")?;
    commit_with_text_replaced(
        &pair,
        active,
        "inbound-policy some",
        "advertise-default false",
    )?;
    pair.wait_for_route(active, "198.19.1.1", "ospf 203.0.113.10 fresh")?;
    ensure!(
        !pair
            .log_tail(Member::Node(active), 1_000)
            .contains("s3cr3t")
    );
    expect_no_frr_restart_or_error(&pair, active)
}

/// Commits the running configuration with the text `old` replaced by `new`.
fn commit_with_text_replaced(pair: &Pair, side: Side, old: &str, new: &str) -> Result<()> {
    let text = pair.running_config(side)?;
    ensure!(text.contains(old), "{text}");
    pair.commit(side, &text.replace(old, new))?
        .expect_exit(0, &["is committed"])?;
    Ok(())
}
