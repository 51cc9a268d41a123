//! The control group stays linearizable while its leader is killed under load. Election times are left to the benchmark.

use anyhow::{Context as _, Result};
use lab::harness::{Case, case};
use lab::sandbox::{self, Sandbox};
use serde_json::Value;

use crate::TANDEM_BINARY;

pub(crate) const CASES: &[Case] = &[
    case!(no_acknowledged_commit_is_lost_over_three_leader_kills)
        .mark_as_slow()
        .run_alone(),
];

fn no_acknowledged_commit_is_lost_over_three_leader_kills(_: &Sandbox) -> Result<()> {
    let output = sandbox::command_for_new_sandbox(TANDEM_BINARY)
        .args(["lab", "bench", "elections", "--kills", "3", "--json"])
        // A long election timeout, for a machine that is busy with other tests.
        .args(["--election-timeout", "400"])
        .output()
        .context("the program starts")?;
    let stdout = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    let last = stdout.lines().next_back().unwrap_or_default();
    let object: Value = serde_json::from_str(last).context("one object on the last line")?;
    let field = |pointer: &str| object.pointer(pointer).cloned().unwrap_or_default();
    assert_eq!(field("/bench"), "elections", "{stdout}\n{errors}");
    assert_eq!(field("/unit"), "ms", "{stdout}");

    assert_eq!(field("/cases/1/pass"), true, "{stdout}\n{errors}");
    let committed = field("/cases/1/details/committed").as_u64();
    assert!(committed > Some(3), "there was no load: {stdout}");
    let reads = field("/cases/1/details/reads").as_u64();
    assert!(reads > Some(3), "nobody read: {stdout}");

    let kills = field("/cases/0/details/kills");
    let kills = kills.as_array().map_or_default(Vec::as_slice);
    assert_eq!(kills.len(), 3, "{stdout}");
    for kill in kills {
        let ms = |name: &str| kill.get(name).and_then(Value::as_f64).unwrap_or_default();
        // No surviving member starts an election before its timeout.
        assert!(ms("election_ms") > 400.0, "{kill}");
        assert!(ms("first_commit_ms") > 400.0, "{kill}");
    }
    // The verdict must match the measured values.
    let worst = field("/cases/0/ours").as_f64();
    let passed = Value::from(worst < Some(1_000.0));
    assert_eq!(field("/cases/0/pass"), passed, "{stdout}");
    assert_eq!(output.status.success(), passed == true, "{stdout}");
    Ok(())
}
