//! Failures of the active node under verified traffic.
//!
//! Each case has its own pair. Debug builds advertise slowly (see `integration::Files`), so the cases check what survives, not how fast.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::{ALONE_ON_THE_LAN_MS, Files, Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::link::Cut;
use lab::observe::HaView;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{LAN_GATEWAY, WAN_ADDRESS};

use crate::TANDEM;
use crate::support::Load;

pub(crate) const CASES: &[Case] = &[
    case!(no_session_dies_with_a_node_nor_with_its_peer_after_its_return),
    case!(a_lost_lan_link_moves_everything_at_once),
    case!(a_link_that_both_have_lost_moves_the_role_to_who_gets_it_back).slow(),
    case!(a_dead_daemon_with_living_links_resets_no_connection),
    case!(a_planned_stop_hands_over),
    case!(nobody_moves_when_the_nodes_lose_sight_of_each_other_beside_the_lan).slow(),
    case!(a_node_whose_control_group_has_ended_takes_over_and_stays).slow(),
];

/// Connections of each case.
const CONNECTIONS: u32 = 50;

/// Causes of a takeover that the former active node asked for: by heartbeat, or by advertisement of
/// priority zero, whichever is read first.
const STEPPED_DOWN: [&str; 2] = ["the peer stepped down", "the active router resigned"];

/// Why a node took over last, in its own words.
fn cause(view: &HaView) -> &str {
    let film = view.failovers.last();
    film.map_or("no takeover", |film| film.cause.as_str())
}

/// A pair that is ready, its active node, and traffic of which both nodes know every session.
fn under_load(sandbox: &Sandbox) -> Result<(Pair, Side, Load)> {
    start_under_load(sandbox, Files::default())
}

fn start_under_load(sandbox: &Sandbox, files: Files<'_>) -> Result<(Pair, Side, Load)> {
    let (pair, active) = Pair::start_all(sandbox, TANDEM, files)?;
    let load = Load::start(&pair, CONNECTIONS)?;
    pair.copied(load.sessions())?;
    Ok((pair, active, load))
}

fn no_session_dies_with_a_node_nor_with_its_peer_after_its_return(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, first, mut load) = under_load(sandbox)?;
    let second = first.other();

    // What is said beforehand is what happens.
    would_lose(&pair, first, |gap, lost| gap.is_some() && lost == 0)?;
    pair.fail(first)?;
    pair.active(second)?;
    would_lose(&pair, second, |gap, lost| {
        gap.is_none() && lost >= load.sessions()
    })?;
    load.everything_goes_on()?;
    let sessions = pair.ha(second)?.sessions;
    ensure!(sessions >= load.sessions(), "{sessions} sessions are left");

    // What only the survivor has seen must reach the node that was away.
    load.open(&pair, 10)?;
    pair.network.plug_in(first)?;
    pair.start(Member::Node(first))?;
    let active = pair.ready()?;
    ensure!(active == second, "the returned node took the role back");
    pair.copied(load.sessions())?;
    remembers_who_took_over(&pair, first, second)?;

    pair.fail(second)?;
    pair.active(first)?;
    load.everything_goes_on()?;
    load.stop_unharmed()
}

/// Waits until `side`, whose process knows nothing of it, tells the last takeover with all its phases.
fn remembers_who_took_over(pair: &Pair, side: Side, taker: Side) -> Result<()> {
    wait::until_true("the takeover to be on record", || {
        let reply = pair.show(side, "ha history")?;
        let changes = reply.get("changes").and_then(serde_json::Value::as_array);
        let last = changes.and_then(|changes| changes.first()).cloned();
        let last = last.unwrap_or_default();
        ensure!(last.get("name") == Some(&taker.name().into()), "{reply}");
        let phase = |name| last.pointer(&format!("/takeover/{name}"))?.as_u64();
        Ok(phase("decided_us") < phase("first_packet_us") && phase("sessions") > Some(0))
    })
}

/// Waits until the active node says so of its own loss: for how long no packet would pass, and how many sessions would end.
fn would_lose(pair: &Pair, active: Side, says: impl Fn(Option<u64>, u64) -> bool) -> Result<()> {
    wait::until_true("what would happen if the active node failed", || {
        let reply = pair.show(active, "ha explain")?;
        let first = reply
            .pointer("/consequences/0")
            .cloned()
            .unwrap_or_default();
        ensure!(first.get("kind") == Some(&"active-node".into()), "{reply}");
        let number = |name| first.get(name).and_then(serde_json::Value::as_u64);
        Ok(says(number("gap_ms"), number("sessions_lost").unwrap_or(0)))
    })
}

