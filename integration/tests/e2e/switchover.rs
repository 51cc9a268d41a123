//! Requested switchovers under traffic, and the reasons for refusing one.

use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use integration::{Files, Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::link::Cut;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use lab::traffic::{UdpProbe, unix_nanos};
use serde_json::Value;

use crate::TANDEM;
use crate::support::{ECHO, Load, without_link_checks};

pub(crate) const CASES: &[Case] = &[
    case!(packets_pass_while_the_role_moves_on_request).exclusive(),
    case!(packets_pass_while_a_node_stops).slow().exclusive(),
    case!(a_drill_brings_the_role_back).slow().exclusive(),
    case!(who_plays_dead_is_replaced_and_nothing_is_lost)
        .exclusive()
        .slow(),
    case!(who_feigns_a_lost_link_is_replaced_and_the_report_is_kept)
        .exclusive()
        .slow(),
    case!(a_drill_that_costs_packets_is_aborted_and_alarmed),
    case!(a_drill_without_traffic_fails_where_the_other_node_is_not_heard).slow(),
    case!(a_drill_fails_if_a_link_check_returns_the_role).slow(),
    case!(maintenance_keeps_the_role_away_but_not_from_the_last_node).exclusive(),
    case!(a_role_is_forced_upon_a_node_without_a_link).slow(),
];

/// The traffic of a test is as uneven as the machine that makes it.
const DRILL: [&str; 5] = ["request", "ha", "drill", "--loss-limit", "85"];
const SWITCHOVER: [&str; 3] = ["request", "ha", "switchover"];
/// A busy machine loses a packet of a thousand a second now and then; a gap would lose dozens.
const STRAYS: u64 = 5;
/// There and back.
const ROUNDS: usize = 6;
const CONNECTIONS: u32 = 50;

/// A pair that is ready, its active node, connections, and a probe of a thousand packets a second.
fn under_load(sandbox: &Sandbox) -> Result<(Pair, Side, Load, UdpProbe)> {
    let (pair, active) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    let load = Load::start(&pair, CONNECTIONS)?;
    let target = SocketAddr::from((SERVER, ECHO));
    let probe = UdpProbe::start(&pair.network.client, target, Duration::from_millis(1))?;
    pair.copied(load.sessions() + 1)?;
    Ok((pair, active, load, probe))
}

fn nothing_was_missed(probe: UdpProbe) -> Result<()> {
    let end = unix_nanos();
    wait::until_true("what is under way to arrive", || {
        let later = probe.timeline().window(end, unix_nanos());
        Ok(later.sent > later.lost)
    })?;
    let report = probe.stop().window(0, end);
    ensure!(report.sent > 0 && report.lost <= STRAYS, "{report:?}");
    Ok(())
}

fn packets_pass_while_the_role_moves_on_request(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, mut active, load, probe) = under_load(sandbox)?;
    let refusal = pair.tell(active.other(), &SWITCHOVER)?;
    let advice = format!(
        "this node is not the active one: run the command on node {}",
        active.name()
    );
    refusal.is(1, &[&advice])?;
    let dry_run = pair.tell(active, &[&SWITCHOVER[..], &["dry-run"]].concat())?;
    dry_run.did("could take over now")?;
    wait::until_true("the standby's own words in the active node's table", || {
        let peer = pair
            .show(active, "ha")?
            .get("peer")
            .cloned()
            .unwrap_or_default();
        Ok(peer.get("role") == Some(&"standby-ready".into())
            && peer.get("ready") == Some(&true.into()))
    })?;
    ensure!(pair.ready()? == active, "a dry run has done something");

    for _ in 0..ROUNDS {
        let next = active.other();
        let told = std::thread::scope(|scope| {
            let order = scope.spawn(|| pair.tell(active, &SWITCHOVER));
            pair.active(next)?;
            ensure!(!pair.ha(active)?.is_active(), "both say they are active");
            order.join().map_err(|_| anyhow!("the order panicked"))?
        })?;
        told.did(&format!("Node {} is active", next.name()))?;
        active = pair.ready()?;
        ensure!(
            active == next,
            "the role came back:\n{}",
            pair.last_words(Member::Node(active), 8)
        );
    }
    load.everything_goes_on()?;
    nothing_was_missed(probe)?;

    let standby = Member::Node(active.other());
    pair.kill(standby)?;
    let told = pair.tell(active, &SWITCHOVER)?;
    ensure!(told.exit != Some(0), "nobody was there: {}", told.text);
    pair.active(active)?;
    load.everything_goes_on()?;
    load.stop_unharmed()
}

