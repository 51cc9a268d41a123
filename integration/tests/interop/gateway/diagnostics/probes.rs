//! Ping, service-ping, traceroute and `clear arp` against Linux hosts.

use anyhow::{Result, ensure};
use integration::Pair;
use integration::sockets::{bind_udp, udp_round_trip};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::site::Fault;
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, SERVER, WAN_ADDRESS};

use super::DENY_ONE_DESTINATION_CONFIG;
use crate::gateway::run_on_host;
use crate::router;

/// Ping commands with their expected exit status and output. 198.51.100.2 is behind the server, over a link with a
/// small MTU.
#[rustfmt::skip]
const PING_CASES: &[(&str, i32, &[&str])] = &[
    ("ping 203.0.113.10", 0, &["from 203.0.113.1 ", "4 sent, 4 received"]),
    ("ping 2001:db8:2::10", 0, &["4 received"]),
    ("ping 192.0.2.100 size 4000", 0, &["4 received"]),
    ("ping 192.0.2.100 --size 1473 --set-df-bit", 1, &["MTU of 1500"]),
    ("ping 198.51.100.2 --size 1472 --set-df-bit", 1, &["too-big from 203.0.113.10 mtu=1400"]),
    ("ping 198.51.100.2 --egress-interface wan --gateway-ip 203.0.113.10", 0, &["ttl=63"]),
    ("ping 198.51.100.2 --egress-interface lan", 1, &["no route"]),
    ("ping 198.51.100.200 -c 1", 1, &["prohibited from 203.0.113.10"]),
    ("ping 203.0.113.10 --source-ip 192.0.2.100", 1, &["not an active address"]),
    ("ping 203.0.113.10 --source-ip 2001:db8:2::1", 1, &["families"]),
    ("ping 192.0.2.255", 1, &["broadcast"]),
    ("ping 192.0.2", 1, &["unicast IP address"]),
    ("service-ping 203.0.113.10 --tenant lan -c 20", 0, &["internet", "20 received"]),
    ("service-ping 2001:db8:2::10 --tenant lan", 0, &["internet6", "4 received"]),
    ("service-ping 198.51.100.2 --tenant lan --size 1472 --set-df-bit", 1, &["mtu=1400"]),
    ("service-ping 203.0.113.66 --source-ip 192.0.2.100", 1, &["access-denied", "blocked", "No request"]),
    ("service-ping 203.0.113.10 --tenant guest", 1, &["no connected subnet"]),
];

fn add_hop_behind_server(pair: &Pair) -> Result<()> {
    let (server, far) = (&pair.network.server, &pair.network.witness);
    let process = pair.process_id(Member::Witness)?;
    server.set_sysctl("ipv4.ip_forward", "1")?;
    server.set_sysctl("ipv4.icmp_ratemask", "0")?;
    run_on_host(
        server,
        &format!("ip link add far0 up mtu 1400 type veth peer name far1 netns {process}"),
    )?;
    run_on_host(server, "ip address add 198.51.100.1/30 dev far0")?;
    run_on_host(server, "ip route add prohibit 198.51.100.200")?;
    run_on_host(server, "ip route add blackhole 198.51.100.201")?;
    run_on_host(far, "ip link set far1 up")?;
    run_on_host(far, "ip address add 198.51.100.2/30 dev far1")?;
    run_on_host(far, "ip route add 203.0.113.0/24 via 198.51.100.1").map(drop)
}

pub(super) fn ping_and_traceroute_work_on_both_nodes_and_without_a_quorum(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    let standby = active.other();
    add_hop_behind_server(&pair)?;
    pair.commit_settings(active, &DENY_ONE_DESTINATION_CONFIG)?;
    pair.commit_settings(active, &["router pair routing default-instance static-route 198.51.100.0/24 1 next-hop 203.0.113.10"])?;
    pair.wait_for_same_config()?;
    check_ping_and_traceroute(&pair, active)?;
    let ping = "ping 203.0.113.10 -c 1 --timeout 10";
    pair.expect_cli(
        standby,
        ping,
        0,
        &[&format!("from {} ", standby.wan_address())],
    )?;
    pair.expect_cli(
        standby,
        "service-ping 203.0.113.10 --tenant lan",
        1,
        &["active"],
    )?;
    check_clear_arp(&pair, active)?;

    pair.kill(Member::Witness)?;
    pair.fail_over(active, Fault::PowerCut)?;
    pair.expect_cli(standby, "clear arp", 0, &["cleared"])?;
    pair.expect_cli(standby, ping, 0, &["from 203.0.113.1 "])?;
    pair.run_cli(
        standby,
        &[
            "shell",
            "service-ping 203.0.113.10 tenant lan count 1 timeout 10",
        ],
    )?
    .expect_success("1 received")
}

fn check_clear_arp(pair: &Pair, active: Side) -> Result<()> {
    const NEW_SERVER_MAC: &str = "02:00:00:00:77:77";
    let client = bind_udp(&pair.network.client, CLIENT.into())?;
    let server = bind_udp(&pair.network.server, SERVER.into())?;
    let exchange = || {
        (0..10)
            .try_for_each(|_| udp_round_trip(&client, &server, 100, WAN_ADDRESS.into()).map(drop))
    };
    exchange()?;
    run_on_host(
        &pair.network.server,
        &format!("ip link set wan0 address {NEW_SERVER_MAC}"),
    )?;
    pair.expect_cli(
        active,
        "clear arp --interface lan --ip 203.0.113.10",
        0,
        &["cleared: 0"],
    )?;
    pair.expect_cli(active, "clear arp --ip 203.0.113.10", 0, &["cleared: 1"])?;
    exchange()?;
    ensure!(
        pair.show(active, "neighbors")?
            .to_string()
            .contains(NEW_SERVER_MAC)
    );
    Ok(())
}

fn check_ping_of_120_packets(pair: &Pair, active: Side) -> Result<()> {
    let line = "ping 192.0.2.100 -c 120 --interval 10ms --timeout 10";
    pair.expect_cli(active, line, 0, &["120 sent, 120 received"])
}

fn check_ping_and_traceroute(pair: &Pair, active: Side) -> Result<()> {
    check_ping_of_120_packets(pair, active)?;
    for (line, exit, words) in PING_CASES {
        pair.expect_cli(
            active,
            &format!("{line} --interval 10ms --timeout 10"),
            *exit,
            words,
        )?;
    }
    pair.expect_cli(
        active,
        "ping 203.0.113.99 -c 1 --timeout 0.1",
        1,
        &["neighbor-unreachable"],
    )?;
    pair.expect_cli(
        active,
        "traceroute 198.51.100.2",
        0,
        &["1  203.0.113.10 ", "2  198.51.100.2 "],
    )?;
    pair.expect_cli(
        active,
        "traceroute 198.51.100.201 -m 2 -w 0.1",
        1,
        &["2  *  *  *"],
    )?;
    Ok(())
}
