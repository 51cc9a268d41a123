//! Clients, logins, HTTPS certificates and SNMP, on a pair from `tandem setup`, `cluster init` and `cluster join`.

mod certificates;
mod clients;
mod logins;
mod snmp;

use anyhow::Result;
use integration::{Pair, STATIC_UPLINK_SETUP};
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;

use self::certificates::{
    a_pinned_or_supplied_certificate_is_served_and_its_expiry_raises_an_alarm,
    one_trusted_file_and_one_login_survive_commits_a_failover_and_a_lone_start,
};
use self::clients::a_host_with_many_small_flows_ranks_first_on_both_nodes;
use self::snmp::{
    a_missing_killed_or_hung_snmpd_is_reported_and_restarted,
    snmp_serves_each_node_read_only_to_allowed_pollers,
};
use crate::router;

pub(crate) const CASES: &[Case] = &[
    case!(a_host_with_many_small_flows_ranks_first_on_both_nodes),
    case!(one_trusted_file_and_one_login_survive_commits_a_failover_and_a_lone_start),
    case!(a_pinned_or_supplied_certificate_is_served_and_its_expiry_raises_an_alarm).mark_as_slow(),
    case!(logins::a_logout_holds_on_both_nodes_without_a_quorum_and_after_restarts),
    case!(logins::an_answered_call_stays_in_the_audit_trail_of_each_node),
    case!(snmp_serves_each_node_read_only_to_allowed_pollers),
    case!(a_missing_killed_or_hung_snmpd_is_reported_and_restarted).mark_as_slow(),
];

const LAN: &str = "router pair node a device-interface lan network-interface lan";

/// Starts a protected pair, and returns it with its active side.
fn start_pair(sandbox: &Sandbox) -> Result<(Pair, Side)> {
    // The slower timer keeps the role in place on a loaded machine.
    let spec = router().setup(STATIC_UPLINK_SETUP).vrrp_interval_ms(500);
    let mut pair = Pair::bootstrap(sandbox, spec)?;
    pair.join_second_node()?;
    let active = pair.wait_until_ready()?;
    Ok((pair, active))
}
