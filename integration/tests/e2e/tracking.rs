//! A tracked neighbour moves the active role only if the other node reaches it.

mod web_server;

use std::net::{Ipv4Addr, Ipv6Addr};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::{Files, Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::Change;
use lab::link::Cut;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{SERVER, SERVER_V6, net};
use lab::traffic::BfdSpeaker;
use runtime::Clock;
use serde_json::Value;
use web_server::WebServer;

use crate::TANDEM;
use crate::support::{Load, without_link_checks};

pub(crate) const CASES: &[Case] = &[
    case!(the_role_leaves_a_link_that_leads_nowhere),
    case!(a_neighbour_that_speaks_bfd_is_judged_by_it),
    case!(the_role_leaves_a_provider_that_leads_nowhere).slow(),
    case!(a_standby_that_is_cut_off_elsewhere_gets_nothing).slow(),
    case!(a_forced_switchover_holds_whatever_is_lost_there).slow(),
    case!(the_better_node_gets_the_role_back_when_it_is_ready),
    case!(a_neighbour_that_is_gone_moves_nothing).slow(),
    case!(a_service_is_reached_while_it_accepts_connections),
    case!(the_role_leaves_a_node_whose_page_is_not_served),
];

/// A host behind the server, in both families.
const FAR: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 7);
const FAR_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 9, 0, 0, 0, 0, 7);
/// Where nobody is.
const NOBODY: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 77);

/// The BFD interval of the neighbour. Three intervals outlast a scheduling delay on a shared machine.
const BFD_INTERVAL: Duration = Duration::from_millis(250);

/// A pair that learns while it runs that it should reach the server, by both families. Only tracking finds its dead ports.
fn tracking_pair(sandbox: &Sandbox) -> Result<(Pair, Side)> {
    let files = Files {
        edit: &without_link_checks,
        ..Files::default()
    };
    let (pair, active) = Pair::start_all(sandbox, TANDEM, files)?;
    let group = "config authority router pair redundancy-group pair";
    let text = format!(
        "{}{group} track {SERVER} weight 60\n{group} track {SERVER_V6} weight 60\n",
        pair.runs(active)?
    );
    pair.commit(active, &text)?
        .is(0, &["is committed", "has applied it."])?;
    for side in Side::BOTH {
        tracked(&pair, side, "reached")?;
    }
    Ok((pair, active))
}

/// Its host answers ARP all the time.
fn a_service_is_reached_while_it_accepts_connections(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    let load = Load::start(&pair, 5)?;
    let track = format!("config authority router pair redundancy-group pair track {SERVER}");
    let text = format!(
        "{}{track} tcp-port {}\n",
        pair.runs(active)?,
        crate::support::ECHO
    );
    pair.commit(active, &text)?.did("is committed")?;
    let is = |expected: &str| {
        for side in Side::BOTH {
            let what = format!("the service to be {expected} on {}", side.name());
            wait::until_true(&what, || {
                let reply = pair.show(side, "redundancy-groups")?;
                let tracked = reply.pointer("/groups/0/tracked/0").cloned();
                let tracked = tracked.unwrap_or_default();
                let answered = tracked.get("answered").and_then(Value::as_u64);
                Ok(answered > Some(0) && tracked.get("state") == Some(&expected.into()))
            })?;
        }
        anyhow::Ok(())
    };
    is("reached")?;
    // The server itself has heard of no connection but those of the load.
    load.stop_unharmed()?;
    is("lost")?;
    // Neither node reaches it, so nothing moves.
    pair.active(active)?;
    pair.check_running()
}

/// Connections are accepted all the time.
fn the_role_leaves_a_node_whose_page_is_not_served(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    let server = WebServer::start(&pair.network.server)?;
    let lines = [SERVER.to_string(), SERVER_V6.to_string()].map(|address| {
        let track = format!("config authority router pair redundancy-group pair track {address}");
        format!(
            "{track} tcp-port {}\n{track} http-path /health\n",
            server.port
        )
    });
    pair.commit(active, &(pair.runs(active)? + &lines.concat()))?
        .did("is committed")?;
    for side in Side::BOTH {
        tracked(&pair, side, "reached")?;
    }
    server.fail_for(active);
    pair.active(active.other())?;
    tracked(&pair, active, "lost")?;
    pair.tell(active, &["show", "redundancy-groups"])?
        .did("/health (last 503)")
}

