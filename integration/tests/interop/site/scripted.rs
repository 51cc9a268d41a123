//! Cases with fixed faults. The properties apply to them as to a seeded run.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::wait;
use lab::sandbox::Sandbox;
use lab::topology::Side;

use super::clients::dns;
use super::fairness::LOOKUP_TIMEOUT;
use super::faults::{Fault, LinkFault, NodeFault, ProviderFault};
use super::layout::{HA_DEVICE, INTERNET_HOST, LAN_DEVICE, SiteLayout, SiteSpec, WAN_DEVICE};
use super::properties::MAX_OUTAGE;
use super::run::SiteRun;
use super::schedule::{
    ACTIVE_SIDE, DATA_LOSS_FAULTS, FaultRound, STANDBY_SIDE, uplink_subnet_change_fault,
};
use super::services::UDP_FLOW_SERVICE_NAME;
use super::timeline::{elapsed_since, log_event};
use super::{env_u64_or, status};
use crate::gateway::run_on_host;

const DEAD_WAN_PORT: NodeFault = NodeFault::Link(WAN_DEVICE, LinkFault::DropsAllFrames);
/// A wait longer than the provider's lease time, plus the time for an expired lease to fail the test.
const LEASE_EXPIRY_WAIT: Duration = Duration::from_secs(140);

/// Checks that all services survive a short fixed fault schedule in CI. It is not seeded, because a seed's rounds
/// change when faults are added.
pub(super) fn services_survive_a_short_fixed_fault_schedule(sandbox: &Sandbox) -> Result<()> {
    SiteRun::build_and_run(
        sandbox,
        SiteSpec::new(SiteLayout::Extended).with_witness(),
        |run| {
            run.run_round(&FaultRound {
                faults: vec![
                    Fault::Node(ACTIVE_SIDE, NodeFault::DnsmasqHung),
                    Fault::Node(STANDBY_SIDE, NodeFault::Reboot),
                ],
                ..FaultRound::default()
            })?;
            run.run_round(&FaultRound {
                faults: vec![Fault::Provider(WAN_DEVICE, ProviderFault::Unreachable)],
                node_committing_during_faults: Some(STANDBY_SIDE),
                active_node_kill_after_recovery: Some(NodeFault::Killed),
                ..FaultRound::default()
            })
        },
    )
}

/// Checks that a lone node without a quorum applies the firewall rules after a takeover, and after its own reboot.
pub(super) fn firewall_rules_hold_without_a_quorum(sandbox: &Sandbox) -> Result<()> {
    SiteRun::build_and_run(sandbox, SiteSpec::new(SiteLayout::Extended), |run| {
        run.commit_policy_denying_open_flows()?;
        let active = run.await_ha_status_protected()?;
        let faults = [
            Fault::Node(active, NodeFault::PowerCut),
            Fault::Node(active.other(), NodeFault::Reboot),
        ];
        for fault in faults {
            run.inject(fault)?;
            run.check_invariants_until(
                "the active node to report the lost quorum",
                MAX_OUTAGE,
                |run| {
                    status::sole_active_status(&run.latest_node_statuses())
                        .filter(|it| it.failed_checks_mention_any(&["quorum"]))
                        .map(drop)
                },
            )?;
            run.await_working_services()?;
            // Every sender of denied traffic tries several times.
            run.check_invariants_for(Duration::from_secs(2))?;
        }
        faults.into_iter().try_for_each(|it| run.repair(it))?;
        run.await_recovery().map(drop)
    })
}

/// Checks that the site recovers if the resolver fails while the switch is off, when no node is active to detect the
/// fault.
pub(super) fn site_recovers_when_the_resolver_fails_during_a_switch_outage(
    sandbox: &Sandbox,
) -> Result<()> {
    SiteRun::build_and_run(sandbox, SiteSpec::new(SiteLayout::Setup), |run| {
        let outage = Fault::SwitchOff { with_ha_link: true };
        run.await_ha_status_protected()?;
        run.inject(outage)?;
        run.inject(Fault::ResolverDown)?;
        run.check_invariants_for(MAX_OUTAGE)?;
        run.repair(outage)?;
        run.check_invariants_for(MAX_OUTAGE)?;
        run.repair(Fault::ResolverDown)?;
        run.await_recovery().map(drop)
    })
}

