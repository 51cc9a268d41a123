//! Graceful restarts, as the neighbour sees them.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::reply::{number, string_field};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use nix::sys::signal::Signal;
use serde_json::Value;

use super::provider::{Provider, ProviderProtocols, RoutingSoftware};
use super::{BGP, BGP_V6, OSPF_LAN, OWN_PREFIX, expand_config, last_sweep, start_with_provider};

const GRACEFUL: &str = "
I ospf ospfv2 graceful-restart mode enabled
I ospf ospfv2 redistribute static protocol static
I static-route 198.18.7.0/24 1 blackhole true
I static-route 2001:db8:9::/48 1 blackhole true
";
const FAST: &str = "O hello-interval 2\nO dead-interval 8\n";
const MD5: &str = "O authentication-type md5\nO message-digest-key 7 secret s3cr3t!\n";
const ANNOUNCED: [&str; 2] = [OWN_PREFIX, "198.18.7.0/24"];

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Takeover {
    Switchover,
    NodeFailure,
}

const BOTH: [Takeover; 2] = [Takeover::Switchover, Takeover::NodeFailure];

pub(super) fn an_frr_neighbour_keeps_the_routes_of_its_designated_router(
    sandbox: &Sandbox,
) -> Result<()> {
    const NEIGHBOR: &str = "\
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
        &[GRACEFUL, OSPF_LAN, FAST, MD5],
        RoutingSoftware::Frr,
        ProviderProtocols::Custom(NEIGHBOR),
    )?;
    // The neighbour becomes eligible only after the election.
    lab.2.wait_for_route(OWN_PREFIX)?;
    lab.2.configure(&["interface wan0", "ip ospf priority 1"])?;
    keeps_routes(lab, &ANNOUNCED, &BOTH)
}

pub(super) fn a_bird_neighbour_keeps_our_ospf_routes(sandbox: &Sandbox) -> Result<()> {
    const NEIGHBOR: &str = r#"protocol ospf v2 { debug { events }; ipv4 { import all; export where source = RTS_STATIC; };
        area 0 { interface "wan0" { type ptp; hello 2; dead 8; authentication simple; password "s3cr3t!"; }; }; }"#;
    let link =
        "O network-type point-to-point\nO authentication-type simple\nO auth-password s3cr3t!";
    let lab = start_with_provider(
        sandbox,
        &[GRACEFUL, OSPF_LAN, FAST, link],
        RoutingSoftware::Bird,
        ProviderProtocols::Custom(NEIGHBOR),
    )?;
    keeps_routes(lab, &ANNOUNCED, &[Takeover::NodeFailure])
}

pub(super) fn an_ospf_neighbour_keeps_our_routes_at_default_timers(
    sandbox: &Sandbox,
) -> Result<()> {
    const NEIGHBOR: &str = r#"protocol ospf v2 { debug { events }; ipv4 { import all; export where source = RTS_STATIC; };
        area 0 { interface "wan0" { wait 2; authentication cryptographic; password "s3cr3t!" { id 7; }; }; }; }"#;
    let lab = start_with_provider(
        sandbox,
        &[GRACEFUL, OSPF_LAN, MD5],
        RoutingSoftware::Bird,
        ProviderProtocols::Custom(NEIGHBOR),
    )?;
    keeps_routes(lab, &ANNOUNCED, &BOTH)
}

pub(super) fn an_ospfv3_neighbour_keeps_our_routes_from_frr_9(sandbox: &Sandbox) -> Result<()> {
    const NEIGHBOR: &str = "\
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
    let lines = expand_config(&[GRACEFUL, OSPF_LAN, FAST].concat()).replace("ospfv2", "ospfv3");
    let lab = start_with_provider(
        sandbox,
        &[&lines],
        RoutingSoftware::Frr,
        ProviderProtocols::Custom(NEIGHBOR),
    )?;
    // FRR 8, which has no mgmtd, only has to form the adjacency.
    let takeovers: &[Takeover] = if integration::packages::program("mgmtd").is_ok() {
        &BOTH
    } else {
        &[]
    };
    keeps_routes(lab, &["2001:db8:9::/48"], takeovers)
}

