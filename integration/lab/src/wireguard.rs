//! A stock `wireguard-go` peer. It needs the packages `wireguard-go`, `wireguard-tools` and `iproute2`.

use std::io::Write as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};

use crate::host::{Host, NetChange};
use crate::process::Process;

/// The name of the peer's device.
pub const DEVICE: &str = "wg0";

/// Whether `wireguard-go` and `wg` can be run.
pub fn is_installed() -> bool {
    let runs = |program| Command::new(program).arg("--version").output().is_ok();
    runs("wireguard-go") && runs("wg")
}

/// A key pair in base64.
#[derive(Clone, Debug)]
pub struct KeyPair {
    /// The private key. It can also serve as a pre-shared key.
    pub private: String,
    /// The public key.
    pub public: String,
}

impl KeyPair {
    /// Generates a key pair with `wg`.
    pub fn generate() -> Result<Self> {
        let private = output_of(Command::new("wg").arg("genkey"), "")?;
        let public = output_of(Command::new("wg").arg("pubkey"), &private)?;
        Ok(Self { private, public })
    }
}

/// One `wireguard-go` process, which is killed on drop.
#[derive(Debug)]
pub struct WireGuardGo {
    /// The daemon.
    pub process: Process,
    /// The directory that the daemon and `wg` see as `/run`.
    run_directory: PathBuf,
}

impl WireGuardGo {
    /// Starts the daemon on `host`, with its files below `directory`. `config` has the format of `wg-quick`: the
    /// device gets each `Address` and the `MTU`, and a route for each of the `AllowedIPs` except default routes.
    pub fn start(host: &Host, directory: &Path, config: &str) -> Result<Self> {
        let run_directory = directory.join(format!("wireguard-{}", host.name()));
        std::fs::create_dir_all(&run_directory)?;
        let mut command = command_with_run_directory(&run_directory, "wireguard-go");
        command.arg(DEVICE).env("WG_PROCESS_FOREGROUND", "1");
        let process = Process::start(host, "wireguard-go", command, &run_directory.join("log"))?;
        let peer = Self {
            process,
            run_directory,
        };
        peer.wait_until_listening()?;
        let is_for_wg = |line: &&str| {
            !["Address", "DNS", "MTU"]
                .iter()
                .any(|it| line.starts_with(it))
        };
        let lines: Vec<_> = config.lines().filter(is_for_wg).collect();
        let mut wg = command_with_run_directory(&peer.run_directory, "wg");
        output_of(
            wg.args(["setconf", DEVICE, "/dev/stdin"]),
            &lines.join("\n"),
        )?;
        for mtu in config_values(config, "MTU") {
            host.apply(&[NetChange::Mtu(DEVICE, mtu.parse()?)])?;
        }
        for address in config_values(config, "Address") {
            host.apply(&[NetChange::Address(DEVICE, address.parse()?)])?;
        }
        host.apply(&[NetChange::Up(DEVICE)])?;
        for prefix in config_values(config, "AllowedIPs").filter(|it| !it.ends_with("/0")) {
            let arguments = ["route", "replace", prefix, "dev", DEVICE];
            host.run(|| output_of(Command::new("ip").args(arguments), ""))??;
        }
        Ok(peer)
    }

    fn wait_until_listening(&self) -> Result<()> {
        // `wg` would delete a socket that exists but does not listen yet.
        let socket = self.run_directory.join(format!("wireguard/{DEVICE}.sock"));
        for _ in 0..1_000 {
            if UnixStream::connect(&socket).is_ok() {
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        bail!("wireguard-go did not start: {}", self.process.log_tail(5))
    }

    /// Runs `wg` for this daemon, and returns its output.
    pub fn wg(&self, arguments: &[&str]) -> Result<String> {
        output_of(
            command_with_run_directory(&self.run_directory, "wg").args(arguments),
            "",
        )
    }
}

/// The comma-separated values of all lines of `config` that set `key`.
pub fn config_values<'a>(config: &'a str, key: &'a str) -> impl Iterator<Item = &'a str> {
    let settings = config.lines().filter_map(|it| it.split_once('='));
    let matching = settings.filter(move |(name, _)| name.trim() == key);
    matching.flat_map(|(_, values)| values.split(',').map(str::trim))
}

/// The daemon's control socket has a fixed path, so each daemon needs its own `/run`.
fn command_with_run_directory(directory: &Path, program: &str) -> Command {
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-c"]);
    command
        .arg(r#"mount --no-mtab --bind "$0" /run && exec "$@""#)
        .arg(directory)
        .arg(program);
    command
}

fn output_of(command: &mut Command, input: &str) -> Result<String> {
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command
        .spawn()
        .with_context(|| format!("cannot run {command:?}"))?;
    child
        .stdin
        .take()
        .context("no input pipe")?
        .write_all(input.as_bytes())?;
    let output = child.wait_with_output()?;
    ensure!(
        output.status.success(),
        "{command:?} failed: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}
