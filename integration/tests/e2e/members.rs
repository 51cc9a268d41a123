//! Removing a member from a cluster with certificates.

use std::net::UdpSocket;

use anyhow::{Context as _, Result, ensure};
use integration::partition::Shared::{Lan, Wan};
use integration::{Pair, sockets, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use raft_state::port_block;
use serde_json::Value;

use crate::TANDEM;

pub(crate) const CASES: &[Case] = &[
    case!(a_lost_node_is_removed_only_after_somebody_has_said_who_goes_on).slow(),
    case!(a_removed_node_is_forgotten_and_another_takes_its_place_while_the_first_runs_on).slow(),
    case!(a_newcomer_that_lacks_a_device_votes_and_says_what_it_lacks).slow(),
    case!(the_active_node_is_on_record_whoever_wins).slow(),
];

/// A network device that no machine has.
const NOWHERE: &str = "lan7";
/// Exit status of what was not done.
const REFUSED: i32 = 1;
/// Exit status of what only `--force` does.
const NEEDS_FORCE: i32 = 5;
/// Exit status of a process whose machine was removed.
const REMOVED: i32 = 8;

fn a_lost_node_is_removed_only_after_somebody_has_said_who_goes_on(
    sandbox: &Sandbox,
) -> Result<()> {
    let mut pair = founded_and_joined(sandbox)?;
    let (left, lost) = (Side::A, Side::B);
    let remove = ["cluster", "remove", lost.name()];

    pair.kill(Member::Node(lost))?;
    pair.active(left)?;
    pair.agrees(left, "the freeze and its end", |seen| {
        seen.state == "frozen" && seen.says("tandem request cluster unfreeze")
    })?;
    let way_on = ["nothing was changed", "tandem request cluster unfreeze"];
    pair.tell(left, &remove)?.is(REFUSED, &way_on)?;
    pair.tell(left, &["cluster", "replace", lost.name()])?
        .is(REFUSED, &way_on)?;
    ensure!(pair.members(left)? == ["a", "b"], "it is still there");

    pair.tell(left, &["request", "cluster", "thaw"])?
        .did("Generation 2")?;
    pair.tell(left, &remove)?.did(lost.name())?;
    ensure!(pair.members(left)? == ["a"], "it has gone");
    forgotten(&pair, left)?;
    pair.tell(left, &remove)?
        .is(REFUSED, &["there is no member b"])?;
    let text = pair.with_tenant("alone")?;
    pair.commit(left, &text)?
        .did("Configuration 2 is committed")?;

    // The machine turns up again: it is told that it was removed, ends, and changes nothing.
    pair.start(Member::Node(lost))?;
    let end = pair.wait_for_end(Member::Node(lost))?;
    let words = pair.last_words(Member::Node(lost), 5);
    ensure!(end.code() == Some(REMOVED), "{end}: {words}");
    ensure!(words.contains("tandem cluster join"), "{words}");
    let seen = pair.agreement(left)?;
    ensure!(seen.lineage.0 == 2, "{seen:?}");
    ensure!(pair.members(left)? == ["a"], "it is back");
    forgotten(&pair, left)?;
    ensure!(pair.runs(left)? == text);
    pair.check_running()
}

fn a_removed_node_is_forgotten_and_another_takes_its_place_while_the_first_runs_on(
    sandbox: &Sandbox,
) -> Result<()> {
    let mut pair = founded_and_joined(sandbox)?;
    let (stays, goes) = (Side::A, Side::B);
    // Of the ports that need no grant each node has its half, and one that is alone has all of them.
    let mut senders = Vec::new();
    ensure!(opens_from(&pair, &mut senders)? == [true, false]);
    let process = pair.process_id(Member::Node(stays))?;
    let index = pair.member(stays, goes)?;
    pair.tell(stays, &["cluster", "remove", goes.name()])?
        .did(goes.name())?;
    let end = pair.wait_for_end(Member::Node(goes))?;
    ensure!(end.code() == Some(REMOVED), "{end}");
    forgotten(&pair, stays)?;
    wait::until_true("the ports of both halves", || {
        Ok(opens_from(&pair, &mut senders)? == [true, true])
    })?;

    // Another machine under the old name, on the old addresses.
    let home = pair.home(Member::Node(goes));
    std::fs::remove_dir_all(home.join("identity"))?;
    std::fs::remove_dir_all(home.join("data"))?;
    pair.second_joins()?;
    ensure!(pair.member(stays, goes)? > index, "it has another number");
    let seen = pair.show(stays, "ha drift")?.to_string();
    ensure!(seen.contains("programmed on b with agreed here"), "{seen}");
    ensure!(opens_from(&pair, &mut senders)? == [true, false]);

    // It counts like the first one did: without it there is no quorum, and it is missed by name.
    pair.kill(Member::Node(goes))?;
    pair.agrees(stays, "the freeze", |seen| {
        seen.state == "frozen" && seen.says("start node b")
    })?;
    ensure!(pair.process_id(Member::Node(stays))? == process);
    pair.check_running()
}

/// If it ended, the cluster would be without a quorum for a mistake in the configuration, which nobody could mend then.
fn a_newcomer_that_lacks_a_device_votes_and_says_what_it_lacks(sandbox: &Sandbox) -> Result<()> {
    let of_b = |text: &str, from: &str, to: &str| {
        let place = text.find("node  b\n").unwrap_or(text.len());
        let (a, b) = text.split_at(place);
        format!("{a}{}", b.replacen(from, to, 1))
    };
    let mistaken = |_: &str, text: &str| of_b(text, "lan0", NOWHERE);
    let mut pair = Pair::founded_on(sandbox, TANDEM, &mistaken)?;
    pair.second_is_started()?;
    let lacks = format!("there is no network device '{NOWHERE}'");
    wait::until_true("b to say what it lacks", || {
        let printed = pair.tell(Side::B, &["show", "interfaces"])?;
        Ok(printed.text.contains(&lacks))
    })?;
    // A mistake of its own it would not make at all.
    let text = pair.runs(Side::A)?;
    let mistake = text.replace("lan0", NOWHERE);
    pair.commit(Side::A, &mistake)?
        .is(REFUSED, &["cannot be applied on node a", &lacks])?;
    let mended = of_b(&text, NOWHERE, "lan0");
    pair.commit(Side::B, &mended)?
        .did("Configuration 2 is committed")?;

    pair.ready()?;
    pair.check_running()
}

/// Both go on alone, by an operator's word. What the active one agreed on gives way, with the record that it is active.
fn the_active_node_is_on_record_whoever_wins(sandbox: &Sandbox) -> Result<()> {
    let mut pair = founded_and_joined(sandbox)?;
    let winner = pair.ready()?;
    let active = winner.other();
    pair.separate(winner, &[Lan, Wan])?;
    for side in [active, winner] {
        pair.agrees(side, "the freeze", |seen| seen.state == "frozen")?;
        pair.tell(side, &["request", "cluster", "thaw"])?
            .did("Generation 2")?;
    }
    pair.active(active)?;
    // The longer log wins, and the active node writes to its own meanwhile: its role, its takeover, its ports.
    for number in 0..8 {
        let text = pair.with_tenant(&format!("t{number}"))?;
        pair.commit(winner, &text)?.did("is committed")?;
    }

    pair.reunite(winner, &[Lan, Wan])?;
    ensure!(pair.ready()? == active, "the later epoch wins");
    let together = pair.settled()?;
    ensure!(
        together.lineage == (2, winner.name().into()),
        "{together:?}"
    );
    pair.tell(winner, &["cluster", "remove", active.name()])?
        .is(NEEDS_FORCE, &["is the active router"])?;
    pair.check_running()
}

/// Waits until nothing that `left` says of the pair names the other node, or waits for it.
fn forgotten(pair: &Pair, left: Side) -> Result<()> {
    let lost = left.other().name();
    wait::until_true(&format!("{} to count {lost} no more", left.name()), || {
        let ha = pair.show(left, "ha")?;
        ensure!(!ha.to_string().contains(&format!("\"{lost}\"")), "{ha}");
        ensure!(!ha.to_string().contains(&format!("node {lost}")), "{ha}");
        let checks = ha.get("checks").and_then(Value::as_array);
        let failed = checks.into_iter().flatten();
        let failed: Vec<_> = failed.filter_map(|check| check.get("name")).collect();
        ensure!(failed == ["peer"], "one node, and nothing else: {ha}");
        ensure!(ha.get("ready") == Some(&Value::Bool(true)), "{ha}");
        let links = pair.show(left, "ha links")?;
        let state = links.pointer("/links/0/state").and_then(Value::as_str);
        ensure!(state == Some("no-peer"), "{links}");
        let drift = pair.show(left, "ha drift")?.to_string();
        ensure!(drift.contains("programmed with agreed"), "{drift}");
        ensure!(!drift.contains("agreed here"), "{drift}");
        ensure!(!drift.contains(&format!("\"{lost}\"")), "{drift}");
        let cluster = pair.show(left, "cluster")?;
        let quorum = cluster.get("quorum");
        ensure!(quorum.is_none_or(Value::is_null), "{cluster}");
        Ok(true)
    })
}

/// Whether new sessions are translated to ports of even blocks that need no grant, and of odd ones.
///
/// Where the search for a port begins is random: of so many, some would be on either side. The `senders`
/// live on, since a port that is used again keeps its mapping.
fn opens_from(pair: &Pair, senders: &mut Vec<UdpSocket>) -> Result<[bool; 2]> {
    const SESSIONS: usize = 48;
    let server = sockets::udp(&pair.network.server, SERVER.into())?;
    let mut seen = [false; 2];
    for _ in 0..SESSIONS {
        let client = sockets::udp_to(&pair.network.client, server.local_addr()?)?;
        client.send(b"hello")?;
        let (_, source) = sockets::receive(&server)?;
        let block = port_block::of_port(source.port()).context("a port of a block")?;
        ensure!(block < port_block::PREASSIGNED, "{source} needs a grant");
        let half = seen.get_mut(usize::from(block % 2));
        *half.context("even or odd")? = true;
        senders.push(client);
    }
    Ok(seen)
}

/// Two nodes that are ready, made by the operators' commands.
fn founded_and_joined(sandbox: &Sandbox) -> Result<Pair> {
    let mut pair = Pair::founded(sandbox, TANDEM)?;
    forgotten(&pair, Side::A)?;
    pair.second_joins()?;
    Ok(pair)
}
