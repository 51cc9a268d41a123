//! FreeRADIUS with the users `ann`, `bob` and `cy`, whose password is [`PASSWORD`].

use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use integration::{packages, wait};
use lab::host::Host;
use lab::process::Process;

pub(crate) const PASSWORD: &str = "a-password-of-more-than-16-bytes";
const SECRET: &str = r#"a "se}cret" #1"#;

/// The settings below `block` that use the `server`.
pub(crate) fn settings(block: &str, server: Ipv4Addr) -> String {
    format!("{block} radius server {server}\n{block} radius secret {SECRET:?}\n")
}

pub(crate) fn start(host: &Host, parent: &Path) -> Result<Process> {
    let directory = parent.join("radius");
    std::fs::create_dir_all(&directory)?;
    let users =
        ["ann", "bob", "cy"].map(|it| format!("{it} Cleartext-Password := \"{PASSWORD}\"\n"));
    std::fs::write(directory.join("users"), users.concat())?;
    let text = include_str!("radiusd.conf").replace("SECRET", SECRET);
    std::fs::write(directory.join("radiusd.conf"), text)?;
    let mut command = Command::new(packages::find_program("freeradius")?);
    command.args(["-f", "-l", "stdout", "-d"]).arg(&directory);
    let process = Process::start(host, "freeradius", command, &parent.join("radius.log"))?;
    wait::until_true("FreeRADIUS to start", || {
        Ok(process.log_tail(5).contains("Ready to process requests"))
    })?;
    Ok(process)
}
