//! A pair without a witness that freezes its configuration until an operator forces a quorum.

use std::net::UdpSocket;

use anyhow::{Context as _, Result, ensure};
use integration::consensus::ClusterStatus;
use integration::partition::Shared::{Lan, Wan};
use integration::{Disk, Files, Pair, sockets, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::SERVER;
use lab::topology::{Arbiter, Side};
use serde_json::Value;

use crate::TANDEM;
use crate::support::Load;

pub(crate) const CASES: &[Case] = &[
    case!(a_frozen_node_goes_on_by_an_operators_word_and_says_whose),
    case!(a_frozen_node_has_ports_for_new_sessions).slow(),
    case!(who_gave_way_to_a_node_that_died_goes_on_with_what_it_had).slow(),
    case!(after_a_power_cut_that_cost_a_store_both_nodes_say_what_to_do).slow(),
];

/// Of the one that wins by their number.
const COMMITS: u64 = 8;
/// Exit status of what was not done.
const REFUSED: i32 = 1;

const SURVIVE: [&str; 3] = ["request", "cluster", "survive"];
const FORCE: [&str; 4] = ["request", "cluster", "survive", "--force"];
const THAW: [&str; 3] = ["request", "cluster", "thaw"];

fn a_frozen_node_goes_on_by_an_operators_word_and_says_whose(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, first) = Pair::start_all(sandbox, TANDEM, frozen_pair())?;
    let second = first.other();
    let load = Load::start(&pair, 10)?;
    pair.copied(load.sessions())?;

    // Nothing is missing.
    pair.tell(first, &SURVIVE)?
        .is(REFUSED, &["has a quorum already"])?;
    pair.tell(first, &FORCE)?
        .is(REFUSED, &["has a quorum already"])?;
    pair.tell(first, &THAW)?.is(REFUSED, &["is not frozen"])?;

    pair.kill(Member::Node(second))?;
    frozen(&pair, first)?;
    pair.tell(first, &SURVIVE)?
        .did("Generation 2 of the control group")?;
    let alone = pair.agrees(first, "a generation of its own", |seen| {
        seen.lineage.0 == 2 && seen.state == "settled"
    })?;
    let ordered = alone.survivals.iter();
    let ordered = ordered.map(|it| it.is(2, first.name(), "operator") && it.by.starts_with("uid "));
    ensure!(ordered.eq([true]), "{alone:?}");
    let text = pair.with_tenant("alone")?;
    pair.commit(first, &text)?
        .did("Configuration 2 is committed")?;
    // Once is enough.
    pair.tell(first, &SURVIVE)?
        .is(REFUSED, &["has a quorum already"])?;
    pair.tell(first, &THAW)?.is(REFUSED, &["is not frozen"])?;
    load.everything_goes_on()?;

    pair.start(Member::Node(second))?;
    ensure!(pair.ready()? == first, "the role has moved");
    ensure!(pair.settled()? == alone);
    ensure!(pair.both_run_the_same()? == text);
    for side in Side::BOTH {
        pair.verdict(side, "protected")?;
    }

    // The other way round, by the other word.
    pair.kill(Member::Node(first))?;
    pair.active(second)?;
    frozen(&pair, second)?;
    pair.tell(second, &THAW)?
        .did("Generation 3 of the control group")?;
    pair.start(Member::Node(first))?;
    ensure!(pair.ready()? == second, "the role has moved");
    let together = pair.settled()?;
    let last = together.survivals.last();
    let thaw = last.is_some_and(|last| last.is(3, second.name(), "thaw"));
    ensure!(thaw && together.survivals.len() == 2, "{together:?}");
    load.everything_goes_on()?;
    load.stop_unharmed()
}

/// The node that died had been granted nearly all ports, and nobody can grant others now.
fn a_frozen_node_has_ports_for_new_sessions(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::start_all(sandbox, TANDEM, frozen_pair())?;
    let left = active.other();
    opens(&pair, 5_000..60_000)?;
    pair.copied(55_000)?;
    pair.kill(Member::Node(active))?;
    pair.active(left)?;
    frozen(&pair, left)?;

    opens(&pair, 60_000..63_000)?;
    // In a new lineage nothing counts that was taken without a grant.
    pair.tell(left, &THAW)?.did("Generation 2")?;
    opens(&pair, 63_000..65_000)?;
    opens(&pair, 1_500..5_000)?;

    pair.start(Member::Node(active))?;
    ensure!(pair.ready()? == left, "the role stays");
    opens(&pair, 65_000..65_500)?;
    ensure!(pair.dropped(left, "nat-exhausted")? == 0);
    pair.check_running()
}

/// Opens a session from each of these ports of the client, and hears it at the server.
fn opens(pair: &Pair, ports: std::ops::Range<u16>) -> Result<()> {
    const AT_ONCE: usize = 50;
    let server = sockets::udp(&pair.network.server, SERVER.into())?;
    let target = server.local_addr()?;
    let ports: Vec<u16> = ports.collect();
    for ports in ports.chunks(AT_ONCE) {
        pair.network.client.run(|| -> Result<()> {
            for port in ports {
                let socket = UdpSocket::bind(("0.0.0.0", *port))?;
                socket.send_to(&port.to_be_bytes(), target)?;
            }
            Ok(())
        })??;
        for _ in ports {
            sockets::receive(&server).with_context(|| format!("of {ports:?}"))?;
        }
    }
    Ok(())
}

