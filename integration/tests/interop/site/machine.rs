//! The machine of a node or the witness: its power, devices, disk, clock and processes.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use integration::{TestFileSystem, packages, wait};
use lab::cluster::Member;
use lab::host::{Host, NetChange};
use lab::link::Switch;
use lab::process::Process;
use lab::topology::Side;
use nix::mount::{MsFlags, mount};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use types::MacAddr;

use super::broadband::dynamic_dns;
use super::clients::tcp;
use super::equipment;
use super::faults::{LinkFault, NodeFault};
use super::layout::{HA_DEVICE, SiteSpec};
use super::topology::{Topology, bridge_name, connect_to_bridge, switch_port_name};
use crate::gateway::run_on_host;

/// The port of the SSH host service on each node.
pub(super) const SSH_PORT: u16 = 22;

/// A command that runs the `tandem` binary under test.
pub(crate) fn tandem_command() -> Command {
    Command::new(std::env::var_os("TANDEM_PROGRAM").unwrap_or_else(|| crate::TANDEM_BINARY.into()))
}

pub(super) struct Machine {
    pub(super) member: Member,
    site: SiteSpec,
    home: PathBuf,
    process: Option<Process>,
    kernel: Option<PoweredOnState>,
    disk: TestFileSystem,
    has_returned_frames: bool,
}

/// The state of a running machine that a power cut destroys: its network namespace, devices and host service.
struct PoweredOnState {
    host: Host,
    devices: Vec<&'static str>,
    cards: Vec<Process>,
    _host_service: tcp::TcpEchoServer,
}

impl Machine {
    /// Boots the machine of `member` with an empty disk, without starting Tandem on it.
    pub(super) fn new(member: Member, site: SiteSpec, topology: &Topology) -> Result<Self> {
        let home = topology.directory.join(member.name());
        let disk = TestFileSystem::mount(&home.join("data"))?;
        fs::set_permissions(&disk.path, fs::Permissions::from_mode(0o750))?;
        let mut machine = Self {
            member,
            site,
            home,
            process: None,
            kernel: None,
            disk,
            has_returned_frames: false,
        };
        machine.apply_faults(&topology.switch, &[NodeFault::Killed])?;
        Ok(machine)
    }

    pub(super) fn api_socket(&self) -> PathBuf {
        self.home.join("tandem.sock")
    }

    pub(super) fn log_path(&self) -> PathBuf {
        self.home.join("log")
    }

    pub(super) fn data_directory(&self) -> &Path {
        &self.disk.path
    }

    pub(super) fn process_id(&self) -> Result<u32> {
        Ok(self.process.as_ref().context("the member is stopped")?.id())
    }

    /// Stops the member as systemd does, and starts it with the binary under test.
    pub(super) fn upgrade(&mut self) -> Result<()> {
        let mut process = self.process.take().context("the member is stopped")?;
        process.terminate()?;
        wait::until("the member to exit", || Ok(process.try_wait()?))?;
        self.site.release = None;
        self.start()
    }

    /// Runs `tandem cluster` with `words`, the arguments of `init` or `join`, and starts the member.
    pub(super) fn init_or_join_cluster(&mut self, words: &[&str]) -> Result<()> {
        let own = ha_address(self.member);
        let mut settings = vec![format!("api-socket = \"{}\"", self.api_socket().display())];
        let mut command = self.site.command()?;
        command.arg("cluster").args(words);
        command.args([
            "--node",
            self.member.name(),
            "--address",
            &format!("{own}:7400"),
        ]);
        command.arg("--directory").arg(&self.home);
        command.arg("--data-directory").arg(&self.disk.path);
        if let Member::Node(side) = self.member {
            let peer = ha_address(Member::Node(side.other()));
            command.args(["--ha-link", &format!("{HA_DEVICE}={own}:7401,{peer}:7401")]);
            settings.push(format!(
                "dnsmasq-program = \"{}\"",
                self.home.join("dnsmasq").display()
            ));
        }
        let output = self.host()?.run(|| command.output())??;
        ensure!(output.status.success(), "{output:?}");
        let file = self.home.join("node.toml");
        settings.push(fs::read_to_string(&file)?);
        if self.site.layout.is_broadband() && self.member != Member::Witness {
            settings.push(dynamic_dns::hook_section());
        }
        fs::write(file, settings.join("\n"))?;
        self.start()
    }

    /// Brings the machine into the state that `faults` describes, and repairs all other faults.
    pub(super) fn apply_faults(&mut self, switch: &Switch, faults: &[NodeFault]) -> Result<()> {
        let has = |fault| faults.contains(&fault);
        if has(NodeFault::PowerCut) {
            return self.cut_power(switch);
        }
        if self.kernel.is_none() {
            self.boot(has(NodeFault::BootWithReadOnlyDisk))?;
        }
        self.apply_link_faults(switch, faults)?;
        self.apply_clock_faults(faults)?;
        self.set_dnsmasq_installed(!has(NodeFault::DnsmasqMissing))?;
        if has(NodeFault::DiskFull) {
            self.fill_disk()?;
        } else if self.disk_filler_path().exists() && !has(NodeFault::BootWithReadOnlyDisk) {
            fs::remove_file(self.disk_filler_path())?;
        }
        self.set_disk_hung(has(NodeFault::DiskHung))?;
        if has(NodeFault::Killed) {
            self.process = None;
            return Ok(());
        }
        if self.process.is_none() {
            self.start()?;
        }
        self.signal(if has(NodeFault::Paused) {
            Signal::SIGSTOP
        } else {
            Signal::SIGCONT
        })
    }

