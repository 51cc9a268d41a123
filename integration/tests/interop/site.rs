//! The whole-site test: clients use every service of a pair while faults are injected.
//!
//! [`properties`] states what must hold. CONTRIBUTING.md explains how to add a service or a fault.

mod administration;
mod block_list;
mod broadband;
mod clients;
mod denied;
mod equipment;
mod fairness;
mod faults;
mod layout;
mod machine;
mod model;
mod overload;
mod properties;
mod remote_site;
mod rig;
mod run;
mod schedule;
mod scripted;
mod services;
mod soak;
mod status;
mod timeline;
mod topology;
mod tunnel_peers;
mod upgrade;
pub(crate) mod web_server;

use std::time::Duration;

use administration::logout_revocation_and_timed_commit_hold_through_a_takeover;
use anyhow::{Context as _, Result};
use broadband::cases::{
    broadband_site_fails_over_from_a_dead_pppoe_port,
    broadband_site_follows_each_change_at_its_providers,
    broadband_site_is_not_protected_by_a_standby_with_a_dead_pppoe_port,
    broadband_site_keeps_its_session_and_prefix_in_a_cold_start,
    broadband_site_survives_a_failover_and_a_new_prefix,
    broadband_site_works_over_its_second_uplink,
    broadband_site_works_when_each_node_loses_a_different_link,
};
use equipment::cases::{
    broadband_site_is_protected_with_source_pruning,
    broadband_site_keeps_its_session_whichever_port_forwards_first,
    broadband_site_works_on_a_node_with_a_hung_disk, broadband_site_works_with_padded_frames,
    extended_site_works_while_both_disks_are_hung, hung_disk_on_the_active_node_stops_no_service,
    services_work_while_an_upload_fills_the_card,
    site_is_protected_behind_a_switch_that_returns_frames, source_mac_filter_is_reported,
    standby_that_boots_behind_blocked_ports_leaves_the_role,
};
use fairness::{
    guest_flooding_all_router_services_does_not_affect_other_hosts,
    other_hosts_are_served_under_each_guest_flood_before_and_after_a_takeover,
};
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
pub(crate) use remote_site::{REMOTE_SITE_HOST, RemoteSite};
use run::SiteRun;
use schedule::FaultSchedule;
pub(crate) use schedule::Random;
use scripted::{
    a_dead_wan_port_on_the_standby_prevents_a_switchover,
    a_node_with_damaged_data_can_take_over_again, dead_provider_causes_no_failover,
    dead_resolver_causes_no_failover, dead_vlan_causes_a_failover, dead_wan_port_causes_a_failover,
    dhcp_uplink_without_transit_is_left, expired_wan_lease_moves_traffic_to_the_second_uplink,
    firewall_rules_hold_without_a_quorum, foreign_vrrp_router_stops_no_service,
    forwarding_a_large_port_range_does_not_divert_dns_replies,
    link_that_cannot_receive_causes_a_failover, missing_dnsmasq_causes_a_failover,
    only_a_failed_node_is_replaced_after_a_refusal_or_carrier_loss,
    port_forwards_follow_the_modem_to_another_subnet, pppoe_uplink_without_ipv4_transit_is_left,
    saturated_cpus_cause_no_failover,
    services_recover_when_the_provider_renumbers_during_a_failover,
    services_return_when_the_modem_changes_its_subnet,
    services_survive_a_short_fixed_fault_schedule,
    services_work_through_the_peer_when_each_node_loses_a_different_link,
    site_recovers_when_the_resolver_fails_during_a_switch_outage,
    sole_uplink_without_transit_is_reported, wan_dhcp_lease_survives_a_clock_step,
    wan_dhcp_lease_survives_an_ha_link_cut,
};
use soak::{
    all_features_of_the_broadband_site_survive_takeovers,
    all_features_of_the_extended_site_survive_takeovers, soak_of_the_broadband_site,
    soak_of_the_extended_site,
};
pub(crate) use timeline::{elapsed_since, log_event};
pub(crate) use topology::{Dnsmasq, HOST_DEVICE, host_on};
use upgrade::upgrade_from_5876670c_keeps_connections_and_leases;

