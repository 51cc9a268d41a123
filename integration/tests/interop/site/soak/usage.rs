//! Samples the resources that each member uses, together with the daemons that it has started.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};

use crate::site::machine::Machine;
use crate::site::timeline::log_event;

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Resource {
    MemoryKib,
    Descriptors,
    Threads,
    DiskKib,
}

impl Resource {
    /// How much the use may grow from `earlier`, over half of the run.
    fn allowed_growth(self, earlier: u64) -> u64 {
        match self {
            Self::MemoryKib => (earlier / 20).max(2_048),
            Self::Descriptors | Self::Threads => 4,
            // The event journal and the commit history have not reached their limits after an hour.
            Self::DiskKib => 2_048,
        }
    }
}

/// The samples of each member and resource, oldest first.
#[derive(Default)]
pub(super) struct UsageHistory(BTreeMap<(&'static str, Resource), Vec<u64>>);

impl UsageHistory {
    pub(super) fn sample(&mut self, machines: &[Machine]) -> Result<()> {
        for machine in machines {
            let processes = with_descendants(machine.instance.process_id()?.into());
            let sum = |key| processes.iter().filter_map(|it| status(it, key)).sum();
            let descriptors = processes.iter().flat_map(|it| entries(&it.join("fd")));
            let usage = [
                (Resource::MemoryKib, sum("RssAnon:")),
                (Resource::Descriptors, descriptors.count().try_into()?),
                (Resource::Threads, sum("Threads:")),
                (Resource::DiskKib, disk_kib(machine.data_directory())),
            ];
            let name = machine.member.name();
            log_event(format!("USAGE of {name}: {usage:?}"));
            for (resource, value) in usage {
                ensure!(value > 0, "cannot measure {resource:?} of {name}");
                self.0.entry((name, resource)).or_default().push(value);
            }
        }
        Ok(())
    }

    /// Compares the median of the last quarter of the samples with that of the second. Caches fill during the first.
    pub(super) fn expect_level(&self) -> Result<()> {
        let mut growing = Vec::new();
        for ((name, resource), samples) in &self.0 {
            let earlier = median_of_quarter(samples, 1)?;
            let later = median_of_quarter(samples, 3)?;
            let line = format!("{resource:?} of {name} went from {earlier} to {later}");
            log_event(&line);
            if later > earlier + resource.allowed_growth(earlier) {
                growing.push(line);
            }
        }
        ensure!(growing.is_empty(), "{}", growing.join("; "));
        Ok(())
    }
}

fn median_of_quarter(samples: &[u64], index: usize) -> Result<u64> {
    let range = samples.len() * index / 4..samples.len() * (index + 1) / 4;
    let mut quarter = samples.get(range).unwrap_or_default().to_vec();
    quarter.sort_unstable();
    let median = quarter.get(quarter.len() / 2).copied();
    median.context("the run was too short to compare its quarters")
}

/// The directories in `/proc` of the process `id` and of its descendants.
fn with_descendants(id: u64) -> Vec<PathBuf> {
    let processes = entries(Path::new("/proc"));
    let children = processes
        .iter()
        .filter(|it| status(it, "PPid:") == Some(id));
    children
        .filter_map(|it| status(it, "Pid:"))
        .flat_map(with_descendants)
        .chain([format!("/proc/{id}").into()])
        .collect()
}

/// A number in the file `status` of a process, or `None` if the process has ended.
fn status(process: &Path, key: &str) -> Option<u64> {
    let text = fs::read_to_string(process.join("status")).ok()?;
    let line = text.lines().find_map(|it| it.strip_prefix(key))?;
    line.split_whitespace().next()?.parse().ok()
}

fn disk_kib(path: &Path) -> u64 {
    match path.symlink_metadata() {
        Ok(it) if it.is_dir() => entries(path).iter().map(|it| disk_kib(it)).sum(),
        Ok(it) => it.blocks() / 2,
        Err(_) => 0,
    }
}

/// The entries of a directory, or none if it has been removed.
fn entries(directory: &Path) -> Vec<PathBuf> {
    let entries = directory.read_dir().into_iter().flatten().flatten();
    entries.map(|it| it.path()).collect()
}
