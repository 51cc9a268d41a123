//! The whole-site test: clients use every service of a pair while faults are injected.
//!
//! [`properties`] states what must hold. CONTRIBUTING.md explains how to add a service or a fault.

mod block_list;
mod clients;
mod denied;
mod fairness;
mod faults;
mod layout;
mod machine;
mod model;
mod overload;
mod properties;
mod rig;
mod run;
mod schedule;
mod scripted;
mod services;
mod status;
mod timeline;
mod topology;

use std::time::Duration;

use anyhow::{Context as _, Result};
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;

use fairness::{
    a_guest_that_overloads_all_local_services_starves_nobody,
    each_overload_starves_nobody_before_and_after_a_takeover,
};
use run::SiteRun;
use schedule::Schedule;
use scripted::{
    a_dead_wan_port_on_the_standby_prevents_a_switchover,
    a_node_with_damaged_data_can_take_over_again, a_wide_port_forward_takes_no_dns_answer,
    dead_provider_causes_no_failover, dead_resolver_causes_no_failover,
    dead_vlan_causes_a_failover, dead_wan_port_causes_a_failover,
    expired_wan_lease_moves_traffic_to_the_second_uplink, firewall_rules_hold_without_a_quorum,
    link_that_cannot_receive_causes_a_failover, missing_dnsmasq_causes_a_failover,
    port_forwards_follow_the_modem_to_another_subnet, saturated_cpus_cause_no_failover,
    services_recover_when_the_provider_renumbers_during_a_failover,
    services_return_when_the_modem_changes_its_subnet,
    services_survive_a_short_fixed_fault_schedule,
    services_work_through_the_peer_when_each_node_loses_a_different_link,
    site_recovers_when_the_resolver_fails_during_a_switch_outage,
    wan_dhcp_lease_survives_a_clock_step, wan_dhcp_lease_survives_an_ha_link_cut,
};

/// The time limit of cases whose length an environment variable sets.
const LONG_CASE_TIMEOUT: Duration = Duration::from_hours(1);

pub(crate) const CASES: &[Case] = &[
    case!(dead_provider_causes_no_failover)
        .slow()
        .timeout(LONG_CASE_TIMEOUT),
    case!(dead_resolver_causes_no_failover)
        .slow()
        .timeout(LONG_CASE_TIMEOUT),
    case!(saturated_cpus_cause_no_failover)
        .slow()
        .exclusive()
        .timeout(LONG_CASE_TIMEOUT),
    Case::new("seeded_0", run_seeded_schedule::<0>)
        .slow()
        .timeout(LONG_CASE_TIMEOUT),
    Case::new("seeded_1", run_seeded_schedule::<1>)
        .slow()
        .timeout(LONG_CASE_TIMEOUT),
    Case::new("seeded_2", run_seeded_schedule::<2>)
        .slow()
        .timeout(LONG_CASE_TIMEOUT),
    Case::new("seeded_3", run_seeded_schedule::<3>)
        .slow()
        .timeout(LONG_CASE_TIMEOUT),
    Case::new("seeded_4", run_seeded_schedule::<4>)
        .slow()
        .timeout(LONG_CASE_TIMEOUT),
    Case::new("seeded_5", run_seeded_schedule::<5>)
        .slow()
        .timeout(LONG_CASE_TIMEOUT),
    case!(wan_dhcp_lease_survives_a_clock_step).slow(),
    case!(wan_dhcp_lease_survives_an_ha_link_cut).slow(),
    case!(expired_wan_lease_moves_traffic_to_the_second_uplink).slow(),
    case!(a_node_with_damaged_data_can_take_over_again).slow(),
    case!(services_recover_when_the_provider_renumbers_during_a_failover).slow(),
    case!(services_work_through_the_peer_when_each_node_loses_a_different_link).slow(),
    case!(site_recovers_when_the_resolver_fails_during_a_switch_outage).slow(),
    case!(each_overload_starves_nobody_before_and_after_a_takeover)
        .slow()
        .exclusive(),
    case!(services_return_when_the_modem_changes_its_subnet).slow(),
    case!(port_forwards_follow_the_modem_to_another_subnet).slow(),
    case!(a_wide_port_forward_takes_no_dns_answer).slow(),
    case!(services_survive_a_short_fixed_fault_schedule),
    case!(a_guest_that_overloads_all_local_services_starves_nobody)
        .slow()
        .exclusive(),
    case!(firewall_rules_hold_without_a_quorum),
    case!(dead_wan_port_causes_a_failover),
    case!(a_dead_wan_port_on_the_standby_prevents_a_switchover),
    case!(link_that_cannot_receive_causes_a_failover),
    case!(dead_vlan_causes_a_failover),
    case!(missing_dnsmasq_causes_a_failover),
];

/// Runs the random fault schedule of seed `TANDEM_SEED + OFFSET`. Six consecutive seeds cover each site layout with and
/// without a witness.
fn run_seeded_schedule<const OFFSET: u64>(sandbox: &Sandbox) -> Result<()> {
    let seed = env_u64_or("TANDEM_SEED", 0)?.wrapping_add(OFFSET);
    let faults = env_u64_or("TANDEM_SITE_FAULTS", 5)?;
    let schedule = Schedule::generate(seed, faults.try_into()?)?;
    println!("seed {seed}");
    SiteRun::build_and_run(sandbox, schedule.site, |run| schedule.rounds.iter().try_for_each(|it| run.run_round(it)))
        .with_context(|| format!("seed {seed} failed (repeat it with TANDEM_SEED={seed} TANDEM_SITE_FAULTS={faults} and site::seeded_0)"))
}

fn env_u64_or(name: &'static str, default: u64) -> Result<u64> {
    std::env::var(name).map_or(Ok(default), |text| text.parse().context(name))
}
