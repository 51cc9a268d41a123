//! The client of an IPv6 uplink, against radvd and Kea.

mod lease;
mod one_mac;
mod rig;
mod services;

use lab::harness::{Case, case};

use self::lease::{
    bad_packets_are_counted_and_removal_releases_the_prefix,
    failover_announces_the_physical_mac_address,
    prefix_survives_a_failover_a_lost_quorum_and_a_cold_start,
    provider_faults_are_reported_and_cause_no_role_change,
};
use self::one_mac::provider_sees_one_mac_address_while_both_ports_are_checked;
use self::services::{
    dns_port_forward_and_peer_work_without_an_uplink_address,
    second_uplink_carries_traffic_while_the_first_fails,
};

pub(crate) const CASES: &[Case] = &[
    case!(prefix_survives_a_failover_a_lost_quorum_and_a_cold_start),
    case!(bad_packets_are_counted_and_removal_releases_the_prefix),
    case!(dns_port_forward_and_peer_work_without_an_uplink_address),
    case!(provider_sees_one_mac_address_while_both_ports_are_checked),
    case!(second_uplink_carries_traffic_while_the_first_fails).mark_as_slow(),
    case!(failover_announces_the_physical_mac_address).mark_as_slow(),
    case!(provider_faults_are_reported_and_cause_no_role_change).mark_as_slow(),
];
