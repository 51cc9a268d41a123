//! Generates a seeded random fault sequence for one router. The other router stays healthy, so no session may
//! be lost.

use core::fmt;
use std::thread::sleep;
use std::time::Duration;

use super::super::pair::RouterPair;
use lab::host::HostError;
use lab::link::LinkFault;
use lab::topology::{PairNetwork, Side};

/// Maximum number of faults in a sequence.
const MAX_FAULTS: u64 = 6;
/// Maximum time between two faults.
const MAX_GAP_BETWEEN_FAULTS_MS: u64 = 400;
/// Maximum time for which a router's processes are suspended.
const MAX_FREEZE_MS: u64 = 1_500;

/// One injected fault.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Fault {
    /// The link to the LAN loses its carrier.
    LanLinkDown,
    /// The link to the WAN loses its carrier.
    WanLinkDown,
    /// The link to the WAN drops all frames but keeps its carrier.
    SilentWan,
    /// The links between the routers are cut.
    HaLinksCut,
    /// The witness is isolated.
    WitnessIsolated,
    /// The router's processes are suspended for this long.
    Frozen(Duration),
    /// All links of the router are restored.
    LinksRestored,
    /// The router loses power. This ends the sequence.
    PowerLoss,
}

/// The router into which the faults are injected.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum FaultTarget {
    Active,
    Standby,
}

/// A random sequence of faults on one router.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct FaultSequence {
    target: FaultTarget,
    /// The faults in order, each with the delay before it.
    faults: Vec<(Duration, Fault)>,
}

impl FaultSequence {
    /// Generates the sequence for `seed`, deterministically.
    pub(super) fn from_seed(seed: u64) -> Self {
        let mut random = SplitMix64(seed);
        let target = match random.next_below(3) {
            0 => FaultTarget::Standby,
            _ => FaultTarget::Active,
        };
        let mut faults = Vec::new();
        for _ in 0..=random.next_below(MAX_FAULTS) {
            let pause = Duration::from_millis(random.next_below(MAX_GAP_BETWEEN_FAULTS_MS));
            let fault = random.next_fault();
            faults.push((pause, fault));
            if fault == Fault::PowerLoss {
                break;
            }
        }
        Self { target, faults }
    }

    fn target_side(&self, active: Side) -> Side {
        match self.target {
            FaultTarget::Active => active,
            FaultTarget::Standby => active.other(),
        }
    }

    /// Injects the faults in order. `active` is the router that is active at the start.
    pub(super) fn inject(&self, pair: &mut impl RouterPair, active: Side) -> anyhow::Result<()> {
        let side = self.target_side(active);
        for (pause, fault) in &self.faults {
            sleep(*pause);
            let network = pair.network();
            let node = network.node(side);
            match fault {
                Fault::LanLinkDown => network.cut(side, &node.lan, LinkFault::CarrierLoss)?,
                Fault::WanLinkDown => network.cut(side, &node.wan, LinkFault::CarrierLoss)?,
                Fault::SilentWan => network.cut(side, &node.wan, LinkFault::SilentDrop)?,
                Fault::HaLinksCut => network.cut_ha_links(side)?,
                Fault::WitnessIsolated => network.cut_witness_link()?,
                Fault::Frozen(time) => {
                    node.host.suspend_all_processes()?;
                    sleep(*time);
                    node.host.resume_all_processes()?;
                }
                Fault::LinksRestored => repair_links(network, side)?,
                Fault::PowerLoss => {
                    pair.kill_router(side)?;
                }
            }
        }
        Ok(())
    }

    /// Repairs all faults of the sequence.
    pub(super) fn repair(&self, pair: &mut impl RouterPair, active: Side) -> anyhow::Result<()> {
        let side = self.target_side(active);
        pair.network().restore_witness_link()?;
        if self
            .faults
            .iter()
            .any(|(_, fault)| *fault == Fault::PowerLoss)
        {
            return pair.restart(side);
        }
        Ok(repair_links(pair.network(), side)?)
    }
}

fn repair_links(network: &PairNetwork, side: Side) -> Result<(), HostError> {
    let node = network.node(side);
    network.restore_ha_links(side)?;
    network.restore(side, &node.lan)?;
    network.restore(side, &node.wan)
}

impl fmt::Display for FaultSequence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.target {
            FaultTarget::Active => "active router:",
            FaultTarget::Standby => "standby:",
        })?;
        for (pause, fault) in &self.faults {
            let ms = pause.as_millis();
            let what = match fault {
                Fault::LanLinkDown => "LAN link down",
                Fault::WanLinkDown => "WAN link down",
                Fault::SilentWan => "WAN link blackholed",
                Fault::HaLinksCut => "HA links cut",
                Fault::WitnessIsolated => "witness isolated",
                Fault::Frozen(time) => {
                    write!(f, " {ms} ms, frozen for {} ms;", time.as_millis())?;
                    continue;
                }
                Fault::LinksRestored => "links restored",
                Fault::PowerLoss => "power lost",
            };
            write!(f, " {ms} ms, {what};")?;
        }
        Ok(())
    }
}

/// A pseudo-random number generator with the `SplitMix64` algorithm.
struct SplitMix64(u64);

impl SplitMix64 {
    fn next_below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % end
    }

    fn next_fault(&mut self) -> Fault {
        match self.next_below(9) {
            0 => Fault::LanLinkDown,
            1 => Fault::WanLinkDown,
            2 => Fault::SilentWan,
            3 => Fault::HaLinksCut,
            4 => Fault::WitnessIsolated,
            5 => Fault::Frozen(Duration::from_millis(1 + self.next_below(MAX_FREEZE_MS))),
            6 | 7 => Fault::LinksRestored,
            _ => Fault::PowerLoss,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fault_sequence_is_deterministic_and_ends_at_a_power_loss() {
        let mut kinds = std::collections::HashSet::new();
        for seed in 0..500 {
            let script = FaultSequence::from_seed(seed);
            assert_eq!(script, FaultSequence::from_seed(seed));
            let [before @ .., (_, last)] = script.faults.as_slice() else {
                panic!("seed {seed} does nothing");
            };
            assert!(before.iter().all(|(_, fault)| *fault != Fault::PowerLoss));
            kinds.insert(std::mem::discriminant(last));
        }
        assert_eq!(kinds.len(), 8, "every fault type occurs");
    }
}
