//! Learned routes, with the test in place of zebra, and tracked and recursive static routes.

use std::io::{Read as _, Write as _};
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::reply::{list, number, word};
use integration::routes::{FAR, Probe};
use integration::{Files, Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::Change;
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::{SERVER, net};
use lab::topology::{Arbiter, Side};
use lab::zebra::{Zebra, frames, route, without_frr};
use wire::fpm::Message;

use crate::TANDEM;
const ROUTER: &str = "config authority router pair";

pub(crate) const CASES: &[Case] = &[
    case!(what_was_learnt_serves_the_other_node_until_the_hold_time_is_over),
    case!(a_malformed_frame_ends_the_connection_and_no_route),
    case!(a_survivor_tells_its_routes_to_the_next_generation).slow(),
    case!(static_routes_follow_their_gateways),
];

/// A pair whose active node has learnt the way to `FAR`, and the connection by which.
fn taught(sandbox: &Sandbox, arbiter: Arbiter, more: &str) -> Result<(Pair, Side, Zebra)> {
    let edit = |name: &str, text: &str| {
        without_frr(name, text) + if name == "site.conf" { more } else { "" }
    };
    let files = Files {
        edit: &edit,
        arbiter,
        ..Files::default()
    };
    let (pair, active) = Pair::start_all(sandbox, TANDEM, files)?;
    let mut zebra = connect(&pair, active)?;
    zebra.tell([route(net(FAR, 24), zebra.wan, SERVER.into())])?;
    pair.routes(active, "198.51.100.7", "bgp 203.0.113.10 fresh")?;
    pair.routes(active.other(), "198.51.100.7", "bgp 203.0.113.10 copy")?;
    Ok((pair, active, zebra))
}

fn connect(pair: &Pair, side: Side) -> Result<Zebra> {
    let node = pair.process_id(Member::Node(side))?;
    wait::until("the node to listen for zebra", || {
        Zebra::connect(node).map(Some)
    })
}

fn what_was_learnt_serves_the_other_node_until_the_hold_time_is_over(
    sandbox: &Sandbox,
) -> Result<()> {
    let hold = format!("{ROUTER} ha routing hold-fib-time 6\n");
    let (mut pair, first, _zebra) = taught(sandbox, Arbiter::Witness, &hold)?;
    let second = first.other();
    for (figure, expected) in [
        ("routing route-updates received add", 1.0..=1.0),
        ("fib programming-latency", 1.0..=5e6),
    ] {
        let reply = pair.show(first, &format!("stats {figure}"))?;
        let value = reply
            .pointer("/stats/0/value")
            .and_then(serde_json::Value::as_f64);
        ensure!(value.is_some_and(|it| expected.contains(&it)), "{reply}");
    }
    let said = pair.verdict(second, "degraded")?.to_string();
    ensure!(
        said.contains("FRR is not installed") && said.contains("apt-get install frr"),
        "{said}"
    );
    let probe = Probe::start(&pair, FAR.into())?;
    probe.is_answered()?;
    pair.copied(1)?;

    pair.fail(first)?;
    pair.routes(second, "198.51.100.7", "bgp 203.0.113.10 stale")?;
    probe.is_answered()?;
    let reply = pair.converged(second, 1)?;
    let is_it =
        |sweep| (word(sweep, "cause"), number(sweep, "swept")) == ("hold time".to_owned(), 1);
    ensure!(
        list(&reply, "sweeps")
            .iter()
            .any(|sweep| is_it(sweep) && number(sweep, "held_ms") >= 6_000),
        "{reply}"
    );
    wait::until_true("packets to end", || {
        Ok(pair.dropped(second, "no-route")? > 0)
    })?;

    // The session has waited for its route.
    ensure!(pair.ha(second)?.sessions == 1);
    let mut zebra = connect(&pair, second)?;
    zebra.tell([route(net(FAR, 25), zebra.wan, SERVER.into())])?;
    probe.is_answered()?;
    pair.network.plug_in(first)?;
    pair.start(Member::Node(first))?;
    pair.have_the_same_routes()
}

fn a_malformed_frame_ends_the_connection_and_no_route(sandbox: &Sandbox) -> Result<()> {
    let (pair, active, _first) = taught(sandbox, Arbiter::Witness, "")?;
    let withdrawal = frames([Message::Withdrawal(net(FAR, 24))]);
    for (place, byte) in [(0, 2), (1, 2), (3, 3), (4, 200), (21, 33), (32, 1)] {
        let mut zebra = connect(&pair, active)?;
        zebra.tell([route(net(FAR, 24), zebra.wan, SERVER.into())])?;
        let mut frame = withdrawal.clone();
        frame.splice(place..=place, [byte]);
        zebra.stream.write_all(&frame)?;
        zebra.stream.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
        ensure!(zebra.stream.read(&mut [0])? == 0, "the connection is open");
        pair.routes(active, "198.51.100.7", "bgp 203.0.113.10 stale")?;
    }
    let log = pair.last_words(Member::Node(active), 50);
    ensure!(
        log.matches("zebra's FPM connection closed").count() == 6 && log.contains("version 2"),
        "{log}"
    );
    pair.have_the_same_routes()
}

/// Without a witness the state group ends with the node, and with it what was agreed on.
fn a_survivor_tells_its_routes_to_the_next_generation(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, first, _zebra) = taught(sandbox, Arbiter::Survive, "")?;
    let second = first.other();
    pair.fail(first)?;
    pair.routes(second, "198.51.100.7", "bgp 203.0.113.10 stale")?;
    pair.verdict(second, "no-quorum")?;
    pair.verdict(second, "unprotected")?;
    pair.network.plug_in(first)?;
    pair.start(Member::Node(first))?;
    pair.routes(first, "198.51.100.7", "bgp 203.0.113.10 copy")?;
    wait::throughout(Duration::from_millis(500), || {
        ensure!(pair.route(second, "198.51.100.7")? == "bgp 203.0.113.10 stale");
        Ok(())
    })
}

fn static_routes_follow_their_gateways(sandbox: &Sandbox) -> Result<()> {
    let routes = format!("{ROUTER} routing default-instance static-route");
    let more = format!(
        "{ROUTER} redundancy-group pair track 203.0.113.20 weight 1\n\
         {routes} 198.51.100.0/24 5 next-hop 203.0.113.20\n{routes} 198.51.100.0/24 5 tracked true\n\
         {routes} 198.19.0.0/16 1 next-hop {FAR}\n{routes} 198.19.0.0/16 1 recursive true\n"
    );
    let (pair, active, mut zebra) = taught(sandbox, Arbiter::Witness, &more)?;
    let rib = pair.show(active, "rib static")?.to_string();
    ensure!(
        rib.contains("gateway 203.0.113.20 does not answer"),
        "{rib}"
    );
    for side in Side::BOTH {
        pair.routes(side, "198.19.0.1", "static 203.0.113.10 fresh")?;
    }
    zebra.tell([Message::Withdrawal(net(FAR, 24))])?;
    pair.routes(active.other(), "198.19.0.1", "")?;
    let gateway = net([203, 0, 113, 20], 24);
    pair.network
        .server
        .apply(&[Change::Address("wan0", gateway)])?;
    for side in Side::BOTH {
        pair.routes(side, "198.19.0.1", "static 203.0.113.20 fresh")?;
    }
    Ok(())
}
