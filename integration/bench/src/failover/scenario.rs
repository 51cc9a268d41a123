//! Injects and repairs faults. They act on the network or on whole machines, so they are identical for every
//! implementation.

use std::process::{Child, Command};
use std::thread::sleep;
use std::time::Duration;

use clap::ValueEnum;

use super::super::pair::Pair;
use super::script::Script;
use lab::host::Host;
use lab::link::Cut;
use lab::topology::Side;
use lab::traffic::unix_nanos;

/// How often the links between the routers flap, and how long each state lasts.
const FLAPS: u32 = 10;
const FLAP: Duration = Duration::from_millis(100);
/// For how long a switch restarts.
const RESTARTING: Duration = Duration::from_secs(2);
/// For how long the processes of a router stand still.
const FROZEN: Duration = Duration::from_secs(2);
/// How many programs compute beside each router, and for how long.
const PROGRAMS: usize = 4;
const BUSY: Duration = Duration::from_mins(1);
/// Time between the two parts of a double failure.
const BETWEEN: Duration = Duration::from_secs(1);

/// A fault scenario.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum Scenario {
    /// The active router dies with all its links.
    Node,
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
    /// What the command line calls it.
    pub(super) fn name(self) -> String {
        let value = self.to_possible_value();
        value.map_or_else(String::new, |value| value.get_name().to_owned())
    }

    /// Whether the other router has a reason to take over.
    pub(super) const fn moves_the_role(self) -> bool {
        match self {
            Self::Node
            | Self::Lan
            | Self::Wan
            | Self::Silent
            | Self::Halves
            // Afterwards, while one of them has yet to see that the link that is back leads somewhere.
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

    /// Lets it happen while `active` is active; gives the moment at which it began, in nanoseconds of Unix time. `seed` is for
    /// what is random.
    pub(super) fn strike(
        self,
        pair: &mut impl Pair,
        active: Side,
        seed: u64,
    ) -> anyhow::Result<u64> {
        let begun = unix_nanos();
        let network = pair.network();
        let (node, standby) = (network.node(active), network.node(active.other()));
        match self {
            Self::Node => return pair.fail(active),
            Self::Lan => network.cut(active, &node.lan, Cut::Carrier)?,
            Self::Wan => network.cut(active, &node.wan, Cut::Carrier)?,
            Self::Silent => network.cut(active, &node.wan, Cut::Silent)?,
            Self::Crossed => {
                network.cut(active.other(), &standby.lan, Cut::Carrier)?;
                sleep(BETWEEN);
                let begun = unix_nanos();
                network.cut(active, &node.wan, Cut::Carrier)?;
                return Ok(begun);
            }
            Self::Uplink => {
                network.switch.cut_carriers([&node.wan, &standby.wan])?;
                sleep(RESTARTING);
                let begun = unix_nanos();
                network.restore(active, &node.wan)?;
                network.restore(active.other(), &standby.wan)?;
                return Ok(begun);
            }
            Self::Split => network.cut(active.other(), &standby.lan, Cut::Silent)?,
            Self::Halves => network.split_lan(active).map(drop)?,
            Self::OneWay => {
                network.cut(active.other(), &standby.lan, Cut::Deaf)?;
                network.cut(active.other(), &standby.wan, Cut::Deaf)?;
            }
            Self::Ha => network.cut_ha(active)?,
            Self::HaFlapping => {
                for _ in 0..FLAPS {
                    network.cut_ha(active)?;
                    sleep(FLAP);
                    network.restore_ha(active)?;
                    sleep(FLAP);
                }
            }
            Self::Witness => network.cut_witness()?,
            Self::Double => {
                network.cut_witness()?;
                sleep(BETWEEN);
                return pair.fail(active);
            }
            Self::Frozen => {
                node.host.freeze()?;
                sleep(FROZEN);
                node.host.thaw()?;
            }
            Self::Busy => {
                let hosts = [[&node.host; PROGRAMS], [&standby.host; PROGRAMS]].concat();
                let programs = hosts.into_iter().map(Idler::start);
                let _computing = programs.collect::<anyhow::Result<Vec<_>>>()?;
                sleep(BUSY);
            }
            Self::Random => Script::of(seed).strike(pair, active)?,
        }
        Ok(begun)
    }

    /// Undoes it; `active` is the router that was active before it happened.
    pub(super) fn repair(
        self,
        pair: &mut impl Pair,
        active: Side,
        seed: u64,
    ) -> anyhow::Result<()> {
        let network = pair.network();
        let (node, standby) = (network.node(active), network.node(active.other()));
        match self {
            Self::Node => return pair.bring_back(active),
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
            Self::Ha => network.restore_ha(active)?,
            Self::Uplink | Self::HaFlapping | Self::Frozen | Self::Busy => {}
            Self::Witness => network.restore_witness()?,
            Self::Double => {
                network.restore_witness()?;
                return pair.bring_back(active);
            }
            Self::Random => return Script::of(seed).repair(pair, active),
        }
        Ok(())
    }
}

/// A program that computes nothing, as fast as it can. Dropped, it ends.
struct Idler(Child);

impl Idler {
    fn start(host: &Host) -> anyhow::Result<Self> {
        let mut command = Command::new("sh");
        command.args(["-c", "while :; do :; done"]);
        Ok(Self(host.spawn(command)?))
    }
}

impl Drop for Idler {
    fn drop(&mut self) {
        // It may have gone with its host.
        let _killed = self.0.kill();
        let _ended = self.0.wait();
    }
}