/// Checks that the role stays if a running node resets connections and refuses heartbeats, or the HA cable is pulled,
/// and that a power cut with the same loss of carrier ends no connection.
pub(super) fn only_a_failed_node_is_replaced_after_a_refusal_or_carrier_loss(
    sandbox: &Sandbox,
) -> Result<()> {
    SiteRun::build_and_run(sandbox, SiteSpec::new(SiteLayout::Setup), |run| {
        expect_same_active_node(run, |run, active| {
            let rule = format!("add rule inet refuse input iifname {HA_DEVICE} meta l4proto");
            let refuse = format!(
                "nft add table inet refuse; add chain inet refuse input {{ type filter hook input priority 0; }}; \
                 {rule} tcp reject with tcp reset; {rule} udp reject"
            );
            for command in [&refuse, "nft delete table inet refuse"] {
                run_on_host(run.cluster.node(active)?.host()?, command)?;
                run.check_invariants_for(Duration::from_secs(3))?;
            }
            let pulled = Fault::Node(
                active.other(),
                NodeFault::Link(HA_DEVICE, LinkFault::Unplugged),
            );
            run.inject(pulled)?;
            run.check_invariants_for(Duration::from_secs(1))?;
            run.repair(pulled)
        })?;
        let active = run.await_recovery()?;
        let fault =
            run.kill_active_and_expect_no_loss(active, NodeFault::PowerCutWithDirectHaCable)?;
        run.repair(fault)?;
        run.await_recovery().map(drop)
    })
}

/// Checks that a LAN host that advertises the virtual router with a node's address stops no service, also during a takeover
/// without the HA link.
pub(super) fn foreign_vrrp_router_stops_no_service(sandbox: &Sandbox) -> Result<()> {
    use crate::gateway::foreign_vrrp::{Sender, advertisements};
    SiteRun::build_and_run(sandbox, SiteSpec::new(SiteLayout::Setup), |run| {
        let active = run.await_ha_status_protected()?;
        let hosts = run.cluster.topology.lans.first().context("no LAN")?;
        let frames = advertisements(active.lan_address(), "fe80::77".parse()?)?;
        let sender = Sender::start(&hosts.static_host, super::topology::HOST_DEVICE, frames)?;
        let faults = [
            Fault::Node(
                active,
                NodeFault::Link(HA_DEVICE, LinkFault::DropsAllFrames),
            ),
            Fault::Node(active, NodeFault::Killed),
        ];
        for fault in faults {
            run.check_invariants_for(Duration::from_secs(5))?;
            run.inject(fault)?;
        }
        run.await_working_services()?;
        drop(sender);
        faults.into_iter().try_for_each(|it| run.repair(it))?;
        run.await_recovery().map(drop)
    })
}

pub(super) fn dead_wan_port_causes_a_failover(sandbox: &Sandbox) -> Result<()> {
    expect_failover_for_each(sandbox, SiteSpec::new(SiteLayout::Setup), &[DEAD_WAN_PORT])
}

pub(super) fn link_that_cannot_receive_causes_a_failover(sandbox: &Sandbox) -> Result<()> {
    let faults = [LAN_DEVICE, WAN_DEVICE].map(|it| NodeFault::Link(it, LinkFault::CannotReceive));
    expect_failover_for_each(sandbox, SiteSpec::new(SiteLayout::Extended), &faults)
}

/// Checks that a trunk port that drops one VLAN causes a failover, although that VLAN carries no VRRP advertisements.
pub(super) fn dead_vlan_causes_a_failover(sandbox: &Sandbox) -> Result<()> {
    expect_failover_for_each(
        sandbox,
        SiteSpec::new(SiteLayout::Office),
        &[NodeFault::DeadVlan(20)],
    )
}

pub(super) fn missing_dnsmasq_causes_a_failover(sandbox: &Sandbox) -> Result<()> {
    expect_failover_for_each(
        sandbox,
        SiteSpec::new(SiteLayout::Setup).with_witness(),
        &[NodeFault::DnsmasqMissing],
    )
}

pub(super) fn a_dead_wan_port_on_the_standby_prevents_a_switchover(
    sandbox: &Sandbox,
) -> Result<()> {
    SiteRun::build_and_run(sandbox, SiteSpec::new(SiteLayout::Setup), |run| {
        expect_same_active_node(run, |run, active| {
            let fault = Fault::Node(active.other(), DEAD_WAN_PORT);
            run.inject(fault)?;
            await_fault_report(run, fault)?;
            let (succeeded, output) = run
                .cluster
                .run_cli(active, &["request", "ha", "switchover"])?;
            ensure!(
                !succeeded && output.contains("wan"),
                "no refusal that names the interface: {output}"
            );
            run.await_working_services()?;
            run.repair(fault)
        })
    })
}

