//! Cases with fixed faults. The properties apply to them as to a seeded run.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::wait;
use lab::sandbox::Sandbox;
use lab::topology::Side;

use super::faults::{Fault, LinkFault, NodeFault, ProviderFault};
use super::layout::{HA, LAN, Layout, Site, WAN};
use super::properties::LIMIT;
use super::run::Run;
use super::schedule::{ACTIVE, DATA_LOSS, Round, STANDBY};
use super::services::UDP_FLOW;
use super::timeline::{note, since};
use super::{status, variable};

const DEAD_WAN: NodeFault = NodeFault::Link(WAN, LinkFault::Dead);
/// The provider's lease time, and time for an expiry to violate a property.
const BEYOND_THE_LEASE: Duration = Duration::from_secs(140);

/// The schedule that CI runs. Its rounds are explicit, because a seed's rounds change when the catalogue grows.
pub(super) fn services_survive_a_short_fixed_fault_schedule(sandbox: &Sandbox) -> Result<()> {
    Run::perform(sandbox, Site::new(Layout::Extended).with_witness(), |run| {
        run.round(&Round {
            faults: vec![
                Fault::Node(ACTIVE, NodeFault::DnsmasqHung),
                Fault::Node(STANDBY, NodeFault::Reboot),
            ],
            ..Round::default()
        })?;
        run.round(&Round {
            faults: vec![Fault::Provider(WAN, ProviderFault::Dead)],
            racing_commit: Some(STANDBY),
            kill: Some(NodeFault::Killed),
            ..Round::default()
        })
    })
}

/// Without a witness, one node has no quorum. It must apply the rules after a takeover, and after its own reboot.
pub(super) fn firewall_rules_hold_without_a_quorum(sandbox: &Sandbox) -> Result<()> {
    Run::perform(sandbox, Site::new(Layout::Extended), |run| {
        run.commit_denial()?;
        let active = run.await_protected()?;
        let faults = [
            Fault::Node(active, NodeFault::PowerCut),
            Fault::Node(active.other(), NodeFault::Reboot),
        ];
        for fault in faults {
            run.inject(fault)?;
            run.until("the active node to report the lost quorum", LIMIT, |run| {
                status::active(&run.statuses())
                    .filter(|it| it.names(&["quorum"]))
                    .map(drop)
            })?;
            run.await_services()?;
            // Every sender of denied traffic tries several times.
            run.hold(Duration::from_secs(2))?;
        }
        faults.into_iter().try_for_each(|it| run.repair(it))?;
        run.recover().map(drop)
    })
}

/// No node is active when the resolver fails, so neither can report the fault to its peer.
pub(super) fn site_recovers_when_the_resolver_fails_during_a_switch_outage(
    sandbox: &Sandbox,
) -> Result<()> {
    Run::perform(sandbox, Site::new(Layout::Setup), |run| {
        let outage = Fault::SwitchOff { with_ha_link: true };
        run.await_protected()?;
        run.inject(outage)?;
        run.inject(Fault::ResolverDown)?;
        run.hold(LIMIT)?;
        run.repair(outage)?;
        run.hold(LIMIT)?;
        run.repair(Fault::ResolverDown)?;
        run.recover().map(drop)
    })
}

pub(super) fn dead_wan_port_causes_a_failover(sandbox: &Sandbox) -> Result<()> {
    expect_failover_for_each(sandbox, Site::new(Layout::Setup), &[DEAD_WAN])
}

pub(super) fn a_node_that_cannot_receive_gives_up_the_role(sandbox: &Sandbox) -> Result<()> {
    let faults = [LAN, WAN].map(|it| NodeFault::Link(it, LinkFault::CannotReceive));
    expect_failover_for_each(sandbox, Site::new(Layout::Extended), &faults)
}

/// VLAN 20 carries no advertisements.
pub(super) fn dead_vlan_causes_a_failover(sandbox: &Sandbox) -> Result<()> {
    expect_failover_for_each(
        sandbox,
        Site::new(Layout::Office),
        &[NodeFault::DeadVlan(20)],
    )
}

