//! The machine of one node: its links, files and process.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use integration::consensus::CliOutput;
use integration::reply::string_field;
use integration::show::show_json;
use integration::{TestFileSystem, wait};
use lab::host::{Host, NetChange};
use lab::link::Switch;
use lab::observe::{HaView, parse_ha_view};
use lab::process::Process;
use lab::topology::Side;
use serde_json::Value;

use crate::gateway::run_on_host;
use crate::site::{connect_to_bridge, tandem_command};

/// The device of the HA link, on a node of a pair.
pub(super) const HA_DEVICE: &str = "ha0";

/// A machine that runs a router with one node, or one node of a pair.
pub(crate) struct Router {
    process: Option<Process>,
    host: Host,
    switch_ports: Vec<String>,
    home: PathBuf,
    disk: TestFileSystem,
}

impl Router {
    /// Boots the machine `name`, and connects each of its devices to the bridge beside it. Its files are in a
    /// subdirectory of `directory`.
    pub(crate) fn new(
        name: &str,
        switch: &Switch,
        devices_and_bridges: &[(String, String)],
        directory: &Path,
    ) -> Result<Self> {
        let (host, home) = (Host::new(name)?, directory.join(name));
        let switch_ports = devices_and_bridges
            .iter()
            .map(|(device, bridge)| connect_to_bridge(switch, &host, device, bridge, None))
            .collect::<Result<_>>()?;
        let router = Self {
            process: None,
            host,
            switch_ports,
            disk: TestFileSystem::mount(&home.join("data"))?,
            home,
        };
        router.restore_links(switch)?;
        Ok(router)
    }

    pub(super) fn name(&self) -> &str {
        self.host.name()
    }

    pub(super) fn log_path(&self) -> PathBuf {
        self.home.join("log")
    }

    /// Creates a cluster for the router `name` with `configuration`, and starts its only node.
    pub(crate) fn start_single_node(&mut self, name: &str, configuration: &str) -> Result<()> {
        let mut command = self.init_command(name, configuration)?;
        command.args(["--node", "a", "--address", "127.0.0.1:7400"]);
        self.set_up_and_start(command)
    }

    /// Creates a cluster for the router `name` with `configuration`. Starts node a on this machine, and node b on
    /// `second`.
    pub(super) fn start_pair(
        &mut self,
        second: &mut Self,
        name: &str,
        configuration: &str,
    ) -> Result<()> {
        let init = self.init_command(name, configuration)?;
        self.start_node_of_pair(init, Side::A)?;
        let token = wait::until("a join token", || {
            let output = self.run_cli("cluster token --json")?;
            output.expect_exit(0, &[])?;
            Ok(Some(string_field(
                &serde_json::from_str(&output.text)?,
                "token",
            )))
        })?;
        let mut join = tandem_command();
        join.args(["cluster", "join", "--token", &token]);
        second.start_node_of_pair(join, Side::B)
    }

    pub(super) fn start(&mut self) -> Result<()> {
        let mut command = tandem_command();
        command
            .args(["node", "--config"])
            .arg(self.home.join("node.toml"));
        self.process = Some(Process::start(
            &self.host,
            self.name(),
            command,
            &self.log_path(),
        )?);
        Ok(())
    }

    pub(super) fn send_sigterm(&self) -> Result<()> {
        Ok(self
            .process
            .as_ref()
            .context("the node is not running")?
            .terminate()?)
    }

    pub(super) fn await_exit(&mut self) -> Result<()> {
        let mut process = self.process.take().context("the node is not running")?;
        wait::until("the node to exit", || Ok(process.try_wait()?)).map(drop)
    }

    /// Ends the node with `SIGKILL`. Its links stay up.
    pub(super) fn kill(&mut self) {
        self.process = None;
    }

    /// Takes all links down, and then kills the node, so that its kernel cannot close any connection.
    pub(super) fn cut_power(&mut self, switch: &Switch) -> Result<()> {
        self.process
            .as_ref()
            .context("the node is not running")?
            .suspend()?;
        let changes: Vec<_> = self
            .switch_ports
            .iter()
            .map(|it| NetChange::Down(it))
            .collect();
        switch.host().apply(&changes)?;
        self.kill();
        Ok(())
    }

    pub(super) fn restore_links(&self, switch: &Switch) -> Result<()> {
        let changes: Vec<_> = self
            .switch_ports
            .iter()
            .map(|it| NetChange::Up(it))
            .collect();
        Ok(switch.host().apply(&changes)?)
    }

    /// Fails if the node has exited by itself.
    pub(super) fn check_running(&mut self) -> Result<()> {
        if let Some(process) = &mut self.process
            && let Some(status) = process.try_wait()?
        {
            bail!(
                "{} exited ({status}): {}",
                process.name(),
                process.log_tail(5)
            );
        }
        Ok(())
    }

    pub(super) fn ha_status(&self) -> Result<HaView> {
        Ok(parse_ha_view(&self.show("ha")?))
    }

    pub(super) fn show(&self, view: &str) -> Result<Value> {
        show_json(&self.api_socket(), view)
    }

    /// Runs the CLI with the words of `line` on the node's socket.
    pub(super) fn run_cli(&self, line: &str) -> Result<CliOutput> {
        let mut command = tandem_command();
        command
            .args(line.split(' '))
            .arg("--socket")
            .arg(self.api_socket());
        Ok(command.output()?.into())
    }

    /// Commits the shell's `line`.
    pub(super) fn run_shell(&self, line: &str) -> Result<CliOutput> {
        let mut command = tandem_command();
        command
            .args(["shell", line, "commit", "--socket"])
            .arg(self.api_socket());
        Ok(command.output()?.into())
    }

    /// Commits one setting, which must be accepted.
    pub(super) fn commit_setting(&self, setting: &str) -> Result<()> {
        let output = self.run_shell(&format!("set {setting}"))?;
        output.expect_success("is committed")
    }

    fn api_socket(&self) -> PathBuf {
        self.home.join("tandem.sock")
    }

    fn init_command(&self, name: &str, configuration: &str) -> Result<Command> {
        let file = self.home.join("site.conf");
        fs::write(&file, configuration)?;
        let mut command = tandem_command();
        command.args(["cluster", "init", "--cluster", name, "--router", name]);
        command.arg("--configuration").arg(file);
        Ok(command)
    }

    fn start_node_of_pair(&mut self, mut init_or_join: Command, side: Side) -> Result<()> {
        let [own, other] = [side, side.other()].map(Side::switched_ha_address);
        run_on_host(
            &self.host,
            &format!("ip address add {own}/24 dev {HA_DEVICE}"),
        )?;
        init_or_join.args(["--node", side.name(), "--address", &format!("{own}:7400")]);
        init_or_join.args(["--ha-link", &format!("{HA_DEVICE}={own}:7401,{other}:7401")]);
        self.set_up_and_start(init_or_join)
    }

    fn set_up_and_start(&mut self, mut init_or_join: Command) -> Result<()> {
        init_or_join.arg("--directory").arg(&self.home);
        init_or_join.arg("--data-directory").arg(&self.disk.path);
        let output = self.host.run(|| init_or_join.output())??;
        ensure!(output.status.success(), "{}", CliOutput::from(output).text);
        let file = self.home.join("node.toml");
        let socket = format!("api-socket = \"{}\"\n", self.api_socket().display());
        fs::write(&file, socket + &fs::read_to_string(&file)?)?;
        self.start()
    }
}
