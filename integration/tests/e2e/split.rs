//! Dual-active periods and their resolution.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::{ALONE_ON_THE_LAN_MS, Files, Pair, sockets, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::Change;
use lab::link::Cut;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{BEYOND, SERVER, SERVER_V6};
use nix::sys::signal::Signal;
use runtime::Clock;

use crate::TANDEM;
use crate::support::Load;

pub(crate) const CASES: &[Case] = &[
    case!(connections_of_a_silent_split_survive_its_end_whoever_wins).slow(),
    case!(who_is_cut_off_does_not_keep_the_role).slow(),
    case!(the_role_leaves_a_switch_that_leads_nowhere).slow(),
    case!(of_a_split_lan_the_tracked_half_has_the_gateway).slow(),
    case!(a_standby_that_misses_advertisements_gets_nothing).slow(),
    case!(bfd_between_the_nodes_tells_a_dead_one_from_a_split_lan).exclusive(),
    case!(probes_settle_what_advertisements_cannot),
];

/// Connections of each load.
const CONNECTIONS: u32 = 50;
/// For the cut-off member to have given up on every leader, and to need some time to find one again.
const LONG_ENOUGH: Duration = Duration::from_secs(4);

/// The standby loses everybody while all carriers stay up. It takes over under a higher epoch, and so
/// wins when the split ends: but the connections that began meanwhile are the other node's, and reach
/// it only then.
fn connections_of_a_silent_split_survive_its_end_whoever_wins(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, first, mut load) = under_load(sandbox, patient())?;
    let second = first.other();
    let node = pair.network.node(second);
    let ports = [node.lan.clone(), node.wan.clone(), node.ha.clone()];
    for port in &ports {
        pair.network.cut(second, port, Cut::Silent)?;
    }
    pair.network
        .node(second)
        .host
        .apply(&[Change::Down("ha1")])?;
    pair.active(second)?;
    ensure!(pair.ha(first)?.is_active(), "the node in touch has let go");
    load.open(&pair, 2 * CONNECTIONS)?;
    wait::throughout(LONG_ENOUGH, || {
        ensure!(pair.ha(first)?.is_active(), "the node in touch has let go");
        Ok(())
    })?;

    for port in &ports {
        pair.network.restore(second, port)?;
    }
    pair.network.node(second).host.apply(&[Change::Up("ha1")])?;

    wait::until_true("one of the two to give way", || {
        Ok(pair.ha(first)?.is_active() != pair.ha(second)?.is_active())
    })?;
    load.everything_goes_on()?;
    let winner = pair.ready()?;
    let reset = pair.dropped(winner, "mid-flow-tcp")?;
    ensure!(reset == 0, "{reset} packets were answered with a reset");
    pair.copied(load.sessions())?;
    is_told_once(&pair)?;
    load.stop_unharmed()
}

/// The same, but the HA links alone are mended: the node that reaches nobody has won by then, and the other one serves.
fn who_is_cut_off_does_not_keep_the_role(sandbox: &Sandbox) -> Result<()> {
    let (pair, first, load) = under_load(sandbox, patient())?;
    let second = first.other();
    let node = pair.network.node(second);
    for port in [&node.lan, &node.wan] {
        pair.network.cut(second, port, Cut::Silent)?;
    }
    pair.network.cut_ha(second)?;
    pair.active(second)?;
    // It has heard nobody for long enough to be sure of that.
    wait::throughout(LONG_ENOUGH, || {
        ensure!(pair.ha(first)?.is_active(), "the node in touch has let go");
        Ok(())
    })?;

    pair.network.restore_ha(second)?;

    wait::until_true("the node in touch to be the only active one", || {
        Ok(pair.ha(first)?.is_active() && !pair.ha(second)?.is_active())
    })?;
    load.everything_goes_on()?;
    wait::throughout(LONG_ENOUGH, || {
        ensure!(pair.ha(first)?.is_active(), "the role has moved again");
        Ok(())
    })?;
    load.stop_unharmed()
}

