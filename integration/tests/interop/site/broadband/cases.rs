//! The cases of the broadband site with fixed faults.

use std::time::Duration;

use anyhow::{Result, ensure};
use lab::sandbox::Sandbox;
use lab::topology::Side;

use crate::site::faults::{Fault, LinkFault, NodeFault, ProviderFault};
use crate::site::layout::{BACKUP_WAN_DEVICE, LAN_DEVICE, SiteLayout, SiteSpec, WAN_DEVICE};
use crate::site::run::SiteRun;
use crate::site::schedule::{ACTIVE_SIDE, FaultRound, STANDBY_SIDE};
use crate::site::scripted::{expect_failover_for_each, expect_same_active_node};

const SITE: SiteSpec = SiteSpec::new(SiteLayout::Broadband);
/// The time in which every sender of denied traffic tries several times.
const DENIED_TRAFFIC_WAIT: Duration = Duration::from_secs(2);

/// The provider does not notice a failover. It then renumbers the remaining node, which has no quorum.
pub(crate) fn broadband_site_survives_a_failover_and_a_new_prefix(sandbox: &Sandbox) -> Result<()> {
    SiteRun::build_and_run(sandbox, SITE, |run| {
        let active = run.await_ha_status_protected()?;
        let power_cut = run.kill_active_and_expect_no_loss(active, NodeFault::PowerCut)?;
        expect_first_session(run)?;
        run.inject(Fault::Provider(WAN_DEVICE, ProviderFault::NewPrefix))?;
        run.inject(Fault::Provider(WAN_DEVICE, ProviderFault::NewAddress))?;
        run.await_working_services()?;
        run.check_invariants_for(DENIED_TRAFFIC_WAIT)?;
        run.repair(power_cut)?;
        run.await_ha_status_protected().map(drop)
    })
}

pub(crate) fn broadband_site_keeps_its_session_and_prefix_in_a_cold_start(
    sandbox: &Sandbox,
) -> Result<()> {
    SiteRun::build_and_run(sandbox, SITE, |run| {
        let faults = Side::BOTH.map(|it| Fault::Node(it, NodeFault::PowerCut));
        faults.into_iter().try_for_each(|it| run.inject(it))?;
        faults.into_iter().rev().try_for_each(|it| run.repair(it))?;
        run.await_recovery()?;
        expect_first_session(run)
    })
}

pub(crate) fn broadband_site_follows_each_change_at_its_providers(sandbox: &Sandbox) -> Result<()> {
    SiteRun::build_and_run(sandbox, SITE.with_witness(), |run| {
        expect_same_active_node(run, |run, _| {
            for fault in [
                Fault::Provider(WAN_DEVICE, ProviderFault::EndsSession),
                Fault::Provider(WAN_DEVICE, ProviderFault::LosesSession),
                Fault::Provider(WAN_DEVICE, ProviderFault::NewAddress),
                Fault::Provider(WAN_DEVICE, ProviderFault::NewPrefix),
            ] {
                run.inject(fault)?;
                run.await_working_services()?;
                run.check_invariants_for(DENIED_TRAFFIC_WAIT)?;
                run.repair(fault)?;
                run.await_recovery()?;
            }
            Ok(())
        })
    })
}

/// While the PPPoE line is down, the second provider changes the prefix that LANs are translated to, and a node fails.
pub(crate) fn broadband_site_works_over_its_second_uplink(sandbox: &Sandbox) -> Result<()> {
    SiteRun::build_and_run(sandbox, SITE, |run| {
        let active = run.await_ha_status_protected()?;
        let faults = [
            Fault::Provider(WAN_DEVICE, ProviderFault::Unreachable),
            Fault::Provider(BACKUP_WAN_DEVICE, ProviderFault::NewPrefix),
            Fault::Node(active, NodeFault::PowerCut),
        ];
        for fault in faults {
            run.inject(fault)?;
            run.await_working_services()?;
            run.check_invariants_for(DENIED_TRAFFIC_WAIT)?;
        }
        faults.into_iter().try_for_each(|it| run.repair(it))?;
        run.await_recovery().map(drop)
    })
}

pub(crate) fn broadband_site_fails_over_from_a_dead_pppoe_port(sandbox: &Sandbox) -> Result<()> {
    let faults = [
        LinkFault::DropsAllFrames,
        LinkFault::CannotReceive,
        LinkFault::CannotSend,
    ];
    expect_failover_for_each(
        sandbox,
        SITE,
        &faults.map(|it| NodeFault::Link(WAN_DEVICE, it)),
    )
}

pub(crate) fn broadband_site_is_not_protected_by_a_standby_with_a_dead_pppoe_port(
    sandbox: &Sandbox,
) -> Result<()> {
    SiteRun::build_and_run(sandbox, SITE, |run| {
        run.run_round(&FaultRound {
            faults: vec![Fault::Node(
                STANDBY_SIDE,
                NodeFault::Link(WAN_DEVICE, LinkFault::DropsAllFrames),
            )],
            ..FaultRound::default()
        })
    })
}

pub(crate) fn broadband_site_works_when_each_node_loses_a_different_link(
    sandbox: &Sandbox,
) -> Result<()> {
    let faults = [(STANDBY_SIDE, LAN_DEVICE), (ACTIVE_SIDE, WAN_DEVICE)]
        .map(|(side, device)| Fault::Node(side, NodeFault::Link(device, LinkFault::Unplugged)));
    SiteRun::build_and_run(sandbox, SITE, |run| {
        run.run_round(&FaultRound {
            faults: faults.to_vec(),
            delay_between_faults: Duration::from_secs(2),
            ..FaultRound::default()
        })?;
        expect_first_session(run)
    })
}

/// Fails unless the PPPoE provider has seen one authentication and one MAC address, and no invalid frame.
pub(in crate::site) fn expect_first_session(run: &SiteRun<'_>) -> Result<()> {
    let seen = run.cluster.topology.concentrator()?.counters();
    ensure!(
        (
            seen.authentications,
            seen.source_macs.len(),
            seen.non_pppoe_frames,
            seen.malformed_frames
        ) == (1, 1, 0, 0),
        "the provider has seen {seen:?}"
    );
    Ok(())
}
