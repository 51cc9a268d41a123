//! The baseline: two kernel routers with keepalived (VRRPv3, virtual MACs, one sync group) and conntrackd
//! (FT-FW, entries straight into the standby's kernel), nftables for the source NAT.

mod files;

use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use runtime::Clock;
use types::Instant;

use super::pair::{RouterPair, SessionCounts};
use crate::runner::{Program, Run};
use lab::host::{Host, NetChange, UnknownUnicastPolicy};
use lab::process::Process;
use lab::progress::Progress;
use lab::topology::pair_witness::ip_prefix;
use lab::topology::{PairNetwork, Side};
use lab::traffic::unix_nanos;

/// The label of the Linux baseline, keepalived with conntrackd, in benchmark reports.
pub(super) const KEEPALIVED_REPORT_LABEL: &str = "keepalived + conntrackd";

/// Time allowed for the routers to elect their roles and replicate their connections.
const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval for polling the routers.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Time until a started router can take over. It reports the backup state at once, but waits for its
/// `vrrp_startup_delay` of one second.
const KEEPALIVED_STARTUP_DELAY: Duration = Duration::from_millis(1500);

/// The percentage of background sessions that must be replicated, because conntrackd loses events under load.
const MIN_REPLICATED_SESSIONS_PERCENT: u32 = 99;

/// The required programs, each with the Debian package that provides it.
pub(super) const KEEPALIVED_PROGRAMS: [Program; 5] = [
    (KEEPALIVED_PROGRAM, "keepalived"),
    ("conntrackd", "conntrackd"),
    ("nft", "nftables"),
    ("conntrack", "conntrack"),
    ("ping", "iputils-ping"),
];

const KEEPALIVED_PROGRAM: &str = "keepalived";

/// The directories searched for system programs. A user's `PATH` often lacks the first.
const PROGRAM_DIRECTORIES: [&str; 4] = ["/usr/sbin", "/usr/bin", "/sbin", "/bin"];

/// The packages that the comparison needs and that are not installed.
#[derive(Debug, thiserror::Error)]
#[error("these packages are missing: {0}\ninstall them with: sudo apt-get install {0}")]
pub(super) struct MissingPackages(String);

/// Fails unless all `programs` are installed.
pub(super) fn check_programs(programs: &[Program]) -> Result<(), MissingPackages> {
    let missing: Vec<_> = programs
        .iter()
        .filter(|(program, _)| find_program(program).is_none())
        .map(|(_, package)| *package)
        .collect();
    if missing.is_empty() {
        Ok(())
    } else {
        Err(MissingPackages(missing.join(" ")))
    }
}

fn find_program(program: &str) -> Option<PathBuf> {
    PROGRAM_DIRECTORIES
        .iter()
        .map(|directory| Path::new(directory).join(program))
        .find(|path| path.exists())
}

/// The baseline pair: two Linux routers with keepalived and conntrackd.
#[derive(Debug)]
pub(super) struct KeepalivedPair {
    network: PairNetwork,
    directory: PathBuf,
    advertisement_ms: u16,
    /// The number of background sessions for which the routers must have capacity.
    background_sessions: u32,
    clock: Clock,
    progress: Progress,
    processes: Vec<(Side, Process)>,
    /// The time from which the most recently started router can take over.
    takeover_ready_at: Instant,
}

impl KeepalivedPair {
    /// Builds the network, and starts both routers.
    pub(super) fn build(
        run: &Run<'_>,
        unknown: UnknownUnicastPolicy,
        advertisement_ms: u16,
        background_sessions: u32,
    ) -> anyhow::Result<Self> {
        let directory = run.sandbox.directory().join("peer");
        let network = PairNetwork::build_with_unknown_unicast(unknown)?;
        let mut peer = Self {
            network,
            directory,
            advertisement_ms,
            background_sessions,
            clock: run.clock,
            progress: run.progress.clone(),
            processes: Vec::new(),
            takeover_ready_at: Instant::START,
        };
        for side in Side::BOTH {
            peer.start_router(side)?;
        }
        Ok(peer)
    }

    fn start_router(&mut self, side: Side) -> anyhow::Result<()> {
        let home = self.directory.join(side.name());
        // Simulate a reboot: remove the old lock, socket and PID files.
        if home.exists() {
            std::fs::remove_dir_all(&home)?;
        }
        std::fs::create_dir_all(&home)?;
        let host = &self.network.node(side).host;
        configure_router_network(host, side)?;
        files::write_config_files(&home, side, self.advertisement_ms, self.background_sessions)?;
        let rules = Command::new(program_path("nft")?);
        run_to_completion(
            host,
            "nft",
            rules,
            &["-f", &path_to_string(&home.join("nat.nft"))?],
            &home,
        )?;
        if self.background_sessions > 0 {
            // Match Tandem's timeout for UDP sessions.
            host.set_sysctl("netfilter.nf_conntrack_udp_timeout", "180")?;
        }
        nix::unistd::mkfifo(&home.join("roles"), nix::sys::stat::Mode::S_IRWXU)?;
        // Start in dependency order: the role script calls conntrackd, and keepalived writes to the role script.
        self.launch_program(side, &home, "conntrackd", &["-C", "conntrackd.conf"])?;
        self.wait_for_file(&home.join("conntrackd.ctl"))?;
        self.launch_program(side, &home, "sh", &["roles.sh"])?;
        self.launch_program(side, &home, "bash", &["gateway.sh"])?;
        self.launch_keepalived(side, &home)
    }

