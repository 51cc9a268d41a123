//! Reads the kernel's counters of a lab host's device.

use anyhow::{Context as _, Result};
use lab::host::Host;

/// A column of `/proc/net/dev`.
#[derive(Clone, Copy)]
pub(crate) enum DeviceCounter {
    RxPackets = 1,
    TxPackets = 9,
    TxDropped = 11,
}

impl DeviceCounter {
    pub(crate) fn read(self, host: &Host, device: &str) -> Result<u64> {
        let table = host.run(|| std::fs::read_to_string("/proc/thread-self/net/dev"))??;
        let mut lines = table.lines().filter_map(|line| line.trim().split_once(':'));
        let line = lines.find(|(name, _)| *name == device);
        let value = line.and_then(|(_, fields)| fields.split_whitespace().nth(self as usize));
        Ok(value
            .with_context(|| format!("{device} has no counters"))?
            .parse()?)
    }
}
