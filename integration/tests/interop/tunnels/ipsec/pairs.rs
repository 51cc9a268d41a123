//! A policy-based partner, and equal-cost routes through two tunnels.

use std::net::{IpAddr, Ipv4Addr};

use anyhow::{Result, ensure};
use integration::reply::u64_field;
use integration::sockets::{connect_hosts, connect_udp};
use integration::wait;
use lab::sandbox::Sandbox;
use lab::strongswan::{Connection, DEVICE, StrongSwan};
use lab::topology::pair_witness::{CLIENT, WAN_ADDRESS};

use super::branch::{Branch, KEY, default_tunnel, stock_connection};
use crate::tunnels::leaks::LeakDetector;
use crate::tunnels::topology::{Connections, Remote, Site, check_transfer, run_on_host};

const PAIRS: u8 = 20;
/// The partner knows the LAN by this address in pair 1.
const TRANSLATED: &str = "198.18.50.1";
const TUNNEL: &str = "router pair tunnel partner";

fn host(pair: u8) -> IpAddr {
    Ipv4Addr::new(198, 19, pair, 1).into()
}

fn local_network(pair: u8) -> String {
    if pair == 1 {
        format!("{TRANSLATED}/32")
    } else {
        "192.0.2.0/24".to_owned()
    }
}

/// The partner has the pairs from 1 on.
fn start_partner(site: &Site, remote: &Remote) -> Result<StrongSwan> {
    let child = |it| {
        format!(
            "local_ts = 198.19.{it}.0/24\nremote_ts = {}",
            local_network(it)
        )
    };
    let connection = Connection {
        children: (1..=PAIRS).map(child).collect(),
        remote_id: WAN_ADDRESS.to_string(),
        ..stock_connection()
    };
    let charon = StrongSwan::start(&remote.host, site.pair.directory(), &connection)?;
    for network in [1, 2].map(local_network) {
        run_on_host(
            &remote.host,
            &format!("ip route add {network} dev {DEVICE} src {}", host(2)),
        )?;
    }
    Ok(charon)
}

fn settings(remote: &Remote) -> String {
    let pair = |it| {
        let block = format!("{TUNNEL} ipsec subnet-pair p{it}");
        format!(
            "{block} local-network {}\n{block} remote-network 198.19.{it}.0/24\n",
            local_network(it)
        )
    };
    format!(
        "{TUNNEL} tenant vpn\n{TUNNEL} ipsec remote-address {}\n{TUNNEL} ipsec pre-shared-key {KEY}\n{}\
         router pair nat-rule 10 destination 198.19.1.0/24\nrouter pair nat-rule 10 egress-interface partner\n\
         router pair nat-rule 10 action source-nat\nrouter pair nat-rule 10 to-address {TRANSLATED}",
        remote.address,
        (0..=PAIRS).map(pair).collect::<String>()
    )
}

pub(super) fn ipsec_reopens_each_subnet_pair_and_reports_a_refused_one(
    sandbox: &Sandbox,
) -> Result<()> {
    let mut site = Site::start(sandbox, "")?;
    let remote = site.add_remote(1)?;
    for pair in 1..=PAIRS {
        remote
            .host
            .add_address("lo", format!("{}/32", host(pair)))?;
    }
    let charon = start_partner(&site, &remote)?;
    site.commit(&settings(&remote))?;
    let leaks = LeakDetector::start(&site, "198.19.0.9")?;
    let check_all = |site: &Site| {
        (1..=PAIRS)
            .try_for_each(|it| connect_hosts(site.client(), &remote.host, host(it)).map(drop))
    };
    site.wait_for_peer("partner/p0", "traffic selectors refused")?;
    site.pair.wait_for_alarm(site.pair.active, "tunnel-down")?;
    check_all(&site)?;
    check_transfer(&remote.host, site.client(), CLIENT.into())?;
    let (.., source) = connect_hosts(site.client(), &remote.host, host(1))?;
    ensure!(source.ip().to_string() == TRANSLATED, "{source}");
    check_traces(&site)?;

    let connections = Connections::open(site.client(), host(PAIRS))?;
    charon.swanctl(&["--rekey", "--child", &format!("child{}", PAIRS - 1)])?;
    charon.swanctl(&["--rekey", "--ike", "lab"])?;
    connections.check_alive()?;
    site.fail_active_node()?;
    println!(
        "TCP in the last of {PAIRS} pairs stalled for {:?} at a node failure",
        connections.check_alive()?
    );
    check_all(&site)?;

    // A partner that restarts opens only the pair that it needs.
    drop(charon);
    let charon = start_partner(&site, &remote)?;
    charon.initiate()?;
    wait::until_true("all pairs", || {
        let count = charon.child_sa_count()?;
        ensure!(count == usize::from(PAIRS), "{count} are up");
        Ok(true)
    })?;
    connections.check_alive()?;
    site.commit(&format!("{TUNNEL} enabled false"))?;
    site.wait_until_cut_off(&remote.host)?;
    leaks.check()
}

pub(super) fn ipsec_shares_a_static_route_between_two_tunnels(sandbox: &Sandbox) -> Result<()> {
    let site = Site::start(sandbox, "")?;
    let _branches = [
        Branch::add(&site, 1, &stock_connection())?,
        Branch::add(&site, 2, &stock_connection())?,
    ];
    let route =
        "router pair routing default-instance static-route 198.19.77.0/24 1 next-hop-interface";
    let hops = [("a", 1), ("b", 1), ("a", 2), ("b", 2)]
        .map(|(node, it)| format!("{route} {node} branch{it} node {node}\n"));
    site.commit(&[default_tunnel(1), default_tunnel(2), hops.concat()].concat())?;
    let leaks = LeakDetector::start(&site, "198.19.77.200")?;
    let sent = |name| anyhow::Ok(u64_field(&site.wait_for_peer(name, "up")?, "sent_bytes"));
    wait::until_true("traffic in both tunnels", || {
        for last in 1..=32 {
            connect_udp(site.client(), ([198, 19, 77, last], 9).into())?.send(&[0; 1_000])?;
        }
        Ok(sent("branch1")?.min(sent("branch2")?) > 100_000)
    })?;
    leaks.check()
}

fn check_traces(site: &Site) -> Result<()> {
    let trace = site.pair.run_cli(
        site.pair.active,
        &["trace", &CLIENT.to_string(), "198.19.0.1:80"],
    )?;
    ensure!(
        trace.text.contains("no security association for p0"),
        "{}",
        trace.text
    );

    let edit = format!("authority {TUNNEL} ipsec subnet-pair p2 local-network 192.0.2.128/25");
    let trace = [
        "trace",
        &CLIENT.to_string(),
        "198.19.2.1:80",
        "--edit",
        &edit,
    ];
    let trace = site.pair.run_cli(site.pair.active, &trace)?;
    ensure!(trace.text.contains("no subnet-pair"), "{}", trace.text);
    Ok(())
}
