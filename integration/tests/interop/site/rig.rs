//! The cluster on its network. Injects and repairs faults, and runs an operator's commands.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use integration::wait;
use lab::cluster::Member;
use lab::host::NetChange;
use lab::process::Process;
use lab::topology::Side;
use lab::traffic::unix_nanos;
use nix::sys::signal::Signal;

use super::equipment;
use super::faults::{self, Fault, LinkFault, NodeFault, ProviderFault};
use super::layout::{HA_DEVICE, LAN_DEVICE, SiteSpec};
use super::machine::{Machine, device_mac};
use super::model::AvailabilityModel;
use super::timeline::log_event;
use super::topology::{HOST_DEVICE, Topology, switch_port_name};
use crate::program;

pub(super) struct SiteCluster {
    pub(super) machines: Vec<Machine>,
    pub(super) topology: Topology,
    /// The faults in effect, oldest first.
    pub(super) faults: Vec<Fault>,
}

impl SiteCluster {
    /// Creates the cluster with the commands that `tandem setup` prints.
    pub(super) fn start(site: SiteSpec, directory: &Path) -> Result<Self> {
        let topology = Topology::build(site.layout, directory)?;
        let mut rig = Self {
            machines: Vec::new(),
            topology,
            faults: Vec::new(),
        };
        rig.apply_faults()?;
        let router = site.router(directory)?;
        let members = [Member::Node(Side::A), Member::Node(Side::B)];
        for member in members
            .into_iter()
            .chain(site.has_witness.then_some(Member::Witness))
        {
            let mut machine = Machine::new(member, site, &router, &rig.topology)?;
            match rig.machines.first() {
                None => machine.instance.init_cluster()?,
                Some(first) => machine.instance.join_cluster(&first.instance)?,
            }
            machine.start()?;
            rig.machines.push(machine);
        }
        Ok(rig)
    }

