//! The DHCP server, relay agent and client and the DNS forwarder, against dhclient, dig and dnsmasq.

mod client;
mod clocks;
mod daemons;
mod dns;
mod dns_changes;
mod dns_protection;
mod dns_repeats;
mod hosts;
mod options;
mod own_traffic;
pub(crate) mod programs;
mod providers;
mod server;
mod storage;
mod uplink;

use anyhow::Result;
use integration::Pair;
use integration::reply::string_field;
use lab::harness::{Case, case};
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::site::HostSpec;
use lab::topology::Side;

use self::client::{
    a_colliding_wan_lease_is_refused_and_a_new_wan_address_is_applied,
    nat_address_of_the_gateway_of_an_infinite_lease_raises_an_alarm,
    the_wan_lease_survives_a_failover_and_a_cold_start,
};
use self::clocks::{
    sessions_survive_takeover_with_an_expired_copy_of_the_wan_lease,
    wall_clock_steps_do_not_change_remaining_lease_times,
};
use self::daemons::{
    a_hung_dnsmasq_restarts_and_a_dead_resolver_is_reported,
    dns_keeps_using_the_learned_resolver_after_the_wan_lease_expires,
    dnsmasq_crash_loop_is_reported_as_one_continuous_fault,
};
use self::dns::{
    local_names_and_domain_servers_need_no_upstream_resolver,
    one_host_cannot_use_up_the_dns_forwarder,
};
use self::dns_changes::{
    commits_of_records_domains_and_resolvers_lose_no_query,
    leased_resolver_that_is_internal_or_silent_loses_no_query,
};
use self::hosts::{
    addresses_are_probed_through_the_peers_link,
    dhclient_dhcpcd_and_udhcpc_keep_their_leases_and_names_in_a_failover,
    hosts_boot_from_the_network_and_a_cleared_lease_frees_its_reservation,
};
use self::options::dhcp_server_sends_every_option_type_without_dnsmasq;
use self::own_traffic::dns_forwarder_gets_replies_despite_port_forwarding_of_all_ports;
use self::programs::Dhclient;
use self::server::{
    a_missing_dnsmasq_raises_an_alarm_and_a_failed_one_restarts,
    dhcp_relay_raises_an_alarm_until_its_server_replies,
    dhcp_relay_works_before_and_after_a_failover, dual_active_nodes_never_lease_the_same_address,
    leases_and_dns_survive_a_failover, outdated_or_damaged_lease_file_causes_no_duplicate_lease,
};
use self::storage::{
    dhcp_keeps_leasing_addresses_when_both_disks_are_full,
    pair_with_lost_lease_files_renews_old_leases_without_duplicates,
};
use self::uplink::{
    wan_dhcp_client_declines_a_used_address_and_handles_unusual_leases,
    wan_dhcp_client_follows_a_dnsmasq_server_to_another_subnet,
    wan_dhcp_client_follows_a_kea_server_to_another_subnet,
    wan_dhcp_client_follows_an_isc_dhcpd_server_to_another_subnet,
};
use crate::gateway::mirrored_config;
use crate::router;

pub(crate) const CASES: &[Case] = &[
    case!(leases_and_dns_survive_a_failover),
    case!(local_names_and_domain_servers_need_no_upstream_resolver),
    case!(one_host_cannot_use_up_the_dns_forwarder),
    case!(dns_repeats::repeated_answers_equal_those_of_dnsmasq_through_expiry_and_commits),
    case!(dns_protection::block_lists_and_rebinding_protection_survive_a_failover),
    case!(dns_protection::answers_by_tls_are_validated_except_for_the_time_server),
    case!(dns_changes::a_block_list_of_a_million_names_loads_without_a_lost_query).mark_as_slow(),
    case!(commits_of_records_domains_and_resolvers_lose_no_query),
    case!(leased_resolver_that_is_internal_or_silent_loses_no_query),
    case!(dns_forwarder_gets_replies_despite_port_forwarding_of_all_ports),
    case!(dhcp_server_sends_every_option_type_without_dnsmasq),
    case!(dhclient_dhcpcd_and_udhcpc_keep_their_leases_and_names_in_a_failover),
    case!(addresses_are_probed_through_the_peers_link),
    case!(hosts_boot_from_the_network_and_a_cleared_lease_frees_its_reservation),
    case!(dual_active_nodes_never_lease_the_same_address),
    case!(outdated_or_damaged_lease_file_causes_no_duplicate_lease),
    case!(a_missing_dnsmasq_raises_an_alarm_and_a_failed_one_restarts),
    case!(dhcp_relay_works_before_and_after_a_failover),
    case!(dhcp_relay_raises_an_alarm_until_its_server_replies),
    case!(nat_address_of_the_gateway_of_an_infinite_lease_raises_an_alarm),
    case!(the_wan_lease_survives_a_failover_and_a_cold_start),
    case!(a_colliding_wan_lease_is_refused_and_a_new_wan_address_is_applied),
    case!(wan_dhcp_client_follows_a_dnsmasq_server_to_another_subnet).mark_as_slow(),
    case!(wan_dhcp_client_follows_an_isc_dhcpd_server_to_another_subnet).mark_as_slow(),
    case!(wan_dhcp_client_follows_a_kea_server_to_another_subnet),
    case!(wan_dhcp_client_declines_a_used_address_and_handles_unusual_leases),
    case!(wall_clock_steps_do_not_change_remaining_lease_times),
    case!(sessions_survive_takeover_with_an_expired_copy_of_the_wan_lease).mark_as_slow(),
    case!(a_hung_dnsmasq_restarts_and_a_dead_resolver_is_reported),
    case!(dnsmasq_crash_loop_is_reported_as_one_continuous_fault).mark_as_slow(),
    case!(dns_keeps_using_the_learned_resolver_after_the_wan_lease_expires).mark_as_slow(),
    case!(dhcp_keeps_leasing_addresses_when_both_disks_are_full),
    case!(pair_with_lost_lease_files_renews_old_leases_without_duplicates),
];

/// The base configuration followed by `lines`, in which `SERVER` also stands for the path of the DHCP server.
fn base_config_with_lines(lines: &str) -> String {
    let route = "router pair service-route internet service-name internet\n\
                 router pair service-route internet use-learned-routes true\n";
    let lines = lines.replace("SERVER", "LAN address 192.0.2.1 host-service dhcp-server");
    mirrored_config(&[route, &lines].concat())
}

fn start_pair(sandbox: &Sandbox, lines: &str) -> Result<(Pair, Side)> {
    Pair::launch(sandbox, router().config(&base_config_with_lines(lines)))
}

/// Prepares a pair with the additional configuration `lines`, and the additional `keys` in each node's `node.toml`.
fn prepare_pair(sandbox: &Sandbox, lines: &str, keys: &str) -> Result<Pair> {
    let spec = router().config(&base_config_with_lines(lines));
    Pair::build(sandbox, spec.node_keys(keys))
}

/// Creates the host `name` on `bridge`, and starts dhclient on it.
fn add_dhcp_client(pair: &Pair, bridge: &str, name: &str) -> Result<(Dhclient, Host)> {
    let host = pair.add_host(&HostSpec::new(name).port(bridge, "lan0"))?;
    Ok((Dhclient::start(&host, "lan0", pair.directory())?, host))
}

/// The addresses in a node's list of leases.
fn leased_addresses(pair: &Pair, side: Side) -> Result<Vec<String>> {
    Ok(pair
        .show_nonempty_array(side, "dhcp", "leases")?
        .iter()
        .map(|it| string_field(it, "address"))
        .collect())
}