/// Its carrier stays, no neighbour is tracked, and the HA links are whole. On the WAN there is one host, which only answers.
fn the_role_leaves_a_switch_that_leads_nowhere(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, first, load) = under_load(sandbox, patient())?;
    let second = first.other();
    let (lan, wan) = (
        pair.network.node(first).lan.clone(),
        pair.network.node(second).wan.clone(),
    );
    for (cut_off, port) in [(first, lan), (second, wan)] {
        pair.network.cut(cut_off, &port, Cut::Silent)?;
        pair.active(cut_off.other())?;
        load.everything_goes_on()?;
        pair.nobody_moves(cut_off.other(), LONG_ENOUGH)?;
        pair.network.restore(cut_off, &port)?;
        pair.ready()?;
        pair.nobody_moves(cut_off.other(), LONG_ENOUGH)?;
    }
    load.stop_unharmed()
}

/// Its switch drops multicast. Hosts reach the active node, and so does the standby when it is asked.
fn a_standby_that_misses_advertisements_gets_nothing(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, first, load) = under_load(sandbox, patient())?;
    let second = first.other();
    let node = pair.network.node(second);
    for port in [&node.lan, &node.wan] {
        pair.network.cut(second, port, Cut::Deaf)?;
    }
    wait::until_true("the standby to miss the advertisements", || {
        let verdict = pair.show(second, "ha")?.to_string();
        Ok(verdict.contains("advertisements do not arrive on lan0"))
    })?;
    pair.nobody_moves(first, 2 * LONG_ENOUGH)?;
    load.stop_unharmed()
}

/// Hosts answer on both halves, so that only the configuration can say which one matters.
fn of_a_split_lan_the_tracked_half_has_the_gateway(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, first, _load) = under_load(sandbox, patient())?;
    pair.network.split_lan(first.other()).map(drop)?;
    pair.verdict(first, "unprotected")?;
    pair.nobody_moves(first, LONG_ENOUGH)?;
    let track =
        format!("config authority router pair redundancy-group pair track {BEYOND} weight 100\n");
    pair.commit(first, &(pair.runs(first)? + &track))?
        .did("is committed")?;
    pair.active(first.other())?;
    let listener = sockets::listener(&pair.network.server, SERVER.into())?;
    sockets::connect(
        pair.network.split_lan(first.other())?,
        listener.local_addr()?,
    )?;
    pair.nobody_moves(first.other(), 2 * LONG_ENOUGH)
}

/// Both nodes have one alarm and one report of two that were active.
fn is_told_once(pair: &Pair) -> Result<()> {
    const REPORT: &str = "both nodes were active for at most";
    for side in Side::BOTH {
        let alarms = pair.alarmed(side, "dual-active")?;
        ensure!(
            matches!(&alarms[..], [one] if one.contains(REPORT)),
            "{alarms:?}"
        );
        wait::until_true("one report", || {
            let history = pair.show(side, "ha history")?.to_string();
            Ok(history.matches(REPORT).count() == 1)
        })?;
    }
    Ok(())
}

/// No multicast reaches either node, and then nothing else connects them: only ARP and Neighbor Discovery tell each of the other.
fn probes_settle_what_advertisements_cannot(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, first, load) = under_load(sandbox, patient())?;
    let second = first.other();
    let ports = Side::BOTH.map(|side| pair.network.node(side));
    let ports = ports.map(|node| [node.lan.clone(), node.wan.clone()]);
    for (side, ports) in Side::BOTH.into_iter().zip(&ports) {
        for port in ports {
            pair.network.cut(side, port, Cut::Deaf)?;
        }
    }
    let epoch = pair.ha(second)?.epoch;
    pair.network.cut_ha(second)?;
    wait::until_true("the standby to have claimed the role", || {
        Ok(pair.ha(second)?.epoch != epoch)
    })?;
    wait::until_true("the lower epoch to give way", || {
        Ok(!pair.ha(first)?.is_active())
    })?;
    // Longer than one probe holds it back.
    pair.nobody_moves(second, LONG_ENOUGH)?;
    load.everything_goes_on()?;
    wait::until_true("the standby to say what it misses", || {
        let checks = pair.show(first, "ha")?.to_string();
        Ok(checks.contains("advertisements do not arrive"))
    })?;
    pair.network.restore_ha(second)?;
    is_told_once(&pair)?;
    let history = pair.show(second, "ha history")?.to_string();
    ensure!(
        history.contains("detected by a conflict probe"),
        "{history}"
    );
    pair.nobody_moves(second, Duration::from_secs(1))?;
    load.stop_unharmed()
}

