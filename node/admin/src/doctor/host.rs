//! Reads system files and runs the system's query programs.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;

const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);

/// The trimmed contents of a file, or an empty string if it is unreadable.
pub(super) fn read_or_empty(path: impl AsRef<Path>) -> String {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    text.trim().to_owned()
}

/// The entries of a directory, or none if it is unreadable.
pub(super) fn directory_entries(directory: &str) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = std::fs::read_dir(PathBuf::from(directory)).into_iter();
    entries.flatten().flatten().map(|entry| entry.path())
}

/// The standard output of a program, if it succeeds in time.
pub(super) async fn command_output(
    program: impl AsRef<OsStr>,
    arguments: &[&str],
) -> Option<String> {
    let mut path = std::env::var_os("PATH").unwrap_or_else(|| "/usr/bin".into());
    path.push(":/usr/sbin:/sbin");
    let mut command = Command::new(program);
    command
        .args(arguments)
        .env("PATH", path)
        .env("LC_ALL", "C")
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let output = tokio::time::timeout(COMMAND_TIMEOUT, command.output()).await;
    let output = output.ok()?.ok().filter(|it| it.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// The value in the last line of `text` that has the form `name: value` or `name=value`.
pub(super) fn find_field_value<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut fields = text.lines().filter_map(|line| line.split_once([':', '=']));
    let (_, value) = fields.rfind(|(key, _)| key.trim() == name)?;
    Some(value.trim())
}
