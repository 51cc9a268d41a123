//! Graceful restarts, as the neighbour sees them.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::reply::{string_field, u64_field};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use nix::sys::signal::Signal;
use serde_json::Value;

use super::provider::{ProviderProtocols, ProviderRouter, RoutingSoftware};
use super::{
    BGP_CONFIG, BGP_V6_CONFIG, LAN_PREFIX, OSPF_LAN_CONFIG, expand_config_abbreviations,
    last_stale_route_removal, start_with_provider,
};

const GRACEFUL_OSPF_CONFIG: &str = "
I ospf ospfv2 graceful-restart mode enabled
I ospf ospfv2 redistribute static protocol static
I static-route 198.18.7.0/24 1 blackhole true
I static-route 2001:db8:9::/48 1 blackhole true
";
const FAST_OSPF_TIMERS: &str = "O hello-interval 2\nO dead-interval 8\n";
const OSPF_MD5_CONFIG: &str = "O authentication-type md5\nO message-digest-key 7 secret s3cr3t!\n";
const ANNOUNCED_PREFIXES: [&str; 2] = [LAN_PREFIX, "198.18.7.0/24"];

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Takeover {
    Switchover,
    KilledProcess,
    NodeFailure,
}

const TAKEOVER_KINDS: [Takeover; 2] = [Takeover::Switchover, Takeover::NodeFailure];

pub(super) fn frr_neighbour_keeps_ospf_routes_when_its_designated_router_fails_over(
    sandbox: &Sandbox,
) -> Result<()> {
    const NEIGHBOR_CONFIG: &str = "\
interface wan0
 ip ospf hello-interval 2
 ip ospf dead-interval 8
 ip ospf priority 0
 ip ospf authentication message-digest
 ip ospf message-digest-key 7 md5 s3cr3t!
 ip ospf area 0
router ospf
 capability opaque
 graceful-restart helper enable
 log-adjacency-changes
 default-information originate always
";
    let lab = start_with_provider(
        sandbox,
        &[
            GRACEFUL_OSPF_CONFIG,
            OSPF_LAN_CONFIG,
            FAST_OSPF_TIMERS,
            OSPF_MD5_CONFIG,
        ],
        RoutingSoftware::Frr,
        ProviderProtocols::Custom(NEIGHBOR_CONFIG),
    )?;
    // The neighbour becomes eligible only after the election.
    lab.2.wait_for_route(LAN_PREFIX)?;
    lab.2.configure(&["interface wan0", "ip ospf priority 1"])?;
    check_no_withdrawals(lab, &ANNOUNCED_PREFIXES, &TAKEOVER_KINDS)
}

pub(super) fn bird_neighbour_keeps_ospf_routes_through_a_node_failure(
    sandbox: &Sandbox,
) -> Result<()> {
    const NEIGHBOR_CONFIG: &str = r#"protocol ospf v2 { debug { events }; ipv4 { import all; export where source = RTS_STATIC; };
        area 0 { interface "wan0" { type ptp; hello 2; dead 8; authentication simple; password "s3cr3t!"; }; }; }"#;
    let link =
        "O network-type point-to-point\nO authentication-type simple\nO auth-password s3cr3t!";
    let lab = start_with_provider(
        sandbox,
        &[
            GRACEFUL_OSPF_CONFIG,
            OSPF_LAN_CONFIG,
            FAST_OSPF_TIMERS,
            link,
        ],
        RoutingSoftware::Bird,
        ProviderProtocols::Custom(NEIGHBOR_CONFIG),
    )?;
    check_no_withdrawals(lab, &ANNOUNCED_PREFIXES, &[Takeover::NodeFailure])
}

pub(super) fn ospf_neighbour_keeps_routes_through_takeovers_at_default_timers(
    sandbox: &Sandbox,
) -> Result<()> {
    const NEIGHBOR_CONFIG: &str = r#"protocol ospf v2 { debug { events }; ipv4 { import all; export where source = RTS_STATIC; };
        area 0 { interface "wan0" { wait 2; authentication cryptographic; password "s3cr3t!" { id 7; }; }; }; }"#;
    let lab = start_with_provider(
        sandbox,
        &[GRACEFUL_OSPF_CONFIG, OSPF_LAN_CONFIG, OSPF_MD5_CONFIG],
        RoutingSoftware::Bird,
        ProviderProtocols::Custom(NEIGHBOR_CONFIG),
    )?;
    check_no_withdrawals(lab, &ANNOUNCED_PREFIXES, &TAKEOVER_KINDS)
}

