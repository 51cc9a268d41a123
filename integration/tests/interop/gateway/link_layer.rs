//! Snooping switches, VLAN tags, foreign VRRP routers, offloads, and two subnets on one link.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::sockets::{
    bind_udp, check_two_way_bulk_transfer, connect_client_to_server, connect_hosts,
    expect_no_datagram, frame_sender, receive_datagram, udp_round_trip,
};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::site::{Fault, HostSpec, authority_config};
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, CLIENT_V6, LAN_GATEWAY, SERVER, SERVER_V6, WAN_ADDRESS};
use types::{MacAddr, Vrid};
use wire::vrrp::{ChecksumForm, Header};

use super::{run_on_host, wait_for_failed_check};
use crate::router;

pub(crate) const CASES: &[Case] = &[
    case!(neighbor_discovery_works_behind_an_mld_snooping_switch),
    case!(advertisements_from_other_vlans_or_addresses_cause_no_failover),
    case!(frames_of_an_unconfigured_vlan_are_not_forwarded_at_any_level),
    case!(port_that_drops_one_kind_of_frame_ends_the_verdict_protected),
    case!(large_frames_leave_by_a_device_without_tso),
    case!(two_subnets_of_one_interface_reach_each_other),
];

fn check_udp_forwarding(pair: &Pair, client: IpAddr, server: IpAddr, seen: IpAddr) -> Result<()> {
    let (client, server) = (
        bind_udp(&pair.network.client, client)?,
        bind_udp(&pair.network.server, server)?,
    );
    udp_round_trip(&client, &server, 100, seen).map(drop)
}

fn neighbor_discovery_works_behind_an_mld_snooping_switch(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    let switch = pair.network.switch.host();
    switch.set_sysctl("ipv6.conf.lan.disable_ipv6", "0")?;
    // Memberships expire after 3 s, so only answers to queries keep them.
    run_on_host(
        switch,
        "ip link set lan type bridge mcast_query_response_interval 100 mcast_query_interval 100 \
                 mcast_startup_query_interval 100 mcast_membership_interval 300 mcast_mld_version 2",
    )?;
    run_on_host(
        switch,
        "ip link set lan type bridge mcast_snooping 1 mcast_querier 1",
    )?;
    let has_joined = || {
        let groups = run_on_host(switch, "bridge mdb show dev lan")?;
        ensure!(
            groups.matches("grp ff02::1:ff00:1 ").count() == 2,
            "{groups}"
        );
        ensure!(groups.matches("grp ff02::12 ").count() == 2, "{groups}");
        Ok(())
    };
    wait::until("both nodes to join", || has_joined().map(Some))?;
    wait::check_repeatedly_for(Duration::from_secs(4), has_joined)?;
    pair.wait_for_ha_verdict(active, "protected")?;
    pair.fail_over(active, Fault::PowerCut)?;
    run_on_host(&pair.network.client, "ip neigh flush all")?;
    check_udp_forwarding(&pair, CLIENT_V6.into(), SERVER_V6.into(), CLIENT_V6.into())
}

fn with_vlan_tag(mut frame: Vec<u8>, tag: u16) -> Vec<u8> {
    frame.splice(12..12, [0x8100, tag].into_iter().flat_map(u16::to_be_bytes));
    frame
}

fn advertisements_from_other_vlans_or_addresses_cause_no_failover(sandbox: &Sandbox) -> Result<()> {
    const PRIORITY_ONLY_TAG: u16 = 0xa000;
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    let mut link = frame_sender(&pair.network.client, "lan0")?;
    let station = wire::arp::HostAddresses {
        mac: MacAddr([2, 0, 0, 0, 0, 0x77]),
        ip: Ipv4Addr::new(192, 0, 2, 77),
    };
    let vrid = Vrid::new(10).context("VRID")?;
    let header = Header {
        vrid,
        priority: 200,
        max_advertise_interval_cs: 400,
    };
    let mut frame = Vec::new();
    for (tag, address) in [
        (20, LAN_GATEWAY),
        (PRIORITY_ONLY_TAG, Ipv4Addr::new(198, 51, 100, 1)),
    ] {
        pair.wait_for_ha_verdict(active, "protected")?;
        wire::build::vrrp_advertisement_v4(
            &mut frame,
            station.ip,
            header,
            &[address],
            ChecksumForm::PseudoHeader,
        )?;
        wire::rewrite::set_source_mac(&mut frame, station.mac);
        link.send_to(&with_vlan_tag(frame.clone(), tag), None)
            .transpose()?;
        pair.expect_no_failover(active, Duration::from_secs(1))?;
        check_udp_forwarding(&pair, CLIENT.into(), SERVER.into(), WAN_ADDRESS.into())?;
    }
    wait_for_failed_check(&pair, "addresses")?;

    // The data plane takes a priority-tagged frame as untagged too.
    wire::build::arp_request(&mut frame, station, LAN_GATEWAY);
    link.send_to(&with_vlan_tag(frame, PRIORITY_ONLY_TAG), None)
        .transpose()?;
    pair.wait_for_show_text(active, "arp", "192.0.2.77")
}

