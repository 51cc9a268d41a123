//! A pair from `tandem setup` with hooks.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use integration::{Pair, wait};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use serde_json::Value;

use super::recipe::install_recipe;
use crate::{TANDEM_BINARY, router};

/// Runs `tandem setup` with the uplink `options`, which writes `site.conf` in `home`. Returns all that it prints.
pub(super) fn run_setup(home: &Path, options: &str) -> Result<String> {
    let line = format!("setup --json --lan lan0 --lan-address 192.0.2.1/24 --wan wan0 {options}");
    let output = Command::new(TANDEM_BINARY)
        .args(line.split(' '))
        .current_dir(home)
        .output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
}

/// Runs the command for the address hook in the output of `tandem setup`, and returns what it would append to `node.toml`.
pub(super) fn hook_from_setup_output(output: &str) -> Result<String> {
    let steps = integration::reply::string_field(&serde_json::from_str(output)?, "next_steps");
    let command = steps
        .lines()
        .find_map(|it| it.strip_suffix(">>/etc/tandem/node.toml"));
    let output = Command::new("sh")
        .args(["-c", command.context("no command adds the hook")?])
        .output()?;
    Ok(String::from_utf8(output.stdout)?)
}

/// Prepares a pair with the file from [`run_setup`], the further configuration `lines`, and `hooks` in `node.toml`.
pub(super) fn prepare_pair(sandbox: &Sandbox, lines: &str, hooks: &str) -> Result<Pair> {
    let site = fs::read_to_string(sandbox.directory().join("site.conf"))?;
    let spec = router()
        .config(&site.replace("interval 100", "interval 500"))
        .more_config(lines)
        .node_sections(hooks);
    let pair = Pair::build(sandbox, spec)?;
    install_recipe(&pair.network.server, sandbox.directory())?;
    Ok(pair)
}

pub(super) fn reconnect(pair: &Pair, side: Side, (status, text): (i32, &str)) -> Result<()> {
    pair.run_cli(side, &["request", "uplink", "reconnect", "wan"])?
        .expect_exit(status, &[text])
}

/// Waits until each JSON pointer in `expected` leads to a value of the uplink `name` that contains the text.
pub(super) fn wait_for_uplink(
    pair: &Pair,
    side: Side,
    name: &str,
    expected: &[(&str, &str)],
) -> Result<Value> {
    wait::until(&format!("{name} to have {expected:?}"), || {
        let uplink = pair.uplink(side, name)?;
        for (pointer, text) in expected {
            ensure!(
                uplink
                    .pointer(pointer)
                    .is_some_and(|it| it.to_string().contains(text)),
                "{uplink}"
            );
        }
        Ok(Some(uplink))
    })
}

pub(super) fn wait_for_last_line(file: &Path, expected: &str) -> Result<()> {
    wait::until_true(expected, || {
        let text = fs::read_to_string(file)?;
        ensure!(text.lines().last() == Some(expected), "{text}");
        Ok(true)
    })
}

pub(super) fn wait_until_hook_alarm_clears(pair: &Pair, side: Side) -> Result<()> {
    wait::until_true("hook-failed to clear", || {
        let reply = pair.show(side, "alarms")?;
        Ok(reply
            .get("alarms")
            .is_some_and(|it| !it.to_string().contains("hook-failed")))
    })
}