fn a_drill_brings_the_role_back(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active, load, probe) = under_load(sandbox)?;
    let told = pair.tell(active, &DRILL)?;
    told.did(&format!("node {} is active again", active.name()))?;
    ensure!(pair.ready()? == active);
    load.everything_goes_on()?;
    nothing_was_missed(probe)?;
    load.stop_unharmed()
}

fn who_plays_dead_is_replaced_and_nothing_is_lost(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active, load, probe) = under_load(sandbox)?;
    let order = [&DRILL[..], &["--kind", "node"]].concat();
    let told = pair.tell(active, &order)?;
    told.did("this is the expected outage")?;
    ensure!(pair.ready()? == active);
    let history = pair.show(active, "ha history")?.to_string();
    ensure!(
        history.contains("heartbeats and adverts of the peer stopped"),
        "{history}"
    );
    load.everything_goes_on()?;
    nothing_was_missed(probe)?;
    load.stop_unharmed()
}

/// The newest report of a drill, once `side` has it.
fn report(pair: &Pair, side: Side) -> Result<Value> {
    wait::until("the report of the drill", || {
        Ok(pair.show(side, "ha history")?.pointer("/drills/0").cloned())
    })
}

fn who_feigns_a_lost_link_is_replaced_and_the_report_is_kept(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active, load, probe) = under_load(sandbox)?;
    let order = |interface| {
        let link = ["--kind", "link", "--interface", interface];
        pair.tell(active, &[&DRILL[..], &link].concat())
    };
    order("dmz")?.is(1, &["it has lan, wan"])?;
    order("wan")?.did("simulated a link failure on wan")?;
    ensure!(pair.ready()? == active);
    let report = report(&pair, active.other())?;
    let told = ["/kind", "/outcome"].map(|at| report.pointer(at).and_then(Value::as_str));
    ensure!(told == [Some("link wan"), Some("passed")], "{report}");
    ensure!(
        report.get("loss_percent").is_some_and(Value::is_u64),
        "{report}"
    );
    load.everything_goes_on()?;
    nothing_was_missed(probe)?;
    load.stop_unharmed()
}

/// Begins a drill, and cuts the other node off from the WAN as soon as it has the role. Gives what the drill has found.
fn spoil_drill(pair: &Pair, active: Side) -> Result<String> {
    let standby = active.other();
    let dry_run = [&SWITCHOVER[..], &["--dry-run"]].concat();
    wait::until("nothing to speak against a drill", || {
        pair.tell(active, &dry_run)?
            .did("could take over")
            .map(Some)
    })?;
    let socket = pair.socket(active).display().to_string();
    let mut order = pair.client(&[&DRILL[..], &["--socket", &socket]].concat());
    let mut operator = order.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    let lent = pair.active(standby);
    // It is watched although nobody waits for it.
    operator.kill()?;
    operator.wait()?;
    lent?;
    let port = pair.network.node(standby).wan.clone();
    pair.network.cut(standby, &port, Cut::Silent)?;
    let report = report(pair, active)?;
    pair.network.restore(standby, &port)?;
    ensure!(report.get("outcome") == Some(&"failed".into()), "{report}");
    Ok(report
        .get("finding")
        .map(Value::to_string)
        .unwrap_or_default())
}

