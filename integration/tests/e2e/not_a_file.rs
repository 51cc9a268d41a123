//! Neither a node nor a command blocks on a pipe or device in place of a file.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use integration::wait;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use nix::sys::stat::Mode;
use nix::unistd::mkfifo;

use crate::TANDEM_BINARY;

/// Every command that reads a file, with placeholders for the paths.
const FILE_READING_COMMANDS: &[&str] = &[
    "node --config FILE",
    "witness --config FILE",
    "node --config KEYED",
    "configure commit FILE --socket NOWHERE",
    "cluster init --cluster west --router branch --node a --address 198.18.0.1:7400 \
     --ha-link ha0=198.18.0.1:7401,198.18.0.2:7401 --directory ETC --data-directory DATA \
     --configuration FILE",
    "validate FILE",
];

pub(crate) const CASES: &[Case] = &[case!(commands_reject_a_pipe_or_device_given_as_a_file)];

fn commands_reject_a_pipe_or_device_given_as_a_file(sandbox: &Sandbox) -> Result<()> {
    let directory = TestDirectory(sandbox.directory().to_owned());
    let pipe = directory.0.join("pipe");
    mkfifo(&pipe, Mode::S_IRWXU)?;
    for (file, what) in [(&*pipe, "a pipe"), (Path::new("/dev/zero"), "a device")] {
        directory.write_node_toml_with_key(file)?;
        for command in FILE_READING_COMMANDS {
            let stderr = directory.run_expecting_failure(command, file)?;
            ensure!(
                stderr.contains(&format!("it is {what}, not a file")),
                "{command}: {stderr}"
            );
        }
    }
    ensure!(
        !directory.0.join("etc/node.toml").exists(),
        "a cluster was founded"
    );
    Ok(())
}

struct TestDirectory(PathBuf);

impl TestDirectory {
    /// Writes a valid `node.toml` whose heartbeat key file is `key`.
    fn write_node_toml_with_key(&self, key: &Path) -> Result<()> {
        let example = include_str!("../../../proto/config/examples/node.toml");
        let data = self.0.join("data").display().to_string();
        let text = example.replace("/var/lib/tandem", &data).replace(
            "insecure-lab = true",
            &format!("heartbeat-key-file = \"{}\"", key.display()),
        );
        let tls = "\n[tls]\nca = \"ca.pem\"\ncertificate = \"a.pem\"\nkey = \"a.pem\"\n";
        std::fs::write(self.0.join("keyed.toml"), text + tls)?;
        Ok(())
    }

    /// Runs `command`, checks that it fails within the time limit, and returns its standard error.
    fn run_expecting_failure(&self, command: &str, file: &Path) -> Result<String> {
        let path = |name: &str| self.0.join(name).display().to_string();
        let words = command.split_whitespace().map(|word| match word {
            "FILE" => file.display().to_string(),
            "KEYED" => path("keyed.toml"),
            "NOWHERE" => path("nowhere.sock"),
            "ETC" => path("etc"),
            "DATA" => path("data"),
            word => word.to_owned(),
        });
        let mut running = Command::new(TANDEM_BINARY)
            .args(words)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()?;
        let ended = wait::until(command, || Ok(running.try_wait()?));
        if ended.is_err() {
            running.kill()?;
        }
        let output = running.wait_with_output()?;
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        ensure!(
            !ended.with_context(|| stderr.clone())?.success(),
            "{command}"
        );
        Ok(stderr)
    }
}
