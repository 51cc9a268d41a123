//! Linux hosts that configure themselves from router advertisements.

use std::process::Command;

use anyhow::{Result, ensure};
use integration::sockets::{connect, listener, transfer_bulk};
use integration::{Pair, packages, wait};
use lab::Trunk;
use lab::cluster::Member;
use lab::host::Host;
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{SERVER_V6, WAN_ADDRESS_V6};

use super::{configure, prints, run, start};

fn slaac_host(pair: &Pair, trunk: &Trunk, vlan: u16) -> Result<Host> {
    let name = format!("v{vlan}");
    let host = trunk.host(&pair.network.switch, &name, vlan)?;
    host.set_sysctl("ipv6.conf.lan0.accept_ra", "1")?;
    configure(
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
    run(
        &pair.network.server,
        &format!("ip route replace 2001:db8:{vlan}::/64 via {WAN_ADDRESS_V6}"),
    )?;
    prints(
        &host,
        "ip -6 address show -tentative",
        &format!("2001:db8:{vlan}:"),
    )?;
    let route = prints(&host, "ip -6 route show default", "via fe80::5e00:20a")?;
    ensure!(
        route.contains("mtu 1400") && route.contains("pref high"),
        "{route}"
    );
    Ok(host)
}

pub(super) fn slaac_hosts_on_a_trunk_keep_their_router(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, first) = start(sandbox, "", "")?;
    let trunk = Trunk::new(&pair.network.switch, "lan", &[10, 20])?;
    let hosts = [
        slaac_host(&pair, &trunk, 10)?,
        slaac_host(&pair, &trunk, 20)?,
    ];
    let [staff, guest] = &hosts;
    let mut monitor = Command::new(packages::program("ip")?);
    monitor.args(["-6", "monitor", "route"]);
    let monitor = Process::start(staff, "monitor", monitor, &pair.directory().join("routes"))?;
    let server = listener(&pair.network.server, SERVER_V6.into())?;
    let mut connections = Vec::new();
    for host in &hosts {
        connections.push((connect(host, server.local_addr()?)?, server.accept()?.0));
    }
    pair.wait_for_replication(2)?;

    // A switchover, then a failure.
    pair.terminate(Member::Node(first))?;
    pair.start(Member::Node(first))?;
    let active = pair.wait_until_ready()?;
    run(guest, "ip -6 route flush proto ra")?;
    pair.fail(active)?;
    prints(guest, "ip -6 route show default", "via fe80:")?;
    for (host, (client, server)) in hosts.iter().zip(&mut connections) {
        run(host, "ip neigh flush all")?;
        transfer_bulk(client, server)?;
    }
    // The takeover causes only three advertisements, so the others are solicited.
    for _ in 0..4 {
        let reply = prints(staff, "rdisc6 -1 -n lan0", "00:00:5E:00:02:0A")?;
        ensure!(
            reply.contains("2001:db8::53")
                && reply.contains("office.example")
                && !reply.contains("db8:20:"),
            "{reply}"
        );
    }

    let survivor = active.other();
    configure(
        &pair,
        survivor,
        "v10",
        &[
            "address 2001:db8:11::1 prefix-length 64",
            "delete address 2001:db8:10::1",
        ],
    )?;
    prints(staff, "ip -6 address show deprecated", "2001:db8:10:")?;
    prints(staff, "ip -6 address show -deprecated", "2001:db8:11:")?;
    let lost_route = || Ok(monitor.log_tail(100).contains("Deleted default"));
    ensure!(!lost_route()?, "{}", monitor.log_tail(100));
    configure(&pair, survivor, "v10", &["router-advertisement false"])?;
    wait::until_true("the final advertisement", lost_route)
}
