//! One member of a router: its directory, its process and its CLI.
//!
//! The directory has `node.toml`, `site.conf`, `data`, `log` and the API socket `tandem.sock`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Output};

use anyhow::{Context as _, Result, bail, ensure};
use nix::sys::signal::Signal;
use serde_json::Value;

use super::RouterSpec;
use crate::cluster::Member;
use crate::host::Host;
use crate::observe::{HaView, ShowClient, parse_ha_view};
use crate::operator::CommandClient;
use crate::process::{Process, file_tail, resident_bytes};
use crate::wait;

/// A member of a router on its host. Its process is killed on drop.
#[derive(Debug)]
pub struct Instance {
    process: Option<Process>,
    /// The member's place in its cluster.
    pub member: Member,
    /// The host on which the next process starts.
    pub host: Host,
    /// The binary for the next start and for CLI commands.
    pub program: PathBuf,
    router: RouterSpec,
    home: PathBuf,
}

impl Instance {
    pub(super) fn new(router: RouterSpec, member: Member, host: &Host, home: PathBuf) -> Self {
        Self {
            process: None,
            member,
            host: host.clone(),
            program: router.program.clone(),
            router,
            home,
        }
    }

    /// The name of the member's host and directory.
    pub fn name(&self) -> &str {
        self.host.name()
    }

    /// The member's directory.
    pub fn home(&self) -> &Path {
        &self.home
    }

    /// The path of the API socket.
    pub fn api_socket(&self) -> PathBuf {
        self.home.join("tandem.sock")
    }

    /// The path of the log.
    pub fn log_path(&self) -> PathBuf {
        self.home.join("log")
    }

    /// The last `lines` lines of the log.
    pub fn log_tail(&self, lines: usize) -> String {
        file_tail(&self.log_path(), lines)
    }

    /// Writes `node.toml` for a cluster without certificates, and for a node also `site.conf`.
    pub fn write_files(&self) -> Result<()> {
        self.write_file("node.toml", &self.router.node_toml(self.member, &self.home))?;
        match self.member {
            Member::Node(_) => self.write_file("site.conf", &self.router.config_text()?),
            Member::Witness => Ok(()),
        }
    }

    /// Replaces the text of the file `name` in the member's directory with what `edit` makes of it.
    pub fn edit_file(&self, name: &str, edit: impl FnOnce(&str) -> String) -> Result<()> {
        self.write_file(name, &edit(&fs::read_to_string(self.home.join(name))?))
    }

    /// Deletes the data directory, if there is one.
    pub fn delete_data(&self) -> Result<()> {
        let data = self.home.join("data");
        if data.exists() {
            fs::remove_dir_all(data)?;
        }
        Ok(())
    }

    /// Runs `cluster init` with the member's `site.conf`, which it writes first if it is missing.
    pub fn init_cluster(&self) -> Result<()> {
        let file = self.home.join("site.conf");
        if !file.exists() {
            self.write_file("site.conf", &self.router.config_text()?)?;
        }
        let mut command = self.command(&["cluster"]);
        command.args(self.router.init_arguments());
        command.arg("--configuration").arg(file);
        self.enroll(command)
    }

    /// Runs `cluster join` with a token of the running node `inviter`.
    pub fn join_cluster(&self, inviter: &Self) -> Result<()> {
        let words: &[&str] = match self.member {
            Member::Node(_) => &["cluster", "token", "--json"],
            Member::Witness => &["cluster", "token", "--json", "--kind", "witness"],
        };
        let reply: Value = wait::until("a join token", || {
            let output = inviter.run_cli(words)?;
            output.expect_exit(0, &[])?;
            Ok(Some(serde_json::from_str(&output.text)?))
        })?;
        let token = reply.get("token").and_then(Value::as_str);
        let token = token.context("the reply has no token")?;
        self.enroll(self.command(&["cluster", "join", "--token", token]))
    }

    /// Runs `cluster init` or `cluster join`, which creates the member's certificate and replaces its `node.toml`.
    fn enroll(&self, mut command: Command) -> Result<()> {
        let file = self.home.join("node.toml");
        if file.exists() {
            fs::remove_file(file)?;
        }
        command.args(self.router.member_arguments(self.member));
        command.arg("--directory").arg(&self.home);
        command.arg("--data-directory").arg(self.home.join("data"));
        // The cluster CA is reachable only from the member's host.
        CliOutput::from(self.host.run(|| command.output())??).expect_exit(0, &[])?;
        let socket = format!("api-socket = \"{}\"\n", self.api_socket().display());
        self.edit_file("node.toml", |text| {
            self.router.extend_node_toml(self.member, &(socket + text))
        })
    }

    fn write_file(&self, name: &str, text: &str) -> Result<()> {
        let path = self.home.join(name);
        fs::create_dir_all(&self.home)
            .and_then(|()| fs::write(&path, text))
            .with_context(|| format!("cannot write {}", path.display()))
    }

    /// Starts the member's process.
    pub fn start(&mut self) -> Result<()> {
        self.start_with_command(self.command(&[]))
    }

    /// Starts the member with `command`, to which the member's arguments are appended.
    pub fn start_with_command(&mut self, mut command: Command) -> Result<()> {
        ensure!(!self.is_started(), "{} runs already", self.name());
        command.args([self.member.kind(), "--config"]);
        command.arg(self.home.join("node.toml"));
        let process = Process::start(&self.host, self.name(), command, &self.log_path())?;
        self.process = Some(process);
        Ok(())
    }

