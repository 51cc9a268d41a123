//! Runs committing clients on both nodes during a fault and checks their history for linearizability.

mod clients;
mod recorder;

use std::time::Duration;

use anyhow::{Context as _, ensure};
use history::{Summary, Violation};

use lab::demo::testbed::Testbed;
use lab::operator::RunningConfig;
use lab::sandbox::Sandbox;
use lab::topology::Side;

pub(super) use clients::Clients;
pub(super) use recorder::Recorder;

/// For everything that only needs a leader, or two nodes that are well.
pub(super) const DEADLINE: Duration = Duration::from_secs(30);
/// Between two looks at what the clients wrote down.
pub(super) const LOOK: Duration = Duration::from_millis(2);

/// Checks the history that began with `first`, after the clients have stopped. One that nothing explains is kept with the
/// logs of the run, which say the other half.
pub(super) fn explain(
    notebook: &Recorder,
    first: &RunningConfig,
    stage: &mut Testbed,
    sandbox: &Sandbox,
) -> anyhow::Result<Result<Summary, Violation>> {
    let history = notebook.history(first, &settled(stage)?);
    let checked = history.check();
    if checked.is_err() {
        let file = sandbox.directory().join("history.log");
        std::fs::write(&file, format!("{history:#?}\n")).context("cannot save the history")?;
    }
    Ok(checked)
}

/// Waits until both nodes run the same, with everybody silent; gives what it is.
fn settled(stage: &mut Testbed) -> anyhow::Result<Vec<(Side, RunningConfig)>> {
    let deadline = stage.clock.now() + DEADLINE;
    loop {
        stage.cluster.check_running()?;
        let shown = Side::BOTH.map(|side| stage.cluster.operator(side).config());
        if let [Ok(a), Ok(b)] = shown
            && a == b
        {
            return Ok(vec![(Side::A, a), (Side::B, b)]);
        }
        ensure!(
            stage.clock.now() < deadline,
            "the nodes still run different revisions {DEADLINE:?} after the last commit"
        );
        std::thread::sleep(LOOK);
    }
}