/// Waits until a node says this of both addresses; gives its group.
fn tracked(pair: &Pair, side: Side, expected: &str) -> Result<Value> {
    let what = format!("both neighbours to be {expected} on {}", side.name());
    wait::until(&what, || {
        let reply = pair.show(side, "redundancy-groups")?;
        let group = reply.pointer("/groups/0").cloned().unwrap_or_default();
        let neighbors = group.pointer("/tracked").and_then(Value::as_array);
        let are_so = neighbors.is_some_and(|neighbors| {
            let is_so = |one: &Value| {
                one.get("state") == Some(&expected.into()) && one.get("answered") != Some(&0.into())
            };
            neighbors.len() == 2 && neighbors.iter().all(is_so)
        });
        ensure!(are_so, "{group}");
        Ok(Some(group))
    })
}

fn the_role_leaves_a_link_that_leads_nowhere(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = tracking_pair(sandbox)?;
    let load = Load::start(&pair, 20)?;
    pair.copied(load.sessions())?;
    let wan = pair.network.node(active).wan.clone();

    pair.network.cut(active, &wan, Cut::Silent)?;
    pair.active(active.other())?;
    load.everything_goes_on()?;
    let group = tracked(&pair, active, "lost")?;
    let says = |field: &str| group.pointer(&format!("/nodes/0/{field}")).cloned();
    let why = "the peer appears to have better reachability";
    ensure!(says("last_cause") == Some(why.into()), "{group}");
    ensure!(says("priority_effective") == Some(1.into()), "{group}");
    pair.verdict(active.other(), "degraded")?;
    let back = pair.tell(active.other(), &["request", "ha", "switchover"])?;
    back.is(5, &["does not reach tracked neighbours", "--force"])?;

    pair.network.restore(active, &wan)?;
    tracked(&pair, active, "reached")?;
    pair.verdict(active.other(), "protected")?;
    pair.nobody_moves(active.other(), Duration::from_secs(1))?;
    load.stop_unharmed()
}

/// The gateway answers both nodes all the time, but what comes from behind it no longer reaches the active one.
fn the_role_leaves_a_provider_that_leads_nowhere(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    pair.network.server.apply(&[
        Change::Up("lo"),
        Change::Address("lo", net(FAR, 32)),
        Change::Address("lo", net(FAR_V6, 128)),
    ])?;
    let track = "config authority router pair redundancy-group pair track";
    let text = format!(
        "{}{track} {FAR} gateway-ip {SERVER}\n{track} {FAR_V6} gateway-ip {SERVER_V6}\n",
        pair.runs(active)?
    );
    pair.commit(active, &text)?.is(0, &["is committed"])?;
    for side in Side::BOTH {
        tracked(&pair, side, "reached")?;
    }
    pair.nobody_moves(active, Duration::from_secs(3))?;

    pair.network.server.apply(&[Change::Route {
        to: net(active.wan(), 32),
        via: NOBODY.into(),
    }])?;
    pair.active(active.other())?;
    let reply = pair.show(active, "redundancy-groups")?;
    let states = reply.pointer("/groups/0/tracked").and_then(Value::as_array);
    let states: Vec<_> = states
        .into_iter()
        .flatten()
        .filter_map(|one| one.get("state")?.as_str())
        .collect();
    ensure!(states == ["lost", "reached"], "{reply}");
    Ok(())
}

/// Its kernel goes on answering ARP: only BFD can tell that nobody forwards there.
fn a_neighbour_that_speaks_bfd_is_judged_by_it(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    let gateway = BfdSpeaker::start(&pair.network.server, BFD_INTERVAL, Clock::start())?;
    let track = format!("config authority router pair redundancy-group pair track {SERVER}");
    let text = pair.runs(active)?;
    let bfd = format!(
        "{text}{track} bfd desired-tx-interval 250\n{track} bfd required-min-rx-interval 250\n"
    );
    pair.commit(active, &bfd)?.is(0, &["is committed"])?;
    for side in Side::BOTH {
        session(&pair, side, "up", "reached")?;
    }
    pair.nobody_moves(active, Duration::from_secs(1))?;

    drop(gateway);
    for side in Side::BOTH {
        session(&pair, side, "down", "lost")?;
    }
    pair.nobody_moves(active, Duration::from_secs(1))?;

    // It comes back for both, and both believe it after a while.
    let _gateway = BfdSpeaker::start(&pair.network.server, BFD_INTERVAL, Clock::start())?;
    for side in Side::BOTH {
        session(&pair, side, "up", "reached")?;
    }
    pair.nobody_moves(active, Duration::from_millis(200))?;
    Ok(())
}

/// Waits until a node says this of its BFD session, and of the neighbour.
fn session(pair: &Pair, side: Side, state: &str, standing: &str) -> Result<()> {
    let what = format!("BFD to be {state} on {}", side.name());
    wait::until_true(&what, || {
        let reply = pair.show(side, "redundancy-groups")?;
        let neighbor = reply.pointer("/groups/0/tracked/0");
        let says = |path: &str| neighbor?.pointer(path)?.as_str();
        Ok(says("/bfd/state") == Some(state) && says("/state") == Some(standing))
    })
}

