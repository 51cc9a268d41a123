//! Runs committing clients on both nodes during a fault and checks their history for linearizability.

mod clients;
mod recorder;

use std::time::Duration;

use anyhow::{Context as _, ensure};
use history::{HistorySummary, Violation};

use lab::demo::testbed::Testbed;
use lab::operator::RunningConfig;
use lab::sandbox::Sandbox;
use lab::topology::Side;

pub(super) use clients::CommitAndSessionLoad;
pub(super) use recorder::HistoryRecorder;

/// Timeout for waiting on the cluster, such as for a leader or for two healthy nodes.
pub(super) const CLUSTER_WAIT_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval for polling the nodes and the clients' records.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Checks the history since `first` for linearizability, after the clients have stopped. A failing history is saved
/// with the logs of the run.
pub(super) fn check_history_is_linearizable(
    recorder: &HistoryRecorder,
    first: &RunningConfig,
    testbed: &mut Testbed,
    sandbox: &Sandbox,
) -> anyhow::Result<Result<HistorySummary, Violation>> {
    let history = recorder.history(first, &wait_for_same_config(testbed)?);
    let checked = history.check();
    if checked.is_err() {
        let file = sandbox.directory().join("history.log");
        std::fs::write(&file, format!("{history:#?}\n")).context("cannot save the history")?;
    }
    Ok(checked)
}

/// Waits until both nodes run the same configuration, with all clients stopped, and returns it for each node.
fn wait_for_same_config(testbed: &mut Testbed) -> anyhow::Result<Vec<(Side, RunningConfig)>> {
    let deadline = testbed.clock.now() + CLUSTER_WAIT_TIMEOUT;
    loop {
        testbed.cluster.check_running()?;
        let shown = Side::BOTH.map(|side| testbed.cluster.command_client(side).running_config());
        if let [Ok(a), Ok(b)] = shown
            && a == b
        {
            return Ok(vec![(Side::A, a), (Side::B, b)]);
        }
        ensure!(
            testbed.clock.now() < deadline,
            "the nodes still run different revisions {CLUSTER_WAIT_TIMEOUT:?} after the last commit"
        );
        std::thread::sleep(POLL_INTERVAL);
    }
}
