//! The machine of a node or the witness: its power, devices, disk, clock and processes.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use integration::wall_clock::faketime_library;
use integration::{TestFileSystem, packages, wait};
use lab::cluster::Member;
use lab::host::{Host, NetChange};
use lab::link::{PortConfig, Switch};
use lab::process::Process;
use lab::site::{Instance, RouterSpec};
use lab::topology::Side;
use nix::mount::{MsFlags, mount};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use types::MacAddr;

use super::clients::tcp;
use super::equipment;
use super::faults::{LinkFault, NodeFault};
use super::layout::{HA_DEVICE, SiteSpec};
use super::topology::{Topology, bridge_name, switch_port_name};
use crate::gateway::run_on_host;
use crate::program;

/// The port of the SSH host service on each node.
pub(super) const SSH_PORT: u16 = 22;

pub(super) struct Machine {
    pub(super) member: Member,
    site: SiteSpec,
    pub(super) home: PathBuf,
    pub(super) instance: Instance,
    kernel: Option<PoweredOnState>,
    disk: TestFileSystem,
    has_returned_frames: bool,
}

/// The state of a running machine that a power cut destroys: its devices and host service.
struct PoweredOnState {
    devices: Vec<&'static str>,
    cards: Vec<Process>,
    _host_service: tcp::TcpEchoServer,
}

impl Machine {
    /// Boots the machine of `member` with an empty disk, without starting Tandem on it.
    pub(super) fn new(
        member: Member,
        site: SiteSpec,
        router: &RouterSpec,
        topology: &Topology,
    ) -> Result<Self> {
        let home = topology.directory.join(member.name());
        let disk = TestFileSystem::mount(&home.join("data"))?;
        fs::set_permissions(&disk.path, fs::Permissions::from_mode(0o750))?;
        let dnsmasq = format!("dnsmasq-program = \"{}\"", home.join("dnsmasq").display());
        let router = router.clone().node_keys(&dnsmasq);
        let host = Host::new(member.name())?;
        let mut machine = Self {
            member,
            site,
            home,
            instance: router.instance(member, &host, &topology.directory),
            kernel: None,
            disk,
            has_returned_frames: false,
        };
        machine.apply_faults(&topology.switch, &[NodeFault::Killed])?;
        Ok(machine)
    }

    pub(super) fn api_socket(&self) -> PathBuf {
        self.instance.api_socket()
    }

    pub(super) fn data_directory(&self) -> &Path {
        &self.disk.path
    }

    /// Makes room for the histories at their full size.
    pub(super) fn enlarge_disk(&self) -> Result<()> {
        let (none, flags) = (None::<&str>, MsFlags::MS_REMOUNT);
        Ok(mount(
            none,
            &self.disk.path,
            none,
            flags,
            Some("size=128m"),
        )?)
    }

    /// Stops the member as systemd does, and starts it with the binary under test.
    pub(super) fn upgrade(&mut self) -> Result<()> {
        self.instance.signal(Signal::SIGTERM)?;
        self.instance.wait_for_exit()?;
        self.instance.program = program().into();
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
            return self.instance.kill_if_started();
        }
        if !self.instance.is_started() {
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
        self.instance.kill_if_started()
    }

    /// Signals the dnsmasq processes that are children of this node, and returns their number.
    pub(super) fn signal_dnsmasq(&self, signal: Signal) -> Result<usize> {
        let Ok(parent) = self.instance.process_id().map(|id| id.to_string()) else {
            return Ok(0);
        };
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

    fn boot(&mut self, is_read_only: bool) -> Result<()> {
        let mut flags = MsFlags::MS_REMOUNT;
        flags.set(MsFlags::MS_RDONLY, is_read_only);
        let none = None::<&str>;
        wait::until("the disk's files to close", || {
            Ok(Some(mount(none, &self.disk.path, none, flags, none)?))
        })?;
        // A new namespace has none of the state of the last boot.
        self.instance.host = Host::new(self.member.name())?;
        self.kernel = Some(PoweredOnState {
            _host_service: tcp::TcpEchoServer::start(&self.instance.host, SSH_PORT)?,
            devices: Vec::new(),
            cards: Vec::new(),
        });
        Ok(())
    }

    fn apply_link_faults(&mut self, switch: &Switch, faults: &[NodeFault]) -> Result<()> {
        let host = &self.instance.host;
        let PoweredOnState { devices, cards, .. } =
            self.kernel.as_mut().context("the machine is off")?;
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
                    let card = (host, device, mac);
                    cards.push(equipment::connect_card(switch, card, &bridge, &self.home)?);
                } else {
                    let plug = PortConfig {
                        mac: Some(mac),
                        ..PortConfig::new(&bridge, device)
                    };
                    switch.connect_with_offloads(host, plug)?;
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
            let address = ha_address(self.member);
            run_on_host(
                host,
                &format!("ip address replace {address}/24 dev {HA_DEVICE}"),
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

    pub(super) fn start(&mut self) -> Result<()> {
        let mut command = self.instance.command(&[]);
        let mut libraries = Vec::new();
        if self.site.has_hanging_disks && self.member != Member::Witness {
            libraries.push(equipment::hung_disk_library(&self.home)?);
            command
                .env("HUNG_DISK", &self.disk.path)
                .env("HUNG_DISK_FLAG", self.hung_disk_flag_path());
        }
        if self.site.uses_faketime && self.member != Member::Witness {
            libraries.push(faketime_library()?);
            command
                .env("FAKETIME_TIMESTAMP_FILE", self.home.join("clock"))
                .env("FAKETIME_CACHE_DURATION", "1")
                .env("FAKETIME_DONT_FAKE_MONOTONIC", "1")
                .env("NO_FAKE_STAT", "1");
        }
        if !libraries.is_empty() {
            command.env("LD_PRELOAD", std::env::join_paths(libraries)?);
        }
        self.instance.start_with_command(command)
    }

    pub(super) fn signal(&self, signal: Signal) -> Result<()> {
        if self.instance.is_started() {
            self.instance.signal(signal)?;
        }
        Ok(())
    }

    pub(super) fn host(&self) -> Result<&Host> {
        self.kernel.as_ref().context("the machine is off")?;
        Ok(&self.instance.host)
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
