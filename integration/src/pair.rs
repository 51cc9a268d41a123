//! Runs two nodes and a witness, and stops, pauses or reconfigures them.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use lab::cluster::{Member, MemberFile};
use lab::host::Host;
use lab::observe::{HaView, ShowClient, parse_ha_view};
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::topology::files::{self, SiteOptions};
use lab::topology::{PairNetwork, QuorumMode, RedundancyGroupLayout, Side};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use crate::wait;

/// Options for the generated configuration files of a test pair.
#[derive(Clone, Copy)]
pub struct PairOptions<'a> {
    /// Interval of VRRP advertisements.
    ///
    /// The minimum is 10 ms, but a debug build sharing two cores can stall for longer than the resulting 30 ms failover
    /// timeout. These tests do not measure speed, so the default is 100 ms.
    pub vrrp_interval_ms: u16,
    /// Whether the cluster has a witness, and what the nodes do when they lose their quorum.
    pub quorum_mode: QuorumMode,
    /// How interfaces are assigned to redundancy groups.
    pub group_layout: RedundancyGroupLayout,
    /// A hook that receives the name and text of each generated file, and returns the text to write.
    pub rewrite_generated_file: &'a dyn Fn(&str, &str) -> String,
}

impl Default for PairOptions<'_> {
    fn default() -> Self {
        Self {
            vrrp_interval_ms: 100,
            quorum_mode: QuorumMode::Witness,
            group_layout: RedundancyGroupLayout::SingleGroup,
            rewrite_generated_file: &|_, text| text.to_owned(),
        }
    }
}

/// The VRRP advertisement interval for routers without HA links. It is long because, without heartbeats, a stall of
/// three intervals causes a failover.
pub const VRRP_INTERVAL_WITHOUT_HA_LINK_MS: u16 = 250;

/// A test cluster: the lab network and its member processes, all removed on drop.
#[derive(Debug)]
pub struct Pair {
    members: Vec<(Member, Process)>,
    /// The lab network, in which tests cut links and run traffic.
    pub network: PairNetwork,
    quorum_mode: QuorumMode,
    program: PathBuf,
    directory: PathBuf,
}

impl Pair {
    /// Builds the network and writes all files; starts nothing.
    pub fn build_without_starting(
        sandbox: &Sandbox,
        program: &str,
        options: PairOptions<'_>,
    ) -> Result<Self> {
        // Cases of one run share the sandbox's directory, and must not share their data.
        static NEXT_PAIR_NUMBER: AtomicU32 = AtomicU32::new(0);
        let number = NEXT_PAIR_NUMBER.fetch_add(1, Ordering::Relaxed);
        let pair = Self {
            members: Vec::new(),
            network: PairNetwork::build()?,
            quorum_mode: options.quorum_mode,
            program: PathBuf::from(program),
            directory: sandbox.directory().join(number.to_string()),
        };
        let site = SiteOptions {
            vrrp_interval_ms: options.vrrp_interval_ms,
            quorum_mode: options.quorum_mode,
            group_layout: options.group_layout,
            ..SiteOptions::default()
        };
        for member in options.quorum_mode.members() {
            let home = pair.member_dir(*member);
            std::fs::create_dir_all(&home)?;
            for file in files::member_files(*member, &home, site) {
                let text = (options.rewrite_generated_file)(file.name, &file.text);
                std::fs::write(home.join(file.name), text)?;
            }
        }
        Ok(pair)
    }

    /// Builds the network, starts all members and waits until they are ready. Also returns the active side.
    pub fn start_all(
        sandbox: &Sandbox,
        program: &str,
        options: PairOptions<'_>,
    ) -> Result<(Self, Side)> {
        let mut pair = Self::build_without_starting(sandbox, program, options)?;
        for member in options.quorum_mode.members() {
            pair.start(*member)?;
        }
        let active = pair.wait_until_ready()?;
        Ok((pair, active))
    }

    /// Builds the network and starts two independent routers with their `files`. Also returns the active side.
    pub fn start_dual_router(
        sandbox: &Sandbox,
        program: &str,
        files: impl Fn(Side, &Path) -> Vec<MemberFile>,
    ) -> Result<(Self, Side)> {
        let mut pair = Self::build_without_starting(sandbox, program, PairOptions::default())?;
        for side in Side::BOTH {
            let home = pair.member_dir(Member::Node(side));
            for file in files(side, &home) {
                std::fs::write(home.join(file.name), file.text)?;
            }
            pair.start(Member::Node(side))?;
            wait::until_true("the router to be ready", || {
                Ok(pair.ha_status(side)?.ready_to_be_active)
            })?;
            // Let the first router become active before the second one starts.
            pair.wait_until_active(Side::A)?;
        }
        Ok((pair, Side::A))
    }

