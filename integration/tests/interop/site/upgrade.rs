//! A rolling upgrade of a whole site.

use std::sync::Arc;

use anyhow::{Result, ensure};
use integration::release::THIRD_RELEASE;
use integration::reply::{array_field, string_field};
use integration::show::show_json;
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::Side;

use super::clients::dhcp::Dhclient;
use super::faults::NodeFault;
use super::layout::{SiteLayout, SiteSpec};
use super::run::{STEP_TIMEOUT, SiteRun};

/// Follows the manual's procedure. Throughout, no long-lived connection may end, and both nodes must keep a lease that
/// its host never renews.
pub(super) fn upgrade_from_5876670c_keeps_connections_and_leases(sandbox: &Sandbox) -> Result<()> {
    let site = SiteSpec {
        release: Some(THIRD_RELEASE),
        ..SiteSpec::new(SiteLayout::Extended).with_witness()
    };
    SiteRun::build_and_run(sandbox, site, |run| {
        let topology = &run.cluster.topology;
        let host = Arc::new(
            topology
                .first_lan()?
                .add_host(&topology.switch, "sleeper")?,
        );
        let leased = Dhclient::new(&host, &topology.directory)?.obtain_one_lease()?;
        let first = run.await_ha_status_protected()?;
        for member in [
            Member::Node(first.other()),
            Member::Node(first),
            Member::Witness,
        ] {
            run.upgrade(member)?;
            await_lease(run, &leased)?;
            run.switch_over()?;
            run.commit_policy_denying_open_flows()?;
        }
        let (succeeded, output) = run
            .cluster
            .run_cli(first, &["cluster", "upgrade", "finalize"])?;
        ensure!(succeeded, "{output}");
        let active = run.await_ha_status_protected()?;
        let fault = run.kill_active_and_expect_no_loss(active, NodeFault::PowerCut)?;
        run.repair(fault)?;
        run.await_recovery()?;
        await_lease(run, &leased)
    })
}

fn await_lease(run: &mut SiteRun<'_>, address: &str) -> Result<()> {
    for side in Side::BOTH {
        let socket = run.cluster.node(side)?.api_socket();
        let what = format!("the lease of {address} on node {}", side.name());
        run.check_invariants_until(&what, STEP_TIMEOUT, |_| {
            let reply = show_json(&socket, "dhcp").ok()?;
            let mut leases = array_field(&reply, "leases").iter();
            leases
                .any(|it| string_field(it, "address") == address)
                .then_some(())
        })?;
    }
    Ok(())
}
