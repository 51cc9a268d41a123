//! Reads and sets device features by the names that `ethtool -k` prints.
//!
//! Bit positions depend on the kernel, so they are looked up in its list of feature names.

use std::io;

use super::ethtool::{Command, call, text};

const ETHTOOL_GSTRINGS: u32 = 0x1b;
const ETHTOOL_GFEATURES: u32 = 0x3a;
const ETHTOOL_SFEATURES: u32 = 0x3b;
const ETH_SS_FEATURES: u32 = 4;
/// Words of 32 features for which there is room; Linux has two.
const WORDS: usize = 8;

/// Whether `device` does now what `name` says. A feature that the kernel does not know is off.
pub(super) fn is_on(device: &str, name: &str) -> io::Result<bool> {
    let states = States::of(device)?;
    Ok(states.bit_if_on(device, name)?.is_some())
}

/// Asks `device` not to do what `name` says any more; one that cannot do without goes on with it.
pub(super) fn switch_off(device: &str, name: &str) -> io::Result<()> {
    let states = States::of(device)?;
    let Some(bit) = states.bit_if_on(device, name)? else {
        return Ok(());
    };
    let mut wishes = SetFeatures {
        command: ETHTOOL_SFEATURES,
        size: states.size,
        words: std::array::from_fn(|word| SetFeaturesBlock {
            valid: if word == bit.word { bit.mask } else { 0 },
            requested: 0,
        }),
    };
    call(device, &mut wishes)
}

/// Where a feature is among the words.
#[derive(Clone, Copy)]
struct Bit {
    word: usize,
    mask: u32,
}

/// `struct ethtool_gfeatures`.
#[repr(C)]
struct States {
    command: u32,
    size: u32,
    words: [State; WORDS],
}

impl Command for States {}

/// `struct ethtool_get_features_block`.
#[derive(Clone, Copy, Default)]
#[repr(C)]
struct State {
    available: u32,
    requested: u32,
    active: u32,
    never_changed: u32,
}

impl States {
    fn of(device: &str) -> io::Result<Self> {
        let room = u32::try_from(WORDS).map_err(io::Error::other)?;
        let mut states = Self {
            command: ETHTOOL_GFEATURES,
            size: room,
            words: [State::default(); WORDS],
        };
        call(device, &mut states)?;
        // The kernel writes all its names, however little room there is for them.
        if states.size > room {
            return Err(io::Error::other("this kernel has too many features"));
        }
        Ok(states)
    }

    fn bit_if_on(&self, device: &str, name: &str) -> io::Result<Option<Bit>> {
        let mut names = Names {
            command: ETHTOOL_GSTRINGS,
            set: ETH_SS_FEATURES,
            count: 0,
            all: [[0; 32]; WORDS * 32],
        };
        call(device, &mut names)?;
        let place = names.all.iter().position(|known| text(known) == name);
        let bit = place.map(|place| Bit {
            word: place / 32,
            mask: 1 << (place % 32),
        });
        let active = |bit: &Bit| self.words.get(bit.word).map_or(0, |word| word.active);
        Ok(bit.filter(|bit| active(bit) & bit.mask != 0))
    }
}

/// `struct ethtool_gstrings`.
#[repr(C)]
struct Names {
    command: u32,
    set: u32,
    count: u32,
    all: [[u8; 32]; WORDS * 32],
}

impl Command for Names {}

/// `struct ethtool_sfeatures`.
#[repr(C)]
struct SetFeatures {
    command: u32,
    size: u32,
    words: [SetFeaturesBlock; WORDS],
}

impl Command for SetFeatures {}

/// `struct ethtool_set_features_block`.
#[repr(C)]
struct SetFeaturesBlock {
    valid: u32,
    requested: u32,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn features_are_found_by_their_names_in_either_word() {
        for (name, expected) in [
            ("highdma", true),
            ("loopback", true),
            ("rx-vlan-stag-hw-parse", false),
            ("no-such-feature", false),
        ] {
            assert_eq!(is_on("lo", name).unwrap(), expected, "{name}");
        }
        assert!(is_on("absent0", "loopback").is_err());
    }
}
