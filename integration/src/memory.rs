//! Corrupts the memory of a running process.

use std::fs::File;
use std::os::unix::fs::FileExt as _;

use anyhow::{Context as _, Result};

/// Maximum number of bytes searched per memory region. Larger regions do not hold a test's sessions.
const MAX_SEARCH_BYTES_PER_REGION: usize = 512 << 20;

/// Replaces every occurrence of `original` with `replacement`, of equal length, in the writable memory of `process`.
/// Returns the count.
pub fn replace_in_memory(process: u32, original: &[u8], replacement: &[u8]) -> Result<usize> {
    let regions = std::fs::read_to_string(format!("/proc/{process}/maps"))?;
    let memory = File::options()
        .read(true)
        .write(true)
        .open(format!("/proc/{process}/mem"))?;
    let mut count = 0;
    for region in regions.lines().filter(|region| region.contains(" rw-p ")) {
        let (begin, end) = region_bounds(region).with_context(|| region.to_owned())?;
        let mut bytes = vec![0; usize::try_from(end - begin)?.min(MAX_SEARCH_BYTES_PER_REGION)];
        // Some regions belong to the kernel and cannot be read.
        if memory.read_exact_at(&mut bytes, begin).is_err() {
            continue;
        }
        let found = bytes.windows(original.len()).enumerate();
        for (offset, _) in found.filter(|(_, window)| *window == original) {
            memory.write_all_at(replacement, begin + offset as u64)?;
            count += 1;
        }
    }
    Ok(count)
}

fn region_bounds(region: &str) -> Option<(u64, u64)> {
    let (begin, end) = region.split_once(' ')?.0.split_once('-')?;
    let number = |text| u64::from_str_radix(text, 16).ok();
    Some((number(begin)?, number(end)?))
}
