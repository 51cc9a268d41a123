//! Features that are not configured cause no wake-ups.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;

use crate::router;

pub(crate) const CASES: &[Case] = &[case!(threads_of_unconfigured_features_sleep)];

const IDLE_THREAD_NAMES: [&str; 4] = ["SessionRecords", "api", "bfd", "local-services"];
/// How long wake-ups are counted. Longer than the intervals at which the idle threads would check devices and the API
/// certificate.
const SAMPLE_WINDOW: Duration = Duration::from_secs(6);

fn threads_of_unconfigured_features_sleep(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    let node = pair.process_id(Member::Node(active))?;
    wait::until("a period without wake-ups", || {
        let before = wake_up_counts(node)?;
        std::thread::sleep(SAMPLE_WINDOW);
        let after = wake_up_counts(node)?;
        ensure!(after.keys().eq(IDLE_THREAD_NAMES), "{after:?}");
        ensure!(before == after, "{before:?}, then {after:?}");
        Ok(Some(()))
    })?;
    pair.check_running()
}

/// The number of voluntary context switches of each thread of `process` that is named in [`IDLE_THREAD_NAMES`].
fn wake_up_counts(process: u32) -> Result<BTreeMap<String, u64>> {
    let mut counts = BTreeMap::new();
    for task in std::fs::read_dir(format!("/proc/{process}/task"))? {
        let status = std::fs::read_to_string(task?.path().join("status"))?;
        let field = |name| {
            let value = status.lines().find_map(|line| line.strip_prefix(name));
            value.map(str::trim).context(name)
        };
        let name = field("Name:")?;
        if IDLE_THREAD_NAMES.contains(&name) {
            counts.insert(name.to_owned(), field("voluntary_ctxt_switches:")?.parse()?);
        }
    }
    Ok(counts)
}
