//! Sessions on several session processors, across takeovers and changes of their number.

use anyhow::{Context as _, Result, ensure};
use integration::{Files, Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use serde_json::Value;

use crate::TANDEM;
use crate::support::Load;

pub(crate) const CASES: &[Case] = &[
    case!(sessions_of_three_processors_survive_both_ways).slow(),
    case!(the_number_of_processors_changes_while_connections_go_on),
];

/// Connections of each load.
const CONNECTIONS: u32 = 50;

/// `session-processor-mode manual` on both nodes: flows are spread by hash, and a takeover must find each
/// session on the shard that its packets reach.
fn sessions_of_three_processors_survive_both_ways(sandbox: &Sandbox) -> Result<()> {
    let edit = |file: &str, text: &str| match file {
        "site.conf" => with_processors(text, 3),
        _ => text.to_owned(),
    };
    let files = Files {
        edit: &edit,
        ..Files::default()
    };
    let (mut pair, first) = Pair::start_all(sandbox, TANDEM, files)?;
    let mut load = Load::start(&pair, CONNECTIONS)?;
    let second = first.other();
    shared_by(&pair, 3, load.sessions())?;

    pair.fail(first)?;
    pair.active(second)?;
    load.everything_goes_on()?;
    load.open(&pair, CONNECTIONS)?;
    pair.network.plug_in(first)?;
    pair.start(Member::Node(first))?;
    pair.ready()?;
    pair.copied(load.sessions())?;

    pair.fail(second)?;
    pair.active(first)?;
    load.everything_goes_on()?;
    load.stop_unharmed()
}

/// Commits give both nodes more session processors, and fewer, under way; a takeover afterwards finds every session.
fn the_number_of_processors_changes_while_connections_go_on(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, first) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    let mut load = Load::start(&pair, CONNECTIONS)?;
    let text = pair.runs(first)?;
    let at_first = ports(&pair, first)?;
    for count in [4, 2, 1, 3] {
        let committed = pair.commit(first, &with_processors(&text, count))?;
        committed.did("is committed")?;
        ensure!(
            !committed.text.contains("Takes effect when node"),
            "{}",
            committed.text
        );
        shared_by(&pair, count, load.sessions())?;
        load.everything_goes_on()?;
        load.open(&pair, CONNECTIONS)?;
        shared_by(&pair, count, load.sessions())?;
        if count == 1 {
            let now = ports(&pair, first)?;
            ensure!(now == at_first, "{now:?} instead of {at_first:?}");
        }
    }

    pair.fail(first)?;
    pair.active(first.other())?;
    load.everything_goes_on()?;
    load.stop_unharmed()
}

/// The site's text with so many session processors on each node.
fn with_processors(text: &str, count: usize) -> String {
    let mut text = text.to_owned();
    for side in Side::BOTH {
        let line = format!("                name  {}\n", side.name());
        let more = format!(
            "                session-processor-mode  manual\n                \
             session-processor-count  {count}\n"
        );
        text = text.replace(&line, &[&*line, &more].concat());
    }
    text
}

/// Waits until so many processors of each node have a part of so many sessions.
fn shared_by(pair: &Pair, count: usize, sessions: u64) -> Result<()> {
    for side in Side::BOTH {
        let what = format!("node {}'s processors to share the sessions", side.name());
        wait::until(&what, || {
            let parts = sessions_of_processors(pair, side)?;
            let is_shared = parts.len() == count && parts.iter().all(|part| *part > 0);
            ensure!(
                is_shared && parts.iter().sum::<u64>() == sessions,
                "{parts:?} of {sessions}"
            );
            Ok(Some(()))
        })?;
    }
    Ok(())
}

/// How frames of each interface come to the processors: at the driver, where that serves so many.
fn ports(pair: &Pair, side: Side) -> Result<Vec<String>> {
    let reply = pair.show(side, "interfaces")?;
    let interfaces = reply.get("interfaces").and_then(Value::as_array);
    let interfaces = interfaces.context("interfaces")?;
    let port = |interface: &Value| interface.get("port")?.as_str().map(str::to_owned);
    Ok(interfaces.iter().filter_map(port).collect())
}

fn sessions_of_processors(pair: &Pair, side: Side) -> Result<Vec<u64>> {
    let reply = pair.show(side, "processors")?;
    let processors = reply.get("processors").and_then(Value::as_array);
    let processors = processors.context("processors")?;
    let sessions = |processor: &Value| processor.get("sessions")?.as_u64();
    Ok(processors.iter().filter_map(sessions).collect())
}