    fn launch_keepalived(&mut self, side: Side, home: &Path) -> anyhow::Result<()> {
        let arguments = [
            ["--use-file", "keepalived.conf"],
            ["--pid", "keepalived.pid"],
            ["--vrrp_pid", "vrrp.pid"],
            ["--dont-fork", "--vrrp"],
            ["--log-console", "--no-syslog"],
        ];
        self.launch_program(side, home, KEEPALIVED_PROGRAM, arguments.as_flattened())?;
        self.takeover_ready_at = self.clock.now() + KEEPALIVED_STARTUP_DELAY;
        Ok(())
    }

    /// Starts a long-running program of a router; arguments that name its files become paths.
    fn launch_program(
        &mut self,
        side: Side,
        home: &Path,
        name: &str,
        arguments: &[&str],
    ) -> anyhow::Result<()> {
        let mut command = Command::new(program_path(name)?);
        for argument in arguments {
            if argument.contains('.') {
                command.arg(home.join(argument));
            } else {
                command.arg(argument);
            }
        }
        let host = &self.network.node(side).host;
        let process = Process::start(host, name, command, &home.join(format!("{name}.log")))?;
        self.processes.push((side, process));
        Ok(())
    }

    fn wait_for_file(&self, file: &Path) -> anyhow::Result<()> {
        let deadline = self.clock.now() + READY_TIMEOUT;
        while !file.exists() {
            ensure!(
                self.clock.now() < deadline,
                "timed out waiting for {}",
                file.display()
            );
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// The active router, once keepalived has reported one as master and the other as backup.
    fn active_side(&self) -> Option<Side> {
        let role = |side: Side| {
            let file = self.directory.join(side.name()).join("sh.log");
            let text = std::fs::read_to_string(file).unwrap_or_default();
            let last = text.lines().rfind(|line| line.starts_with("GROUP"))?;
            last.split(' ').next_back().map(str::to_owned)
        };
        let [a, b] = Side::BOTH.map(role);
        match (a.as_deref(), b.as_deref()) {
            (Some("MASTER"), Some("BACKUP")) => Some(Side::A),
            (Some("BACKUP"), Some("MASTER")) => Some(Side::B),
            _ => None,
        }
    }

    /// The numbers of connections in the conntrack table of the router `side`.
    fn conntrack_counts(&self, side: Side) -> anyhow::Result<SessionCounts> {
        let established = ["-L", "-p", "tcp", "--state", "ESTABLISHED"];
        let lines = self.run_conntrack(side, &established)?;
        let tcp_connections = u32::try_from(lines.lines().count())?;
        let all = if self.background_sessions == 0 {
            tcp_connections
        } else {
            let count = self.run_conntrack(side, &["-C"])?;
            count
                .trim()
                .parse()
                .context("conntrack did not print a count")?
        };
        Ok(SessionCounts {
            tcp_connections,
            idle_udp_sessions: all.saturating_sub(tcp_connections),
        })
    }

    /// Runs the `conntrack` tool on the router `side`, and returns its output.
    fn run_conntrack(&self, side: Side, arguments: &[&str]) -> anyhow::Result<String> {
        let mut command = Command::new(program_path("conntrack")?);
        command.args(arguments);
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        let output = self
            .network
            .node(side)
            .host
            .spawn(command)?
            .wait_with_output()?;
        Ok(String::from_utf8(output.stdout)?)
    }
}

impl RouterPair for KeepalivedPair {
    fn network(&self) -> &PairNetwork {
        &self.network
    }

    fn wait_for_standby(&mut self, wanted: SessionCounts) -> anyhow::Result<Side> {
        let time_limit = wanted.extend_timeout_for_replication(READY_TIMEOUT);
        let deadline = self.clock.now() + time_limit;
        loop {
            self.check_running()?;
            let active = self.active_side();
            let copied = match active {
                Some(side) => self.conntrack_counts(side.other())?,
                None => SessionCounts::default(),
            };
            if let Some(active) = active
                && copied.tcp_connections >= wanted.tcp_connections
                && copied.idle_udp_sessions
                    >= wanted.idle_udp_sessions / 100 * MIN_REPLICATED_SESSIONS_PERCENT
                && self.clock.now() >= self.takeover_ready_at
            {
                return Ok(active);
            }
            let name = active.map_or("none", Side::name);
            let text = format!(
                "active: {name}, {} of {} connections copied",
                copied.total(),
                wanted.total()
            );
            self.progress.set_spinner_message(&text);
            if self.clock.now() >= deadline {
                let logs = self.processes.iter().map(|(side, process)| {
                    let last = process.log_tail(6);
                    format!("\n{} on {}:\n{last}", process.name(), side.name())
                });
                let logs: String = logs.collect();
                bail!("the routers did not become ready within {time_limit:?}: {text}{logs}");
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn kill_router(&mut self, side: Side) -> anyhow::Result<u64> {
        let at = unix_nanos();
        self.network.node(side).host.kill_all_processes()?;
        self.network.cut_all_node_links(side)?;
        self.processes.retain(|(of, _)| *of != side);
        Ok(at)
    }

    fn kill_processes(&mut self, side: Side) -> anyhow::Result<u64> {
        let at = unix_nanos();
        self.network.node(side).host.kill_all_processes()?;
        self.processes.retain(|(of, _)| *of != side);
        Ok(at)
    }

    fn switch_over(&mut self, side: Side) -> anyhow::Result<()> {
        let mut processes = self.processes.iter();
        let place =
            processes.position(|(of, process)| *of == side && process.name() == KEEPALIVED_PROGRAM);
        let (_, mut process) = self.processes.remove(place.context("keepalived runs")?);
        process.terminate()?;
        process.wait()?;
        Ok(())
    }

    fn return_to_standby(&mut self, side: Side) -> anyhow::Result<()> {
        let home = self.directory.join(side.name());
        self.launch_keepalived(side, &home)
    }

    fn restart(&mut self, side: Side) -> anyhow::Result<()> {
        self.network.recreate_node_namespace(side)?;
        self.start_router(side)
    }

    fn check_running(&mut self) -> anyhow::Result<()> {
        for (side, process) in &mut self.processes {
            if process.try_wait()?.is_some() {
                bail!(
                    "{} on {} exited: {}",
                    process.name(),
                    side.name(),
                    process.log_tail(20)
                );
            }
        }
        Ok(())
    }
}

/// Configures a router's kernel: addresses, forwarding, and no ARP replies for the virtual addresses from the parent
/// devices of the virtual MACs.
fn configure_router_network(host: &Host, side: Side) -> anyhow::Result<()> {
    host.set_sysctl("ipv6.conf.default.disable_ipv6", "0")?;
    for (device, address, subnet) in [
        ("lan0", side.lan_address(), 1),
        ("wan0", side.wan_address(), 2),
    ] {
        let v6 = Ipv6Addr::new(
            0x2001,
            0xdb8,
            subnet,
            0,
            0,
            0,
            0,
            1 + u16::from(side.member_id()),
        );
        host.set_sysctl(&format!("ipv6.conf.{device}.disable_ipv6"), "0")?;
        host.apply(&[
            NetChange::Address(device, ip_prefix(address, 24)),
            NetChange::Address(device, ip_prefix(v6, 64)),
        ])?;
        host.set_sysctl(&format!("ipv4.conf.{device}.arp_ignore"), "1")?;
        host.set_sysctl(&format!("ipv4.conf.{device}.rp_filter"), "0")?;
    }
    host.set_sysctl("ipv4.conf.all.rp_filter", "0")?;
    host.set_sysctl("ipv4.conf.default.rp_filter", "0")?;
    Ok(host.enable_forwarding()?)
}

pub(super) fn program_path(name: &str) -> anyhow::Result<PathBuf> {
    find_program(name).with_context(|| format!("{name} is not installed"))
}

fn path_to_string(path: &Path) -> anyhow::Result<String> {
    Ok(path
        .to_str()
        .context("a lab path is not valid UTF-8")?
        .to_owned())
}

/// Runs a short command inside `host`, and fails unless it succeeds.
pub(super) fn run_to_completion(
    host: &Host,
    name: &str,
    mut command: Command,
    arguments: &[&str],
    home: &Path,
) -> anyhow::Result<()> {
    command.args(arguments);
    let mut process = Process::start(host, name, command, &home.join(format!("{name}.log")))?;
    let status = process.wait()?;
    ensure!(status.success(), "{name} failed: {}", process.log_tail(10));
    Ok(())
}

/// Runs a program inside `host`, and returns its standard output.
pub(super) fn run_for_stdout(
    host: &Host,
    name: &str,
    arguments: &[&str],
) -> anyhow::Result<String> {
    let mut command = Command::new(program_path(name)?);
    command
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let output = host.spawn(command)?.wait_with_output()?;
    let [text, errors] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    ensure!(
        output.status.success(),
        "{name} {} failed: {errors}{text}",
        arguments.join(" ")
    );
    Ok(text.into_owned())
}

/// The size limit of the kernel's conntrack table (`nf_conntrack_max`).
pub(crate) fn read_nf_conntrack_max() -> anyhow::Result<u64> {
    let text = std::fs::read_to_string("/proc/sys/net/netfilter/nf_conntrack_max")
        .context("the kernel tracks no connections")?;
    Ok(text.trim().parse()?)
}
