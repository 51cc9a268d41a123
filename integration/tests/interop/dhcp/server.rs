//! Cases for the server, the relay agent and the DNS forwarder.

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;

use anyhow::{Result, ensure};
use integration::{Pair, packages, wait};
use lab::cluster::Member;
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::site::LanOrWan;
use lab::topology::Side;
use lab::topology::pair_witness::{LAN_GATEWAY, LAN_GATEWAY_V6};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::programs::{Dhclient, start_dnsmasq, wait_for_dns_answer};
use super::{add_dhcp_client, base_config_with_lines, leased_addresses, prepare_pair, start_pair};
use crate::gateway::run_on_host;

pub(super) const STATIC_UPLINK_CONFIG: &str = "WAN address 203.0.113.1 prefix-length 24\n";
pub(super) const POOL_CONFIG: &str = "SERVER address-pool 192.0.2.10 end-address 192.0.2.15\n";
pub(super) const DNS_FORWARDER_CONFIG: &str = "\
router pair dns server 203.0.113.10
LAN dns-forwarder true
SERVER domain-name office.example
";
const DNS_AND_OPTIONS_CONFIG: &str = "\
router pair dns server 203.0.113.10
LAN dns-forwarder true
LAN address 2001:db8:1::1 prefix-length 64
SERVER max-lease-time 12
SERVER domain-name office.example
SERVER address-pool 192.0.2.10 ntp-server 192.0.2.123
SERVER static-route 198.51.100.0/24 gateway 192.0.2.9
SERVER custom 67 value \"a,b\"
SERVER static-assignment 192.0.2.77 link-layer-address 02:00:00:00:00:77
SERVER static-assignment 192.0.2.77 interface-mtu 1400
";
pub(super) const LEASE_REPLICATED_JSON: &str = r#""replicated":true"#;

pub(super) fn leases_and_dns_survive_a_failover(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = start_pair(sandbox, STATIC_UPLINK_CONFIG)?;
    let standby = active.other();
    let _resolver = start_dnsmasq(
        &pair.network.server,
        pair.directory(),
        "--address=/www.example/203.0.113.80",
    )?;
    pair.commit(
        active,
        &base_config_with_lines(
            &[STATIC_UPLINK_CONFIG, POOL_CONFIG, DNS_AND_OPTIONS_CONFIG].concat(),
        ),
    )?;
    pair.wait_for_show_text(active, "dhcp", LEASE_REPLICATED_JSON)?;
    let (desk, host) = add_dhcp_client(&pair, "lan", "desk")?;
    let address = desk.wait_for_address()?;
    ensure!(
        leased_addresses(&pair, standby)? == [address.to_string()],
        "the ACK preceded the copy"
    );
    for (name, value) in [
        ("routers", "192.0.2.1"),
        ("domain_name_servers", "192.0.2.1"),
        ("dhcp_server_identifier", "192.0.2.1"),
        ("domain_name", "office.example"),
        ("ntp_servers", "192.0.2.123"),
        ("bootfile_name", "a,b"),
        ("routes", "0 192 0 2 1 24 198 51 100 192 0 2 9"),
    ] {
        ensure!(desk.lease_variable(&format!("new_{name}"))? == value);
    }
    let resolve = |pair: &Pair| {
        wait_for_dns_answer(&host, LAN_GATEWAY, "www.example", "203.0.113.80")?;
        wait_for_dns_answer(&host, LAN_GATEWAY, "+tcp tcp.www.example", "203.0.113.80")?;
        wait_for_dns_answer(
            &pair.network.client,
            LAN_GATEWAY_V6,
            "desk.office.example",
            &address.to_string(),
        )
    };
    resolve(&pair)?;
    let wan_query = "dig -r +time=1 +tries=1 @203.0.113.1 www.example";
    ensure!(run_on_host(&pair.network.server, wan_query).is_err());

    pair.power_off(active)?;
    ensure!(desk.wait_for_renewal()? == address);
    resolve(&pair)?;
    run_on_host(
        &pair.network.client,
        "ip link set lan0 address 02:00:00:00:00:77",
    )?;
    let printer = Dhclient::start(&pair.network.client, "lan0", pair.directory())?;
    ensure!(
        printer.wait_for_address()? == Ipv4Addr::new(192, 0, 2, 77)
            && printer.lease_variable("new_interface_mtu")? == "1400"
    );
    Ok(())
}

/// A set of DHCP client hosts, whose leased addresses must all differ.
#[derive(Default)]
struct DhcpClients(Vec<(Dhclient, Host)>);