    /// Whether the member was started, and has been neither killed nor waited for since.
    pub fn is_started(&self) -> bool {
        self.process.is_some()
    }

    /// The id of the member's process.
    pub fn process_id(&self) -> Result<u32> {
        Ok(self.process()?.id())
    }

    /// The resident memory of the member's process, in bytes.
    pub fn memory_bytes(&self) -> Result<u64> {
        resident_bytes(self.process_id()?)
    }

    /// Sends a signal to the member's process.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        Ok(self.process()?.signal(signal)?)
    }

    /// Kills the member's process and waits for its end. Fails if it was not started.
    pub fn kill(&mut self) -> Result<()> {
        self.process()?;
        self.kill_if_started()
    }

    /// Kills the member's process, if it has one, and waits for its end.
    pub fn kill_if_started(&mut self) -> Result<()> {
        Ok(self.process.take().map_or(Ok(()), |mut it| it.kill())?)
    }

    /// Sends `SIGTERM` and waits for the exit. Fails if the shutdown timed out.
    pub fn terminate(&mut self) -> Result<ExitStatus> {
        self.signal(Signal::SIGTERM)?;
        let status = self.wait_for_exit()?;
        let log_tail = self.log_tail(20);
        if log_tail.contains("did not end in time") {
            bail!("{} was slow to end:\n{log_tail}", self.name());
        }
        Ok(status)
    }

    /// Waits until the process exits, without signalling it.
    pub fn wait_for_exit(&mut self) -> Result<ExitStatus> {
        let mut process = self.process.take().with_context(|| self.not_running())?;
        wait::until(&format!("the end of {}", self.name()), || {
            Ok(process.try_wait()?)
        })
    }

    /// Fails if the process has exited by itself.
    pub fn check_running(&mut self) -> Result<()> {
        if let Some(process) = &mut self.process
            && let Some(status) = process.try_wait()?
        {
            let (name, log_tail) = (self.name(), self.log_tail(20));
            bail!("{name} exited unexpectedly ({status}); end of its log:\n{log_tail}");
        }
        Ok(())
    }

    fn process(&self) -> Result<&Process> {
        self.process.as_ref().with_context(|| self.not_running())
    }

    fn not_running(&self) -> String {
        format!("{} is not running", self.name())
    }

    /// A command that runs the member's program with `arguments`.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.args(arguments);
        command
    }

    /// Runs the CLI with `arguments` against the member's API socket.
    pub fn run_cli(&self, arguments: &[&str]) -> Result<CliOutput> {
        let mut command = self.command(arguments);
        command.arg("--socket").arg(self.api_socket());
        Ok(command.output()?.into())
    }

    /// Runs the shell commands in `lines`, and then `commit`, which the node may refuse.
    pub fn try_commit(&self, lines: &str) -> Result<CliOutput> {
        let words = ["shell"].into_iter().chain(lines.lines()).chain(["commit"]);
        self.run_cli(&words.collect::<Vec<_>>())
    }

    /// The reply to `show VIEW --json`. `view` may contain several words.
    pub fn show(&self, view: &str) -> Result<Value> {
        match self.router.show {
            Some(show) => show(&self.api_socket(), view),
            None => Ok(self.show_client().show(view)?),
        }
    }

    /// Whether each [`Instance::show`] starts a process.
    pub(super) fn shows_by_process(&self) -> bool {
        self.router.show.is_none()
    }

    /// The HA status from `show ha`.
    pub fn ha_status(&self) -> Result<HaView> {
        Ok(parse_ha_view(&self.show("ha")?))
    }

    /// A read-only client that runs the member's program, and that other threads can own.
    pub fn show_client(&self) -> ShowClient {
        ShowClient::new(&self.program, &self.api_socket())
    }

    /// A client for operator commands that other threads can own.
    pub fn command_client(&self) -> CommandClient {
        CommandClient::new(&self.program, &self.api_socket())
    }

    /// The text of each of the `show` commands in `views`, for the report of a failure.
    pub fn describe(&self, views: &[&str]) -> String {
        let describe = |view: &&str| {
            let output = self.run_cli(&["show", view]);
            let text = output.map_or_else(|error| error.to_string(), |it| it.text);
            format!("\n{}# tandem show {view}\n{text}", self.name())
        };
        views.iter().map(describe).collect()
    }
}

/// The exit status and output of a CLI command.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct CliOutput {
    /// The exit code, or `None` if a signal ended the command.
    pub exit_code: Option<i32>,
    /// Standard output followed by standard error.
    pub text: String,
}

impl CliOutput {
    /// Fails unless the command succeeded and its output contains `expected`.
    pub fn expect_success(&self, expected: &str) -> Result<()> {
        self.expect_exit(0, &[expected])
    }

    /// Fails unless the command exited with `exit` and its output contains all of `words`.
    pub fn expect_exit(&self, exit: i32, words: &[&str]) -> Result<()> {
        let contains_all = words.iter().all(|words| self.text.contains(words));
        ensure!(
            self.exit_code == Some(exit) && contains_all,
            "{exit} and {words:?} were expected of {:?}:\n{}",
            self.exit_code,
            self.text
        );
        Ok(())
    }
}

impl From<Output> for CliOutput {
    fn from(output: Output) -> Self {
        let texts = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
        Self {
            exit_code: output.status.code(),
            text: texts.concat(),
        }
    }
}