/// Advertisements alone would need five seconds, and three with heartbeats at their own pace.
fn bfd_between_the_nodes_tells_a_dead_one_from_a_split_lan(sandbox: &Sandbox) -> Result<()> {
    let files = Files {
        advertisement_ms: 2_000,
        ..Files::default()
    };
    let (mut pair, first, load) = under_load(sandbox, files)?;
    let second = first.other();
    let bfd = "config authority router pair redundancy-group pair bfd multiplier 4\n";
    pair.commit(first, &(pair.runs(first)? + bfd))?
        .did("is committed")?;
    let sessions_up = |pair: &Pair, expected: usize| {
        wait::until_true(&format!("{expected} sessions of BFD"), || {
            let groups = pair.show(second, "redundancy-groups")?.to_string();
            let timely = groups.matches("\"detection_time_us\":400000").count();
            Ok(groups.matches("\"state\":\"up\"").count() == expected && timely >= expected)
        })
    };
    sessions_up(&pair, 2)?;

    let node = pair.network.node(second);
    let ports = [node.lan.clone(), node.wan.clone()];
    for port in &ports {
        pair.network.cut(second, port, Cut::Silent)?;
    }
    sessions_up(&pair, 0)?;
    pair.nobody_moves(first, Duration::from_secs(1))?;
    for port in &ports {
        pair.network.restore(second, port)?;
    }
    sessions_up(&pair, 2)?;
    pair.verdict(first, "protected")?;

    // Liveness probes detect a dead node before BFD does. BFD detects the hung one below.
    wait::until("the gap of the liveness probes", || {
        let explained = pair.show(first, "ha explain")?;
        let gap = explained.pointer("/consequences/0/gap_ms");
        ensure!(gap == Some(&225.into()), "{explained}");
        Ok(Some(()))
    })?;

    is_replaced_soon(&mut pair, second, |pair| {
        pair.signal(Member::Node(first), Signal::SIGSTOP)
    })?;
    pair.signal(Member::Node(first), Signal::SIGCONT)?;
    pair.verdict(second, "protected")?;
    sessions_up(&pair, 2)?;
    is_replaced_soon(&mut pair, first, |pair| pair.fail(second).map(drop))?;
    load.everything_goes_on()?;
    load.stop_unharmed()
}

/// `next` has the role sooner after `failure` than slow advertisements would give it, with a connection over IPv6.
fn is_replaced_soon(
    pair: &mut Pair,
    next: Side,
    failure: impl FnOnce(&mut Pair) -> Result<()>,
) -> Result<()> {
    let listener = sockets::listener(&pair.network.server, SERVER_V6.into())?;
    let mut client = sockets::connect(&pair.network.client, listener.local_addr()?)?;
    let mut server = listener.accept()?.0;
    sockets::bulk(&mut client, &mut server)?;
    pair.copied(1)?;
    let clock = Clock::start();
    let begun = clock.now();
    failure(pair)?;
    pair.active(next)?;
    let took = clock.now() - begun;
    ensure!(took < Duration::from_millis(2_500), "it took {took:?}");
    sockets::bulk(&mut client, &mut server)
}

/// In most cases here one path alone says that the active node lives.
fn patient() -> Files<'static> {
    Files {
        advertisement_ms: ALONE_ON_THE_LAN_MS,
        ..Files::default()
    }
}

/// A pair that is ready, its active node, and traffic of which both nodes know every session.
fn under_load(sandbox: &Sandbox, files: Files<'_>) -> Result<(Pair, Side, Load)> {
    let (pair, active) = Pair::start_all(sandbox, TANDEM, files)?;
    let load = Load::start(&pair, CONNECTIONS)?;
    pair.copied(load.sessions())?;
    Ok((pair, active, load))
}