fn keeps_routes(
    (mut pair, mut active, provider): (Pair, Side, Provider),
    prefixes: &[&str],
    takeovers: &[Takeover],
) -> Result<()> {
    converged(&pair, active)?;
    for prefix in prefixes {
        provider.wait_for_route(&format!("{prefix} "))?;
    }
    let withdrawals = || {
        prefixes
            .iter()
            .map(|it| provider.withdrawals(it))
            .sum::<usize>()
    };
    let before = withdrawals();
    for &takeover in takeovers {
        active = take_over(&mut pair, active, takeover)?;
        let logs = || {
            format!(
                "{takeover:?}:\n{}\n{}",
                provider.log(),
                pair.log_tail(Member::Node(active), 40)
            )
        };
        let sweep = converged(&pair, active).with_context(logs)?;
        ensure!(
            number(&sweep, "swept") == 0 && number(&sweep, "kept") > 0,
            "{sweep} {}",
            logs()
        );
        ensure!(withdrawals() == before, "withdrawn in {}", logs());
    }
    Ok(())
}

pub(super) fn twenty_bgp_takeovers(sandbox: &Sandbox, make: RoutingSoftware) -> Result<()> {
    let (mut pair, mut active, provider) =
        start_with_provider(sandbox, &[BGP, BGP_V6], make, ProviderProtocols::Bgp)?;
    converged(&pair, active)?;
    provider.wait_for_route(OWN_PREFIX)?;
    provider.wait_for_route("2001:db8:9::/48")?;
    for (round, takeover) in (0..20).zip(BOTH.into_iter().cycle()) {
        active = take_over(&mut pair, active, takeover)?;
        // A stalled neighbour finds our connection and its own timer due at the same moment.
        std::thread::sleep(Duration::from_millis(round % 5 * 300));
        provider.signal(Signal::SIGSTOP)?;
        std::thread::sleep(Duration::from_millis(round % 3 * 1_500));
        provider.signal(Signal::SIGCONT)?;
        if takeover == Takeover::NodeFailure {
            pair.network.plug_in(active.other())?;
            pair.start(Member::Node(active.other()))?;
        }
        let sweep = converged(&pair, active)?;
        let withdrawals =
            provider.withdrawals(OWN_PREFIX) + provider.withdrawals("2001:db8:9::/48");
        ensure!(
            withdrawals == 0 && number(&sweep, "swept") == 0,
            "round {round}: {sweep}\n{}",
            provider.log()
        );
    }
    Ok(())
}

/// Returns the new active node.
fn take_over(pair: &mut Pair, active: Side, takeover: Takeover) -> Result<Side> {
    pair.wait_for_same_routes()?;
    wait::until_true("the standby to be ready", || {
        Ok(pair.ha(active.other())?.ready)
    })?;
    match takeover {
        Takeover::Switchover => wait::until("the switchover", || {
            pair.run_cli(active, &["request", "ha", "switchover"])?
                .expect_exit(0, &["is active"])?;
            Ok(Some(()))
        })?,
        Takeover::NodeFailure => pair.fail(active)?,
    }
    Ok(active.other())
}

/// Waits for up to a grace period until `side` runs FRR and has converged. Returns its last sweep.
fn converged(pair: &Pair, side: Side) -> Result<Value> {
    wait::until_true("the routing stack", || {
        Ok(pair.show(side, "routing convergence")?.get("is_here") == Some(&Value::Bool(true)))
    })?;
    let reply = (0..3).fold(pair.wait_for_convergence(side, 1), |result, _| {
        result.or_else(|_| pair.wait_for_convergence(side, 1))
    })?;
    let sweep = last_sweep(&reply)?;
    ensure!(string_field(sweep, "cause") == "converged", "{reply}");
    Ok(sweep.clone())
}