pub(super) fn services_work_through_the_peer_when_each_node_loses_a_different_link(
    sandbox: &Sandbox,
) -> Result<()> {
    SiteRun::build_and_run(sandbox, SiteSpec::new(SiteLayout::Setup), |run| {
        expect_same_active_node(run, |run, active| {
            let faults =
                [(active.other(), WAN_DEVICE), (active, LAN_DEVICE)].map(|(node, device)| {
                    Fault::Node(node, NodeFault::Link(device, LinkFault::Unplugged))
                });
            for fault in faults {
                run.inject(fault)?;
                await_fault_report(run, fault)?;
            }
            run.await_working_services()?;
            for fault in faults.into_iter().rev() {
                run.repair(fault)?;
                run.await_working_services()?;
            }
            Ok(())
        })
    })
}

pub(super) fn dead_provider_causes_no_failover(sandbox: &Sandbox) -> Result<()> {
    expect_no_failover_for(
        sandbox,
        Fault::Provider(WAN_DEVICE, ProviderFault::Unreachable),
    )
}

pub(super) fn dead_resolver_causes_no_failover(sandbox: &Sandbox) -> Result<()> {
    expect_no_failover_for(sandbox, Fault::ResolverDown)
}

pub(super) fn saturated_cpus_cause_no_failover(sandbox: &Sandbox) -> Result<()> {
    let (span, cpus) = (
        no_failover_observation_time()?,
        std::thread::available_parallelism()?.get(),
    );
    SiteRun::build_and_run(sandbox, SiteSpec::new(SiteLayout::Extended), |run| {
        expect_same_active_node(run, |run, _| {
            log_event(format!("LOAD of two busy threads on each of {cpus} CPUs"));
            let (start, has_ended) = (wait::monotonic_now(), AtomicBool::new(false));
            std::thread::scope(|scope| {
                for _ in 0..2 * cpus {
                    scope.spawn(|| {
                        while elapsed_since(start) < span && !has_ended.load(Ordering::Relaxed) {
                            std::hint::spin_loop();
                        }
                    });
                }
                let outcome = run.check_invariants_for(span);
                has_ended.store(true, Ordering::Relaxed);
                outcome
            })
        })
    })
}

pub(super) fn wan_dhcp_lease_survives_a_clock_step(sandbox: &Sandbox) -> Result<()> {
    let site = SiteSpec {
        uses_faketime: true,
        ..SiteSpec::new(SiteLayout::Setup)
    };
    check_wan_lease_survives_fault(sandbox, site, NodeFault::ClockStep { hours: -1 })
}

pub(super) fn wan_dhcp_lease_survives_an_ha_link_cut(sandbox: &Sandbox) -> Result<()> {
    check_wan_lease_survives_fault(
        sandbox,
        SiteSpec::new(SiteLayout::Extended),
        NodeFault::Link(HA_DEVICE, LinkFault::Unplugged),
    )
}

/// Checks that new connections and DNS move to the second uplink when the WAN's DHCP lease expires.
pub(super) fn expired_wan_lease_moves_traffic_to_the_second_uplink(
    sandbox: &Sandbox,
) -> Result<()> {
    SiteRun::build_and_run(sandbox, SiteSpec::new(SiteLayout::Extended), |run| {
        let fault = Fault::Provider(WAN_DEVICE, ProviderFault::LeaseExpires);
        run.inject(fault)?;
        run.check_invariants_for(LEASE_EXPIRY_WAIT)?;
        run.repair(fault)?;
        run.await_recovery().map(drop)
    })
}