    pub(super) fn availability_model(&self) -> AvailabilityModel<'_> {
        AvailabilityModel {
            layout: self.topology.layout,
            faults: &self.faults,
        }
    }

    pub(super) fn node(&self, side: Side) -> Result<&Machine> {
        self.machines
            .iter()
            .find(|it| it.member == Member::Node(side))
            .context("no such node")
    }

    pub(super) fn inject(&mut self, fault: Fault) -> Result<()> {
        log_event(format!("INJECT {fault:?}"));
        self.faults.push(fault);
        if let Fault::Node(side, fault) = fault {
            if fault == NodeFault::PowerCutWithDirectHaCable {
                self.node(side)?.signal(Signal::SIGSTOP)?;
                let port = switch_port_name(side.other().name(), HA_DEVICE);
                // The carrier must go before the heartbeats time out. Another fault may have removed the port.
                let _missing = self.topology.switch.host().apply(&[NetChange::Down(&port)]);
            }
            if fault.cuts_power() {
                self.cut_power(side)?;
            }
            if fault == NodeFault::BootWithDamagedStore {
                self.node(side)?.corrupt_data_files("control")?;
            } else if fault == NodeFault::BootWithDamagedLeases {
                self.node(side)?.corrupt_data_files("dhcp.leases")?;
            } else if fault == NodeFault::DnsmasqKilled {
                self.signal_dnsmasq(side, Signal::SIGKILL)?;
            } else if fault == NodeFault::DnsmasqHung {
                self.signal_dnsmasq(side, Signal::SIGSTOP)?;
            }
        } else if let Fault::Provider(_, ProviderFault::EndsSession) = fault {
            self.topology.concentrator()?.end_session();
        } else if let Fault::Provider(_, ProviderFault::LosesSession) = fault {
            self.topology.concentrator()?.restart();
        }
        self.apply_faults()
    }

    pub(super) fn repair(&mut self, fault: Fault) -> Result<()> {
        log_event(format!("REPAIR {fault:?}"));
        self.faults.retain(|it| *it != fault);
        if let Fault::Node(side, NodeFault::BootWithReadOnlyDisk) = fault {
            self.cut_power(side)?;
        } else if let Fault::Node(side, NodeFault::BootWithDamagedStore) = fault {
            self.node(side)?.delete_damaged_store()?;
        }
        self.apply_faults()
    }

    /// Refills the disks that have a disk-full fault, and fails if a member's process has exited by itself.
    pub(super) fn refill_disks_and_check_processes(&mut self) -> Result<()> {
        for fault in &self.faults {
            if let Fault::Node(side, NodeFault::DiskFull) = fault {
                self.node(*side)?.fill_disk()?;
            }
        }
        self.machines
            .iter_mut()
            .try_for_each(|it| it.instance.check_running())
    }

    /// Starts a CLI command on a node's socket.
    pub(super) fn spawn_cli(&self, side: Side, words: &[&str]) -> Result<Process> {
        let mut command = Command::new(program());
        command
            .args(words)
            .arg("--socket")
            .arg(self.node(side)?.api_socket());
        let output = self
            .topology
            .directory
            .join(format!("cli-{}.out", unix_nanos()));
        Ok(Process::start(
            self.topology.switch.host(),
            "cli",
            command,
            &output,
        )?)
    }

    /// Runs a CLI command. Returns whether it succeeded, and its output.
    pub(super) fn run_cli(&self, side: Side, words: &[&str]) -> Result<(bool, String)> {
        let mut process = self.spawn_cli(side, words)?;
        let status = wait::until(&words.join(" "), || Ok(process.try_wait()?))?;
        Ok((status.success(), process.log_tail(usize::MAX)))
    }

    /// Prints the status of both nodes, and copies the logs out of the sandbox.
    pub(super) fn print_failure_report(&self) -> Result<()> {
        let directory =
            Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("site/{}", unix_nanos()));
        fs::create_dir_all(&directory)?;
        for machine in &self.machines {
            fs::copy(
                machine.instance.log_path(),
                directory.join(machine.member.name()).with_extension("log"),
            )?;
        }
        println!("\nThe complete logs are in {}", directory.display());
        if let Ok(concentrator) = self.topology.concentrator() {
            println!("The PPPoE provider has seen {:?}", concentrator.counters());
        }
        for side in Side::BOTH {
            if !self.availability_model().can_provide_service(side, &[]) {
                println!("\nNode {} is not running.", side.name());
                continue;
            }
            for view in ["ha", "alarms", "service-path", "dhcp", "uplinks", "drops"] {
                let output = self
                    .run_cli(side, &["show", view])
                    .map_or_else(|it| it.to_string(), |it| it.1);
                println!("\n{}# tandem show {view}\n{output}", side.name());
            }
        }
        Ok(())
    }

    fn cut_power(&mut self, side: Side) -> Result<()> {
        let machine = self
            .machines
            .iter_mut()
            .find(|it| it.member == Member::Node(side));
        machine
            .context("no such node")?
            .cut_power(&self.topology.switch)
    }

    fn signal_dnsmasq(&self, side: Side, signal: Signal) -> Result<()> {
        let count = self.node(side)?.signal_dnsmasq(signal)?;
        ensure!(
            count > 0 || self.faults.len() > 1,
            "a healthy node runs no dnsmasq"
        );
        Ok(())
    }

    /// Brings all machines, switch ports and providers into the state that `self.faults` describes, so faults combine
    /// in any order.
    fn apply_faults(&mut self) -> Result<()> {
        self.apply_switch_frame_drops()?;
        let Self {
            machines,
            topology,
            faults,
        } = self;
        for provider in &mut topology.providers {
            let device = provider.uplink.device;
            let has = |fault| faults.contains(&Fault::Provider(device, fault));
            provider.set_subnet_renumbered(has(ProviderFault::ChangesSubnet))?;
            if let Some(delegation) = &mut provider.delegation {
                delegation.select_prefix(&provider.host, has(ProviderFault::NewPrefix))?;
            }
            let is_renumbered = has(ProviderFault::Renumbers) || has(ProviderFault::NewAddress);
            provider.set_leased_address(if is_renumbered { 3 } else { 1 })?;
            let is_down = has(ProviderFault::DhcpDown) || has(ProviderFault::LeaseExpires);
            provider
                .dhcp
                .set_running(&provider.host, provider.uplink.uses_dhcp && !is_down)?;
            provider.host.set_sysctl(
                "ipv4.ip_forward",
                if has(ProviderFault::NoTransit) {
                    "0"
                } else {
                    "1"
                },
            )?;
        }
        topology
            .resolver
            .set_running(&topology.internet, !faults.contains(&Fault::ResolverDown))?;
        if faults.contains(&Fault::ResolverDown) {
            // The resolver has a child process for each TCP connection.
            topology.internet.kill_all_processes()?;
        }
        for machine in machines {
            let own = match machine.member {
                Member::Node(side) => faults::node_faults(faults, side, topology.layout),
                Member::Witness if faults.contains(&Fault::WitnessOff) => vec![NodeFault::PowerCut],
                Member::Witness => Vec::new(),
            };
            machine.apply_faults(&topology.switch, &own)?;
        }
        Ok(())
    }

    /// The frames that `fault` drops by their source MAC address on the shared ports of `side`, with their direction.
    fn source_mac_drops(&self, side: Side, fault: NodeFault) -> Result<Vec<(String, LinkFault)>> {
        let devices = self.topology.layout.devices().into_iter().zip(0..);
        let mut drops = Vec::new();
        for (device, index) in devices.filter(|(it, _)| *it != HA_DEVICE) {
            let port = switch_port_name(side.name(), device);
            let own = device_mac(Member::Node(side), index);
            if fault == NodeFault::SourceMacFilter {
                drops.push((
                    format!("{port} ether saddr != {own}"),
                    LinkFault::CannotSend,
                ));
            } else if fault == NodeFault::SourcePruning
                && let Ok(host) = self.node(side)?.host()
            {
                let pruned = equipment::added_unicast_macs(host, device)?
                    .into_iter()
                    .chain([own]);
                drops.extend(
                    pruned.map(|it| (format!("{port} ether saddr {it}"), LinkFault::CannotReceive)),
                );
            }
        }
        Ok(drops)
    }

    fn apply_switch_frame_drops(&self) -> Result<()> {
        let mut ports = Vec::new();
        for side in Side::BOTH {
            for fault in faults::node_faults(&self.faults, side, self.topology.layout) {
                ports.extend(self.source_mac_drops(side, fault)?);
                if let NodeFault::Link(device, fault) = fault {
                    ports.push((switch_port_name(side.name(), device), fault));
                } else if let NodeFault::DeadVlan(vlan) = fault {
                    ports.push((
                        format!(
                            "{} vlan id {vlan}",
                            switch_port_name(side.name(), LAN_DEVICE)
                        ),
                        LinkFault::DropsAllFrames,
                    ));
                }
            }
        }
        for fault in &self.faults {
            if let Fault::Provider(device, ProviderFault::Unreachable) = fault {
                ports.push((
                    switch_port_name(device, HOST_DEVICE),
                    LinkFault::DropsAllFrames,
                ));
            }
        }
        let dead_or = |one_way| -> Vec<_> {
            let matching = ports
                .iter()
                .filter(|(_, it)| [LinkFault::DropsAllFrames, one_way].contains(it));
            matching.map(|(port, _)| port.clone()).collect()
        };
        self.topology.drop_frames(
            &dead_or(LinkFault::CannotSend),
            &dead_or(LinkFault::CannotReceive),
        )
    }
}
