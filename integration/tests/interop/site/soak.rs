//! The soak test: a site runs for an hour without a restart, and its use of memory, descriptors and disk stays level.

mod features;
mod short_sessions;
mod usage;

use std::time::Duration;

use anyhow::Result;
use integration::wait;
use lab::sandbox::Sandbox;

use super::env_u64_or;
use super::faults::{Fault, LinkFault, NodeFault};
use super::layout::{LAN_DEVICE, SiteLayout, SiteSpec};
use super::run::SiteRun;
use super::timeline::elapsed_since;
use features::FurtherFeatures;
use short_sessions::ShortSessions;
use usage::UsageHistory;

/// How long the clients run undisturbed after the switchover.
const SHORT_STEADY_TIME: Duration = Duration::from_secs(10);
/// The same after the failover. A takeover restarts idle timeouts, so this exceeds those of UDP and of reset connections.
const LONG_STEADY_TIME: Duration = Duration::from_secs(245);

pub(super) fn soak_of_the_extended_site(sandbox: &Sandbox) -> Result<()> {
    soak(sandbox, SiteSpec::new(SiteLayout::Extended).with_witness())
}

pub(super) fn soak_of_the_broadband_site(sandbox: &Sandbox) -> Result<()> {
    soak(sandbox, SiteSpec::new(SiteLayout::Broadband))
}

/// Repeats a commit, a switchover and a failover. The same node is therefore active whenever usage is sampled.
fn soak(sandbox: &Sandbox, site: SiteSpec) -> Result<()> {
    let span = Duration::from_mins(env_u64_or("TANDEM_SITE_SOAK_MINUTES", 60)?);
    SiteRun::build_and_run(sandbox, site, |run| {
        let features = FurtherFeatures::start(run)?;
        let _load = ShortSessions::start(&run.cluster.topology.first_lan()?.static_host)?;
        let mut usage = UsageHistory::default();
        let start = wait::monotonic_now();
        while elapsed_since(start) < span {
            run.commit(&[])?;
            let active = run.switch_over()?;
            run.check_invariants_for(SHORT_STEADY_TIME)?;
            features.await_working(run)?;

            let fault = Fault::Node(active, NodeFault::Link(LAN_DEVICE, LinkFault::Unplugged));
            run.inject(fault)?;
            run.await_active(active.other())?;
            run.repair(fault)?;
            run.await_recovery()?;
            run.check_invariants_for(LONG_STEADY_TIME)?;
            features.await_working(run)?;
            usage.sample(&run.cluster.machines)?;
        }
        usage.expect_level()
    })
}
