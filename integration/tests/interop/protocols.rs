//! BGP and OSPF with real neighbours, while nodes and daemons die.

mod both;
mod commits;
mod options;
mod provider;
mod read_only;
mod restarts;
mod versions;

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::reply::{list, number, word};
use integration::routes::{FAR, FAR_V6, Probe};
use integration::{Files, Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use provider::{Make, Provider, Speech};
use serde_json::Value;

use crate::TANDEM;

pub(crate) const CASES: &[Case] = &[
    Case::new("frr_never_withdraws_our_prefix_in_a_takeover", |sandbox| {
        takeover(sandbox, Make::Frr)
    })
    .exclusive(),
    Case::new("bird_never_withdraws_our_prefix_in_a_takeover", |sandbox| {
        takeover(sandbox, Make::Bird)
    })
    .exclusive()
    .slow(),
    Case::new("ospf_with_frr_is_held_through_a_takeover", |sandbox| {
        ospf(sandbox, Make::Frr)
    })
    .exclusive()
    .slow(),
    Case::new("ospf_with_bird_is_held_through_a_takeover", |sandbox| {
        ospf(sandbox, Make::Bird)
    })
    .exclusive(),
    case!(options::bgp_between_loopbacks_follows_policy_and_can_be_cleared),
    case!(options::ospf_keys_and_filters_apply_at_commit).slow(),
    case!(restarts::an_frr_neighbour_keeps_the_routes_of_its_designated_router).slow(),
    case!(restarts::a_bird_neighbour_keeps_our_ospf_routes),
    case!(restarts::an_ospf_neighbour_keeps_our_routes_at_default_timers)
        .slow()
        .timeout(Duration::from_mins(9)),
    case!(restarts::an_ospfv3_neighbour_keeps_our_routes_from_frr_9).slow(),
    Case::new(
        "twenty_bgp_takeovers_with_frr_withdraw_nothing",
        |sandbox| restarts::twenty_bgp_takeovers(sandbox, Make::Frr),
    )
    .slow()
    .timeout(Duration::from_mins(9)),
    Case::new(
        "twenty_bgp_takeovers_with_bird_withdraw_nothing",
        |sandbox| restarts::twenty_bgp_takeovers(sandbox, Make::Bird),
    )
    .slow()
    .timeout(Duration::from_mins(9)),
    case!(read_only::frr_restarts_with_a_read_only_data_directory),
    case!(versions::an_unsupported_frr_is_refused_until_it_is_replaced),
    case!(no_packet_is_lost_with_any_daemon).exclusive().slow(),
    case!(a_neighbour_without_graceful_restart_is_named).slow(),
    case!(commits::a_commit_changes_policy_and_the_sessions_go_on)
        .exclusive()
        .slow(),
    case!(commits::graceful_restart_holds_when_it_is_committed_later)
        .exclusive()
        .slow(),
    case!(commits::protocols_that_are_taken_away_say_so)
        .exclusive()
        .slow(),
    case!(both::each_node_has_its_own_sessions_where_both_are_preferred).slow(),
    case!(both::the_provider_follows_the_role_from_one_router_to_the_other)
        .exclusive()
        .slow(),
];

const BGP: &str = "
B local-as 64500
B graceful-restart mode enabled
B network 192.0.2.0/24 prefix 192.0.2.0/24
B neighbor 203.0.113.10 neighbor-as 64510
";
const BGP_V6: &str = "
B network 2001:db8:9::/48 prefix 2001:db8:9::/48
B neighbor 2001:db8:2::10 neighbor-as 64510
";
const STATIC: &str = "
I static-route 198.18.7.0/24 1 blackhole true
B redistribute static protocol static
";
const OSPF: &str = "
I ospf ospfv2 area 0.0.0.0 interface a wan hello-interval 1
I ospf ospfv2 area 0.0.0.0 interface a wan dead-interval 4
";
/// What the provider is to learn by it.
const OSPF_LAN: &str = "
I ospf ospfv2 area 0.0.0.0 interface a lan passive true
";
const OURS: &str = "192.0.2.0/24";
const LEARNT: &str = "bgp 203.0.113.10 fresh";

/// Lines that begin with O are of OSPF on the WAN, with B of BGP, with I of the routing instance, with R of the router.
fn spelt(lines: &str) -> String {
    format!("\n{lines}\n")
        .replace("\nO ", "\nI ospf ospfv2 area 0.0.0.0 interface a wan ")
        .replace("\nB ", "\nI routing-protocol bgp ")
        .replace("\nI ", "\nR routing default-instance ")
        .replace("\nR ", "\nconfig authority router pair ")
}

/// A pair that speaks `lines` with a provider.
fn site(
    sandbox: &Sandbox,
    lines: &[&str],
    make: Make,
    speech: Speech,
) -> Result<(Pair, Side, Provider)> {
    let more = spelt(&format!("I router-id 203.0.113.1{}", lines.concat()));
    let edit =
        |name: &str, text: &str| text.to_owned() + if name == "site.conf" { &more } else { "" };
    let mut pair = Pair::prepare(
        sandbox,
        TANDEM,
        Files {
            edit: &edit,
            ..Files::default()
        },
    )?;
    let provider = Provider::start(&pair, make, speech)?;
    for member in Member::ALL {
        pair.start(member)?;
    }
    let active = pair.ready()?;
    Ok((pair, active, provider))
}

fn last_sweep(reply: &Value) -> Result<&Value> {
    list(reply, "sweeps").last().context("nothing was swept")
}

fn takeover(sandbox: &Sandbox, make: Make) -> Result<()> {
    let (mut pair, first, provider) = site(sandbox, &[BGP, BGP_V6, STATIC], make, Speech::Bgp)?;
    let second = first.other();
    pair.converged(first, 1)?;
    provider.learns("192.0.2.0/24 ")?;
    provider.learns("2001:db8:9::/48 ")?;
    provider.learns("198.18.7.0/24 ")?;
    pair.have_the_same_routes()?;
    let [near, far, far_v6] =
        [SERVER.into(), FAR.into(), FAR_V6.into()].map(|address| Probe::start(&pair, address));
    let (near, far) = (near?, [far?, far_v6?]);
    let since = near
        .is_answered()?
        .max(far[0].is_answered()?)
        .max(far[1].is_answered()?);
    pair.copied(3)?;

    pair.fail(first)?;
    provider.change()?;
    // It keeps its End-of-RIB back for longer than the routes need to settle.
    provider.signal(Signal::SIGSTOP)?;
    pair.routes(second, "198.19.1.1", "bgp 203.0.113.10 stale")?;
    wait::throughout(Duration::from_secs(7), || {
        ensure!(pair.route(second, "198.19.1.1")? == "bgp 203.0.113.10 stale");
        Ok(())
    })?;
    provider.signal(Signal::SIGCONT)?;
    let reply = pair.converged(second, 1)?;
    let sweep = last_sweep(&reply)?;
    let found = (
        word(sweep, "cause"),
        number(sweep, "swept"),
        number(sweep, "kept"),
    );
    ensure!(found == ("converged".to_owned(), 1, 3), "{reply}");
    for (address, route) in [
        ("198.19.1.1", ""),
        ("198.19.2.1", "bgp 203.0.113.11 fresh"),
        ("198.51.100.7", LEARNT),
    ] {
        ensure!(pair.route(second, address)? == route, "{address}");
    }
    ensure!(!provider.has_withdrawn(OURS), "{}", provider.log());
    ensure!(
        !provider.has_withdrawn("198.18.7.0/24"),
        "{}",
        provider.log()
    );
    let beside = near.lost(since)?;
    for probe in far {
        // The probes do not leave at the same moments, and IPv6 is announced after IPv4.
        let lost = probe.lost(since)?;
        ensure!(
            lost <= beside + 25,
            "{lost} are lost, and {beside} on the connected subnet"
        );
    }
    pair.network.plug_in(first)?;
    pair.start(Member::Node(first))?;
    pair.have_the_same_routes()
}

fn ospf(sandbox: &Sandbox, make: Make) -> Result<()> {
    let v3 = (OSPF.to_owned() + OSPF_LAN).replace("ospfv2", "ospfv3");
    let v3 = if matches!(make, Make::Bird) { &v3 } else { "" };
    let (mut pair, first, provider) = site(sandbox, &[OSPF, OSPF_LAN, v3], make, Speech::Ospf)?;
    let (second, probe) = (first.other(), Probe::start(&pair, FAR.into())?);
    pair.routes(second, "198.51.100.7", "ospf 203.0.113.10 copy")?;
    provider.learns("192.0.2.0/24 ")?;
    if !v3.is_empty() {
        pair.routes(second, "2001:db8:7::7", "ospf fe80 copy")?;
        provider.learns("2001:db8:1::/64 via fe80:")?;
        Probe::start(&pair, FAR_V6.into())?.is_answered()?;
    }
    pair.fail(first)?;
    pair.routes(second, "198.51.100.7", "ospf 203.0.113.10 stale")?;
    let since = probe.is_answered()?;
    let reply = pair.converged(second, 1)?;
    let sweep = last_sweep(&reply)?;
    ensure!(
        word(sweep, "cause") == "converged" && number(sweep, "swept") == 0,
        "{reply}"
    );
    let neighbors = list(&reply, "ospf_neighbors");
    let is_full = |it| {
        ["router_id", "interface", "state"].map(|name| word(it, name))
            == ["203.0.113.10", "wan", "Full"]
    };
    ensure!(
        neighbors.len() == if v3.is_empty() { 1 } else { 2 } && neighbors.iter().all(is_full),
        "{reply}"
    );
    ensure!(probe.lost(since)? == 0);
    Ok(())
}

fn no_packet_is_lost_with_any_daemon(sandbox: &Sandbox) -> Result<()> {
    let (pair, active, provider) = site(sandbox, &[BGP, OSPF], Make::Bird, Speech::BgpAndOspf)?;
    let mut reply = pair.converged(active, 2)?;
    let [by_bgp, by_ospf] =
        [FAR.into(), [198, 19, 3, 1].into()].map(|address| Probe::start(&pair, address));
    let probes = [by_bgp?, by_ospf?];
    let since = probes[0].is_answered()?.max(probes[1].is_answered()?);
    let before = word(&pair.show(active, "fib")?, "learnt_checksum");
    // Each with the holds that its end begins.
    for (names, holds) in [
        (&["bgpd", "ospfd"][..], 2),
        (&["zebra"], 2),
        (&["staticd"], 2),
        (
            &["mgmtd"],
            if integration::packages::program("mgmtd").is_ok() {
                2
            } else {
                0
            },
        ),
    ] {
        for daemon in list(&reply, "daemons")
            .iter()
            .filter(|it| names.contains(&&*word(it, "name")))
        {
            kill(
                Pid::from_raw(number(daemon, "process_id").try_into()?),
                Signal::SIGKILL,
            )?;
        }
        reply = pair.converged(active, list(&reply, "sweeps").len() + holds)?;
        let is_harmless = |it| word(it, "cause") == "converged" && number(it, "swept") == 0;
        ensure!(
            list(&reply, "sweeps").iter().all(is_harmless),
            "{names:?}: {reply}"
        );
    }
    ensure!(
        list(&reply, "daemons")
            .iter()
            .all(|it| number(it, "failures") == 1),
        "{reply}"
    );
    ensure!(word(&pair.show(active, "fib")?, "learnt_checksum") == before);
    ensure!(probes[0].lost(since)? + probes[1].lost(since)? == 0);
    ensure!(!provider.has_withdrawn(OURS), "{}", provider.log());
    pair.have_the_same_routes()
}

fn a_neighbour_without_graceful_restart_is_named(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active, provider) = site(sandbox, &[BGP], Make::Bird, Speech::UngracefulBgp)?;
    pair.converged(active, 1)?;
    provider.learns("192.0.2.0/24 ")?;
    let restart = ["request", "routing", "restart"];
    pair.tell(active.other(), &restart)?
        .is(1, &["runs on the active node"])?;
    pair.tell(active, &restart)?.is(0, &["3 learnt routes"])?;
    pair.routes(active, "198.51.100.7", "bgp 203.0.113.10 stale")?;
    // The role waits for the RIB.
    wait::until("the switchover to be refused", || {
        let told = pair.tell(active, &["request", "ha", "switchover", "--dry-run"])?;
        told.is(5, &["bgp has not converged"]).map(Some)
    })?;
    pair.converged(active, 2)?;
    ensure!(provider.has_withdrawn(OURS), "{}", provider.log());
    let page = pair.tell(active, &["show", "routing", "convergence"])?;
    page.is(0, &["203.0.113.10 lacked our routes for"])?;

    pair.fail(active)?;
    let absence = wait::until("the film to explain it", || {
        let history = pair.show(active.other(), "ha history")?;
        let newest = list(&history, "changes")
            .first()
            .filter(|it| word(it, "name") == active.other().name());
        Ok(newest.and_then(|it| {
            it.pointer("/takeover/routing/0/without_graceful_restart/0")
                .cloned()
        }))
    })?;
    ensure!(
        word(&absence, "neighbor") == "203.0.113.10" && number(&absence, "away_ms") > 0,
        "{absence}"
    );
    Ok(())
}

/// No daemon of a node was started a second time, and none has refused a line.
fn undisturbed(pair: &Pair, side: Side) -> Result<()> {
    let (reply, log) = (
        pair.converged(side, 1)?,
        pair.last_words(Member::Node(side), 200),
    );
    let is_calm = list(&reply, "sweeps").len() == 1 && !log.contains("config line");
    ensure!(is_calm, "{log}");
    Ok(())
}
