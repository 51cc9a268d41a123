//! Capture, ping, traceroute, `clear arp` and the support bundle.

mod access;
mod capture;
mod probes;

use lab::harness::{Case, case};

use self::access::diagnostic_rest_calls_enforce_roles_and_support_bundle_has_no_secrets;
use self::capture::{
    capture_contains_every_packet_of_a_flow_offloaded_to_tc,
    capture_contains_every_packet_of_a_flow_offloaded_to_xdp,
    capture_records_drop_reasons_and_stops_at_its_limits,
};
use self::probes::ping_and_traceroute_work_on_both_nodes_and_without_a_quorum;

pub(crate) const CASES: &[Case] = &[
    case!(capture_contains_every_packet_of_a_flow_offloaded_to_tc).run_alone(),
    case!(capture_contains_every_packet_of_a_flow_offloaded_to_xdp).run_alone(),
    case!(capture_records_drop_reasons_and_stops_at_its_limits),
    case!(ping_and_traceroute_work_on_both_nodes_and_without_a_quorum).run_alone(),
    case!(diagnostic_rest_calls_enforce_roles_and_support_bundle_has_no_secrets),
];

/// Settings that deny the LAN access to 203.0.113.66.
const DENY_ONE_DESTINATION_CONFIG: [&str; 2] = [
    "service blocked address 203.0.113.66/32",
    "service blocked access-policy lan permission deny",
];
