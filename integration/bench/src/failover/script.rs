//! Generates a seeded random fault sequence for one router. The other router stays healthy, so no session may
//! be lost.

use core::fmt;
use std::thread::sleep;
use std::time::Duration;

use super::super::pair::Pair;
use lab::host::HostError;
use lab::link::Cut;
use lab::topology::{PairWitness, Side};

/// Most failures of a sequence.
const MOST: u64 = 6;
/// Longest time between two of them.
const PAUSE_MS: u64 = 400;
/// Longest time for which processes stand still.
const FROZEN_MS: u64 = 1_500;

/// One injected fault.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Fault {
    /// The link to the LAN loses its carrier.
    Lan,
    /// The link to the WAN loses its carrier.
    Wan,
    /// The link to the WAN leads nowhere, and keeps its carrier.
    SilentWan,
    /// The links between the routers are cut.
    HaLinks,
    /// The witness is cut off.
    Witness,
    /// The router's processes stand still for so long.
    Frozen(Duration),
    /// All links of the router are mended.
    Mended,
    /// The router dies: nothing comes after this.
    PowerLoss,
}

/// Which router it happens to.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Victim {
    Active,
    Standby,
}

/// The sequence.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Script {
    victim: Victim,
    /// Each after a pause.
    blows: Vec<(Duration, Fault)>,
}

impl Script {
    /// The same one for the same seed.
    pub(super) fn of(seed: u64) -> Self {
        let mut random = Random(seed);
        let victim = match random.below(3) {
            0 => Victim::Standby,
            _ => Victim::Active,
        };
        let mut blows = Vec::new();
        for _ in 0..=random.below(MOST) {
            let pause = Duration::from_millis(random.below(PAUSE_MS));
            let blow = random.blow();
            blows.push((pause, blow));
            if blow == Fault::PowerLoss {
                break;
            }
        }
        Self { victim, blows }
    }

    fn side(&self, active: Side) -> Side {
        match self.victim {
            Victim::Active => active,
            Victim::Standby => active.other(),
        }
    }

    /// Lets it happen while `active` is active.
    pub(super) fn strike(&self, pair: &mut impl Pair, active: Side) -> anyhow::Result<()> {
        let side = self.side(active);
        for (pause, blow) in &self.blows {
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
                Fault::Mended => repair_links(network, side)?,
                Fault::PowerLoss => {
                    pair.fail(side)?;
                }
            }
        }
        Ok(())
    }

    /// Undoes it.
    pub(super) fn repair(&self, pair: &mut impl Pair, active: Side) -> anyhow::Result<()> {
        let side = self.side(active);
        pair.network().restore_witness()?;
        if self.blows.iter().any(|(_, blow)| *blow == Fault::PowerLoss) {
            return pair.bring_back(side);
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

impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.victim {
            Victim::Active => "active router:",
            Victim::Standby => "standby:",
        })?;
        for (pause, blow) in &self.blows {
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
                Fault::Mended => "links restored",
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

    fn blow(&mut self) -> Fault {
        match self.below(9) {
            0 => Fault::Lan,
            1 => Fault::Wan,
            2 => Fault::SilentWan,
            3 => Fault::HaLinks,
            4 => Fault::Witness,
            5 => Fault::Frozen(Duration::from_millis(1 + self.below(FROZEN_MS))),
            6 | 7 => Fault::Mended,
            _ => Fault::PowerLoss,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_is_one_script_and_nothing_follows_a_loss_of_power() {
        let mut kinds = std::collections::HashSet::new();
        for seed in 0..500 {
            let script = Script::of(seed);
            assert_eq!(script, Script::of(seed));
            let [before @ .., (_, last)] = script.blows.as_slice() else {
                panic!("seed {seed} does nothing");
            };
            assert!(before.iter().all(|(_, blow)| *blow != Fault::PowerLoss));
            kinds.insert(std::mem::discriminant(last));
        }
        assert_eq!(kinds.len(), 8, "each kind of failure comes");
    }
}