    /// Uses the executable `program` for all later member starts and CLI commands.
    pub fn set_executable(&mut self, program: &str) {
        self.program = program.into();
    }

    /// The directory with a cluster member's configuration, data and log.
    pub fn member_dir(&self, member: Member) -> PathBuf {
        self.directory.join(member.name())
    }

    /// The path of a node's API socket.
    pub fn api_socket(&self, side: Side) -> PathBuf {
        self.member_dir(Member::Node(side)).join("tandem.sock")
    }

    /// The lab host, a network namespace, on which a cluster member runs.
    pub fn host(&self, member: Member) -> &Host {
        match member {
            Member::Node(side) => &self.network.node(side).host,
            Member::Witness => &self.network.witness,
        }
    }

    /// Starts a member's process without changing its links.
    pub fn start(&mut self, member: Member) -> Result<()> {
        self.start_with_command(member, Command::new(&self.program))
    }

    /// Starts a member with `command`, to which the member's arguments are appended.
    pub fn start_with_command(&mut self, member: Member, mut command: Command) -> Result<()> {
        let home = self.member_dir(member);
        let subcommand = match member {
            Member::Node(_) => "node",
            Member::Witness => "witness",
        };
        command
            .arg(subcommand)
            .arg("--config")
            .arg(home.join("node.toml"));
        let log = home.join("log");
        let process = Process::start(self.host(member), member.name(), command, &log)?;
        self.members.push((member, process));
        Ok(())
    }

    /// Simulates a power failure of a node: sends `SIGKILL` and cuts all its links.
    pub fn power_off(&mut self, side: Side) -> Result<()> {
        let mut process = self.take_process(Member::Node(side))?;
        process.send_sigkill()?;
        self.network.cut_all_node_links(side)?;
        Ok(process.kill()?)
    }

    /// Kills a member's process and leaves its links alone.
    pub fn kill(&mut self, member: Member) -> Result<()> {
        Ok(self.take_process(member)?.kill()?)
    }

    /// Sends `SIGTERM` to a member and waits for it to exit. Fails if the shutdown timed out.
    pub fn terminate(&mut self, member: Member) -> Result<ExitStatus> {
        self.signal(member, Signal::SIGTERM)?;
        let status = self.wait_for_exit(member)?;
        let log_tail = self.log_tail(member, 20);
        if log_tail.contains("did not end in time") {
            bail!("{} was slow to end:\n{log_tail}", member.name());
        }
        Ok(status)
    }

    /// Waits until a member's process exits, without signalling it.
    pub fn wait_for_exit(&mut self, member: Member) -> Result<ExitStatus> {
        let mut process = self.take_process(member)?;
        wait::until(&format!("the end of {}", member.name()), || {
            Ok(process.try_wait()?)
        })
    }

    /// The id of a member's process.
    pub fn process_id(&self, member: Member) -> Result<u32> {
        let process = self.members.iter().find(|(name, _)| *name == member);
        let (_, process) = process.with_context(|| format!("{} runs", member.name()))?;
        Ok(process.id())
    }

    /// Sends a signal to a member's process.
    pub fn signal(&self, member: Member, signal: Signal) -> Result<()> {
        let id = Pid::from_raw(i32::try_from(self.process_id(member)?)?);
        kill(id, signal).with_context(|| format!("{signal} to {}", member.name()))
    }

    /// The last `lines` lines of a member's log.
    pub fn log_tail(&self, member: Member, lines: usize) -> String {
        let log = self.member_dir(member).join("log");
        let text = std::fs::read(log).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let all: Vec<_> = text.lines().collect();
        let last = all.get(all.len().saturating_sub(lines)..);
        last.unwrap_or_default().join("\n")
    }

    /// Fails if a member process has exited unexpectedly.
    pub fn check_running(&mut self) -> Result<()> {
        for (member, process) in &mut self.members {
            if let Some(status) = process.try_wait()? {
                let log_tail = process.log_tail(20);
                bail!("{} ended by itself ({status}):\n{log_tail}", member.name());
            }
        }
        Ok(())
    }

