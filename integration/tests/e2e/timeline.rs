//! The timeline and session loss in the record of a takeover.

use anyhow::{Result, ensure};
use integration::{ALONE_ON_THE_LAN_MS, Files, Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use serde_json::Value;

use crate::TANDEM;
use crate::support::Load;

pub(crate) const CASES: &[Case] = &[
    case!(connections_that_the_standby_never_heard_of_are_counted_as_lost).slow(),
    case!(a_switchover_is_told_by_the_clocks_of_both_nodes),
];

const KNOWN: u32 = 20;
const UNTOLD: u32 = 7;

fn connections_that_the_standby_never_heard_of_are_counted_as_lost(
    sandbox: &Sandbox,
) -> Result<()> {
    let files = Files {
        advertisement_ms: ALONE_ON_THE_LAN_MS,
        ..Files::default()
    };
    let (mut pair, active) = Pair::start_all(sandbox, TANDEM, files)?;
    let mut load = Load::start(&pair, KNOWN)?;
    pair.copied(load.sessions())?;
    load.everything_goes_on()?;
    pair.network.cut_ha(active)?;
    load.open(&pair, UNTOLD)?;
    pair.kill(Member::Node(active))?;

    let film = wait::until("the film to be whole", || {
        let history = pair.show(active.other(), "ha history")?;
        let film = history.pointer("/changes/0/takeover").cloned();
        let is_its = history.pointer("/changes/0/name") == Some(&active.other().name().into());
        Ok(film.filter(|film| is_its && film.get("lost").is_some_and(Value::is_object)))
    })?;
    let number = |at| film.pointer(at).and_then(Value::as_i64);
    ensure!(
        number("/lost/not_replicated") == Some(UNTOLD.into()),
        "{film}"
    );
    ensure!(number("/sessions") > Some(KNOWN.into()), "{film}");
    // Both have the clock of this machine.
    ensure!(
        number("/clock_ahead_us").is_some_and(|us| us.abs() < 250_000),
        "{film}"
    );
    ensure!(load.stop_unharmed().is_err(), "nothing was lost");
    Ok(())
}

fn a_switchover_is_told_by_the_clocks_of_both_nodes(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    stays_in_memory_or_warns(&pair, Member::Node(active))?;
    pair.tell(active, &["request", "ha", "switchover"])?
        .did("is active")?;
    let left_after_us = wait::until("the film to have both nodes", || {
        let history = pair.show(active, "ha history")?;
        let changes = history.get("changes").and_then(Value::as_array);
        let mut changes = changes.into_iter().flatten();
        Ok(changes.find_map(|change| change.pointer("/takeover/left_after_us")?.as_i64()))
    })?;
    // It leaves first. Both moments are whole milliseconds, and the clocks' distance is measured by a round trip.
    ensure!(
        (-1_000_000..250_000).contains(&left_after_us),
        "{left_after_us} us"
    );
    Ok(())
}

/// No phase of a film is to wait for a disk.
fn stays_in_memory_or_warns(pair: &Pair, node: Member) -> Result<()> {
    let status = std::fs::read_to_string(format!("/proc/{}/status", pair.process_id(node)?))?;
    let locked = status.lines().find_map(|line| line.strip_prefix("VmLck:"));
    let is_locked = locked.is_some_and(|size| size.trim() != "0 kB");
    let warns = pair
        .last_words(node, 10_000)
        .contains("memory cannot be locked");
    ensure!(is_locked != warns, "locked: {locked:?}; a warning: {warns}");
    Ok(())
}
