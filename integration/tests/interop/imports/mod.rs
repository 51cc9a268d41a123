//! `tandem trace` on an imported configuration agrees with a separate evaluation of the source file.
//!
//! `compare.py` traces each configuration as a candidate, so no packet is sent. `TANDEM_IMPORT_FILES` names further
//! source files for the slow case, as absolute paths separated by white space.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use integration::{Pair, PairOptions};
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;

use crate::TANDEM_BINARY;

pub(crate) const CASES: &[Case] = &[
    case!(trace_agrees_with_the_source_on_a_few_flows),
    case!(trace_agrees_with_the_source_on_1000_flows).mark_as_slow(),
];

const FIXTURES: [&str; 4] = [
    "opnsense/broadband",
    "pfsense/office",
    "vyos/interface-chains",
    "vyos/zones",
];

fn trace_agrees_with_the_source_on_a_few_flows(sandbox: &Sandbox) -> Result<()> {
    compare(sandbox, 100, "")
}

fn trace_agrees_with_the_source_on_1000_flows(sandbox: &Sandbox) -> Result<()> {
    compare(
        sandbox,
        1000,
        &std::env::var("TANDEM_IMPORT_FILES").unwrap_or_default(),
    )
}

fn compare(sandbox: &Sandbox, flows: u32, further_files: &str) -> Result<()> {
    let project = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let fixtures = FIXTURES.map(|it| project.join("ops/import/fuzz/seeds").join(it));
    let (pair, active) = Pair::start_all(sandbox, TANDEM_BINARY, PairOptions::default())?;
    let status = Command::new("python3")
        .arg("-B")
        .arg(project.join("integration/tests/interop/imports/compare.py"))
        .arg(pair.cli_command(&[]).get_program())
        .arg(flows.to_string())
        .args(fixtures)
        .args(further_files.split_whitespace())
        .env("TANDEM_SOCKET", pair.api_socket(active))
        .status()?;
    ensure!(status.success(), "compare.py failed: {status}");
    Ok(())
}
