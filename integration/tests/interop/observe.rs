//! `tandem lab observe`: Prometheus scrapes a pair through a failover.

use anyhow::{Context as _, Result};
use lab::harness::{Case, case};
use lab::sandbox::{self, Sandbox};
use serde_json::Value;

use crate::TANDEM_BINARY;

pub(crate) const CASES: &[Case] = &[case!(prometheus_records_the_node_outage_and_the_takeover)];

fn prometheus_records_the_node_outage_and_the_takeover(_: &Sandbox) -> Result<()> {
    let mut command = sandbox::command_for_new_sandbox(TANDEM_BINARY);
    let output = command.args(["lab", "observe", "--json"]).output()?;
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success(),
        "{stdout}\n{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let object: Value = stdout.lines().next_back().context("no output")?.parse()?;
    let answers = object
        .get("answers")
        .and_then(Value::as_array)
        .context("no answers")?;
    let answer = |request: &str, node: &str| {
        let row = answers.iter().find(|it| it["question"] == request)?;
        row.get(node)?.as_f64()
    };
    let has_seen_it = |(dead, survivor): (&str, &str)| {
        answer("Was away", dead) == Some(1.0) && answer("Takeovers", survivor) >= Some(1.0)
    };
    assert!(
        [("a", "b"), ("b", "a")].into_iter().any(has_seen_it),
        "{stdout}"
    );
    Ok(())
}
