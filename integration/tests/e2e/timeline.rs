//! The timeline and session loss in the record of a takeover.

use anyhow::{Result, ensure};
use integration::{Pair, VRRP_INTERVAL_WITHOUT_HA_LINK_MS, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use serde_json::Value;

use crate::router;
use crate::support::under_load;

pub(crate) const CASES: &[Case] = &[
    case!(unreplicated_connections_are_counted_as_lost_in_the_takeover_record).mark_as_slow(),
    case!(switchover_timeline_has_timestamps_from_both_nodes),
];

const REPLICATED_CONNECTIONS: u32 = 20;
const UNREPLICATED_CONNECTIONS: u32 = 7;

fn unreplicated_connections_are_counted_as_lost_in_the_takeover_record(
    sandbox: &Sandbox,
) -> Result<()> {
    let spec = router().vrrp_interval_ms(VRRP_INTERVAL_WITHOUT_HA_LINK_MS);
    under_load(spec, REPLICATED_CONNECTIONS).run(sandbox, |pair, active, mut load| {
        load.wait_until_flowing()?;
        pair.network.cut_ha_links(active)?;
        load.open_connections(pair, UNREPLICATED_CONNECTIONS)?;
        pair.kill(Member::Node(active))?;

        let timeline = wait::until("the takeover timeline to be complete", || {
            let history = pair.show(active.other(), "ha history")?;
            let timeline = history.pointer("/changes/0/takeover").cloned();
            let is_its = history.pointer("/changes/0/name") == Some(&active.other().name().into());
            Ok(timeline
                .filter(|timeline| is_its && timeline.get("lost").is_some_and(Value::is_object)))
        })?;
        let number = |at| timeline.pointer(at).and_then(Value::as_i64);
        ensure!(
            number("/lost/not_replicated") == Some(UNREPLICATED_CONNECTIONS.into()),
            "{timeline}"
        );
        ensure!(
            number("/sessions") > Some(REPLICATED_CONNECTIONS.into()),
            "{timeline}"
        );
        // Both nodes use this machine's clock.
        ensure!(
            number("/clock_ahead_us").is_some_and(|us| us.abs() < 250_000),
            "{timeline}"
        );
        ensure!(load.stop_and_verify().is_err(), "nothing was lost");
        Ok(())
    })
}

fn switchover_timeline_has_timestamps_from_both_nodes(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::launch(sandbox, router())?;
    expect_memory_locked_or_warning(&pair, Member::Node(active))?;
    pair.run_cli(active, &["request", "ha", "switchover"])?
        .expect_success("is active")?;
    let left_after_us = wait::until("the timeline to include both nodes", || {
        let history = pair.show(active, "ha history")?;
        let changes = history.get("changes").and_then(Value::as_array);
        let mut changes = changes.into_iter().flatten();
        Ok(changes.find_map(|change| change.pointer("/takeover/left_after_us")?.as_i64()))
    })?;
    // The old node steps down first. Allow for millisecond rounding, and for a clock offset estimated from one round
    // trip.
    ensure!(
        (-1_000_000..250_000).contains(&left_after_us),
        "{left_after_us} us"
    );
    Ok(())
}

/// Checks that the node has locked its memory, so that a takeover never waits for paging, or has logged a warning.
fn expect_memory_locked_or_warning(pair: &Pair, node: Member) -> Result<()> {
    let status = std::fs::read_to_string(format!("/proc/{}/status", pair.process_id(node)?))?;
    let locked = status.lines().find_map(|line| line.strip_prefix("VmLck:"));
    let is_locked = locked.is_some_and(|size| size.trim() != "0 kB");
    let warns = pair
        .log_tail(node, 10_000)
        .contains("memory cannot be locked");
    ensure!(is_locked != warns, "locked: {locked:?}; a warning: {warns}");
    Ok(())
}
