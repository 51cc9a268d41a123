//! Samples the resources that each member uses, together with the daemons that it has started.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use crate::site::machine::Machine;
use crate::site::run::SiteRun;
use crate::site::timeline::log_event;

const READINGS_PER_SAMPLE: u32 = 8;
const READING_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Resource {
    MemoryKib,
    /// The part of the member's own process, whose growth the larger allowance of the sum could hide.
    OwnMemoryKib,
    Descriptors,
    Threads,
    DiskKib,
}

impl Resource {
    /// How much the use may grow from `earlier`, over half of the run.
    fn allowed_growth(self, earlier: u64) -> u64 {
        match self {
            Self::MemoryKib | Self::OwnMemoryKib => (earlier / 20).max(2_048),
            Self::Descriptors | Self::Threads => 4,
            Self::DiskKib => 2_048,
        }
    }
}

/// The samples of each member and resource, oldest first.
#[derive(Default)]
pub(super) struct UsageHistory(BTreeMap<(&'static str, Resource), Vec<u64>>);

impl UsageHistory {
    /// Records the lowest of several readings. A query, an upload or a login in progress has processes and sockets of its own.
    pub(super) fn sample(&mut self, run: &mut SiteRun<'_>) -> Result<()> {
        let mut lowest = BTreeMap::new();
        for _ in 0..READINGS_PER_SAMPLE {
            run.check_invariants_for(READING_INTERVAL)?;
            for machine in &run.cluster.machines {
                for (resource, value) in read_usage(machine)? {
                    let known = lowest
                        .entry((machine.member.name(), resource))
                        .or_insert(value);
                    *known = value.min(*known);
                }
            }
        }
        log_event(format!("USAGE {lowest:?}"));
        for (key, value) in lowest {
            self.0.entry(key).or_default().push(value);
        }
        Ok(())
    }

    pub(super) fn has_each_quarter(&self) -> bool {
        self.0.values().any(|it| it.len() >= 4)
    }

    /// Compares the median of the last quarter of the samples with that of the second. The heaps settle during the first.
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

fn read_usage(machine: &Machine) -> Result<[(Resource, u64); 5]> {
    let processes = with_descendants(machine.instance.process_id()?.into());
    let sum = |key| processes.iter().filter_map(|it| status(it, key)).sum();
    let own = processes.last().and_then(|it| status(it, "RssAnon:"));
    let descriptors = processes.iter().flat_map(|it| entries(&it.join("fd")));
    let usage = [
        (Resource::MemoryKib, sum("RssAnon:")),
        (Resource::OwnMemoryKib, own.unwrap_or_default()),
        (Resource::Descriptors, descriptors.count().try_into()?),
        (Resource::Threads, sum("Threads:")),
        (Resource::DiskKib, disk_kib(machine.data_directory())),
    ];
    for (resource, value) in usage {
        ensure!(
            value > 0,
            "cannot measure {resource:?} of {}",
            machine.member.name()
        );
    }
    Ok(usage)
}

fn median_of_quarter(samples: &[u64], index: usize) -> Result<u64> {
    let range = samples.len() * index / 4..samples.len() * (index + 1) / 4;
    let mut quarter = samples.get(range).unwrap_or_default().to_vec();
    quarter.sort_unstable();
    let median = quarter.get(quarter.len() / 2).copied();
    median.context("the run was too short to compare its quarters")
}

/// The directories in `/proc` of the descendants of the process `id`, followed by its own.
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
