//! Features that are not configured cause no wake-ups.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::{Pair, PairOptions, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;

use crate::TANDEM;

pub(crate) const CASES: &[Case] = &[case!(threads_of_unconfigured_features_sleep)];

const THREADS: [&str; 3] = ["SessionRecords", "api", "local-services"];
/// Longer than the intervals at which these threads check devices and the certificate.
const WINDOW: Duration = Duration::from_secs(6);

fn threads_of_unconfigured_features_sleep(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::start_all(sandbox, TANDEM, PairOptions::default())?;
    let node = pair.process_id(Member::Node(active))?;
    wait::until("a period without wake-ups", || {
        let before = wake_ups(node)?;
        std::thread::sleep(WINDOW);
        let after = wake_ups(node)?;
        ensure!(after.keys().eq(THREADS), "{after:?}");
        ensure!(before == after, "{before:?}, then {after:?}");
        Ok(Some(()))
    })?;
    pair.check_running()
}

/// The voluntary context switches of each of [`THREADS`].
fn wake_ups(process: u32) -> Result<BTreeMap<String, u64>> {
    let mut counts = BTreeMap::new();
    for task in std::fs::read_dir(format!("/proc/{process}/task"))? {
        let status = std::fs::read_to_string(task?.path().join("status"))?;
        let field = |name| {
            let value = status.lines().find_map(|line| line.strip_prefix(name));
            value.map(str::trim).context(name)
        };
        let name = field("Name:")?;
        if THREADS.contains(&name) {
            counts.insert(name.to_owned(), field("voluntary_ctxt_switches:")?.parse()?);
        }
    }
    Ok(counts)
}