pub(super) fn ospfv3_neighbour_keeps_routes_through_takeovers_with_frr_9_or_later(
    sandbox: &Sandbox,
) -> Result<()> {
    const NEIGHBOR_CONFIG: &str = "\
interface wan0
 ipv6 ospf6 hello-interval 2
 ipv6 ospf6 dead-interval 8
 ipv6 ospf6 area 0
router ospf6
 ospf6 router-id 203.0.113.10
 graceful-restart helper enable
 log-adjacency-changes
 default-information originate always
";
    let lines = expand_config_abbreviations(
        &[GRACEFUL_OSPF_CONFIG, OSPF_LAN_CONFIG, FAST_OSPF_TIMERS].concat(),
    )
    .replace("ospfv2", "ospfv3");
    let lab = start_with_provider(
        sandbox,
        &[&lines],
        RoutingSoftware::Frr,
        ProviderProtocols::Custom(NEIGHBOR_CONFIG),
    )?;
    // FRR 8, which has no mgmtd, only has to form the adjacency.
    let takeovers: &[Takeover] = if integration::packages::find_program("mgmtd").is_ok() {
        &TAKEOVER_KINDS
    } else {
        &[]
    };
    check_no_withdrawals(lab, &["2001:db8:9::/48"], takeovers)
}

fn check_no_withdrawals(
    (mut pair, mut active, provider): (Pair, Side, ProviderRouter),
    prefixes: &[&str],
    takeovers: &[Takeover],
) -> Result<()> {
    wait_for_stale_route_removal(&pair, active)?;
    for prefix in prefixes {
        provider.wait_for_route(&format!("{prefix} "))?;
    }
    let withdrawals = || {
        prefixes
            .iter()
            .map(|it| provider.withdrawal_count(it))
            .sum::<usize>()
    };
    let before = withdrawals();
    for &takeover in takeovers {
        active = move_active_role(&mut pair, active, takeover)?;
        let logs = || {
            format!(
                "{takeover:?}:\n{}\n{}",
                provider.log_tail(),
                pair.log_tail(Member::Node(active), 40)
            )
        };
        let sweep = wait_for_stale_route_removal(&pair, active).with_context(logs)?;
        ensure!(
            u64_field(&sweep, "swept") == 0 && u64_field(&sweep, "kept") > 0,
            "{sweep} {}",
            logs()
        );
        ensure!(withdrawals() == before, "withdrawn in {}", logs());
    }
    Ok(())
}

pub(super) fn check_twenty_bgp_takeovers(
    sandbox: &Sandbox,
    software: RoutingSoftware,
) -> Result<()> {
    let (mut pair, mut active, provider) = start_with_provider(
        sandbox,
        &[BGP_CONFIG, BGP_V6_CONFIG],
        software,
        ProviderProtocols::Bgp,
    )?;
    wait_for_stale_route_removal(&pair, active)?;
    provider.wait_for_route(LAN_PREFIX)?;
    provider.wait_for_route("2001:db8:9::/48")?;
    for (round, takeover) in (0..20).zip(TAKEOVER_KINDS.into_iter().cycle()) {
        active = move_active_role(&mut pair, active, takeover)?;
        // A stalled neighbour finds our connection and its own timer due at the same moment.
        std::thread::sleep(Duration::from_millis(round % 5 * 300));
        provider.signal(Signal::SIGSTOP)?;
        std::thread::sleep(Duration::from_millis(round % 3 * 1_500));
        provider.signal(Signal::SIGCONT)?;
        if takeover == Takeover::NodeFailure {
            pair.power_on(active.other())?;
        }
        let sweep = wait_for_stale_route_removal(&pair, active)?;
        let withdrawals =
            provider.withdrawal_count(LAN_PREFIX) + provider.withdrawal_count("2001:db8:9::/48");
        ensure!(
            withdrawals == 0 && u64_field(&sweep, "swept") == 0,
            "round {round}: {sweep}\n{}",
            provider.log_tail()
        );
    }
    Ok(())
}

/// Moves the active role by `takeover`, once the standby is ready. Returns the new active side.
pub(super) fn move_active_role(pair: &mut Pair, active: Side, takeover: Takeover) -> Result<Side> {
    pair.wait_for_same_routes()?;
    wait::until_true("the standby to be ready", || {
        Ok(pair.ha_status(active.other())?.ready_to_be_active)
    })?;
    match takeover {
        Takeover::Switchover => wait::until("the switchover", || {
            pair.run_cli(active, &["request", "ha", "switchover"])?
                .expect_exit(0, &["is active"])?;
            Ok(Some(()))
        })?,
        Takeover::KilledProcess => pair.kill(Member::Node(active))?,
        Takeover::NodeFailure => pair.power_off(active)?,
    }
    Ok(active.other())
}

/// Waits for up to a grace period until `side` runs FRR and has converged. Returns the record of its last sweep of
/// stale routes.
pub(super) fn wait_for_stale_route_removal(pair: &Pair, side: Side) -> Result<Value> {
    wait::until_true("the routing stack", || {
        Ok(pair.show(side, "routing convergence")?.get("is_here") == Some(&Value::Bool(true)))
    })?;
    let reply = (0..3).fold(pair.wait_for_routing_convergence(side, 1), |result, _| {
        result.or_else(|_| pair.wait_for_routing_convergence(side, 1))
    })?;
    let sweep = last_stale_route_removal(&reply)?;
    ensure!(string_field(sweep, "cause") == "converged", "{reply}");
    Ok(sweep.clone())
}