fn frames_of_an_unconfigured_vlan_are_not_forwarded_at_any_level(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, _) = Pair::launch(sandbox, router().site().xdp_redirect())?;
    pair.kill(Member::Node(Side::B))?;
    let file = pair.member_dir(Member::Node(Side::A)).join("node.toml");
    let text = std::fs::read_to_string(&file)?;
    let mut link = frame_sender(&pair.network.client, "lan0")?;
    for level in ["auto", "xdp", "tc", "off"] {
        pair.kill(Member::Node(Side::A))?;
        std::fs::write(&file, format!("fast-path = \"{level}\"\n{text}"))?;
        pair.start(Member::Node(Side::A))?;
        pair.wait_until_active(Side::A)?;
        let client = bind_udp(&pair.network.client, CLIENT.into())?;
        let server = bind_udp(&pair.network.server, SERVER.into())?;
        let tap = pair
            .network
            .client
            .run(|| lab::sys::open_frame_receiver("lan0"))??;
        let tap = std::net::UdpSocket::from(tap);
        tap.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
        client.send_to(b"copied", server.local_addr()?)?;
        receive_datagram(&server)?;
        let frame = wait::until("the frame", || {
            let mut frame = vec![0; 2_000];
            let length = tap.recv(&mut frame)?;
            frame.truncate(length);
            Ok(frame.ends_with(b"copied").then_some(frame))
        })?;
        // The flow is offloaded after its first replies.
        for round_trips in [0, 20] {
            for _ in 0..round_trips {
                udp_round_trip(&client, &server, 100, WAN_ADDRESS.into())?;
            }
            link.send_to(&with_vlan_tag(frame.clone(), 99), None)
                .transpose()?;
            expect_no_datagram(&server, Duration::from_millis(200)).context(level)?;
            link.send_to(&frame, None).transpose()?;
            ensure!(receive_datagram(&server)?.0 == b"copied");
        }
    }
    Ok(())
}

fn port_that_drops_one_kind_of_frame_ends_the_verdict_protected(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    for (side, hook, frames, finding) in [
        (active, "postrouting", "meta length gt 1400", "full MTU"),
        (
            active.other(),
            "prerouting",
            "meta length gt 1400",
            "full MTU",
        ),
        (
            active,
            "postrouting",
            "ether daddr ff:ff:ff:ff:ff:ff",
            "broadcasts",
        ),
        (
            active,
            "prerouting",
            "ether saddr 00:00:5e:00:01:0a",
            "virtual MAC",
        ),
        (
            active,
            "postrouting",
            "ether daddr 00:00:5e:00:02:0a",
            "virtual MAC",
        ),
    ] {
        pair.wait_for_ha_verdict(active, "protected")?;
        let key = if hook == "prerouting" {
            "iifname"
        } else {
            "oifname"
        };
        let port = pair.network.node(side).lan.name();
        let rules = format!(
            "nft add table bridge faults; add chain bridge faults lan {{ type filter hook {hook} priority 0; }}; \
             add rule bridge faults lan {key} {port} {frames} drop"
        );
        run_on_host(pair.network.switch.host(), &rules)?;
        for side in Side::BOTH {
            wait::until_true(frames, || {
                let reply = pair.show(side, "ha")?.to_string();
                Ok(reply.contains(finding)
                    && reply.contains("are lost")
                    && !reply.contains("\"protected\""))
            })?;
        }
        run_on_host(pair.network.switch.host(), "nft flush ruleset")?;
    }
    pair.wait_for_ha_verdict(active, "protected")?;
    pair.expect_no_failover(active, Duration::from_millis(200))
}

fn large_frames_leave_by_a_device_without_tso(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::launch(sandbox, router().fast_path("off"))?;
    run_on_host(&pair.network.client, "ethtool -K lan0 tx on tso on gso on")?;
    run_on_host(&pair.network.server, "ethtool -K wan0 tx on tso on gso on")?;
    for address in [SERVER.into(), SERVER_V6.into()] {
        let (mut client, mut server, _) = connect_client_to_server(&pair.network, address)?;
        check_two_way_bulk_transfer(&mut client, &mut server)?;
        ensure!(pair.drop_count(active, "egress-full")? == 0);
    }
    Ok(())
}

fn two_subnets_of_one_interface_reach_each_other(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::launch(sandbox, router())?;
    let mut lines = Vec::new();
    for side in Side::BOTH {
        let path = format!(
            "router pair node {} device-interface lan network-interface lan address 198.51.100.1",
            side.name()
        );
        lines.push(format!("{path} prefix-length 24"));
        lines.push(format!(
            "{path} utility-ip-address 198.51.100.{}",
            side.member_id() + 1
        ));
    }
    pair.commit_lines(active, &authority_config(&lines.join("\n")))?;
    pair.network.enable_xdp_redirect()?;
    let other = HostSpec::new("other")
        .port("lan", "lan0")
        .address("198.51.100.10/24")
        .gateway("198.51.100.1");
    let other = pair.add_host(&other)?;
    let (mut client, mut server, source) =
        connect_hosts(&pair.network.client, &other, [198, 51, 100, 10].into())?;
    ensure!(source.ip() == CLIENT, "{source}");
    check_two_way_bulk_transfer(&mut client, &mut server)?;

    // A WAN host reaches neither subnet, nor another WAN host.
    let outside = bind_udp(&pair.network.server, SERVER.into())?;
    for target in ["192.0.2.100", "198.51.100.10", "203.0.113.99"] {
        pair.network.server.add_route(target, WAN_ADDRESS)?;
        outside.send_to(b"x", (target, 9))?;
    }
    wait::until_true("three refusals", || {
        Ok(pair.drop_count(active, "access-denied")? == 3)
    })
}
