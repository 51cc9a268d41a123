//! The IGMP and MLD proxy, between Linux hosts on snooping bridges. `integration/guest/pim.py` tests PIM.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::reply::array_field;
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::site::HostSpec;
use lab::topology::pair_witness::{CLIENT, CLIENT_V6, SERVER, SERVER_V6};
use lab::topology::{RedundancyGroupLayout, Side};
use lab::traffic::stream::{Receiver, Sender};
use lab::traffic::unix_nanos;

use super::run_on_host;
use crate::router;

pub(crate) const CASES: &[Case] = &[
    case!(streams_survive_node_failures_and_stop_after_the_last_leave),
    case!(multicast_of_denied_senders_or_receivers_is_not_forwarded),
    case!(igmpv2_and_mldv1_are_proxied_in_an_active_active_pair).mark_as_slow(),
];

const MULTICAST_SETTINGS: &[&str] = &[
    "service tv address 233.252.0.0/25",
    "service tv address ff3e::db8:0:0/112",
    "service tv transport udp port-range 5004",
    "service tv access-policy lan permission allow",
    "service tv multicast-sender-policy 203.0.113.10/32 permission allow",
    "service tv multicast-sender-policy 2001:db8:2::10/128 permission allow",
    "router pair routing default-instance igmp interface a lan upstream false",
    "router pair routing default-instance igmp interface a wan upstream true",
    "router pair routing default-instance mld interface a lan upstream false",
    "router pair routing default-instance mld interface a wan upstream true",
];

fn ipv4_group(group: u8) -> SocketAddr {
    (Ipv4Addr::new(233, 252, 0, group), 5004).into()
}

fn ipv6_group(range: u16, group: u16) -> SocketAddr {
    (Ipv6Addr::new(0xff3e, 0, 0, 0, 0, 0xdb8, range, group), 5004).into()
}

fn start_multicast_pair(sandbox: &Sandbox) -> Result<(Pair, Side)> {
    let (pair, active) = Pair::launch(sandbox, router())?;
    pair.wait_for_cluster_version(types::ClusterVersion::NEWEST_SUPPORTED)?;
    pair.commit_settings(active, MULTICAST_SETTINGS)?;
    Ok((pair, active))
}

/// Makes the WAN bridge a querier that delivers only reported groups.
fn start_upstream_querier(pair: &Pair, igmp_version: u8) -> Result<()> {
    let switch = pair.network.switch.host();
    switch.set_sysctl("ipv6.conf.wan.disable_ipv6", "0")?;
    let options = format!(
        "mcast_igmp_version {igmp_version} mcast_mld_version {}",
        igmp_version - 1
    );
    for options in [
        options.as_str(),
        "mcast_query_response_interval 100 mcast_query_interval 200 mcast_startup_query_interval 100",
        "mcast_snooping 1 mcast_querier 1",
    ] {
        run_on_host(switch, &format!("ip link set wan type bridge {options}"))?;
    }
    Ok(())
}

fn start_stream(host: &Host, source: impl Into<IpAddr>, group: SocketAddr) -> Result<Sender> {
    Sender::start(host, source.into(), group, Duration::from_millis(10))
}

fn join_group(host: &Host, group: SocketAddr) -> Result<Receiver> {
    Receiver::start(host, "lan0", group, None)
}

fn wait_until_all_receive_multicast(pair: &Pair, side: Side, receivers: &[Receiver]) -> Result<()> {
    let since = unix_nanos();
    let counts = || {
        receivers
            .iter()
            .map(|it| it.datagrams_received_since(since))
    };
    wait::until_true("the streams", || Ok(counts().all(|it| it >= 30))).with_context(|| {
        let views =
            ["mroute", "drops"].map(|it| pair.show(side, it).unwrap_or_default().to_string());
        format!(
            "received {:?}\n{}",
            counts().collect::<Vec<_>>(),
            views.join("\n")
        )
    })
}

fn wait_for_mroute_count(pair: &Pair, side: Side, count: usize) -> Result<()> {
    wait::until_true(&format!("{count} routes on {side:?}"), || {
        let reply = pair.show(side, "mroute")?;
        ensure!(array_field(&reply, "routes").len() == count, "{reply}");
        Ok(true)
    })
}

