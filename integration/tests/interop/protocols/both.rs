//! Routing protocols that run on both nodes, or on each of two routers.

use anyhow::{Result, ensure};
use integration::routes::{FAR, Probe};
use integration::{Pair, wait};
use lab::cluster::{Member, MemberFile};
use lab::link::Cut;
use lab::sandbox::Sandbox;
use lab::topology::{Side, dual_router};

use super::provider::{Make, Provider, Speech};
use super::{BGP, LEARNT, OURS, TANDEM, site, undisturbed};

/// Their own addresses at the provider.
const A: &str = "203.0.113.2";
const B: &str = "203.0.113.3";

pub(super) fn each_node_has_its_own_sessions_where_both_are_preferred(
    sandbox: &Sandbox,
) -> Result<()> {
    let both = "R ha routing prefer both
B standby prepend 2
B neighbor 203.0.113.10 auth-password s3cr3t!
B neighbor 203.0.113.10 bfd interval 200
";
    let (mut pair, second, provider) =
        site(sandbox, &[BGP, both], Make::Bird, Speech::BgpWithBoth)?;
    let first = second.other();
    for side in Side::BOTH {
        pair.converged(side, 1)?;
        pair.routes(side, "198.51.100.7", LEARNT)?;
    }
    provider.learns("192.0.2.0/24 via 203.0.113.1 ")?;
    let probe = Probe::start(&pair, FAR.into())?;
    pair.verdict(second, "protected")?;
    pair.active(second)?;

    // The role leaves a node without routes, and is not given to it.
    provider.refuse(&[if second == Side::A { A } else { B }])?;
    pair.active(first)?;
    probe.is_answered()?;
    pair.tell(first, &["request", "ha", "switchover"])?
        .is(5, &[])?;
    provider.refuse(&[])?;
    pair.verdict(first, "protected")?;

    let withdrawals = provider.withdrawals(OURS);
    pair.fail(first)?;
    pair.active(second)?;
    probe.is_answered()?;
    // Its path goes long before BGP's own hold time is over.
    wait::until("BFD to miss the dead node", || {
        ensure!(
            provider.withdrawals(OURS) > withdrawals,
            "{}",
            provider.log()
        );
        Ok(Some(()))
    })?;
    ensure!(pair.route(second, "198.51.100.7")? == LEARNT);
    undisturbed(&pair, second)
}

/// The example of docs/operate/routing.md.
pub(super) fn the_provider_follows_the_role_from_one_router_to_the_other(
    sandbox: &Sandbox,
) -> Result<()> {
    let files = |side, home: &_| {
        let text = include_str!("../../../../proto/config/examples/dual-router.conf").to_owned();
        vec![
            dual_router::bootstrap(side, home),
            MemberFile {
                name: "site.conf",
                text,
            },
        ]
    };
    let (mut pair, _) = Pair::of_two_routers(sandbox, TANDEM, files)?;
    let provider = Provider::start(&pair, Make::Bird, Speech::BgpWithBoth)?;
    for side in Side::BOTH {
        pair.converged(side, 1)?;
        pair.routes(side, "198.51.100.7", LEARNT)?;
    }
    let probe = Probe::start(&pair, FAR.into())?;
    let serves = |pair: &Pair, side, address| {
        pair.active(side)?;
        provider.ends_with(OURS, &format!("via {address} "))?;
        probe.is_answered()
    };
    serves(&pair, Side::A, A)?;
    let standby = pair.show(Side::B, "ha")?.to_string();
    ensure!(!standby.contains("no node is active"), "{standby}");

    // Without the LAN its BGP goes on: only the longer path can tell the provider.
    let node = pair.network.node(Side::A);
    for port in [&node.lan, &node.wan] {
        pair.network.cut(Side::A, port, Cut::Carrier)?;
        serves(&pair, Side::B, B)?;
        pair.network.restore(Side::A, port)?;
        serves(&pair, Side::A, A)?;
    }
    let maintenance = ["request", "ha", "maintenance"];
    // Not a word of its being still active.
    pair.tell(Side::A, &maintenance)?
        .is(0, &["at the latest.\nRun 'tandem request"])?;
    serves(&pair, Side::B, B)?;
    pair.tell(Side::A, &[&maintenance[..], &["--end"]].concat())?
        .is(0, &[])?;
    let since = serves(&pair, Side::A, A)?;
    for side in Side::BOTH {
        undisturbed(&pair, side)?;
    }
    pair.terminate(Member::Node(Side::A))?;
    serves(&pair, Side::B, B)?;
    let (lost, log) = (probe.lost(since)?, provider.log());
    ensure!(
        log.contains("Received: Administrative shutdown"),
        "{lost} are lost: {log}"
    );
    Ok(())
}