/// What the active node still does for its LAN, the other one could not do.
fn a_standby_that_is_cut_off_elsewhere_gets_nothing(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = tracking_pair(sandbox)?;
    let standby = active.other();
    let (wan, lan) = (
        pair.network.node(active).wan.clone(),
        pair.network.node(standby).lan.clone(),
    );
    pair.network.cut(standby, &lan, Cut::Silent)?;
    pair.verdict(active, "unprotected")?;

    pair.network.cut(active, &wan, Cut::Silent)?;
    tracked(&pair, active, "lost")?;
    pair.nobody_moves(active, Duration::from_secs(1))?;
    let reply = pair.show(active, "redundancy-groups")?;
    let placement = reply.pointer("/groups/0/placement").and_then(Value::as_str);
    let says = placement.unwrap_or_default();
    ensure!(says.contains("is not ready to take over"), "{says}");

    pair.network.restore(standby, &lan)?;
    pair.active(standby)?;
    Ok(())
}

/// A neighbour that neither node reaches takes nothing from the difference between them.
fn a_forced_switchover_holds_whatever_is_lost_there(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = tracking_pair(sandbox)?;
    let standby = active.other();
    let nobody =
        "config authority router pair redundancy-group pair track 203.0.113.77 weight 200\n";
    let text = pair.runs(active)? + nobody;
    pair.commit(active, &text)?.is(0, &["is committed"])?;
    pair.verdict(active, "degraded")?;
    let wan = pair.network.node(standby).wan.clone();
    pair.network.cut(standby, &wan, Cut::Silent)?;
    wait::until_true("the standby to have lost all three", || {
        let reply = pair.show(standby, "redundancy-groups")?;
        let tracked = reply.pointer("/groups/0/tracked").and_then(Value::as_array);
        let is_lost = |one: &Value| one.get("state") == Some(&"lost".into());
        Ok(tracked.is_some_and(|tracked| tracked.len() == 3 && tracked.iter().all(is_lost)))
    })?;

    let order = ["request", "ha", "switchover"];
    pair.tell(active, &order)?.is(5, &["--force"])?;
    let forced = [&order[..], &["--force"]].concat();
    pair.tell(active, &forced)?.is(0, &["active"])?;
    pair.active(standby)?;
    pair.nobody_moves(standby, Duration::from_secs(4))?;
    Ok(())
}

fn the_better_node_gets_the_role_back_when_it_is_ready(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    let revert = "config authority router pair redundancy-group pair revert";
    let text = format!(
        "{}{revert} policy when-ready\n{revert} hold-time 2\n",
        pair.runs(active)?
    );
    pair.commit(active, &text)?.is(0, &["is committed"])?;
    // Node a has the higher priority.
    pair.active(Side::A)?;
    let load = Load::start(&pair, 20)?;
    pair.copied(load.sessions())?;

    pair.fail(Side::A)?;
    pair.active(Side::B)?;
    load.everything_goes_on()?;
    pair.network.plug_in(Side::A)?;
    pair.start(Member::Node(Side::A))?;
    pair.active(Side::A)?;
    load.everything_goes_on()?;

    // An operator knows better than the policy.
    pair.ready()?;
    let order = ["request", "ha", "switchover"];
    pair.tell(Side::A, &order)?.is(0, &["active"])?;
    pair.active(Side::B)?;
    pair.nobody_moves(Side::B, Duration::from_secs(5))?;
    load.stop_unharmed()
}

fn a_neighbour_that_is_gone_moves_nothing(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = tracking_pair(sandbox)?;
    pair.network.server.apply(&[Change::Down("wan0")])?;
    for side in Side::BOTH {
        tracked(&pair, side, "lost")?;
    }
    pair.nobody_moves(active, Duration::from_secs(1))?;
    pair.network.server.apply(&[Change::Up("wan0")])?;
    let epoch = pair.ha(active)?.epoch;
    for round in 0..12 {
        // At other moments between the nodes' questions each time.
        sleep(Duration::from_millis(900 + 17 * round));
        pair.network.server.apply(&[Change::Down("wan0")])?;
        sleep(Duration::from_millis(700 + 13 * round));
        pair.network.server.apply(&[Change::Up("wan0")])?;
    }
    pair.nobody_moves(active, Duration::from_secs(1))?;
    ensure!(
        pair.ha(active)?.epoch == epoch,
        "the role has moved there and back"
    );
    Ok(())
}
