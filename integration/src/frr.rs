//! Runs FRR on a lab host: zebra and its protocol daemons.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result};
use lab::host::Host;
use lab::process::Process;
use nix::mount::{MsFlags, mount};
use serde_json::Value;

use crate::packages::find_program;
use crate::wait;

/// A running FRR instance, whose processes are killed on drop.
#[derive(Debug)]
pub struct Frr {
    home: PathBuf,
    /// The protocol daemon that runs alongside zebra.
    pub daemon: Process,
    /// The daemons of [`Self::start_other_daemon`].
    pub other_daemons: Vec<Process>,
    _zebra: Process,
}

impl Frr {
    /// Starts zebra and the daemon `name` on `host`, with their files in a subdirectory of `directory`.
    pub fn start(host: &Host, directory: &Path, name: &str, configuration: &str) -> Result<Self> {
        let home = directory.join("frr");
        std::fs::create_dir_all(&home)?;
        add_root_to_frrvty_group(&home)?;
        let zebra = start_daemon(host, &home, "zebra", "")?;
        wait::until_true("zebra to listen", || Ok(home.join("zserv").exists()))?;
        Ok(Self {
            daemon: start_daemon(host, &home, name, configuration)?,
            other_daemons: Vec::new(),
            _zebra: zebra,
            home,
        })
    }

    /// Starts the further daemon `name` on `host`, where zebra runs.
    pub fn start_other_daemon(
        &mut self,
        host: &Host,
        name: &str,
        configuration: &str,
    ) -> Result<()> {
        let daemon = start_daemon(host, &self.home, name, configuration)?;
        self.other_daemons.push(daemon);
        Ok(())
    }

    /// Runs `show WHAT json` in vtysh and returns the JSON array that it prints.
    pub fn show(&self, what: &str) -> Result<Vec<Value>> {
        let output = self.vtysh(&[&format!("show {what} json")])?;
        serde_json::from_slice(&output).with_context(|| self.daemon.log_tail(5))
    }

    /// Runs `commands` in vtysh and returns their output.
    pub fn vtysh(&self, commands: &[&str]) -> Result<Vec<u8>> {
        let output = Command::new(find_program("vtysh")?)
            .arg("--vty_socket")
            .arg(&self.home)
            .args(commands.iter().flat_map(|command| ["-c", command]))
            .stdin(Stdio::null())
            .output()?;
        Ok(output.stdout)
    }
}

fn start_daemon(host: &Host, home: &Path, name: &str, configuration: &str) -> Result<Process> {
    let file = |kind| home.join(format!("{name}.{kind}"));
    std::fs::write(file("conf"), configuration)?;
    let mut command = Command::new(find_program(name)?);
    command.args(["-u", "root", "-g", "root", "--log", "stdout"]);
    command.arg("--vty_socket").arg(home);
    command.arg("-z").arg(home.join("zserv"));
    command.arg("-i").arg(file("pid"));
    command.arg("-f").arg(file("conf"));
    if name == "bfdd" && bfdd_has_control_socket()? {
        command.arg("--bfdctl").arg(home.join("bfdctl"));
    }
    Ok(Process::start(host, name, command, &file("log"))?)
}

/// Whether bfdd has the option `--bfdctl`, which FRR 10.3 refuses.
fn bfdd_has_control_socket() -> Result<bool> {
    let help = Command::new(find_program("bfdd")?).arg("--help").output()?;
    Ok(String::from_utf8_lossy(&help.stdout).contains("--bfdctl"))
}

/// Adds root, the sandbox's only user, to the group `frrvty`, which Debian's FRR daemons require.
fn add_root_to_frrvty_group(home: &Path) -> Result<()> {
    let groups = std::fs::read_to_string("/etc/group")?;
    let line = |line: &str| match line.strip_prefix("frrvty:") {
        Some(_) => format!("{line},root\n"),
        None => format!("{line}\n"),
    };
    let file = home.join("group");
    std::fs::write(&file, groups.lines().map(line).collect::<String>())?;
    let none = None::<&str>;
    Ok(mount(
        Some(&file),
        "/etc/group",
        none,
        MsFlags::MS_BIND,
        none,
    )?)
}