    /// Waits until one node is active, the other is standby and the cluster tolerates the loss of any member. Returns
    /// the active side.
    pub fn wait_until_ready(&mut self) -> Result<Side> {
        if self.quorum_mode == QuorumMode::SingleNode {
            let active = self.wait_until_active(Side::A).map(|_| Side::A);
            return active.with_context(|| self.log_tail(Member::Node(Side::A), 15));
        }
        let mut last_status = String::new();
        let ready = wait::until("both nodes to be ready", || {
            self.check_running()?;
            let [a, b] = Side::BOTH.map(|side| self.ha_status(side));
            last_status = format!("a: {a:?}\nb: {b:?}");
            let (a, b) = (a?, b?);
            let active = match (a.is_active(), b.is_active()) {
                (true, false) => Side::A,
                (false, true) => Side::B,
                (true, true) | (false, false) => return Ok(None),
            };
            Ok((a.is_fully_redundant() && b.is_fully_redundant()).then_some(active))
        });
        ready.with_context(|| {
            let log_tail = Side::BOTH.map(|side| self.log_tail(Member::Node(side), 15));
            format!(
                "{last_status}\nlog of a:\n{}\nlog of b:\n{}",
                log_tail[0], log_tail[1]
            )
        })
    }

    /// Waits until the node on `side` reports that it is active, whatever its peer's state.
    pub fn wait_until_active(&self, side: Side) -> Result<HaView> {
        wait::until(&format!("node {} to be active", side.name()), || {
            let view = self.ha_status(side)?;
            Ok(view.is_active().then_some(view))
        })
    }

    /// Waits until both nodes have identical session tables with at least `sessions` entries. Returns the count.
    pub fn wait_for_replication(&self, sessions: u64) -> Result<u64> {
        wait::until(&format!("{sessions} sessions on both nodes"), || {
            let [a, b] = Side::BOTH.map(|side| self.show(side, "ha"));
            let (a, b) = (a?, b?);
            let count_and_checksum = |object: &Value| {
                let sum = object.get("sessions_checksum")?.as_str()?.to_owned();
                Some((object.get("sessions")?.as_u64()?, sum))
            };
            let (a, b) = (count_and_checksum(&a), count_and_checksum(&b));
            let count = a.as_ref().map_or(0, |(count, _)| *count);
            ensure!(a == b && count >= sessions, "a has {a:?}, b has {b:?}");
            Ok(Some(count))
        })
    }

    /// A node's HA status from `show ha`.
    pub fn ha_status(&self, side: Side) -> Result<HaView> {
        Ok(parse_ha_view(&self.show(side, "ha")?))
    }

    /// The JSON reply of a node to `show VIEW`.
    pub fn show(&self, side: Side, view: &str) -> Result<Value> {
        crate::show::show_json(&self.api_socket(side), view)
    }

    /// The value of one of a node's session metrics.
    pub fn session_metric(&self, side: Side, metric: &str) -> Result<f64> {
        let figure =
            ShowClient::new(&self.program, &self.api_socket(side)).session_metric(metric)?;
        figure.with_context(|| format!("node {} tells no {metric}", side.name()))
    }

    /// The number of packets that a node has dropped for `reason`.
    pub fn drop_count(&self, side: Side, reason: &str) -> Result<u64> {
        let reply = self.show(side, "drops")?;
        let drops = reply.get("drops").and_then(Value::as_array);
        let drop = drops
            .into_iter()
            .flatten()
            .find(|drop| drop.get("reason").and_then(Value::as_str) == Some(reason));
        Ok(drop
            .and_then(|drop| drop.get("count")?.as_u64())
            .unwrap_or(0))
    }

    /// A command that runs the CLI with `arguments`.
    pub fn cli_command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.args(arguments);
        command
    }

    /// Checks for the duration `span` that all members keep running and only `side` is active.
    pub fn expect_no_failover(&mut self, side: Side, span: Duration) -> Result<()> {
        wait::check_repeatedly_for(span, || {
            self.check_running()?;
            let (active, other) = (self.ha_status(side)?, self.ha_status(side.other())?);
            ensure!(
                active.is_active(),
                "node {} is {}",
                side.name(),
                active.role
            );
            ensure!(!other.is_active(), "both nodes are active");
            Ok(())
        })
    }

    fn take_process(&mut self, member: Member) -> Result<Process> {
        let position = self.members.iter().position(|(name, _)| *name == member);
        let position = position.with_context(|| format!("{} does not run", member.name()))?;
        Ok(self.members.swap_remove(position).1)
    }

    /// The parent directory of all members' directories.
    pub fn directory(&self) -> &Path {
        &self.directory
    }
}
