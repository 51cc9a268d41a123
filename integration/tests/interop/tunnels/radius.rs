//! FreeRADIUS on the LAN's client. The password of each user is [`PASSWORD`].

use std::process::Command;

use anyhow::Result;
use integration::{packages, wait};
use lab::process::Process;
use lab::topology::pair_witness::CLIENT;

use super::topology::Site;

pub(super) const PASSWORD: &str = "a-password-of-more-than-16-bytes";
const SECRET: &str = r#"a "se}cret" #1"#;

/// The settings below `block` that use the server.
pub(super) fn settings(block: &str) -> String {
    format!("{block} radius server {CLIENT}\n{block} radius secret {SECRET:?}\n")
}

pub(super) fn start(site: &Site) -> Result<Process> {
    let directory = site.pair.directory().join("radius");
    std::fs::create_dir_all(&directory)?;
    let users =
        ["ann", "bob", "cy"].map(|it| format!("{it} Cleartext-Password := \"{PASSWORD}\"\n"));
    std::fs::write(directory.join("users"), users.concat())?;
    let text = include_str!("radiusd.conf").replace("SECRET", SECRET);
    std::fs::write(directory.join("radiusd.conf"), text)?;
    let mut command = Command::new(packages::find_program("freeradius")?);
    command.args(["-f", "-l", "stdout", "-d"]).arg(&directory);
    let process = Process::start(
        site.client(),
        "freeradius",
        command,
        &site.pair.directory().join("radius.log"),
    )?;
    wait::until_true("FreeRADIUS to start", || {
        Ok(process.log_tail(5).contains("Ready to process requests"))
    })?;
    Ok(process)
}