/// Checks that a DHCP or PPPoE uplink that forwards no IPv4 is reported, and left if there is another, without any probe.
fn expect_recovery_from_a_provider_without_transit(
    sandbox: &Sandbox,
    layout: SiteLayout,
) -> Result<()> {
    SiteRun::build_and_run(sandbox, SiteSpec::new(layout), |run| {
        let fault = Fault::Provider(WAN_DEVICE, ProviderFault::NoTransit);
        run.await_ha_status_protected()?;
        run.await_working_services()?;
        run.inject(fault)?;
        run.check_invariants_until("the verdict to name the uplink", MAX_OUTAGE, |run| {
            status::sole_active_status(&run.latest_node_statuses())
                .filter(|it| it.failed_checks_mention_any(&["beyond"]))
                .map(drop)
        })?;
        run.check_invariants_for(MAX_OUTAGE + Duration::from_secs(2))?;
        run.repair(fault)?;
        run.await_recovery().map(drop)
    })
}

pub(super) fn sole_uplink_without_transit_is_reported(sandbox: &Sandbox) -> Result<()> {
    expect_recovery_from_a_provider_without_transit(sandbox, SiteLayout::Setup)
}

pub(super) fn dhcp_uplink_without_transit_is_left(sandbox: &Sandbox) -> Result<()> {
    expect_recovery_from_a_provider_without_transit(sandbox, SiteLayout::Extended)
}

pub(super) fn pppoe_uplink_without_ipv4_transit_is_left(sandbox: &Sandbox) -> Result<()> {
    expect_recovery_from_a_provider_without_transit(sandbox, SiteLayout::Broadband)
}

pub(super) fn services_recover_when_the_provider_renumbers_during_a_failover(
    sandbox: &Sandbox,
) -> Result<()> {
    SiteRun::build_and_run(sandbox, SiteSpec::new(SiteLayout::Setup), |run| {
        let active = run.await_ha_status_protected()?;
        run.inject(Fault::Provider(WAN_DEVICE, ProviderFault::Renumbers))?;
        run.inject(Fault::Node(active, NodeFault::PowerCut))?;
        run.await_working_services()
    })
}

/// Checks that a site with one uplink follows a modem that restarts with another subnet, in both directions and
/// without a failover.
pub(super) fn services_return_when_the_modem_changes_its_subnet(sandbox: &Sandbox) -> Result<()> {
    SiteRun::build_and_run(sandbox, SiteSpec::new(SiteLayout::Setup), |run| {
        expect_same_active_node(run, |run, _| {
            let (fault, start) = (
                uplink_subnet_change_fault(SiteLayout::Setup)?,
                wait::monotonic_now(),
            );
            run.inject(fault)?;
            run.await_working_services()?;
            log_event(format!(
                "OUTAGE after the change: {:.1?}",
                elapsed_since(start)
            ));
            run.repair(fault)
        })
    })
}

/// Checks that the port forwards follow a modem to its new subnet, and then survive a takeover.
pub(super) fn port_forwards_follow_the_modem_to_another_subnet(sandbox: &Sandbox) -> Result<()> {
    SiteRun::build_and_run(sandbox, SiteSpec::new(SiteLayout::Extended), |run| {
        run.run_round(&FaultRound {
            faults: vec![uplink_subnet_change_fault(SiteLayout::Extended)?],
            ..FaultRound::default()
        })
    })
}

/// Checks that a port forward of UDP ports 49152 to 65535 does not divert the upstream answers to the DNS forwarder's
/// queries, on either node. The test makes its own lookups, because the periodic DNS client would not notice that every
/// other lookup fails.
pub(super) fn forwarding_a_large_port_range_does_not_divert_dns_replies(
    sandbox: &Sandbox,
) -> Result<()> {
    fn look_up_many_dns_names(run: &SiteRun<'_>) -> Result<()> {
        let hosts = run.cluster.topology.first_lan()?;
        let server = hosts.lan.address(1);
        hosts.static_host.run(|| {
            (0..200).try_for_each(|number| {
                dns::look_up(
                    server,
                    &dns::unique_uncached_name("example"),
                    INTERNET_HOST,
                    LOOKUP_TIMEOUT,
                )
                .with_context(|| format!("lookup {number}"))
            })
        })?
    }
    SiteRun::build_and_run(sandbox, SiteSpec::new(SiteLayout::Extended), |run| {
        let active = run.await_ha_status_protected()?;
        look_up_many_dns_names(run)?;
        run.inject(Fault::Node(active, NodeFault::PowerCut))?;
        run.await_working_services()?;
        look_up_many_dns_names(run)?;
        run.await_working_services()
    })
}