fn a_lost_lan_link_moves_everything_at_once(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active, load) = under_load(sandbox)?;
    let node = pair.network.node(active);

    pair.network.cut(active, &node.lan, Cut::Carrier)?;

    let view = pair.active(active.other())?;
    load.everything_goes_on()?;
    pair.check_running()?;
    ensure!(!pair.ha(active)?.is_active(), "both nodes are active");
    // The node itself saw it and let go: nobody had to miss its advertisements.
    ensure!(
        STEPPED_DOWN
            .iter()
            .any(|known| cause(&view).starts_with(known)),
        "the cause was: {}",
        cause(&view)
    );
    load.stop_unharmed()
}

/// The WAN's switch restarts, and its ports come up one after the other.
fn a_link_that_both_have_lost_moves_the_role_to_who_gets_it_back(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, _, load) = under_load(sandbox)?;
    let ports = Side::BOTH.map(|side| pair.network.node(side).wan.clone());

    pair.network.switch.cut_carriers(&ports)?;
    // Perhaps to the other node first, until that one has lost the link as well.
    let active = wait::until("one node to serve the LAN alone", || {
        let [a, b] = Side::BOTH.map(|side| pair.ha(side));
        let (a, b) = (a?, b?);
        Ok(match (a.is_active(), b.is_active()) {
            (true, false) if b.role == "failed" => Some(Side::A),
            (false, true) if a.role == "failed" => Some(Side::B),
            _ => None,
        })
    })?;
    pair.nobody_moves(active, Duration::from_secs(1))?;

    let standby = active.other();
    let port = pair.network.node(standby).wan.clone();
    pair.network.restore(standby, &port)?;
    pair.active(standby)?;
    load.everything_goes_on()?;

    let port = pair.network.node(active).wan.clone();
    pair.network.restore(active, &port)?;
    ensure!(pair.ready()? == standby, "the role went back");
    load.everything_goes_on()?;
    load.stop_unharmed()
}

fn a_dead_daemon_with_living_links_resets_no_connection(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active, load) = under_load(sandbox)?;

    // Its kernel stays on both networks with all the frames of the connections in its sight.
    pair.kill(Member::Node(active))?;

    pair.active(active.other())?;
    load.everything_goes_on()?;
    for address in [LAN_GATEWAY, WAN_ADDRESS] {
        let kernel = &pair.network.node(active).host;
        ensure!(
            !kernel.has_address(address.into())?,
            "{address} is the kernel's"
        );
    }
    load.stop_unharmed()
}

fn a_planned_stop_hands_over(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active, load) = under_load(sandbox)?;

    let status = pair.terminate(Member::Node(active))?;

    ensure!(status.success(), "{status}");
    let view = pair.active(active.other())?;
    load.everything_goes_on()?;
    ensure!(
        STEPPED_DOWN
            .iter()
            .any(|known| cause(&view).starts_with(known)),
        "the cause was: {}",
        cause(&view)
    );
    load.stop_unharmed()
}

fn nobody_moves_when_the_nodes_lose_sight_of_each_other_beside_the_lan(
    sandbox: &Sandbox,
) -> Result<()> {
    let files = Files {
        advertisement_ms: ALONE_ON_THE_LAN_MS,
        ..Files::default()
    };
    let (mut pair, active, load) = start_under_load(sandbox, files)?;
    let epoch = pair.ha(active)?.epoch;

    let standby = pair.network.node(active.other());
    pair.network.cut(active.other(), &standby.ha, Cut::Silent)?;
    standby.host.apply(&[lab::host::Change::Down("ha1")])?;
    wait::until_true("both HA links to be down", || {
        let reply = pair.show(active, "ha")?;
        let links = reply.get("links").and_then(|links| links.as_array());
        let up = |link: &serde_json::Value| link.get("up").and_then(serde_json::Value::as_bool);
        Ok(links.is_some_and(|links| links.iter().all(|link| up(link) == Some(false))))
    })?;
    pair.nobody_moves(active, Duration::from_secs(1))?;

    load.everything_goes_on()?;
    ensure!(pair.ha(active)?.epoch == epoch, "the epoch has moved");
    load.stop_unharmed()
}

/// Its store has gone, which ends the group there. Sessions are not kept in it, and packets need nothing of it.
fn a_node_whose_control_group_has_ended_takes_over_and_stays(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active, load) = under_load(sandbox)?;
    let standby = active.other();
    let store = pair.home(Member::Node(standby)).join("data/control");
    std::fs::rename(&store, store.with_extension("gone"))?;
    let text = pair.with_tenant("news")?;
    pair.commit(active, &text)?.did("is committed")?;
    for side in Side::BOTH {
        wait::until_true("either node to say that the group has ended there", || {
            let checks = pair.show(side, "ha")?.pointer("/checks").cloned();
            let checks = checks.unwrap_or_default().to_string();
            let found = format!("node {}: the control group has stopped", standby.name());
            Ok(checks.contains(&found))
        })?;
    }

    pair.kill(Member::Node(active))?;
    pair.active(standby)?;
    load.everything_goes_on()?;
    wait::throughout(Duration::from_secs(1), || pair.check_running())?;
    load.stop_unharmed()
}