/// Waits until `ports` ports of the WAN bridge have joined the first group of each family.
fn wait_for_upstream_joins(pair: &Pair, ports: usize) -> Result<()> {
    wait::until_true(&format!("{ports} upstream memberships"), || {
        let table = run_on_host(pair.network.switch.host(), "bridge mdb show dev wan")?;
        for group in [ipv4_group(1), ipv6_group(0, 1)] {
            ensure!(
                table.matches(&format!("grp {} ", group.ip())).count() == ports,
                "{table}"
            );
        }
        Ok(true)
    })
}

/// Waits until no multicast datagram reaches the LAN client for one second.
fn wait_for_streams_to_stop(pair: &Pair) -> Result<()> {
    let counter = || run_on_host(&pair.network.client, "nft list chain netdev probe input");
    wait::until_true("the streams to stop", || {
        let before = counter()?;
        ensure!(
            !before.contains("packets 0 "),
            "the probe never saw a stream"
        );
        std::thread::sleep(Duration::from_secs(1));
        Ok(counter()? == before)
    })
}

/// Makes the LAN bridge flood multicast, and counts the datagrams at the client whether or not it has joined.
fn start_counting_lan_multicast(pair: &Pair) -> Result<()> {
    run_on_host(
        pair.network.switch.host(),
        "ip link set lan type bridge mcast_snooping 0",
    )?;
    let rules = "nft add table netdev probe ; \
        add chain netdev probe input { type filter hook ingress device lan0 priority 0 ; } ; \
        add rule netdev probe input udp dport 5004 counter";
    run_on_host(&pair.network.client, rules).map(drop)
}

fn streams_survive_node_failures_and_stop_after_the_last_leave(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, first) = start_multicast_pair(sandbox)?;
    start_upstream_querier(&pair, 3)?;
    start_counting_lan_multicast(&pair)?;
    let (client, server) = (&pair.network.client, &pair.network.server);
    let _senders = [
        start_stream(server, SERVER, ipv4_group(1))?,
        start_stream(server, SERVER, ipv4_group(2))?,
        start_stream(server, SERVER_V6, ipv6_group(0, 1))?,
    ];
    let receivers = [
        join_group(client, ipv4_group(1))?,
        Receiver::start(client, "lan0", ipv4_group(2), Some(SERVER))?,
        join_group(client, ipv6_group(0, 1))?,
    ];
    wait_until_all_receive_multicast(&pair, first, &receivers)?;
    wait_for_upstream_joins(&pair, 2)?;
    ensure!(
        receivers
            .iter()
            .all(|it| it.duplicate_datagram_count() == 0)
    );

    // The client sends nothing from here on, so the restarted node can learn the memberships only from its peer.
    run_on_host(
        client,
        "nft add table inet mute ; add chain inet mute output { type filter hook output priority 0 ; policy drop ; }",
    )?;
    wait_for_mroute_count(&pair, first.other(), 3)?;
    pair.power_off(first)?;
    wait_until_all_receive_multicast(&pair, first.other(), &receivers)?;
    pair.power_on(first)?;
    pair.wait_until_ready()?;
    wait_for_mroute_count(&pair, first, 3)?;
    pair.kill(Member::Witness)?;
    pair.power_off(first.other())?;
    wait_until_all_receive_multicast(&pair, first, &receivers)?;
    run_on_host(&pair.network.client, "nft delete table inet mute")?;

    // The rest runs without a quorum.
    let other = HostSpec::new("other")
        .port("lan", "lan0")
        .address("192.0.2.101/24")
        .gateway("192.0.2.1");
    let other = pair.add_host(&other)?;
    let remaining = [join_group(&other, ipv4_group(1))?];
    drop(receivers);
    wait_for_mroute_count(&pair, first, 1)?;
    wait_until_all_receive_multicast(&pair, first, &remaining)?;
    drop(remaining);
    wait_for_streams_to_stop(&pair)?;
    wait_for_upstream_joins(&pair, 0)
}

