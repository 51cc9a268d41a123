//! Linux hosts that configure themselves from router advertisements.

use std::process::Command;

use anyhow::{Result, ensure};
use integration::sockets::{check_two_way_bulk_transfer, connect_tcp, listen_tcp};
use integration::{Pair, packages, wait};
use lab::VlanTrunk;
use lab::cluster::Member;
use lab::host::Host;
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::site::HostSpec;
use lab::topology::Side;
use lab::topology::pair_witness::{SERVER_V6, WAN_ADDRESS_V6};

use super::{configure_lan_interface, run_on_host, start_pair_with_hooks, wait_for_output};

fn add_slaac_host(pair: &Pair, vlan: u16) -> Result<Host> {
    let name = format!("v{vlan}");
    let host = pair.add_host(&HostSpec::new(&name).port(&format!("lan-{vlan}"), "lan0"))?;
    host.set_sysctl("ipv6.conf.lan0.accept_ra", "1")?;
    configure_lan_interface(
        pair,
        Side::A,
        &name,
        &[
            &format!("vlan {vlan}"),
            "tenant lan",
            "mtu 1400",
            &format!("address 2001:db8:{vlan}::1 prefix-length 64"),
            "router-advertisement true",
            "router-advertisement-options dns-server 2001:db8::53",
            "router-advertisement-options dns-search-domain office.example",
            "router-advertisement-options preference high",
        ],
    )?;
    run_on_host(
        &pair.network.server,
        &format!("ip route replace 2001:db8:{vlan}::/64 via {WAN_ADDRESS_V6}"),
    )?;
    wait_for_output(
        &host,
        "ip -6 address show -tentative",
        &format!("2001:db8:{vlan}:"),
    )?;
    let route = wait_for_output(&host, "ip -6 route show default", "via fe80::5e00:20a")?;
    ensure!(
        route.contains("mtu 1400") && route.contains("pref high"),
        "{route}"
    );
    Ok(host)
}

pub(super) fn slaac_hosts_on_a_trunk_keep_their_default_router_across_failovers(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, first) = start_pair_with_hooks(sandbox, "", "")?;
    let _trunk = VlanTrunk::new(&pair.network.switch, "lan", &[10, 20])?;
    let hosts = [add_slaac_host(&pair, 10)?, add_slaac_host(&pair, 20)?];
    let [staff, guest] = &hosts;
    let mut monitor = Command::new(packages::find_program("ip")?);
    monitor.args(["-6", "monitor", "route"]);
    let monitor = Process::start(staff, "monitor", monitor, &pair.directory().join("routes"))?;
    let server = listen_tcp(&pair.network.server, SERVER_V6.into())?;
    let mut connections = Vec::new();
    for host in &hosts {
        connections.push((connect_tcp(host, server.local_addr()?)?, server.accept()?.0));
    }
    pair.wait_for_replication(2)?;

    // A switchover, then a failure.
    pair.terminate(Member::Node(first))?;
    pair.start(Member::Node(first))?;
    let active = pair.wait_until_ready()?;
    run_on_host(guest, "ip -6 route flush proto ra")?;
    pair.power_off(active)?;
    wait_for_output(guest, "ip -6 route show default", "via fe80:")?;
    for (host, (client, server)) in hosts.iter().zip(&mut connections) {
        run_on_host(host, "ip neigh flush all")?;
        check_two_way_bulk_transfer(client, server)?;
    }
    // The takeover causes only three advertisements, so the others are solicited.
    for _ in 0..4 {
        let reply = wait_for_output(staff, "rdisc6 -1 -n lan0", "00:00:5E:00:02:0A")?;
        ensure!(
            reply.contains("2001:db8::53")
                && reply.contains("office.example")
                && !reply.contains("db8:20:"),
            "{reply}"
        );
    }

    let survivor = active.other();
    configure_lan_interface(
        &pair,
        survivor,
        "v10",
        &[
            "address 2001:db8:11::1 prefix-length 64",
            "delete address 2001:db8:10::1",
        ],
    )?;
    wait_for_output(staff, "ip -6 address show deprecated", "2001:db8:10:")?;
    wait_for_output(staff, "ip -6 address show -deprecated", "2001:db8:11:")?;
    let lost_route = || Ok(monitor.log_tail(100).contains("Deleted default"));
    ensure!(!lost_route()?, "{}", monitor.log_tail(100));
    configure_lan_interface(&pair, survivor, "v10", &["router-advertisement false"])?;
    wait::until_true("the final advertisement", lost_route)
}
