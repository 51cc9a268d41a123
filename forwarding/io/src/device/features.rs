//! Reads and sets device features by their kernel names.
//!
//! Bit positions depend on the kernel, so they are looked up in its list of feature names.

use std::io;

use super::ethtool::{EthtoolArgument, c_string, ethtool_ioctl};

const ETHTOOL_GSTRINGS: u32 = 0x1b;
const ETHTOOL_GFEATURES: u32 = 0x3a;
const ETHTOOL_SFEATURES: u32 = 0x3b;
const ETH_SS_FEATURES: u32 = 4;
/// The capacity of the feature buffers, in 32-bit words. Linux uses two.
const MAX_FEATURE_WORDS: usize = 8;

/// Whether a feature of `device` is active. A feature that the kernel does not know is off.
pub(super) fn is_feature_on(device: &str, name: &str) -> io::Result<bool> {
    let states = GetFeatures::query(device)?;
    let active = |bit: usize| states.words.get(bit / 32).map_or(0, |word| word.active);
    Ok(feature_bit(device, name)?.is_some_and(|bit| active(bit) >> (bit % 32) & 1 != 0))
}

/// Requests that the feature `name` of `device` be switched on or off. A fixed feature keeps its state without an
/// error.
pub(super) fn set_feature(device: &str, name: &str, on: bool) -> io::Result<()> {
    let states = GetFeatures::query(device)?;
    let bit = feature_bit(device, name)?.ok_or(io::ErrorKind::NotFound)?;
    let mut request = SetFeatures {
        command: ETHTOOL_SFEATURES,
        size: states.size,
        words: std::array::from_fn(|word| {
            let valid = u32::from(word == bit / 32) << (bit % 32);
            SetFeaturesBlock {
                valid,
                requested: if on { valid } else { 0 },
            }
        }),
    };
    ethtool_ioctl(device, &mut request)
}

/// The bit of the feature `name`. The caller has checked that the names fit into [`StringSet`].
fn feature_bit(device: &str, name: &str) -> io::Result<Option<usize>> {
    let mut names = StringSet {
        command: ETHTOOL_GSTRINGS,
        set: ETH_SS_FEATURES,
        count: 0,
        names: [[0; 32]; MAX_FEATURE_WORDS * 32],
    };
    ethtool_ioctl(device, &mut names)?;
    Ok(names.names.iter().position(|known| c_string(known) == name))
}

/// The kernel's `struct ethtool_gfeatures`, which reads the state of a device's features.
#[repr(C)]
struct GetFeatures {
    command: u32,
    size: u32,
    words: [GetFeaturesBlock; MAX_FEATURE_WORDS],
}

impl EthtoolArgument for GetFeatures {}

/// The kernel's `struct ethtool_get_features_block`: the state of 32 features.
#[derive(Clone, Copy, Default)]
#[repr(C)]
struct GetFeaturesBlock {
    available: u32,
    requested: u32,
    active: u32,
    never_changed: u32,
}

impl GetFeatures {
    fn query(device: &str) -> io::Result<Self> {
        let capacity = u32::try_from(MAX_FEATURE_WORDS).map_err(io::Error::other)?;
        let mut states = Self {
            command: ETHTOOL_GFEATURES,
            size: capacity,
            words: [GetFeaturesBlock::default(); MAX_FEATURE_WORDS],
        };
        ethtool_ioctl(device, &mut states)?;
        // `ETHTOOL_GSTRINGS` writes all feature names regardless of the buffer size, so they must fit.
        if states.size > capacity {
            return Err(io::Error::other("this kernel has too many features"));
        }
        Ok(states)
    }
}

/// The kernel's `struct ethtool_gstrings`: the names of a device's features.
#[repr(C)]
struct StringSet {
    command: u32,
    set: u32,
    count: u32,
    names: [[u8; 32]; MAX_FEATURE_WORDS * 32],
}

impl EthtoolArgument for StringSet {}

/// The kernel's `struct ethtool_sfeatures`, which changes a device's features.
#[repr(C)]
struct SetFeatures {
    command: u32,
    size: u32,
    words: [SetFeaturesBlock; MAX_FEATURE_WORDS],
}

impl EthtoolArgument for SetFeatures {}

/// The kernel's `struct ethtool_set_features_block`: the requested state of 32 features.
#[repr(C)]
struct SetFeaturesBlock {
    valid: u32,
    requested: u32,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn features_are_found_by_name_in_both_bitmap_words() {
        for (name, expected) in [
            ("highdma", true),
            ("loopback", true),
            ("rx-vlan-stag-hw-parse", false),
            ("no-such-feature", false),
        ] {
            assert_eq!(is_feature_on("lo", name).unwrap(), expected, "{name}");
        }
        assert!(is_feature_on("absent0", "loopback").is_err());
    }
}