fn multicast_of_denied_senders_or_receivers_is_not_forwarded(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = start_multicast_pair(sandbox)?;
    commit_multicast_deny_policy(&pair, active)?;
    start_counting_lan_multicast(&pair)?;
    let (client, server) = (&pair.network.client, &pair.network.server);
    // The bridge delivers every stream to the router, so that only the policy can stop it.
    let switch = pair.network.switch.host();
    run_on_host(switch, "ip link set wan type bridge mcast_snooping 0")?;
    run_on_host(server, "ip address add 203.0.113.11/24 dev wan0")?;
    run_on_host(server, "ip address add 2001:db8:2::11/64 dev wan0 nodad")?;
    let mut denied = Vec::new();
    let denied_sender = "203.0.113.11".parse::<IpAddr>()?;
    let denied_port = SocketAddr::new(ipv4_group(1).ip(), 5005);
    for (reason, source, group) in [
        ("IPv4 sender", denied_sender, ipv4_group(2)),
        ("IPv6 sender", "2001:db8:2::11".parse()?, ipv6_group(0, 2)),
        ("IPv4 receiver", SERVER.into(), ipv4_group(129)),
        ("IPv6 receiver", SERVER_V6.into(), ipv6_group(1, 1)),
        ("port", SERVER.into(), denied_port),
        ("group", SERVER.into(), ipv4_group(200)),
    ] {
        let sender = start_stream(server, source, group)?;
        denied.push((reason, sender, join_group(client, group)?));
    }
    for (source, group) in [
        (IpAddr::from(CLIENT), ipv4_group(130)),
        (CLIENT_V6.into(), ipv6_group(1, 2)),
    ] {
        let sender = start_stream(client, source, group)?;
        let receiver = Receiver::start(server, "wan0", group, None)?;
        denied.push(("uplink with NAT", sender, receiver));
    }
    let _senders = [
        start_stream(server, SERVER, ipv4_group(1))?,
        start_stream(server, SERVER_V6, ipv6_group(0, 1))?,
    ];
    let allowed = [
        join_group(client, ipv4_group(1))?,
        join_group(client, ipv6_group(0, 1))?,
    ];
    wait_for_mroute_count(&pair, active, 4)?;
    wait_until_all_receive_multicast(&pair, active, &allowed)?;
    for reason in ["access-denied", "no-service", "multicast-no-receiver"] {
        wait::until_true(reason, || Ok(pair.drop_count(active, reason)? > 100))?;
    }
    pair.run_cli(active, &["show", "igmp"])?
        .expect_success("192.0.2.100")?;
    pair.run_cli(active, &["show", "mroute"])?
        .expect_success("ff3e::db8:0:1")?;

    pair.commit_settings(active, &["service tv access-policy lan permission deny"])?;
    wait_for_streams_to_stop(&pair)?;
    for (reason, _, receiver) in &denied {
        ensure!(
            receiver.datagrams_received_since(0) == 0,
            "a denied stream arrived: {reason}"
        );
    }
    Ok(())
}

fn igmpv2_and_mldv1_are_proxied_in_an_active_active_pair(sandbox: &Sandbox) -> Result<()> {
    let spec = router().groups(RedundancyGroupLayout::PerInterface);
    let mut pair = Pair::build(sandbox, spec)?;
    pair.start_members()?;
    for side in Side::BOTH {
        pair.wait_until_active(side)?;
        pair.wait_for_ha_verdict(side, "protected")?;
    }
    pair.wait_for_cluster_version(types::ClusterVersion::NEWEST_SUPPORTED)?;
    pair.commit_settings(Side::A, MULTICAST_SETTINGS)?;
    start_upstream_querier(&pair, 2)?;
    start_counting_lan_multicast(&pair)?;
    let (client, server) = (&pair.network.client, &pair.network.server);
    client.set_sysctl("ipv4.conf.lan0.force_igmp_version", "2")?;
    client.set_sysctl("ipv6.conf.lan0.force_mld_version", "1")?;
    let _senders = [
        start_stream(server, SERVER, ipv4_group(1))?,
        start_stream(server, SERVER_V6, ipv6_group(0, 1))?,
    ];
    let receivers = [
        join_group(client, ipv4_group(1))?,
        join_group(client, ipv6_group(0, 1))?,
    ];
    wait_for_upstream_joins(&pair, 2)?;
    wait_until_all_receive_multicast(&pair, Side::A, &receivers)?;
    ensure!(
        receivers
            .iter()
            .all(|it| it.duplicate_datagram_count() == 0)
    );
    drop(receivers);
    wait_for_streams_to_stop(&pair)?;
    wait_for_upstream_joins(&pair, 0)
}

fn commit_multicast_deny_policy(pair: &Pair, active: Side) -> Result<()> {
    pair.commit_settings(
        active,
        &[
            "service closed address 233.252.0.128/26",
            "service closed address ff3e::db8:1:0/112",
            "service closed scope public",
            "service closed access-policy lan permission deny",
            "service closed multicast-sender-policy lan@198.18.0.0/24 permission deny",
        ],
    )?;
    pair.run_cli(active, &["show", "service", "closed"])?
        .expect_success("sender: deny lan@198.18.0.0/24")?;
    Ok(())
}
