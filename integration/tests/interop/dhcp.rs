//! The DHCP server, relay agent and client and the DNS forwarder, against dhclient, dig and dnsmasq.

mod client;
mod clocks;
mod daemons;
mod options;
pub(crate) mod programs;
mod server;
mod storage;

use anyhow::{Result, ensure};
use integration::reply::string_field;
use integration::{Pair, PairOptions, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::Host;
use lab::link::PortConfig;
use lab::sandbox::Sandbox;
use lab::topology::Side;

use self::client::{
    a_colliding_lease_is_refused_and_a_new_address_is_applied,
    the_wan_lease_survives_a_failover_and_a_cold_start,
};
use self::clocks::{
    an_expired_copy_of_the_wan_lease_keeps_its_sessions, clock_steps_change_no_lease,
};
use self::daemons::{
    a_crash_loop_is_a_steady_fault, a_hung_dnsmasq_restarts_and_a_dead_resolver_is_reported,
    dns_outlasts_the_lease_that_named_the_resolver,
};
use self::options::a_server_without_dnsmasq_sends_every_kind_of_option;
use self::programs::Dhclient;
use self::server::{
    a_missing_dnsmasq_raises_an_alarm_and_a_failed_one_restarts,
    a_node_with_an_old_or_damaged_file_leases_no_address_twice, leases_and_dns_survive_a_failover,
    the_relay_works_on_both_nodes, two_active_nodes_lease_no_address_twice,
};
use self::storage::{
    a_rebuilt_pair_renews_old_leases_and_offers_other_addresses, full_disks_stop_no_lease,
};
use crate::TANDEM;

pub(crate) const CASES: &[Case] = &[
    case!(leases_and_dns_survive_a_failover),
    case!(a_server_without_dnsmasq_sends_every_kind_of_option),
    case!(two_active_nodes_lease_no_address_twice),
    case!(a_node_with_an_old_or_damaged_file_leases_no_address_twice),
    case!(a_missing_dnsmasq_raises_an_alarm_and_a_failed_one_restarts),
    case!(the_relay_works_on_both_nodes),
    case!(the_wan_lease_survives_a_failover_and_a_cold_start),
    case!(a_colliding_lease_is_refused_and_a_new_address_is_applied),
    case!(clock_steps_change_no_lease),
    case!(an_expired_copy_of_the_wan_lease_keeps_its_sessions).slow(),
    case!(a_hung_dnsmasq_restarts_and_a_dead_resolver_is_reported),
    case!(a_crash_loop_is_a_steady_fault).slow(),
    case!(dns_outlasts_the_lease_that_named_the_resolver).slow(),
    case!(full_disks_stop_no_lease),
    case!(a_rebuilt_pair_renews_old_leases_and_offers_other_addresses),
];

const MEMBERS: [Member; 3] = [
    Member::Node(Side::A),
    Member::Node(Side::B),
    Member::Witness,
];

const BASE: &str = "\
name lab
tenant lan name lan
service internet address 0.0.0.0/0
service internet access-policy lan permission allow
router pair service-route internet service-name internet
router pair service-route internet use-learned-routes true
DEVICE lan interface-name lan0
DEVICE lan vrrp enabled true
DEVICE lan vrrp vrid 10
DEVICE lan vrrp advertisement-interval 250
DEVICE wan interface-name wan0
DEVICE wan vrrp enabled true
DEVICE wan vrrp vrid 20
DEVICE wan vrrp advertisement-interval 250
LAN tenant lan
LAN address 192.0.2.1 prefix-length 24
LAN address 192.0.2.1 utility-ip-address 192.0.2.2
WAN source-nat true
router pair node b mirror a
router pair node b device-interface lan network-interface lan address 192.0.2.1 utility-ip-address 192.0.2.3
";

/// The base configuration and `lines`, with the words in capitals expanded.
fn configuration(lines: &str) -> String {
    let text: String = BASE
        .lines()
        .chain(lines.lines())
        .flat_map(|line| ["config authority ", line, "\n"])
        .collect();
    text.replace("SERVER", "LAN address 192.0.2.1 host-service dhcp-server")
        .replace("LAN", "DEVICE lan network-interface lan")
        .replace("WAN", "DEVICE wan network-interface wan")
        .replace("DEVICE", "router pair node a device-interface")
}

fn start(sandbox: &Sandbox, lines: &str) -> Result<(Pair, Side)> {
    let mut pair = prepare(sandbox, lines, "")?;
    launch(&mut pair)?;
    let active = pair.wait_until_ready()?;
    Ok((pair, active))
}

/// Starts all members, without waiting for them.
fn launch(pair: &mut Pair) -> Result<()> {
    MEMBERS.into_iter().try_for_each(|it| pair.start(it))
}

/// The binary under test.
fn program() -> String {
    std::env::var("TANDEM_PROGRAM").unwrap_or(TANDEM.to_owned())
}

/// Prepares a pair whose nodes have the additional `keys` in `node.toml`.
fn prepare(sandbox: &Sandbox, lines: &str, keys: &str) -> Result<Pair> {
    let edit = |name: &str, text: &str| match name {
        "site.conf" => configuration(lines),
        "node.toml" if text.contains("configuration =") => [keys, text].concat(),
        _ => text.to_owned(),
    };
    Pair::prepare(
        sandbox,
        &program(),
        PairOptions {
            edit: &edit,
            ..PairOptions::default()
        },
    )
}

/// A new host on `bridge` that runs dhclient.
fn join(pair: &Pair, bridge: &str, name: &str) -> Result<(Dhclient, Host)> {
    let host = Host::new(name)?;
    pair.network
        .switch
        .connect(&host, PortConfig::new(bridge, "lan0"))?;
    Ok((Dhclient::start(&host, "lan0", pair.directory())?, host))
}

/// Waits until the JSON of a node's `view` contains `text`.
fn shows(pair: &Pair, side: Side, view: &str, text: &str) -> Result<()> {
    wait::until_true(text, || {
        let reply = pair.show(side, view)?.to_string();
        ensure!(reply.contains(text), "{reply}");
        Ok(true)
    })
}

/// The addresses in a node's list of leases.
fn leased(pair: &Pair, side: Side) -> Result<Vec<String>> {
    Ok(pair
        .list(side, "dhcp", "leases")?
        .iter()
        .map(|it| string_field(it, "address"))
        .collect())
}