    pub(super) fn cut_power(&mut self, switch: &Switch) -> Result<()> {
        let Some(kernel) = self.kernel.take() else {
            return Ok(());
        };
        // Remove the links before killing the process, so that its kernel cannot close any connection.
        self.signal(Signal::SIGSTOP)?;
        let ports: Vec<_> = kernel
            .devices
            .iter()
            .map(|it| switch_port_name(self.member.name(), it))
            .collect();
        let down = ports.iter().map(|it| NetChange::Down(it));
        let changes: Vec<_> = down
            .chain(ports.iter().map(|it| NetChange::Delete(it)))
            .collect();
        switch.host().apply(&changes)?;
        self.signal_dnsmasq(Signal::SIGKILL)?;
        self.process = None;
        Ok(())
    }

    /// Signals the dnsmasq processes that are children of this node, and returns their number.
    pub(super) fn signal_dnsmasq(&self, signal: Signal) -> Result<usize> {
        let Some(process) = &self.process else {
            return Ok(0);
        };
        let parent = process.id().to_string();
        let children = fs::read_dir("/proc")?.filter_map(|entry| {
            let stat = fs::read_to_string(entry.ok()?.path().join("stat")).ok()?;
            let (id, fields) = stat.split_once(" (dnsmasq) ")?;
            (fields.split(' ').nth(1)? == parent).then_some(Pid::from_raw(id.parse().ok()?))
        });
        Ok(children.filter(|it| kill(*it, signal).is_ok()).count())
    }

