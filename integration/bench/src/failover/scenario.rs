//! Injects and repairs faults. They act on the network or on whole machines, so they are identical for every
//! implementation.

use std::process::{Child, Command};
use std::thread::sleep;
use std::time::Duration;

use clap::ValueEnum;

use super::super::pair::RouterPair;
use super::script::FaultSequence;
use lab::host::Host;
use lab::link::LinkFault;
use lab::topology::Side;
use lab::traffic::unix_nanos;

/// Number of times that the HA links go down and up in the `ha-flapping` scenario.
const HA_LINK_FLAPS: u32 = 10;
const FLAP_DURATION: Duration = Duration::from_millis(100);
/// Duration of a simulated switch restart.
const SWITCH_RESTART_TIME: Duration = Duration::from_secs(2);
/// How long a router's processes are suspended.
const PROCESS_SUSPEND_TIME: Duration = Duration::from_secs(2);
/// Number of CPU-bound processes started on each router in the `busy` scenario.
const CPU_HOGS_PER_ROUTER: usize = 4;
const CPU_LOAD_TIME: Duration = Duration::from_mins(1);
/// Time between the two parts of a double failure.
const DOUBLE_FAILURE_GAP: Duration = Duration::from_secs(1);

/// A fault scenario.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(crate) enum Scenario {
    /// The active router dies with all its links.
    Node,
    /// The active router's processes are killed. Its kernel and its links stay up.
    Crash,
    /// The active router loses power: it closes no socket, and all its links lose their carrier, including the direct
    /// HA cable.
    Power,
    /// The active router's link to the LAN loses its carrier.
    Lan,
    /// The active router's link to the WAN loses its carrier.
    Wan,
    /// The active router's WAN link drops all frames but keeps its carrier.
    Silent,
    /// The standby has no LAN link and the active router loses its WAN link.
    Crossed,
    /// The WAN switch restarts: both routers lose the link for two seconds. The outage is measured from its
    /// return.
    Uplink,
    /// The LAN switch partitions and isolates the standby. Both carriers stay up.
    Split,
    /// Like split, with the client on the standby's side. Tandem then tracks the client in all scenarios of
    /// the run.
    Halves,
    /// The standby stops receiving multicast, including advertisements, but can still send.
    OneWay,
    /// The links between the routers are cut.
    Ha,
    /// The links between the routers flap ten times in two seconds.
    HaFlapping,
    /// The witness is isolated. No effect on an implementation without one.
    Witness,
    /// The witness is isolated, and a second later the active router dies.
    Double,
    /// All processes of the active router are suspended for two seconds.
    Frozen,
    /// Other processes saturate all CPUs of both routers for a minute.
    Busy,
    /// A random fault sequence on one router, different in each round.
    Random,
}

impl Scenario {
    /// The scenario's name on the command line.
    pub(super) fn name(self) -> String {
        let value = self.to_possible_value();
        value.map_or_else(String::new, |value| value.get_name().to_owned())
    }

    /// Whether the only fault is that the active router stops.
    pub(super) const fn is_node_failure(self) -> bool {
        matches!(self, Self::Node | Self::Crash | Self::Power)
    }

    /// Whether a failover is legitimate in this scenario.
    pub(super) const fn is_failover_acceptable(self) -> bool {
        match self {
            Self::Node
            | Self::Crash
            | Self::Power
            | Self::Lan
            | Self::Wan
            | Self::Silent
            | Self::Halves
            // The role may move after the repair, until both routers have verified the restored link.
            | Self::Crossed
            | Self::Uplink
            | Self::Double
            | Self::Frozen
            | Self::Random => true,
            Self::Split
            | Self::OneWay
            | Self::Ha
            | Self::HaFlapping
            | Self::Witness
            | Self::Busy => false,
        }
    }