impl DhcpClients {
    fn add_clients(&mut self, pair: &Pair, bridge: &str, count: usize) -> Result<()> {
        for _ in 0..count {
            self.0.push(add_dhcp_client(
                pair,
                bridge,
                &format!("h{}", self.0.len()),
            )?);
        }
        let addresses = self
            .0
            .iter()
            .map(|(client, _)| client.wait_for_address())
            .collect::<Result<BTreeSet<_>>>()?;
        ensure!(addresses.len() == self.0.len(), "{addresses:?}");
        Ok(())
    }
}

pub(super) fn dual_active_nodes_never_lease_the_same_address(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = start_pair(sandbox, &[STATIC_UPLINK_CONFIG, POOL_CONFIG].concat())?;
    let (other, mut hosts) = (active.other(), DhcpClients::default());
    pair.wait_for_show_text(active, "dhcp", LEASE_REPLICATED_JSON)?;
    hosts.add_clients(&pair, "lan", 2)?;
    pair.kill(Member::Witness)?;
    pair.partition(other, &[LanOrWan::Wan])?;
    pair.network.split_lan(other)?;
    pair.wait_until_active(other)?;
    hosts.add_clients(&pair, "lan", 2)?;
    hosts.add_clients(&pair, "half", 2)?;
    let (late, _host) = add_dhcp_client(&pair, "lan", "late")?;
    pair.wait_for_alarm(active, "dhcp-pool-exhausted")?;

    pair.heal_partition(other, &[LanOrWan::Lan, LanOrWan::Wan])?;
    pair.start(Member::Witness)?;
    pair.wait_until_ready()?;
    for side in Side::BOTH {
        wait::until_true("the merged leases", || {
            Ok(leased_addresses(&pair, side)?.len() == 6)
        })?;
    }
    ensure!(late.lease_variable("new_ip_address").is_err());
    let (first, host) = hosts.0.remove(0);
    let address = first.wait_for_address()?;
    // The client removes its address right after the release, which therefore cannot wait for ARP.
    run_on_host(
        &host,
        "ip neighbour replace 192.0.2.1 lladdr 00:00:5e:00:01:0a dev lan0",
    )?;
    first.release(&host)?;
    ensure!(late.wait_for_address()? == address);
    Ok(())
}

pub(super) fn outdated_or_damaged_lease_file_causes_no_duplicate_lease(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = start_pair(sandbox, &[STATIC_UPLINK_CONFIG, POOL_CONFIG].concat())?;
    let (stale, mut hosts) = (active.other(), DhcpClients::default());
    pair.wait_for_show_text(active, "dhcp", LEASE_REPLICATED_JSON)?;
    hosts.add_clients(&pair, "lan", 2)?;
    pair.kill(Member::Node(stale))?;
    pair.kill(Member::Witness)?;
    hosts.add_clients(&pair, "lan", 1)?;
    pair.kill(Member::Node(active))?;
    pair.start(Member::Node(stale))?;
    pair.wait_until_active(stale)?;
    ensure!(leased_addresses(&pair, stale)?.len() == 2);
    hosts.add_clients(&pair, "lan", 2)?;
    pair.start(Member::Node(active))?;
    wait::until_true("the merged leases", || {
        Ok(leased_addresses(&pair, stale)?.len() == 5)
    })?;
    pair.wait_for_show_text(active, "dhcp", LEASE_REPLICATED_JSON)?;

    pair.kill(Member::Node(active))?;
    pair.kill(Member::Node(stale))?;
    fs::write(
        pair.member_dir(Member::Node(active))
            .join("data/dhcp.leases"),
        "damaged",
    )?;
    pair.start(Member::Node(active))?;
    pair.wait_for_alarm(active, "dhcp-lease-file")?;
    // Five hosts answer probes, and the sixth address belongs to this node.
    hosts.add_clients(&pair, "lan", 1)?;
    pair.start(Member::Node(stale))?;
    wait::until_true("the merged leases", || {
        Ok(leased_addresses(&pair, active)?.len() == 6)
    })
}

