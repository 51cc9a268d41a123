//! Cases for the server, the relay agent and the DNS forwarder.

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;

use anyhow::{Result, ensure};
use integration::partition::DataNetwork;
use integration::{Pair, packages, wait};
use lab::cluster::Member;
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{LAN_GATEWAY, LAN_GATEWAY_V6};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::programs::{Dhclient, provider, resolves};
use super::{configuration, join, launch, leased, prepare, shows, start};
use crate::gateway::run;

pub(super) const UPLINK: &str = "WAN address 203.0.113.1 prefix-length 24\n";
pub(super) const POOL: &str = "SERVER address-pool 192.0.2.10 end-address 192.0.2.15\n";
pub(super) const FORWARDER: &str = "\
router pair dns server 203.0.113.10
LAN dns-forwarder true
SERVER domain-name office.example
";
const OPTIONS: &str = "\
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
pub(super) const REPLICATED: &str = r#""replicated":true"#;

pub(super) fn leases_and_dns_survive_a_failover(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = start(sandbox, UPLINK)?;
    let standby = active.other();
    let _resolver = provider(
        &pair.network.server,
        pair.directory(),
        "--address=/www.example/203.0.113.80",
    )?;
    pair.commit(active, &configuration(&[UPLINK, POOL, OPTIONS].concat()))?;
    shows(&pair, active, "dhcp", REPLICATED)?;
    let (desk, host) = join(&pair, "lan", "desk")?;
    let address = desk.address()?;
    ensure!(
        leased(&pair, standby)? == [address.to_string()],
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
        ensure!(desk.get(&format!("new_{name}"))? == value);
    }
    let resolve = |pair: &Pair| {
        resolves(&host, LAN_GATEWAY, "www.example", "203.0.113.80")?;
        resolves(&host, LAN_GATEWAY, "+tcp tcp.www.example", "203.0.113.80")?;
        resolves(
            &pair.network.client,
            LAN_GATEWAY_V6,
            "desk.office.example",
            &address.to_string(),
        )
    };
    resolve(&pair)?;
    ensure!(
        run(
            &pair.network.server,
            "dig -r +time=1 +tries=1 @203.0.113.1 www.example"
        )
        .is_err()
    );

    pair.fail(active)?;
    ensure!(desk.renewed()? == address);
    resolve(&pair)?;
    run(
        &pair.network.client,
        "ip link set lan0 address 02:00:00:00:00:77",
    )?;
    let printer = Dhclient::start(&pair.network.client, "lan0", pair.directory())?;
    ensure!(
        printer.address()? == Ipv4Addr::new(192, 0, 2, 77)
            && printer.get("new_interface_mtu")? == "1400"
    );
    Ok(())
}

/// Hosts whose addresses must all differ.
#[derive(Default)]
struct Hosts(Vec<(Dhclient, Host)>);

impl Hosts {
    fn add(&mut self, pair: &Pair, bridge: &str, count: usize) -> Result<()> {
        for _ in 0..count {
            self.0
                .push(join(pair, bridge, &format!("h{}", self.0.len()))?);
        }
        let addresses = self
            .0
            .iter()
            .map(|(client, _)| client.address())
            .collect::<Result<BTreeSet<_>>>()?;
        ensure!(addresses.len() == self.0.len(), "{addresses:?}");
        Ok(())
    }
}

pub(super) fn two_active_nodes_lease_no_address_twice(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = start(sandbox, &[UPLINK, POOL].concat())?;
    let (other, mut hosts) = (active.other(), Hosts::default());
    shows(&pair, active, "dhcp", REPLICATED)?;
    hosts.add(&pair, "lan", 2)?;
    pair.kill(Member::Witness)?;
    pair.partition(other, &[DataNetwork::Wan])?;
    pair.network.split_lan(other)?;
    pair.wait_until_active(other)?;
    hosts.add(&pair, "lan", 2)?;
    hosts.add(&pair, "half", 2)?;
    let (late, _host) = join(&pair, "lan", "late")?;
    pair.wait_for_alarm(active, "dhcp-pool-exhausted")?;

    pair.heal_partition(other, &[DataNetwork::Lan, DataNetwork::Wan])?;
    pair.start(Member::Witness)?;
    pair.wait_until_ready()?;
    for side in Side::BOTH {
        wait::until_true("the merged leases", || Ok(leased(&pair, side)?.len() == 6))?;
    }
    ensure!(late.get("new_ip_address").is_err());
    let (first, host) = hosts.0.remove(0);
    let address = first.address()?;
    // The address goes right after the release, which therefore cannot wait for ARP.
    run(
        &host,
        "ip neighbour replace 192.0.2.1 lladdr 00:00:5e:00:01:0a dev lan0",
    )?;
    first.release(&host)?;
    ensure!(late.address()? == address);
    Ok(())
}

