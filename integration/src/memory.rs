//! Corrupts the memory of a running process.

use std::fs::File;
use std::os::unix::fs::FileExt as _;

use anyhow::{Context as _, Result};

/// A process of this size has other things than sessions there.
const MOST: usize = 512 << 20;

/// Writes `lie` wherever `truth` stands in what the process can write to; gives how often. Both are of one length.
pub fn falsify(process: u32, truth: &[u8], lie: &[u8]) -> Result<usize> {
    let regions = std::fs::read_to_string(format!("/proc/{process}/maps"))?;
    let memory = File::options()
        .read(true)
        .write(true)
        .open(format!("/proc/{process}/mem"))?;
    let mut places = 0;
    for region in regions.lines().filter(|region| region.contains(" rw-p ")) {
        let (begin, end) = ends(region).with_context(|| region.to_owned())?;
        let mut bytes = vec![0; usize::try_from(end - begin)?.min(MOST)];
        // Some regions are the kernel's own, and not to be read.
        if memory.read_exact_at(&mut bytes, begin).is_err() {
            continue;
        }
        let found = bytes.windows(truth.len()).enumerate();
        for (place, _) in found.filter(|(_, window)| *window == truth) {
            memory.write_all_at(lie, begin + place as u64)?;
            places += 1;
        }
    }
    Ok(places)
}

fn ends(region: &str) -> Option<(u64, u64)> {
    let (begin, end) = region.split_once(' ')?.0.split_once('-')?;
    let number = |text| u64::from_str_radix(text, 16).ok();
    Some((number(begin)?, number(end)?))
}