/// An operator on each side says that the other one is off. The winner's disk is full, so that it can take
/// nobody in; then it dies. The loser has emptied its place for it, and is all that is left.
fn who_gave_way_to_a_node_that_died_goes_on_with_what_it_had(sandbox: &Sandbox) -> Result<()> {
    let mut pair = Pair::prepare(sandbox, TANDEM, frozen_pair())?;
    let (winner, loser) = (Side::A, Side::B);
    let disk = Disk::mount(&pair.home(Member::Node(winner)).join("data"))?;
    for side in Side::BOTH {
        pair.start(Member::Node(side))?;
    }
    pair.ready()?;
    pair.separate(winner, &[Lan, Wan])?;
    for side in Side::BOTH {
        frozen(&pair, side)?;
        pair.tell(side, &SURVIVE)?.did("Generation 2")?;
    }
    let own = pair.with_tenant("the-losers")?;
    pair.commit(loser, &own)?
        .did("Configuration 2 is committed")?;
    let mut theirs = String::new();
    for number in 0..COMMITS {
        theirs = pair.with_tenant(&format!("the-winners-{number}"))?;
        pair.commit(winner, &theirs)?.did("is committed")?;
    }
    disk.fill()?;
    pair.reunite(winner, &[Lan, Wan])?;
    let gave_way = (2, winner.name().to_owned());
    pair.agrees(loser, "the winner's lineage", |seen| {
        seen.lineage == gave_way
    })?;
    // It may well have got everything; a member it is not.
    wait::until_true("the winner's configurations to arrive", || {
        let shown = pair.show(loser, "config")?;
        let known = shown.get("committed_revision").and_then(Value::as_u64);
        Ok(known == Some(COMMITS + 1))
    })?;
    pair.kill(Member::Node(winner))?;
    disk.empty()?;
    pair.active(loser)?;

    // It runs what it ran, and says how to go on.
    ensure!(pair.runs(loser)? == own);
    frozen(&pair, loser)?;
    pair.tell(loser, &SURVIVE)?
        .did("was started by b with configuration 2.")?;
    ensure!(pair.runs(loser)? == own);
    let text = pair.with_tenant("after-all")?;
    pair.commit(loser, &text)?
        .did("Configuration 3 is committed")?;

    // What the dead winner had committed alone is lost no more than anything else.
    pair.start(Member::Node(winner))?;
    pair.ready()?;
    let all = |seen: &ClusterStatus| u64::try_from(seen.candidates.len()) == Ok(COMMITS);
    pair.agrees(loser, "the winner's configurations", all)?;
    let together = pair.settled()?;
    ensure!(together.lineage == (3, loser.name().into()), "{together:?}");
    ensure!(pair.both_run_the_same()? == text);
    let last = format!("{}-r{}", winner.name(), COMMITS + 1);
    let shown = ["show", "config", "--candidate", &last];
    pair.tell(loser, &shown)?.did(&theirs)
}

/// The one that has everything was started anew, so a person has to say that its disk is the newest.
fn after_a_power_cut_that_cost_a_store_both_nodes_say_what_to_do(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::start_all(sandbox, TANDEM, frozen_pair())?;
    let whole = active.other();
    let text = pair.with_tenant("before")?;
    pair.commit(active, &text)?
        .did("Configuration 2 is committed")?;
    pair.both_run_the_same()?;
    for side in Side::BOTH {
        pair.kill(Member::Node(side))?;
    }
    std::fs::remove_dir_all(pair.home(Member::Node(active)).join("data/control"))?;
    for side in Side::BOTH {
        pair.start(Member::Node(side))?;
    }

    wait::until("the one without a store to say what it waits for", || {
        let told = pair.tell(active, &["show", "ha"])?;
        let waits = format!("waiting to be added by {}", whole.name());
        told.is(REFUSED, &["has no configuration yet", &waits])?;
        Ok(Some(()))
    })?;
    pair.agrees(whole, "what became of the other one", |seen| {
        seen.says("has returned with an empty store") && seen.says("cluster force-quorum --force")
    })?;
    pair.tell(whole, &FORCE)?.did("Generation 2")?;
    pair.ready()?;
    ensure!(pair.both_run_the_same()? == text);
    for side in Side::BOTH {
        let copy = pair.home(Member::Node(side)).join("data/running.conf");
        ensure!(std::fs::read_to_string(copy)? == text);
    }
    Ok(())
}

fn frozen_pair() -> Files<'static> {
    Files {
        arbiter: Arbiter::Freeze,
        ..Files::default()
    }
}

/// It has frozen, refuses what it cannot do for sure, and names the way on.
fn frozen(pair: &Pair, side: Side) -> Result<()> {
    pair.agrees(side, "the freeze and its end", |seen| {
        seen.state == "frozen" && seen.says("tandem request cluster unfreeze")
    })?;
    let ha = pair.verdict(side, "no-quorum")?;
    // Either word does it, but only one is named, wherever an operator looks.
    let next = ha.get("checks").map(ToString::to_string);
    let named = next.is_some_and(|next| {
        next.contains("tandem request cluster unfreeze")
            && !next.contains("tandem request cluster force-quorum")
    });
    ensure!(named, "{ha}");
    let refused = pair.commit(side, &pair.with_tenant("lost")?)?;
    refused.is(
        REFUSED,
        &["nothing was changed", "tandem request cluster unfreeze"],
    )
}
