//! An installed `tandem lab` executes the `tandem-lab` beside it.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use anyhow::Result;
use lab::harness::{Case, case};
use lab::sandbox::{PROGRAM_ENV_VAR, Sandbox};

use crate::TANDEM_BINARY;

pub(crate) const CASES: &[Case] = &[case!(lab_command_runs_the_second_binary_or_names_it)];

fn lab_command_runs_the_second_binary_or_names_it(sandbox: &Sandbox) -> Result<()> {
    let [tandem, lab] = ["tandem", "tandem-lab"].map(|name| sandbox.directory().join(name));
    fs::copy(TANDEM_BINARY, &tandem)?;
    let run = |line: &str, other_build: Option<&str>| {
        let mut command = Command::new(&tandem);
        command.args(line.split(' ')).env_remove(PROGRAM_ENV_VAR);
        command.envs(other_build.map(|path| (PROGRAM_ENV_VAR, path)));
        let output = command.output()?;
        anyhow::Ok((output.status.code(), String::from_utf8(output.stdout)?))
    };

    let (status, text) = run("lab sim --json", None)?;
    assert_eq!(status, Some(2), "{text}");
    assert!(text.starts_with("{\"error\""), "{text}");
    assert!(text.contains("tandem-lab; install it"), "{text}");

    fs::write(&lab, "#!/bin/sh\necho \"$TANDEM_PROGRAM $*\"\nexit 7\n")?;
    fs::set_permissions(&lab, Permissions::from_mode(0o755))?;
    for line in [
        "bench",
        "bench --help",
        "bench dns --rounds 1 -h",
        "sim --seeds 5",
    ] {
        let expected = format!("{} {line}\n", tandem.display());
        assert_eq!(run(&format!("lab {line}"), None)?, (Some(7), expected));
    }
    assert_eq!(run("lab bench dns", Some("other"))?.1, "other bench dns\n");
    Ok(())
}
