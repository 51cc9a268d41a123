//! The soak test: a site with all features runs for an hour without a restart. Its histories are full from the start, and its
//! use of memory, descriptors and disk stays level.

mod appliance;
mod dnssec;
mod features;
mod histories;
mod remote_users;
mod routing_and_export;
mod short_sessions;
mod usage;

use std::time::Duration;

use anyhow::Result;
use integration::wait;
use lab::sandbox::Sandbox;

use super::env_u64_or;
use super::faults::{Fault, LinkFault, NodeFault};
use super::layout::{LAN_DEVICE, SiteLayout, SiteSpec};
use super::machine::Machine;
use super::run::SiteRun;
use super::timeline::elapsed_since;
use crate::gateway::local_services::mount_private_run_dir;
use features::FurtherFeatures;
use short_sessions::ShortSessions;
use usage::UsageHistory;

/// How long the clients run undisturbed after the failover. A takeover restarts idle timeouts, so this exceeds those of
/// UDP and of reset connections.
const STEADY_TIME: Duration = Duration::from_secs(245);
/// The steady time of a short run is its span divided by this number.
const ROUNDS_PER_SPAN: u32 = 12;

pub(super) fn soak_of_the_extended_site(sandbox: &Sandbox) -> Result<()> {
    run_site(sandbox, SiteLayout::Extended, soak)
}

pub(super) fn soak_of_the_broadband_site(sandbox: &Sandbox) -> Result<()> {
    run_site(sandbox, SiteLayout::Broadband, soak)
}

pub(super) fn all_features_of_the_extended_site_survive_takeovers(sandbox: &Sandbox) -> Result<()> {
    run_site(sandbox, SiteLayout::Extended, take_over_in_each_way)
}

pub(super) fn all_features_of_the_broadband_site_survive_takeovers(
    sandbox: &Sandbox,
) -> Result<()> {
    run_site(sandbox, SiteLayout::Broadband, take_over_in_each_way)
}

fn run_site(
    sandbox: &Sandbox,
    layout: SiteLayout,
    script: fn(&mut SiteRun<'_>) -> Result<()>,
) -> Result<()> {
    mount_private_run_dir()?;
    let site = SiteSpec {
        has_witness: layout == SiteLayout::Extended,
        has_chrony: true,
        ..SiteSpec::new(layout)
    };
    SiteRun::build_and_run(sandbox, site, script)
}

fn take_over_in_each_way(run: &mut SiteRun<'_>) -> Result<()> {
    let mut features = FurtherFeatures::start(run)?;
    switch_over_and_fail_back(run, &mut features)?;
    let active = run.await_ha_status_protected()?;
    let fault = run.kill_active_and_expect_no_loss(active, NodeFault::Killed)?;
    run.repair(fault)?;
    let active = run.await_recovery()?;
    features.check_takeover_by(run, active)
}

fn soak(run: &mut SiteRun<'_>) -> Result<()> {
    let span = Duration::from_mins(env_u64_or("TANDEM_SITE_SOAK_MINUTES", 60)?);
    run.cluster
        .machines
        .iter()
        .try_for_each(Machine::enlarge_disk)?;
    histories::fill_role_changes(run)?;
    let mut features = FurtherFeatures::start(run)?;
    let load = ShortSessions::start(&run.cluster.topology)?;
    histories::fill_others(run, &mut features, &load)?;

    let (mut usage, start) = (UsageHistory::default(), wait::monotonic_now());
    while elapsed_since(start) < span || !usage.has_each_quarter() {
        switch_over_and_fail_back(run, &mut features)?;
        run.check_invariants_for(STEADY_TIME.min(span / ROUNDS_PER_SPAN))?;
        usage.sample(run)?;
        features.check_steady_state(run)?;
    }
    usage.expect_level()
}

/// Requests a switchover, and unplugs the new active node. The same node is therefore active before and after.
fn switch_over_and_fail_back(run: &mut SiteRun<'_>, features: &mut FurtherFeatures) -> Result<()> {
    let active = run.switch_over()?;
    features.check_takeover_by(run, active)?;
    let fault = Fault::Node(active, NodeFault::Link(LAN_DEVICE, LinkFault::Unplugged));
    run.inject(fault)?;
    run.await_active(active.other())?;
    run.repair(fault)?;
    run.await_recovery()?;
    features.check_takeover_by(run, active.other())
}