    /// Fills all free space of the machine's disk, including any that the node has freed since the last call.
    pub(super) fn fill_disk(&self) -> Result<()> {
        let file = File::options()
            .create(true)
            .append(true)
            .open(self.disk_filler_path());
        match file.and_then(|mut it| io::copy(&mut io::repeat(1).take(1 << 27), &mut it)) {
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::StorageFull | io::ErrorKind::ReadOnlyFilesystem
                ) =>
            {
                Ok(())
            }
            other => bail!("cannot fill the disk: {other:?}"),
        }
    }

    /// Overwrites the file `name` in the data directory with garbage, or every file below it if it is a directory.
    pub(super) fn corrupt_data_files(&self, name: &str) -> Result<()> {
        let mut paths = vec![self.disk.path.join(name)];
        while let Some(path) = paths.pop() {
            if path.is_dir() {
                for entry in path.read_dir()? {
                    paths.push(entry?.path());
                }
            } else {
                fs::write(&path, vec![0x5a; path.metadata()?.len().try_into()?])?;
            }
        }
        Ok(())
    }

    pub(super) fn delete_damaged_store(&self) -> Result<()> {
        fs::remove_dir_all(self.disk.path.join("control.damaged"))
            .context("cannot delete control.damaged")
    }

    pub(super) fn check_running(&mut self) -> Result<()> {
        if let Some(process) = &mut self.process
            && let Some(status) = process.try_wait()?
        {
            bail!(
                "{} exited ({status}): {}",
                process.name(),
                process.log_tail(3)
            );
        }
        Ok(())
    }

    fn boot(&mut self, is_read_only: bool) -> Result<()> {
        let mut flags = MsFlags::MS_REMOUNT;
        flags.set(MsFlags::MS_RDONLY, is_read_only);
        let none = None::<&str>;
        wait::until("the disk's files to close", || {
            Ok(Some(mount(none, &self.disk.path, none, flags, none)?))
        })?;
        let host = Host::new(self.member.name())?;
        self.kernel = Some(PoweredOnState {
            _host_service: tcp::TcpEchoServer::start(&host, SSH_PORT)?,
            host,
            devices: Vec::new(),
            cards: Vec::new(),
        });
        Ok(())
    }

    fn apply_link_faults(&mut self, switch: &Switch, faults: &[NodeFault]) -> Result<()> {
        let PoweredOnState {
            host,
            devices,
            cards,
            ..
        } = self.kernel.as_mut().context("the machine is off")?;
        let all = match self.member {
            Member::Node(_) => self.site.layout.devices(),
            Member::Witness => vec![HA_DEVICE],
        };
        for (device, index) in all.into_iter().zip(0..) {
            let has = |fault| faults.contains(&NodeFault::Link(device, fault));
            let port = switch_port_name(host.name(), device);
            if has(LinkFault::DeviceRemoved) {
                if devices.contains(&device) {
                    devices.retain(|it| *it != device);
                    switch.host().apply(&[NetChange::Delete(&port)])?;
                }
                continue;
            }
            if !devices.contains(&device) {
                let mac = device_mac(self.member, index);
                let bridge = bridge_name(self.site.layout, host.name(), device);
                if self.site.has_real_cards && device != HA_DEVICE {
                    let card = (&*host, device, mac);
                    cards.push(equipment::connect_card(switch, card, &bridge, &self.home)?);
                } else {
                    connect_to_bridge(switch, host, device, &bridge, Some(mac))?;
                }
                devices.push(device);
                if self.site.allows_xdp {
                    switch.host().enable_gro(&port)?;
                }
            }
            let change = if has(LinkFault::Unplugged) {
                NetChange::Down(&port)
            } else {
                NetChange::Up(&port)
            };
            switch.host().apply(&[change])?;
            let returns = device != HA_DEVICE && faults.contains(&NodeFault::SwitchReturnsFrames);
            if returns || self.has_returned_frames {
                let mode = if returns { "on" } else { "off" };
                run_on_host(
                    switch.host(),
                    &format!("bridge link set dev {port} hairpin {mode}"),
                )?;
            }
        }
        self.has_returned_frames = faults.contains(&NodeFault::SwitchReturnsFrames);
        if devices.contains(&HA_DEVICE) && !faults.contains(&NodeFault::BootWithoutHaAddress) {
            run_on_host(
                host,
                &format!(
                    "ip address replace {}/24 dev {HA_DEVICE}",
                    ha_address(self.member)
                ),
            )?;
        }
        Ok(())
    }

    fn apply_clock_faults(&self, faults: &[NodeFault]) -> Result<()> {
        let mut offset_hours = 0;
        for fault in faults {
            if let NodeFault::ClockStep { hours } = fault {
                ensure!(
                    self.site.uses_faketime,
                    "a clock step needs `uses_faketime`"
                );
                offset_hours = *hours;
            }
        }
        let next = self.home.join("clock.next");
        fs::write(&next, format!("{offset_hours:+}h\n"))?;
        Ok(fs::rename(next, self.home.join("clock"))?)
    }

    fn set_disk_hung(&self, is_hung: bool) -> Result<()> {
        let flag = self.hung_disk_flag_path();
        if is_hung {
            ensure!(
                self.site.has_hanging_disks,
                "a hung disk needs `has_hanging_disks`"
            );
            fs::write(flag, "")?;
        } else if flag.exists() {
            fs::remove_file(flag)?;
        }
        Ok(())
    }

    fn hung_disk_flag_path(&self) -> PathBuf {
        self.home.join("disk-hung")
    }

    fn set_dnsmasq_installed(&self, is_installed: bool) -> Result<()> {
        let link = self.home.join("dnsmasq");
        if is_installed && !link.exists() {
            symlink(packages::find_program("dnsmasq")?, link)?;
        } else if !is_installed && link.exists() {
            fs::remove_file(link)?;
            self.signal_dnsmasq(Signal::SIGKILL)?;
        }
        Ok(())
    }

    fn start(&mut self) -> Result<()> {
        let mut command = self.site.command()?;
        command.arg(match self.member {
            Member::Node(_) => "node",
            Member::Witness => "witness",
        });
        command.arg("--config").arg(self.home.join("node.toml"));
        let mut libraries = Vec::new();
        if self.site.has_hanging_disks && self.member != Member::Witness {
            libraries.push(equipment::hung_disk_library(&self.home)?);
            command
                .env("HUNG_DISK", &self.disk.path)
                .env("HUNG_DISK_FLAG", self.hung_disk_flag_path());
        }
        if self.site.uses_faketime && self.member != Member::Witness {
            let library = format!(
                "/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1",
                std::env::consts::ARCH
            );
            ensure!(
                fs::exists(&library)?,
                "{library} is missing: install libfaketime"
            );
            libraries.push(library.into());
            command
                .env("FAKETIME_TIMESTAMP_FILE", self.home.join("clock"))
                .env("FAKETIME_CACHE_DURATION", "1")
                .env("FAKETIME_DONT_FAKE_MONOTONIC", "1")
                .env("NO_FAKE_STAT", "1");
        }
        if !libraries.is_empty() {
            command.env("LD_PRELOAD", std::env::join_paths(libraries)?);
        }
        self.process = Some(Process::start(
            self.host()?,
            self.member.name(),
            command,
            &self.log_path(),
        )?);
        Ok(())
    }

    pub(super) fn signal(&self, signal: Signal) -> Result<()> {
        if let Some(process) = &self.process {
            kill(Pid::from_raw(process.id().cast_signed()), signal)?;
        }
        Ok(())
    }

    pub(super) fn host(&self) -> Result<&Host> {
        Ok(&self.kernel.as_ref().context("the machine is off")?.host)
    }

    fn disk_filler_path(&self) -> PathBuf {
        self.disk.path.join("ballast")
    }
}

/// The MAC address of the `member`'s device with this `index` among its devices.
pub(super) fn device_mac(member: Member, index: u8) -> MacAddr {
    MacAddr([2, 0, 0, 0, host_number(member), index])
}

fn host_number(member: Member) -> u8 {
    match member {
        Member::Node(Side::A) => 1,
        Member::Node(Side::B) => 2,
        Member::Witness => 3,
    }
}

fn ha_address(member: Member) -> String {
    format!("198.18.0.{}", host_number(member))
}
