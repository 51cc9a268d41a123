//! The ordinary traffic of a site, between Linux hosts.

pub(crate) mod capacity;
pub(crate) mod cards;
pub(crate) mod diagnostics;
pub(crate) mod differential;
pub(crate) mod fast_path;
pub(crate) mod foreign_vrrp;
pub(crate) mod link_layer;
pub(crate) mod local_services;
pub(crate) mod mdns;
pub(crate) mod multi_wan;
pub(crate) mod multicast;
pub(crate) mod nat;
pub(crate) mod office;
pub(crate) mod on_link_gateways;
pub(crate) mod sip;
pub(crate) mod trunks;
pub(crate) mod unanswered_uplinks;
pub(crate) mod uplinks;

use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use integration::reply::string_field;
use integration::{Pair, packages, wait};
use lab::host::Host;
use lab::topology::Side;

/// Runs a command line in `host`, without a shell, and returns its output.
pub(crate) fn run_on_host(host: &Host, line: &str) -> Result<String> {
    let mut words = line.split_whitespace();
    let mut command = Command::new(packages::find_program(
        words.next().context("empty command")?,
    )?);
    command.args(words).stdout(Stdio::piped());
    let output = host.spawn(command)?.wait_with_output()?;
    ensure!(output.status.success(), "'{line}' failed");
    Ok(String::from_utf8(output.stdout)?)
}

/// Waits until both nodes list `check` first in `show ha` and have its alarm.
fn wait_for_failed_check(pair: &Pair, check: &str) -> Result<()> {
    for side in Side::BOTH {
        wait::until_true(check, || {
            let checks = pair.show_nonempty_array(side, "ha", "checks")?;
            ensure!(
                checks
                    .first()
                    .is_some_and(|it| string_field(it, "name") == check),
                "{checks:?}"
            );
            Ok(true)
        })?;
        pair.wait_for_alarm(side, check)?;
    }
    Ok(())
}

/// Returns the `text` of the member file `name`, with `fast-path` set to `mode` if the file is a node's `node.toml`.
pub(crate) fn with_fast_path(mode: &str, name: &str, text: &str) -> String {
    if name == "node.toml" && text.contains("configuration =") {
        return format!("fast-path = \"{mode}\"\n{text}");
    }
    text.to_owned()
}