pub(super) fn a_node_with_an_old_or_damaged_file_leases_no_address_twice(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = start(sandbox, &[UPLINK, POOL].concat())?;
    let (stale, mut hosts) = (active.other(), Hosts::default());
    shows(&pair, active, "dhcp", REPLICATED)?;
    hosts.add(&pair, "lan", 2)?;
    pair.kill(Member::Node(stale))?;
    pair.kill(Member::Witness)?;
    hosts.add(&pair, "lan", 1)?;
    pair.kill(Member::Node(active))?;
    pair.start(Member::Node(stale))?;
    pair.wait_until_active(stale)?;
    ensure!(leased(&pair, stale)?.len() == 2);
    hosts.add(&pair, "lan", 2)?;
    pair.start(Member::Node(active))?;
    wait::until_true("the merged leases", || Ok(leased(&pair, stale)?.len() == 5))?;
    shows(&pair, active, "dhcp", REPLICATED)?;

    pair.kill(Member::Node(active))?;
    pair.kill(Member::Node(stale))?;
    fs::write(
        pair.home(Member::Node(active)).join("data/dhcp.leases"),
        "damaged",
    )?;
    pair.start(Member::Node(active))?;
    pair.wait_for_alarm(active, "dhcp-lease-file")?;
    // Five hosts answer probes, and the sixth address belongs to this node.
    hosts.add(&pair, "lan", 1)?;
    pair.start(Member::Node(stale))?;
    wait::until_true(
        "the merged leases",
        || Ok(leased(&pair, active)?.len() == 6),
    )
}

pub(super) fn a_missing_dnsmasq_raises_an_alarm_and_a_failed_one_restarts(
    sandbox: &Sandbox,
) -> Result<()> {
    let program = sandbox.directory().join("dnsmasq");
    let key = format!("dnsmasq-program = \"{}\"\n", program.display());
    let mut pair = prepare(sandbox, &[UPLINK, POOL, FORWARDER].concat(), &key)?;
    let _resolver = provider(&pair.network.server, pair.directory(), "")?;
    launch(&mut pair)?;
    pair.wait_for_alarm(Side::A, "dnsmasq-down")?;
    shows(&pair, Side::A, "alarms", "install the package dnsmasq-base")?;
    std::os::unix::fs::symlink(packages::program("dnsmasq")?, &program)?;
    let active = pair.wait_until_ready()?;
    resolves_client(&pair, "first")?;
    kill(daemon(&pair, active)?, Signal::SIGKILL)?;
    resolves_client(&pair, "second")?;
    let status = format!("/proc/{}/status", daemon(&pair, active)?);
    pair.kill(Member::Node(active))?;
    wait::until_true("dnsmasq to end with its node", || {
        Ok(fs::read_to_string(&status).map_or(true, |it| it.contains("zombie")))
    })
}

/// Adds a DHCP client, and waits until the forwarder resolves its name.
pub(super) fn resolves_client(pair: &Pair, name: &str) -> Result<()> {
    let (client, host) = join(pair, "lan", name)?;
    let address = client.address()?.to_string();
    resolves(
        &host,
        LAN_GATEWAY,
        &format!("{name}.office.example"),
        &address,
    )
}

/// The dnsmasq that a node has started.
pub(super) fn daemon(pair: &Pair, side: Side) -> Result<Pid> {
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

pub(super) fn the_relay_works_on_both_nodes(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = start(
        sandbox,
        &[
            UPLINK,
            "LAN dhcp-relay 203.0.113.9\nLAN dhcp-relay 203.0.113.10",
        ]
        .concat(),
    )?;
    run(
        &pair.network.server,
        "ip route add 192.0.2.0/24 via 203.0.113.1",
    )?;
    let _server = provider(
        &pair.network.server,
        pair.directory(),
        "--dhcp-range=192.0.2.10,192.0.2.15,255.255.255.0",
    )?;
    let mut hosts = Hosts::default();
    hosts.add(&pair, "lan", 1)?;
    pair.fail(active)?;
    hosts.add(&pair, "lan", 1)?;
    for (client, _) in &hosts.0 {
        ensure!(
            client.get("new_routers")? == "192.0.2.1"
                && client.get("new_dhcp_server_identifier")? == "203.0.113.10"
        );
    }
    Ok(())
}