pub(super) fn a_missing_dnsmasq_raises_an_alarm_and_a_failed_one_restarts(
    sandbox: &Sandbox,
) -> Result<()> {
    let program = sandbox.directory().join("dnsmasq");
    let key = format!("dnsmasq-program = \"{}\"\n", program.display());
    let mut pair = prepare_pair(
        sandbox,
        &[STATIC_UPLINK_CONFIG, POOL_CONFIG, DNS_FORWARDER_CONFIG].concat(),
        &key,
    )?;
    let _resolver = start_dnsmasq(&pair.network.server, pair.directory(), "")?;
    pair.start_members()?;
    pair.wait_for_alarm(Side::A, "dnsmasq-down")?;
    pair.wait_for_show_text(Side::A, "alarms", "install the package dnsmasq-base")?;
    std::os::unix::fs::symlink(packages::find_program("dnsmasq")?, &program)?;
    let active = pair.wait_until_ready()?;
    check_client_name_resolves(&pair, "first")?;
    kill(dnsmasq_pid(&pair, active)?, Signal::SIGKILL)?;
    check_client_name_resolves(&pair, "second")?;
    let status = format!("/proc/{}/status", dnsmasq_pid(&pair, active)?);
    pair.kill(Member::Node(active))?;
    wait::until_true("dnsmasq to end with its node", || {
        Ok(fs::read_to_string(&status).map_or(true, |it| it.contains("zombie")))
    })
}

/// Adds a DHCP client, and waits until the forwarder resolves its name.
pub(super) fn check_client_name_resolves(pair: &Pair, name: &str) -> Result<()> {
    let (client, host) = add_dhcp_client(pair, "lan", name)?;
    let address = client.wait_for_address()?.to_string();
    wait_for_dns_answer(
        &host,
        LAN_GATEWAY,
        &format!("{name}.office.example"),
        &address,
    )
}

/// Waits for the dnsmasq process that a node has started, and returns its process ID.
pub(super) fn dnsmasq_pid(pair: &Pair, side: Side) -> Result<Pid> {
    let parent = format!("PPid:\t{}\n", pair.process_id(Member::Node(side))?);
    let is_daemon = |id: &i32| {
        fs::read_to_string(format!("/proc/{id}/status")).is_ok_and(|it| {
            it.starts_with("Name:\tdnsmasq") && it.contains(&parent) && !it.contains("zombie")
        })
    };
    wait::until("dnsmasq", || {
        Ok(fs::read_dir("/proc")?
            .filter_map(|it| it.ok()?.file_name().to_str()?.parse().ok())
            .find(is_daemon)
            .map(Pid::from_raw))
    })
}

pub(super) fn dhcp_relay_raises_an_alarm_until_its_server_replies(sandbox: &Sandbox) -> Result<()> {
    let lines = [STATIC_UPLINK_CONFIG, "LAN dhcp-relay 203.0.113.10"].concat();
    let (pair, active) = start_pair(sandbox, &lines)?;
    let server = &pair.network.server;
    run_on_host(server, "ip route add 192.0.2.0/24 via 203.0.113.1")?;
    let (client, _host) = add_dhcp_client(&pair, "lan", "waiting")?;
    pair.wait_for_show_text(active, "dhcp", "no DHCP server replies")?;
    pair.wait_for_alarm(active, "dhcp-relay-no-reply")?;
    pair.wait_for_ha_verdict(active, "protected")?;
    let options = "--dhcp-range=192.0.2.10,192.0.2.15,255.255.255.0";
    let _server = start_dnsmasq(server, pair.directory(), options)?;
    client.wait_for_address()?;
    wait::until_true("the end of the alarm", || {
        let alarms = pair.show(active, "alarms")?.to_string();
        Ok(!alarms.contains("dhcp-relay-no-reply"))
    })
}

pub(super) fn dhcp_relay_works_before_and_after_a_failover(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = start_pair(
        sandbox,
        &[
            STATIC_UPLINK_CONFIG,
            "LAN dhcp-relay 203.0.113.9\nLAN dhcp-relay 203.0.113.10",
        ]
        .concat(),
    )?;
    pair.network
        .server
        .add_route("192.0.2.0/24", "203.0.113.1")?;
    let _server = start_dnsmasq(
        &pair.network.server,
        pair.directory(),
        "--dhcp-range=192.0.2.10,192.0.2.15,255.255.255.0",
    )?;
    let mut hosts = DhcpClients::default();
    hosts.add_clients(&pair, "lan", 1)?;
    pair.power_off(active)?;
    hosts.add_clients(&pair, "lan", 1)?;
    for (client, _) in &hosts.0 {
        ensure!(
            client.lease_variable("new_routers")? == "192.0.2.1"
                && client.lease_variable("new_dhcp_server_identifier")? == "203.0.113.10"
        );
    }
    Ok(())
}