fn a_drill_that_costs_packets_is_aborted_and_alarmed(sandbox: &Sandbox) -> Result<()> {
    // Advertisements are missed after five intervals: the loss is known before.
    let files = Files {
        edit: &without_link_checks,
        advertisement_ms: 1_000,
        ..Files::default()
    };
    let (pair, active) = Pair::start_all(sandbox, TANDEM, files)?;
    let load = Load::start(&pair, CONNECTIONS)?;
    pair.copied(load.sessions())?;
    let finding = spoil_drill(&pair, active)?;
    ensure!(finding.contains("fewer packets on"), "{finding}");
    load.everything_goes_on()?;
    let view = pair.verdict(active, "degraded")?.to_string();
    ensure!(view.contains("the last drill of node"), "{view}");
    load.stop_unharmed()
}

fn a_drill_without_traffic_fails_where_the_other_node_is_not_heard(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, active) = Pair::start_all(
        sandbox,
        TANDEM,
        Files {
            edit: &without_link_checks,
            ..Files::default()
        },
    )?;
    let finding = spoil_drill(&pair, active)?;
    ensure!(finding.contains("did not arrive on wan"), "{finding}");
    pair.active(active).map(drop)
}

fn a_drill_fails_if_a_link_check_returns_the_role(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    println!("{}", spoil_drill(&pair, active)?);
    pair.active(active).map(drop)
}

fn maintenance_keeps_the_role_away_but_not_from_the_last_node(sandbox: &Sandbox) -> Result<()> {
    const MAINTENANCE: [&str; 3] = ["request", "ha", "maintenance"];
    let (mut pair, first, load, probe) = under_load(sandbox)?;
    let second = first.other();
    let told = pair.tell(first, &[&MAINTENANCE[..], &["--why", "new fan"]].concat())?;
    told.did(&format!("Node {} took over after", second.name()))?;
    nothing_was_missed(probe)?;
    wait::until_true("both nodes to say who works where", || {
        let [a, b] = Side::BOTH.map(|side| pair.show(side, "ha"));
        let found = |view: Value| {
            let found = view.pointer("/checks/0/found").map(ToString::to_string);
            found.is_some_and(|found| found.contains("new fan"))
        };
        Ok(found(a?) && found(b?))
    })?;
    let refusal = pair.tell(second, &MAINTENANCE)?;
    refusal.is(5, &[&format!("node {} is in maintenance", first.name())])?;
    let refusal = pair.tell(second, &SWITCHOVER)?;
    refusal.is(5, &[&format!("node {} is in maintenance", first.name())])?;

    // Nobody else is left.
    pair.kill(Member::Node(second))?;
    pair.active(first)?;
    load.everything_goes_on()?;

    // The other one is back, and the role belongs there until the work is done.
    pair.start(Member::Node(second))?;
    pair.active(second)?;
    load.everything_goes_on()?;
    pair.tell(first, &[&MAINTENANCE[..], &["--end"]].concat())?
        .did("has left maintenance")?;
    ensure!(pair.ready()? == second, "nothing gives the role back");
    load.stop_unharmed()
}

fn a_role_is_forced_upon_a_node_without_a_link(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active, load, probe) = under_load(sandbox)?;
    drop(probe);
    let standby = active.other();
    let port = pair.network.node(standby).wan.clone();
    pair.network.cut(standby, &port, Cut::Carrier)?;
    wait::until_true("the standby to say what it lacks", || {
        Ok(pair.ha(standby)?.role == "failed")
    })?;
    let forced = [&SWITCHOVER[..], &["--force"]].concat();
    pair.tell(active, &forced)?
        .did(&format!("Node {} is active", standby.name()))?;
    pair.active(standby)?;
    // Its connections wait for the link. The order holds.
    pair.nobody_moves(standby, Duration::from_secs(4))?;
    pair.network.restore(standby, &port)?;
    load.everything_goes_on()?;
    load.stop_unharmed()
}

fn packets_pass_while_a_node_stops(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active, load, probe) = under_load(sandbox)?;
    let status = pair.terminate(Member::Node(active))?;
    ensure!(status.success(), "{status}");
    pair.active(active.other())?;
    load.everything_goes_on()?;
    nothing_was_missed(probe)?;
    load.stop_unharmed()
}