pub(super) fn missing_dnsmasq_causes_a_failover(sandbox: &Sandbox) -> Result<()> {
    expect_failover_for_each(
        sandbox,
        Site::new(Layout::Setup).with_witness(),
        &[NodeFault::DnsmasqMissing],
    )
}

pub(super) fn a_dead_wan_port_on_the_standby_prevents_a_switchover(
    sandbox: &Sandbox,
) -> Result<()> {
    Run::perform(sandbox, Site::new(Layout::Setup), |run| {
        expect_same_active_node(run, |run, active| {
            let fault = Fault::Node(active.other(), DEAD_WAN);
            run.inject(fault)?;
            await_report(run, fault)?;
            let (succeeded, output) = run.rig.command(active, &["request", "ha", "switchover"])?;
            ensure!(
                !succeeded && output.contains("wan"),
                "no refusal that names the interface: {output}"
            );
            run.await_services()?;
            run.repair(fault)
        })
    })
}

pub(super) fn services_work_over_the_link_of_the_peer(sandbox: &Sandbox) -> Result<()> {
    Run::perform(sandbox, Site::new(Layout::Setup), |run| {
        expect_same_active_node(run, |run, active| {
            let faults = [(active.other(), WAN), (active, LAN)].map(|(node, device)| {
                Fault::Node(node, NodeFault::Link(device, LinkFault::Pulled))
            });
            for fault in faults {
                run.inject(fault)?;
                await_report(run, fault)?;
            }
            run.await_services()?;
            for fault in faults.into_iter().rev() {
                run.repair(fault)?;
                run.await_services()?;
            }
            Ok(())
        })
    })
}

pub(super) fn dead_provider_causes_no_failover(sandbox: &Sandbox) -> Result<()> {
    expect_no_failover_for(sandbox, Fault::Provider(WAN, ProviderFault::Dead))
}

pub(super) fn dead_resolver_causes_no_failover(sandbox: &Sandbox) -> Result<()> {
    expect_no_failover_for(sandbox, Fault::ResolverDown)
}

pub(super) fn saturated_cpus_cause_no_failover(sandbox: &Sandbox) -> Result<()> {
    let (span, cpus) = (steady_span()?, std::thread::available_parallelism()?.get());
    Run::perform(sandbox, Site::new(Layout::Extended), |run| {
        expect_same_active_node(run, |run, _| {
            note(format!("LOAD of two busy threads on each of {cpus} CPUs"));
            let (start, has_ended) = (wait::now(), AtomicBool::new(false));
            std::thread::scope(|scope| {
                for _ in 0..2 * cpus {
                    scope.spawn(|| {
                        while since(start) < span && !has_ended.load(Ordering::Relaxed) {
                            std::hint::spin_loop();
                        }
                    });
                }
                let outcome = run.hold(span);
                has_ended.store(true, Ordering::Relaxed);
                outcome
            })
        })
    })
}

pub(super) fn wan_dhcp_lease_survives_a_clock_step(sandbox: &Sandbox) -> Result<()> {
    let site = Site {
        steps_clocks: true,
        ..Site::new(Layout::Setup)
    };
    fails_over_after_a_lease_time(sandbox, site, NodeFault::ClockStep { hours: -1 })
}

pub(super) fn wan_dhcp_lease_survives_an_ha_link_cut(sandbox: &Sandbox) -> Result<()> {
    fails_over_after_a_lease_time(
        sandbox,
        Site::new(Layout::Extended),
        NodeFault::Link(HA, LinkFault::Pulled),
    )
}

/// New connections and DNS must move to the second uplink.
pub(super) fn expired_wan_lease_moves_traffic_to_the_second_uplink(
    sandbox: &Sandbox,
) -> Result<()> {
    Run::perform(sandbox, Site::new(Layout::Extended), |run| {
        let fault = Fault::Provider(WAN, ProviderFault::LeaseRunsOut);
        run.inject(fault)?;
        run.hold(BEYOND_THE_LEASE)?;
        run.repair(fault)?;
        run.recover().map(drop)
    })
}

