//! Schedules, rules for the router's own traffic, the broadcast relay and a chosen link-local address.

use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::sockets::{bind_udp, connect_udp, expect_no_datagram, receive_datagram};
use integration::{Pair, wait};
use lab::VlanTrunk;
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::site::{Fault, HostSpec};
use lab::topology::pair_witness::{CLIENT, SERVER};
use lab::topology::{RedundancyGroupLayout, Side};

use crate::gateway::run_on_host;
use crate::{program, router};

pub(crate) const CASES: &[Case] = &[
    case!(a_schedule_ends_open_sessions_also_after_a_takeover),
    case!(broadcasts_and_the_link_local_gateway_follow_the_active_node),
    case!(broadcasts_are_relayed_once_between_groups_on_different_nodes),
    case!(rules_with_the_router_as_source_filter_its_own_traffic),
];

const QUIET_TIME: Duration = Duration::from_millis(500);

fn a_schedule_ends_open_sessions_also_after_a_takeover(sandbox: &Sandbox) -> Result<()> {
    let settings = "schedule night time-zone Asia/Tokyo\nschedule night starts 2099-01-01\n\
                    firewall rule 10 schedule night\nfirewall rule 10 ingress-interface lan\nfirewall rule 10 action drop\n";
    let (mut pair, _) = Pair::start_with_settings(sandbox, &program(), settings)?;
    let listener = bind_udp(&pair.network.server, SERVER.into())?;
    let sender = connect_udp(&pair.network.client, listener.local_addr()?)?;
    sender.send(b"before")?;
    let (_, source) = receive_datagram(&listener)?;
    listener.send_to(b"reply", source)?;
    receive_datagram(&sender)?;
    pair.wait_for_replication(1)?;
    pair.fail_active(Fault::Switchover)?;

    // Tokyo is nine hours ahead of UTC all year.
    let local_time = |seconds: u32| {
        run_on_host(
            &pair.network.client,
            &format!("date --utc --date=+{}sec +%FT%T", 9 * 3_600 + seconds),
        )
    };
    let [starts, ends] = [("starts", local_time(4)?), ("ends", local_time(10)?)]
        .map(|(leaf, at)| format!("schedule night {leaf} {}", at.trim()));
    pair.commit_settings(pair.active, &[&starts, &ends])?;
    let passes = || -> Result<bool> {
        sender.send(b"again")?;
        std::thread::sleep(QUIET_TIME / 5);
        Ok(expect_no_datagram(&listener, QUIET_TIME).is_err())
    };
    wait::until_true("the rule to start", || Ok(!passes()?))?;
    listener.send_to(b"reply", source)?;
    expect_no_datagram(&sender, QUIET_TIME)?;
    wait::until_true("the rule to end", passes)
}

fn broadcasts_and_the_link_local_gateway_follow_the_active_node(sandbox: &Sandbox) -> Result<()> {
    let (relay, lan) = (
        "router pair broadcast-relay games",
        "router pair node NODE device-interface lan network-interface",
    );
    let settings = format!(
        "{relay} port 27036\n{relay} interface lan\n{relay} interface media\n{lan} lan link-local-address fe80::1\n\
     {lan} media vlan 10\n{lan} media address 198.19.10.1 prefix-length 24\n"
    );
    let (mut pair, _) = Pair::start_with_settings(sandbox, &program(), &settings)?;
    let _trunk = VlanTrunk::new(&pair.network.switch, "lan", &[10])?;
    let player = HostSpec::new("player")
        .port("lan-10", "lan0")
        .address("198.19.10.9/24")
        .gateway("198.19.10.1");
    let player = pair.add_host(&player)?;
    let listen = |port| player.run(|| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)));
    let (relayed, other, sender) = (
        listen(27_036)??,
        listen(27_037)??,
        bind_udp(&pair.network.client, CLIENT.into())?,
    );
    relayed.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
    sender.set_broadcast(true)?;
    for fault in [None, Some(Fault::PowerCut)] {
        fault.map(|it| pair.fail_active(it)).transpose()?;
        wait::until_true("fe80::1 to answer", || {
            run_on_host(&pair.network.client, "ping -c 1 -W 1 fe80::1%lan0").map(|_| true)
        })?;
        for port in [27_037, 27_036] {
            sender.send_to(b"anyone?", (Ipv4Addr::new(192, 0, 2, 255), port))?;
        }
        ensure!(receive_datagram(&relayed)? == (b"anyone?".to_vec(), sender.local_addr()?));
        expect_no_datagram(&relayed, QUIET_TIME)?;
        relayed.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
    }
    expect_no_datagram(&other, QUIET_TIME)
}

fn broadcasts_are_relayed_once_between_groups_on_different_nodes(sandbox: &Sandbox) -> Result<()> {
    const PORT: u16 = 27_036;
    let spec = router()
        .groups(RedundancyGroupLayout::PerInterface)
        .edit_config(|text| text.replace("source-nat  true", "source-nat  false"));
    let mut pair = Pair::build(sandbox, spec)?;
    pair.start_members()?;
    for side in Side::BOTH {
        pair.wait_until_active(side)?;
        pair.wait_for_ha_verdict(side, "protected")?;
    }
    pair.wait_for_cluster_version(types::ClusterVersion::NEWEST_SUPPORTED)?;
    let relay = [&format!("port {PORT}"), "interface lan", "interface wan"]
        .map(|it| format!("router pair broadcast-relay games {it}"));
    pair.commit_settings(Side::A, &relay.each_ref().map(String::as_str))?;
    let (client, server) = (&pair.network.client, &pair.network.server);
    for (from, source, to) in [(client, CLIENT, server), (server, SERVER, client)] {
        let sender = bind_udp(from, source.into())?;
        let receiver = to.run(|| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, PORT)))??;
        receiver.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
        sender.set_broadcast(true)?;
        sender.send_to(b"anyone?", (Ipv4Addr::BROADCAST, PORT))?;
        ensure!(receive_datagram(&receiver)? == (b"anyone?".to_vec(), sender.local_addr()?));
        expect_no_datagram(&receiver, QUIET_TIME)?;
    }
    Ok(())
}

fn rules_with_the_router_as_source_filter_its_own_traffic(sandbox: &Sandbox) -> Result<()> {
    let settings = format!(
        "router pair dns server {SERVER}\nrouter pair node NODE device-interface lan network-interface lan dns-forwarder true\n"
    );
    let (pair, active) = Pair::start_with_settings(sandbox, &program(), &settings)?;
    let resolver = pair
        .network
        .server
        .run(|| UdpSocket::bind((SERVER, 53)))??;
    let is_forwarded = || -> Result<bool> {
        while expect_no_datagram(&resolver, QUIET_TIME / 5).is_err() {}
        let _has_no_answer = run_on_host(
            &pair.network.client,
            "dig -r +time=1 +tries=1 @192.0.2.1 www.example",
        );
        Ok(expect_no_datagram(&resolver, QUIET_TIME).is_err())
    };
    wait::until_true("a forwarded query", is_forwarded)?;
    let rule = [
        "firewall rule 10 source router",
        "firewall rule 10 destination bogons",
        "firewall rule 10 action drop",
    ];
    pair.commit_settings(
        active,
        &[&["address-set bogons built-in bogons"], &rule[..]].concat(),
    )?;
    ensure!(
        !is_forwarded()?,
        "{}",
        pair.log_tail(Member::Node(active), 5)
    );
    Ok(())
}