    /// Injects the scenario's fault while the router `active` is active, and returns its start time in Unix
    /// nanoseconds. `seed` selects the random sequence.
    pub(super) fn inject(
        self,
        pair: &mut impl RouterPair,
        active: Side,
        seed: u64,
    ) -> anyhow::Result<u64> {
        let started = unix_nanos();
        let network = pair.network();
        let (node, standby) = (network.node(active), network.node(active.other()));
        match self {
            Self::Node => return pair.kill_router(active),
            Self::Crash => return pair.kill_processes(active),
            Self::Power => return pair.suspend_router(active),
            Self::Lan => network.cut(active, &node.lan, LinkFault::CarrierLoss)?,
            Self::Wan => network.cut(active, &node.wan, LinkFault::CarrierLoss)?,
            Self::Silent => network.cut(active, &node.wan, LinkFault::SilentDrop)?,
            Self::Crossed => {
                network.cut(active.other(), &standby.lan, LinkFault::CarrierLoss)?;
                sleep(DOUBLE_FAILURE_GAP);
                let started = unix_nanos();
                network.cut(active, &node.wan, LinkFault::CarrierLoss)?;
                return Ok(started);
            }
            Self::Uplink => {
                network.switch.cut_carriers([&node.wan, &standby.wan])?;
                sleep(SWITCH_RESTART_TIME);
                let started = unix_nanos();
                network.restore(active, &node.wan)?;
                network.restore(active.other(), &standby.wan)?;
                return Ok(started);
            }
            Self::Split => network.cut(active.other(), &standby.lan, LinkFault::SilentDrop)?,
            Self::Halves => network.split_lan(active).map(drop)?,
            Self::OneWay => {
                network.cut(active.other(), &standby.lan, LinkFault::MulticastBlocked)?;
                network.cut(active.other(), &standby.wan, LinkFault::MulticastBlocked)?;
            }
            Self::Ha => network.cut_ha_links(active)?,
            Self::HaFlapping => {
                for _ in 0..HA_LINK_FLAPS {
                    network.cut_ha_links(active)?;
                    sleep(FLAP_DURATION);
                    network.restore_ha_links(active)?;
                    sleep(FLAP_DURATION);
                }
            }
            Self::Witness => network.cut_witness_link()?,
            Self::Double => {
                network.cut_witness_link()?;
                sleep(DOUBLE_FAILURE_GAP);
                return pair.kill_router(active);
            }
            Self::Frozen => {
                node.host.suspend_all_processes()?;
                sleep(PROCESS_SUSPEND_TIME);
                node.host.resume_all_processes()?;
            }
            Self::Busy => {
                let hosts = [&node.host, &standby.host].repeat(CPU_HOGS_PER_ROUTER);
                let programs = hosts.into_iter().map(CpuHog::start);
                let _computing = programs.collect::<anyhow::Result<Vec<_>>>()?;
                sleep(CPU_LOAD_TIME);
            }
            Self::Random => FaultSequence::from_seed(seed).inject(pair, active)?,
        }
        Ok(started)
    }

    /// Repairs the fault. `active` is the router that was active before it.
    pub(super) fn repair(
        self,
        pair: &mut impl RouterPair,
        active: Side,
        seed: u64,
    ) -> anyhow::Result<()> {
        let network = pair.network();
        let (node, standby) = (network.node(active), network.node(active.other()));
        match self {
            Self::Node | Self::Crash | Self::Power => return pair.restart(active),
            Self::Lan | Self::Halves => network.restore(active, &node.lan)?,
            Self::Wan | Self::Silent => network.restore(active, &node.wan)?,
            Self::Crossed => {
                network.restore(active, &node.wan)?;
                network.restore(active.other(), &standby.lan)?;
            }
            Self::Split => network.restore(active.other(), &standby.lan)?,
            Self::OneWay => {
                network.restore(active.other(), &standby.lan)?;
                network.restore(active.other(), &standby.wan)?;
            }
            Self::Ha => network.restore_ha_links(active)?,
            Self::Uplink | Self::HaFlapping | Self::Frozen | Self::Busy => {}
            Self::Witness => network.restore_witness_link()?,
            Self::Double => {
                network.restore_witness_link()?;
                return pair.restart(active);
            }
            Self::Random => return FaultSequence::from_seed(seed).repair(pair, active),
        }
        Ok(())
    }
}

/// A process that runs a busy loop until this value is dropped.
struct CpuHog(Child);

impl CpuHog {
    fn start(host: &Host) -> anyhow::Result<Self> {
        let mut command = Command::new("sh");
        command.args(["-c", "while :; do :; done"]);
        Ok(Self(host.spawn(command)?))
    }
}

impl Drop for CpuHog {
    fn drop(&mut self) {
        // The process may already have exited with its host.
        let _killed = self.0.kill();
        let _ended = self.0.wait();
    }
}
