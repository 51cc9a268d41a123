//! Network cards that are full or prune by source address, and switches that return frames.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::sockets::{bind_udp, expect_no_datagram, receive_datagram, udp_round_trip};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, SERVER, WAN_ADDRESS};

use super::run_on_host;
use crate::router;

pub(crate) const CASES: &[Case] = &[
    case!(new_flows_wait_in_the_qdisc_and_arp_overtakes_them),
    case!(returned_frames_are_neither_conflicts_nor_foreign_routers),
    case!(virtual_mac_addresses_stay_out_of_the_unicast_filter),
];

fn new_flows_wait_in_the_qdisc_and_arp_overtakes_them(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    let (node, network) = (pair.host(Member::Node(active)), &pair.network);
    let set_rate = |rate| {
        let tbf = format!("tbf rate {rate} burst 4k limit 1m");
        run_on_host(
            node,
            &format!("tc qdisc replace dev wan0 root handle 1: {tbf}"),
        )
    };
    let sockets = || -> Result<_> {
        let client = bind_udp(&network.client, CLIENT.into())?;
        Ok((client, bind_udp(&network.server, SERVER.into())?))
    };
    let ((uploader, sink), (client, server)) = (sockets()?, sockets()?);
    udp_round_trip(&uploader, &sink, 100, WAN_ADDRESS.into())?;
    set_rate("64kbit")?;
    run_on_host(node, "tc qdisc add dev wan0 parent 1:1 pfifo_fast")?;
    // These take 20 s to leave. More would block the sender, whose socket they stay charged to.
    for _ in 0..80 {
        uploader.send_to(&[0; 1_400], sink.local_addr()?)?;
    }
    client.send_to(b"new", server.local_addr()?)?;

    run_on_host(&network.server, "ip neigh flush all")?;
    wait::until_true("an ARP reply", || {
        sink.send_to(b"resolve", (WAN_ADDRESS, 9))?;
        let entry = run_on_host(&network.server, &format!("ip neigh show {WAN_ADDRESS}"))?;
        Ok(entry.contains("REACHABLE"))
    })?;
    expect_no_datagram(&server, Duration::from_millis(200))?;
    run_on_host(
        node,
        "tc qdisc change dev wan0 root handle 1: tbf rate 100mbit burst 64k limit 1m",
    )?;
    server.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
    ensure!(receive_datagram(&server)?.0 == b"new");
    pair.expect_no_failover(active, Duration::from_millis(200))
}

fn returned_frames_are_neither_conflicts_nor_foreign_routers(sandbox: &Sandbox) -> Result<()> {
    let (pair, first) = Pair::launch(sandbox, router())?;
    for node in Side::BOTH.map(|it| pair.network.node(it)) {
        for port in [node.lan.name(), node.wan.name()] {
            let command = format!("bridge link set dev {port} hairpin on");
            run_on_host(pair.network.switch.host(), &command)?;
        }
    }
    pair.run_cli(first, &["request", "ha", "switchover"])?
        .expect_success("")?;
    pair.wait_for_ha_verdict(first.other(), "protected")?;
    // This covers the second burst of announcements.
    wait::check_repeatedly_for(Duration::from_secs(7), || {
        for side in Side::BOTH {
            let shown = [pair.show(side, "ha")?, pair.show(side, "vrrp")?];
            let shown = shown.map(|it| it.to_string()).concat();
            let findings = ["another router", "is claimed", "is ignored", "\"own\""];
            ensure!(!findings.iter().any(|it| shown.contains(it)), "{shown}");
        }
        Ok(())
    })
}

fn virtual_mac_addresses_stay_out_of_the_unicast_filter(sandbox: &Sandbox) -> Result<()> {
    let (pair, _) = Pair::launch(sandbox, router())?;
    for node in Side::BOTH.map(|it| pair.host(Member::Node(it))) {
        let filter = run_on_host(node, "bridge fdb show dev lan0")?;
        ensure!(!filter.contains("00:00:5e:00:0"), "{filter}");
        let link = run_on_host(node, "ip -details link show dev lan0")?;
        ensure!(!link.contains("promiscuity 0"), "{link}");
    }
    Ok(())
}
