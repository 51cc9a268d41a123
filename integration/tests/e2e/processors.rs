//! Sessions on several session processors, across takeovers and changes of their number.

use anyhow::{Context as _, Result, ensure};
use integration::{Pair, wait};
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::site::Fault;
use lab::topology::Side;
use serde_json::Value;

use crate::router;
use crate::support::TrafficLoad;

pub(crate) const CASES: &[Case] = &[
    case!(sessions_on_three_processors_survive_failover_and_failback).mark_as_slow(),
    case!(processor_count_changes_without_breaking_connections),
];

/// The number of TCP connections opened at a time.
const LOAD_CONNECTIONS: u32 = 50;

/// Checks that sessions spread by hash over three session processors survive a failover and a failback. Each must be on
/// the shard that its packets reach.
fn sessions_on_three_processors_survive_failover_and_failback(sandbox: &Sandbox) -> Result<()> {
    let spec = router().edit_config(|text| with_processor_count(text, 3));
    let (mut pair, first) = Pair::launch(sandbox, spec)?;
    let mut load = TrafficLoad::start(&pair, LOAD_CONNECTIONS)?;
    let second = first.other();
    wait_for_sessions_on_each_processor(&pair, 3, load.session_count())?;

    pair.fail_under(&load, first, Fault::PowerCut)?;
    load.open_connections(&pair, LOAD_CONNECTIONS)?;
    pair.power_on(first)?;
    pair.wait_until_ready()?;
    pair.wait_for_replication(load.session_count())?;

    pair.fail_under(&load, second, Fault::PowerCut)?;
    load.stop_and_verify()
}

/// Checks that commits can raise and lower the number of session processors under traffic, and that all sessions
/// survive a later takeover.
fn processor_count_changes_without_breaking_connections(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, first) = Pair::launch(sandbox, router())?;
    let mut load = TrafficLoad::start(&pair, LOAD_CONNECTIONS)?;
    let text = pair.running_config(first)?;
    let at_first = interface_io_backends(&pair, first)?;
    for count in [4, 2, 1, 3] {
        let committed = pair.commit(first, &with_processor_count(&text, count))?;
        committed.expect_success("is committed")?;
        ensure!(
            !committed.text.contains("Takes effect when node"),
            "{}",
            committed.text
        );
        wait_for_sessions_on_each_processor(&pair, count, load.session_count())?;
        load.wait_until_flowing()?;
        load.open_connections(&pair, LOAD_CONNECTIONS)?;
        wait_for_sessions_on_each_processor(&pair, count, load.session_count())?;
        if count == 1 {
            let now = interface_io_backends(&pair, first)?;
            ensure!(now == at_first, "{now:?} instead of {at_first:?}");
        }
    }

    pair.fail_under(&load, first, Fault::PowerCut)?;
    load.stop_and_verify()
}

/// Returns the configuration `text` with `count` session processors on each node.
fn with_processor_count(text: &str, count: usize) -> String {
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

/// Waits until each node has `count` session processors that all hold some of the `sessions`.
fn wait_for_sessions_on_each_processor(pair: &Pair, count: usize, sessions: u64) -> Result<()> {
    for side in Side::BOTH {
        let what = format!("node {}'s processors to share the sessions", side.name());
        wait::until(&what, || {
            let parts = sessions_per_processor(pair, side)?;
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

/// The receive mode of each interface, which can depend on the number of session processors.
fn interface_io_backends(pair: &Pair, side: Side) -> Result<Vec<String>> {
    let reply = pair.show(side, "interfaces")?;
    let interfaces = reply.get("interfaces").and_then(Value::as_array);
    let interfaces = interfaces.context("interfaces")?;
    let port = |interface: &Value| interface.get("port")?.as_str().map(str::to_owned);
    Ok(interfaces.iter().filter_map(port).collect())
}

fn sessions_per_processor(pair: &Pair, side: Side) -> Result<Vec<u64>> {
    let reply = pair.show(side, "processors")?;
    let processors = reply.get("processors").and_then(Value::as_array);
    let processors = processors.context("processors")?;
    let sessions = |processor: &Value| processor.get("sessions")?.as_u64();
    Ok(processors.iter().filter_map(sessions).collect())
}