/// The time limit of cases whose length an environment variable sets.
const LONG_CASE_TIMEOUT: Duration = Duration::from_hours(1);

pub(crate) const CASES: &[Case] = &[
    case!(soak_of_the_extended_site)
        .mark_as_slow()
        .with_timeout(LONG_CASE_TIMEOUT.saturating_mul(2)),
    case!(soak_of_the_broadband_site)
        .mark_as_slow()
        .with_timeout(LONG_CASE_TIMEOUT.saturating_mul(2)),
    case!(all_features_of_the_extended_site_survive_takeovers).mark_as_slow(),
    case!(all_features_of_the_broadband_site_survive_takeovers).mark_as_slow(),
    case!(upgrade_from_5876670c_keeps_connections_and_leases).mark_as_slow(),
    case!(dead_provider_causes_no_failover)
        .mark_as_slow()
        .with_timeout(LONG_CASE_TIMEOUT),
    case!(dead_resolver_causes_no_failover)
        .mark_as_slow()
        .with_timeout(LONG_CASE_TIMEOUT),
    case!(saturated_cpus_cause_no_failover)
        .mark_as_slow()
        .run_alone()
        .with_timeout(LONG_CASE_TIMEOUT),
    Case::new("seeded_0", run_random_fault_schedule::<0>)
        .mark_as_slow()
        .with_timeout(LONG_CASE_TIMEOUT),
    Case::new("seeded_1", run_random_fault_schedule::<1>)
        .mark_as_slow()
        .with_timeout(LONG_CASE_TIMEOUT),
    Case::new("seeded_2", run_random_fault_schedule::<2>)
        .mark_as_slow()
        .with_timeout(LONG_CASE_TIMEOUT),
    Case::new("seeded_3", run_random_fault_schedule::<3>)
        .mark_as_slow()
        .with_timeout(LONG_CASE_TIMEOUT),
    Case::new("seeded_4", run_random_fault_schedule::<4>)
        .mark_as_slow()
        .with_timeout(LONG_CASE_TIMEOUT),
    Case::new("seeded_5", run_random_fault_schedule::<5>)
        .mark_as_slow()
        .with_timeout(LONG_CASE_TIMEOUT),
    Case::new("seeded_6", run_random_fault_schedule::<6>)
        .mark_as_slow()
        .with_timeout(LONG_CASE_TIMEOUT),
    Case::new("seeded_7", run_random_fault_schedule::<7>)
        .mark_as_slow()
        .with_timeout(LONG_CASE_TIMEOUT),
    // The outage includes a node's start. Its shaping queues take the kernel's RTNL lock about 2,000 times, and all labs share that lock.
    case!(broadband_site_keeps_its_session_and_prefix_in_a_cold_start)
        .mark_as_slow()
        .run_alone(),
    case!(broadband_site_follows_each_change_at_its_providers).mark_as_slow(),
    case!(broadband_site_works_over_its_second_uplink).mark_as_slow(),
    case!(broadband_site_fails_over_from_a_dead_pppoe_port).mark_as_slow(),
    case!(broadband_site_is_not_protected_by_a_standby_with_a_dead_pppoe_port).mark_as_slow(),
    case!(broadband_site_works_when_each_node_loses_a_different_link).mark_as_slow(),
    case!(broadband_site_keeps_its_session_whichever_port_forwards_first)
        .mark_as_slow()
        .with_timeout(LONG_CASE_TIMEOUT),
    case!(site_is_protected_behind_a_switch_that_returns_frames).mark_as_slow(),
    case!(broadband_site_is_protected_with_source_pruning).mark_as_slow(),
    case!(source_mac_filter_is_reported).mark_as_slow(),
    case!(services_work_while_an_upload_fills_the_card).mark_as_slow(),
    case!(broadband_site_works_with_padded_frames).mark_as_slow(),
    case!(broadband_site_works_on_a_node_with_a_hung_disk).mark_as_slow(),
    case!(extended_site_works_while_both_disks_are_hung).mark_as_slow(),
    case!(foreign_vrrp_router_stops_no_service).mark_as_slow(),
    case!(only_a_failed_node_is_replaced_after_a_refusal_or_carrier_loss).mark_as_slow(),
    case!(wan_dhcp_lease_survives_a_clock_step).mark_as_slow(),
    case!(wan_dhcp_lease_survives_an_ha_link_cut).mark_as_slow(),
    case!(sole_uplink_without_transit_is_reported).mark_as_slow(),
    case!(dhcp_uplink_without_transit_is_left).mark_as_slow(),
    case!(pppoe_uplink_without_ipv4_transit_is_left).mark_as_slow(),
    case!(expired_wan_lease_moves_traffic_to_the_second_uplink).mark_as_slow(),
    case!(a_node_with_damaged_data_can_take_over_again).mark_as_slow(),
    case!(services_recover_when_the_provider_renumbers_during_a_failover).mark_as_slow(),
    case!(services_work_through_the_peer_when_each_node_loses_a_different_link).mark_as_slow(),
    case!(site_recovers_when_the_resolver_fails_during_a_switch_outage).mark_as_slow(),
    case!(other_hosts_are_served_under_each_guest_flood_before_and_after_a_takeover)
        .mark_as_slow()
        .run_alone(),
    case!(services_return_when_the_modem_changes_its_subnet).mark_as_slow(),
    case!(port_forwards_follow_the_modem_to_another_subnet).mark_as_slow(),
    case!(forwarding_a_large_port_range_does_not_divert_dns_replies).mark_as_slow(),
    case!(services_survive_a_short_fixed_fault_schedule),
    case!(guest_flooding_all_router_services_does_not_affect_other_hosts)
        .mark_as_slow()
        .run_alone(),
    case!(broadband_site_survives_a_failover_and_a_new_prefix),
    case!(logout_revocation_and_timed_commit_hold_through_a_takeover).mark_as_slow(),
    case!(firewall_rules_hold_without_a_quorum).mark_as_slow(),
    case!(standby_that_boots_behind_blocked_ports_leaves_the_role),
    case!(hung_disk_on_the_active_node_stops_no_service),
    case!(dead_wan_port_causes_a_failover),
    case!(a_dead_wan_port_on_the_standby_prevents_a_switchover),
    case!(link_that_cannot_receive_causes_a_failover).mark_as_slow(),
    case!(dead_vlan_causes_a_failover),
    case!(missing_dnsmasq_causes_a_failover),
];

/// Runs the random fault schedule of seed `TANDEM_SEED + OFFSET`. Eight consecutive seeds cover each site layout with and
/// without a witness.
fn run_random_fault_schedule<const OFFSET: u64>(sandbox: &Sandbox) -> Result<()> {
    let seed = env_u64_or("TANDEM_SEED", 0)?.wrapping_add(OFFSET);
    let faults = env_u64_or("TANDEM_SITE_FAULTS", 5)?;
    let schedule = FaultSchedule::generate(seed, faults.try_into()?)?;
    println!("seed {seed}");
    SiteRun::build_and_run(sandbox, schedule.site, |run| schedule.rounds.iter().try_for_each(|it| run.run_round(it)))
        .with_context(|| format!("seed {seed} failed (repeat it with TANDEM_SEED={seed} TANDEM_SITE_FAULTS={faults} and site::seeded_0)"))
}

pub(crate) fn env_u64_or(name: &'static str, default: u64) -> Result<u64> {
    std::env::var(name).map_or(Ok(default), |text| text.parse().context(name))
}
