//! Runs a helper program to its end.

use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

/// Writes `input` to `command`, and returns its output. Dropping the future kills the program.
pub async fn run(command: &mut Command, input: &[u8]) -> Result<String> {
    let name = command.as_std().get_program().display().to_string();
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command
        .kill_on_drop(true)
        .spawn()
        .with_context(|| format!("cannot run {name}"))?;
    let mut pipe = child.stdin.take().context("the program has no input")?;
    // A program that exits early explains that better than the broken pipe does.
    let (_, output) = tokio::join!(
        async move { pipe.write_all(input).await },
        child.wait_with_output()
    );
    let output = output?;
    let errors = String::from_utf8_lossy(&output.stderr);
    let lines: Vec<_> = errors
        .lines()
        .map(str::trim)
        .filter(|it| !it.contains("age/report"))
        .collect();
    let last = lines
        .get(lines.len().saturating_sub(3)..)
        .unwrap_or_default();
    ensure!(
        output.status.success(),
        "{name} has failed ({}): {}",
        output.status,
        last.join("; ")
    );
    Ok(String::from_utf8(output.stdout)?)
}

/// Encrypts `text` for the public keys `recipients`, in the ASCII armor of age.
pub async fn age_encrypt(recipients: &[String], text: &str) -> Result<String> {
    let recipients = recipients.iter().flat_map(|it| ["--recipient", it]);
    run(
        Command::new("age")
            .args(["--encrypt", "--armor"])
            .args(recipients),
        text.as_bytes(),
    )
    .await
}