pub(super) fn a_node_with_damaged_data_can_take_over_again(sandbox: &Sandbox) -> Result<()> {
    SiteRun::build_and_run(sandbox, SiteSpec::new(SiteLayout::Extended), |run| {
        DATA_LOSS_FAULTS.into_iter().try_for_each(|fault| {
            run.run_round(&FaultRound {
                faults: vec![Fault::Node(ACTIVE_SIDE, fault)],
                active_node_kill_after_recovery: Some(NodeFault::PowerCut),
                ..FaultRound::default()
            })
        })
    })
}

fn check_wan_lease_survives_fault(
    sandbox: &Sandbox,
    site: SiteSpec,
    fault: NodeFault,
) -> Result<()> {
    SiteRun::build_and_run(sandbox, site, |run| {
        let active = run.await_ha_status_protected()?;
        run.inject(Fault::Node(active, fault))?;
        run.check_invariants_for(LEASE_EXPIRY_WAIT)?;
        run.inject(Fault::Node(active, NodeFault::PowerCut))?;
        run.await_working_services()
    })
}

/// Injects each fault on the active node in turn, and checks that it causes a failover. Prints the outage of a dead WAN
/// port.
pub(super) fn expect_failover_for_each(
    sandbox: &Sandbox,
    site: SiteSpec,
    faults: &[NodeFault],
) -> Result<()> {
    SiteRun::build_and_run(sandbox, site, |run| {
        for fault in faults {
            let active = run.await_ha_status_protected()?;
            let fault = Fault::Node(active, *fault);
            run.services
                .find_by_name(UDP_FLOW_SERVICE_NAME)?
                .client_results
                .lock()
                .longest_gap_between_successes = Duration::ZERO;
            run.inject(fault)?;
            run.check_invariants_until("the role to move", MAX_OUTAGE, |run| {
                status::sole_active_status(&run.latest_node_statuses())
                    .filter(|it| it.side != active)
                    .map(drop)
            })?;
            run.await_working_services()?;
            let outage = run
                .services
                .find_by_name(UDP_FLOW_SERVICE_NAME)?
                .client_results
                .lock()
                .longest_gap_between_successes;
            if fault == Fault::Node(active, DEAD_WAN_PORT) {
                log_event(format!("OUTAGE of the UDP flow: {outage:.2?}"));
            }
            await_fault_report(run, fault)?;
            run.repair(fault)?;
            ensure!(run.await_recovery()? != active, "the role moved back");
        }
        Ok(())
    })
}

fn expect_no_failover_for(sandbox: &Sandbox, fault: Fault) -> Result<()> {
    let span = no_failover_observation_time()?;
    SiteRun::build_and_run(sandbox, SiteSpec::new(SiteLayout::Extended), |run| {
        expect_same_active_node(run, |run, _| {
            run.inject(fault)?;
            run.check_invariants_for(span)?;
            run.repair(fault)
        })
    })
}

/// Runs `script` with the active side, and checks that no takeover happened. Every takeover starts an epoch, so even a
/// brief one is detected.
pub(super) fn expect_same_active_node(
    run: &mut SiteRun<'_>,
    script: impl FnOnce(&mut SiteRun<'_>, Side) -> Result<()>,
) -> Result<()> {
    let role = |run: &mut SiteRun<'_>| {
        run.check_invariants_until("one active node", MAX_OUTAGE, |run| {
            status::sole_active_status(&run.latest_node_statuses())
                .map(|it| (it.side, it.epoch.clone()))
        })
    };
    let before = role(run)?;
    script(run, before.0)?;
    run.await_recovery()?;
    let after = role(run)?;
    ensure!(
        before == after,
        "the active node and epoch changed from {before:?} to {after:?}"
    );
    Ok(())
}

/// Waits until both nodes report `fault` and neither reports `protected`.
pub(super) fn await_fault_report(run: &mut SiteRun<'_>, fault: Fault) -> Result<()> {
    let words = fault.expected_show_ha_keywords(run.cluster.topology.layout);
    run.check_invariants_until(
        &format!("both nodes to name one of {words:?}"),
        MAX_OUTAGE,
        |run| {
            let reports = run
                .latest_node_statuses()
                .into_iter()
                .filter(|it| !it.is_ha_status_protected() && it.failed_checks_mention_any(&words));
            (reports.count() == 2).then_some(())
        },
    )
}

fn no_failover_observation_time() -> Result<Duration> {
    env_u64_or("TANDEM_SITE_STEADY_S", 600).map(Duration::from_secs)
}
