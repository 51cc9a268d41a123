//! `tandem trace` on an imported configuration agrees with a separate evaluation of the source file.
//!
//! `compare.py` traces each configuration as a candidate, so no packet is sent. `TANDEM_IMPORT_FILES` names the
//! source files of `further_files_agree`, as absolute paths separated by white space.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use integration::Pair;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;

use crate::router;

pub(crate) const CASES: &[Case] = &[
    case!(all_fixtures_agree_on_50_flows),
    case!(pf_fixtures_agree_on_1000_flows).mark_as_slow(),
    case!(vyos_fixtures_agree_on_1000_flows).mark_as_slow(),
    case!(further_files_agree).mark_as_slow(),
];

const PF_FIXTURES: [&str; 2] = ["opnsense/broadband", "pfsense/office"];
const VYOS_FIXTURES: [&str; 3] = ["vyos/interface-chains", "vyos/partners", "vyos/zones"];

fn all_fixtures_agree_on_50_flows(sandbox: &Sandbox) -> Result<()> {
    compare(sandbox, 50, &[&PF_FIXTURES[..], &VYOS_FIXTURES].concat())
}

fn pf_fixtures_agree_on_1000_flows(sandbox: &Sandbox) -> Result<()> {
    compare(sandbox, 1000, &PF_FIXTURES)
}

fn vyos_fixtures_agree_on_1000_flows(sandbox: &Sandbox) -> Result<()> {
    compare(sandbox, 1000, &VYOS_FIXTURES)
}

fn further_files_agree(sandbox: &Sandbox) -> Result<()> {
    let Ok(files) = std::env::var("TANDEM_IMPORT_FILES") else {
        println!("skipped: TANDEM_IMPORT_FILES names no files to import");
        return Ok(());
    };
    compare(sandbox, 1000, &files.split_whitespace().collect::<Vec<_>>())
}

/// Compares `flows` flows for each of `files`. A relative path names a fuzz seed.
fn compare(sandbox: &Sandbox, flows: u32, files: &[&str]) -> Result<()> {
    let project = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let (pair, _) = Pair::launch(sandbox, router())?;
    let status = Command::new("python3")
        .arg("-B")
        .arg(project.join("integration/tests/interop/imports/compare.py"))
        .arg(pair.cli_command(&[]).get_program())
        .arg(flows.to_string())
        .args(
            files
                .iter()
                .map(|it| project.join("ops/import/fuzz/seeds").join(it)),
        )
        .env("TANDEM_SOCKET", pair.api_socket(Side::A))
        .status()?;
    ensure!(status.success(), "compare.py failed: {status}");
    Ok(())
}