pub(super) fn services_recover_when_the_provider_renumbers_during_a_failover(
    sandbox: &Sandbox,
) -> Result<()> {
    Run::perform(sandbox, Site::new(Layout::Setup), |run| {
        let active = run.await_protected()?;
        run.inject(Fault::Provider(WAN, ProviderFault::Renumbers))?;
        run.inject(Fault::Node(active, NodeFault::PowerCut))?;
        run.await_services()
    })
}

pub(super) fn a_node_with_damaged_data_can_take_over_again(sandbox: &Sandbox) -> Result<()> {
    Run::perform(sandbox, Site::new(Layout::Extended), |run| {
        DATA_LOSS.into_iter().try_for_each(|fault| {
            run.round(&Round {
                faults: vec![Fault::Node(ACTIVE, fault)],
                kill: Some(NodeFault::PowerCut),
                ..Round::default()
            })
        })
    })
}

fn fails_over_after_a_lease_time(sandbox: &Sandbox, site: Site, fault: NodeFault) -> Result<()> {
    Run::perform(sandbox, site, |run| {
        let active = run.await_protected()?;
        run.inject(Fault::Node(active, fault))?;
        run.hold(BEYOND_THE_LEASE)?;
        run.inject(Fault::Node(active, NodeFault::PowerCut))?;
        run.await_services()
    })
}

/// Injects each fault on the active node in turn, and checks that it causes a failover. Prints the outage of a dead WAN
/// port.
fn expect_failover_for_each(sandbox: &Sandbox, site: Site, faults: &[NodeFault]) -> Result<()> {
    Run::perform(sandbox, site, |run| {
        for fault in faults {
            let active = run.await_protected()?;
            let fault = Fault::Node(active, *fault);
            run.services.named(UDP_FLOW)?.record.lock().longest_gap = Duration::ZERO;
            run.inject(fault)?;
            run.until("the role to move", LIMIT, |run| {
                status::active(&run.statuses())
                    .filter(|it| it.side != active)
                    .map(drop)
            })?;
            run.await_services()?;
            let outage = run.services.named(UDP_FLOW)?.record.lock().longest_gap;
            if fault == Fault::Node(active, DEAD_WAN) {
                note(format!("OUTAGE of the UDP flow: {outage:.2?}"));
            }
            await_report(run, fault)?;
            run.repair(fault)?;
            ensure!(run.recover()? != active, "the role moved back");
        }
        Ok(())
    })
}

fn expect_no_failover_for(sandbox: &Sandbox, fault: Fault) -> Result<()> {
    let span = steady_span()?;
    Run::perform(sandbox, Site::new(Layout::Extended), |run| {
        expect_same_active_node(run, |run, _| {
            run.inject(fault)?;
            run.hold(span)?;
            run.repair(fault)
        })
    })
}

/// Runs `script` with the active side, and checks that no takeover happened. Every takeover starts an epoch, so even a
/// brief one is detected.
fn expect_same_active_node(
    run: &mut Run<'_>,
    script: impl FnOnce(&mut Run<'_>, Side) -> Result<()>,
) -> Result<()> {
    let role = |run: &mut Run<'_>| {
        run.until("one active node", LIMIT, |run| {
            status::active(&run.statuses()).map(|it| (it.side, it.epoch.clone()))
        })
    };
    let before = role(run)?;
    script(run, before.0)?;
    run.recover()?;
    let after = role(run)?;
    ensure!(
        before == after,
        "the active node and epoch changed from {before:?} to {after:?}"
    );
    Ok(())
}

/// Waits until both nodes report `fault` and neither reports `protected`.
fn await_report(run: &mut Run<'_>, fault: Fault) -> Result<()> {
    let words = fault.causes(run.rig.topology.layout);
    run.until(
        &format!("both nodes to name one of {words:?}"),
        LIMIT,
        |run| {
            let reports = run
                .statuses()
                .into_iter()
                .filter(|it| !it.is_protected() && it.names(&words));
            (reports.count() == 2).then_some(())
        },
    )
}

fn steady_span() -> Result<Duration> {
    variable("TANDEM_SITE_STEADY_S", 600).map(Duration::from_secs)
}
