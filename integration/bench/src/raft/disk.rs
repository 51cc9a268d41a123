//! Creates a temporary directory on the disk under test and measures its `fdatasync` rate.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use runtime::Clock;

/// A temporary directory for this run, removed on drop.
#[derive(Debug)]
pub(super) struct ScratchDirectory(PathBuf);

impl ScratchDirectory {
    pub(super) fn create(parent: &Path) -> anyhow::Result<Self> {
        let path = parent.join(format!("tandem-bench-{}", std::process::id()));
        fs::create_dir(&path).with_context(|| format!("cannot create {}", path.display()))?;
        Ok(Self(path))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for ScratchDirectory {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            eprintln!("cannot remove {}: {error}", self.0.display());
        }
    }
}

/// Measures the upper bound for a single-writer journal on this disk: appends of 4 KiB per second, each followed by
/// `fdatasync`.
pub(super) fn fdatasync_rate(
    directory: &Path,
    length: Duration,
    clock: Clock,
) -> anyhow::Result<f64> {
    let block = [0x5a; 4096];
    let mut file = File::create(directory.join("probe"))?;
    let started = clock.now();
    let mut count = 0_u32;
    loop {
        file.write_all(&block)?;
        file.sync_data()?;
        count += 1;
        let passed = clock.now() - started;
        if passed >= length {
            return Ok(f64::from(count) / passed.as_secs_f64());
        }
    }
}
