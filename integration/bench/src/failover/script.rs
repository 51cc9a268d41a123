//! Generates a seeded random fault sequence for one router. The other router stays healthy, so no session may
//! be lost.

use core::fmt;
use std::thread::sleep;
use std::time::Duration;

use super::super::pair::Pair;
use lab::host::HostError;
use lab::link::Cut;
use lab::topology::{PairWitness, Side};

/// Maximum number of faults in a sequence.
const MAX_FAULTS: u64 = 6;
/// Maximum time between two faults.
const MAX_PAUSE_MS: u64 = 400;
/// Maximum time for which a router's processes are suspended.
const MAX_FREEZE_MS: u64 = 1_500;

/// One injected fault.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Fault {
    /// The link to the LAN loses its carrier.
    Lan,
    /// The link to the WAN loses its carrier.
    Wan,
    /// The link to the WAN drops all frames but keeps its carrier.
    SilentWan,
    /// The links between the routers are cut.
    HaLinks,
    /// The witness is isolated.
    Witness,
    /// The router's processes are suspended for this long.
    Frozen(Duration),
    /// All links of the router are restored.
    LinksRestored,
    /// The router loses power. This ends the sequence.
    PowerLoss,
}

/// The router into which the faults are injected.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Victim {
    Active,
    Standby,
}

/// A random sequence of faults on one router.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct FaultSequence {
    victim: Victim,
    /// The faults in order, each with the delay before it.
    faults: Vec<(Duration, Fault)>,
}

impl FaultSequence {
    /// Generates the sequence for `seed`, deterministically.
    pub(super) fn from_seed(seed: u64) -> Self {
        let mut random = Random(seed);
        let victim = match random.below(3) {
            0 => Victim::Standby,
            _ => Victim::Active,
        };
        let mut faults = Vec::new();
        for _ in 0..=random.below(MAX_FAULTS) {
            let pause = Duration::from_millis(random.below(MAX_PAUSE_MS));
            let blow = random.fault();
            faults.push((pause, blow));
            if blow == Fault::PowerLoss {
                break;
            }
        }
        Self { victim, faults }
    }

    fn side(&self, active: Side) -> Side {
        match self.victim {
            Victim::Active => active,
            Victim::Standby => active.other(),
        }
    }

    /// Injects the faults in order. `active` is the router that is active at the start.
    pub(super) fn inject(&self, pair: &mut impl Pair, active: Side) -> anyhow::Result<()> {
        let side = self.side(active);
        for (pause, blow) in &self.faults {
            sleep(*pause);
            let network = pair.network();
            let node = network.node(side);
            match blow {
                Fault::Lan => network.cut(side, &node.lan, Cut::Carrier)?,
                Fault::Wan => network.cut(side, &node.wan, Cut::Carrier)?,
                Fault::SilentWan => network.cut(side, &node.wan, Cut::Silent)?,
                Fault::HaLinks => network.cut_ha(side)?,
                Fault::Witness => network.cut_witness()?,
                Fault::Frozen(time) => {
                    node.host.freeze()?;
                    sleep(*time);
                    node.host.thaw()?;
                }
                Fault::LinksRestored => repair_links(network, side)?,
                Fault::PowerLoss => {
                    pair.fail(side)?;
                }
            }
        }
        Ok(())
    }

    /// Repairs all faults of the sequence.
    pub(super) fn repair(&self, pair: &mut impl Pair, active: Side) -> anyhow::Result<()> {
        let side = self.side(active);
        pair.network().restore_witness()?;
        if self
            .faults
            .iter()
            .any(|(_, blow)| *blow == Fault::PowerLoss)
        {
            return pair.restart(side);
        }
        Ok(repair_links(pair.network(), side)?)
    }
}

fn repair_links(network: &PairWitness, side: Side) -> Result<(), HostError> {
    let node = network.node(side);
    network.restore_ha(side)?;
    network.restore(side, &node.lan)?;
    network.restore(side, &node.wan)
}

impl fmt::Display for FaultSequence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.victim {
            Victim::Active => "active router:",
            Victim::Standby => "standby:",
        })?;
        for (pause, blow) in &self.faults {
            let ms = pause.as_millis();
            let what = match blow {
                Fault::Lan => "LAN link down",
                Fault::Wan => "WAN link down",
                Fault::SilentWan => "WAN link blackholed",
                Fault::HaLinks => "HA links cut",
                Fault::Witness => "witness isolated",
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

/// A `SplitMix64` generator.
struct Random(u64);

impl Random {
    fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % end
    }

    fn fault(&mut self) -> Fault {
        match self.below(9) {
            0 => Fault::Lan,
            1 => Fault::Wan,
            2 => Fault::SilentWan,
            3 => Fault::HaLinks,
            4 => Fault::Witness,
            5 => Fault::Frozen(Duration::from_millis(1 + self.below(MAX_FREEZE_MS))),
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
            assert!(before.iter().all(|(_, blow)| *blow != Fault::PowerLoss));
            kinds.insert(std::mem::discriminant(last));
        }
        assert_eq!(kinds.len(), 8, "every fault type occurs");
    }
}
