//! The control group stays linearizable while its leader is killed under load. Election times are left to the benchmark.

use anyhow::{Context as _, Result};
use lab::harness::{Case, case};
use lab::sandbox::{self, Sandbox};
use serde_json::Value;

use crate::TANDEM;

pub(crate) const CASES: &[Case] = &[case!(three_dead_leaders_lose_nothing_that_was_acknowledged)
    .slow()
    .exclusive()];

fn three_dead_leaders_lose_nothing_that_was_acknowledged(_: &Sandbox) -> Result<()> {
    let output = sandbox::nested(TANDEM)
        .args(["lab", "bench", "elections", "--kills", "3", "--json"])
        // Patient enough for a machine that is busy with other tests.
        .args(["--election-timeout", "400"])
        .output()
        .context("the program starts")?;
    let told = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    let last = told.lines().next_back().unwrap_or_default();
    let object: Value = serde_json::from_str(last).context("one object on the last line")?;
    let figure = |pointer: &str| object.pointer(pointer).cloned().unwrap_or_default();
    assert_eq!(figure("/bench"), "elections", "{told}\n{errors}");
    assert_eq!(figure("/unit"), "ms", "{told}");

    assert_eq!(figure("/cases/1/pass"), true, "{told}\n{errors}");
    let committed = figure("/cases/1/details/committed").as_u64();
    assert!(committed > Some(3), "there was no load: {told}");
    let reads = figure("/cases/1/details/reads").as_u64();
    assert!(reads > Some(3), "nobody read: {told}");

    let kills = figure("/cases/0/details/kills");
    let kills = kills.as_array().map(Vec::as_slice).unwrap_or_default();
    assert_eq!(kills.len(), 3, "{told}");
    for kill in kills {
        let ms = |name: &str| kill.get(name).and_then(Value::as_f64).unwrap_or_default();
        // No survivor stands for election sooner than its timers let it.
        assert!(ms("election_ms") > 400.0, "{kill}");
        assert!(ms("first_commit_ms") > 400.0, "{kill}");
    }
    // The verdict says what the figures say.
    let worst = figure("/cases/0/ours").as_f64();
    let passed = Value::from(worst < Some(1_000.0));
    assert_eq!(figure("/cases/0/pass"), passed, "{told}");
    assert_eq!(output.status.success(), passed == true, "{told}");
    Ok(())
}
