//! A provider whose IPv4 gateway is outside the subnet, and whose IPv6 gateway is link-local.

use std::net::IpAddr;

use anyhow::{Result, ensure};
use integration::reply::string_field;
use integration::routes::{REMOTE_HOST, REMOTE_HOST_V6};
use integration::sockets::{check_two_way_bulk_transfer, connect_client_to_server};
use integration::{Pair, wait};
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::site::Fault;
use lab::topology::Side;

use super::fast_path::{expect_mostly_offloaded, kernel_and_user_space_packets};
use super::run_on_host;
use crate::router;

pub(crate) const CASES: &[Case] = &[case!(
    gateways_outside_the_subnet_carry_traffic_and_probes_across_a_takeover
)];

/// The WAN's second IPv4 address, a /32, and its IPv6 address.
const NAT_ADDRESSES: [&str; 2] = ["198.18.9.7", "2001:db8:2::1"];
const OUT_OF_SUBNET_GATEWAYS: [&str; 2] = ["198.18.8.1", "fe80::1"];

const GATEWAY_CONFIG: &str = "\
service far address 198.51.100.0/24
service far address 2001:db8:7::/64
service far access-policy lan permission allow
router pair node a device-interface wan network-interface wan address 198.18.9.7 prefix-length 32
router pair node b device-interface wan network-interface wan address 198.18.9.7 prefix-length 32
router pair node a device-interface wan network-interface wan address 198.18.9.7 gateway 198.18.8.1
router pair node b device-interface wan network-interface wan address 198.18.9.7 gateway 198.18.8.1
router pair service-route far service-name far
router pair service-route far next-hop a wan gateway-ip fe80::1
router pair service-route far reachability-detection probe far icmp-probe-profile far
router pair icmp-probe-profile far probe-address 198.51.100.7
router pair icmp-probe-profile far probe-address 2001:db8:7::7
router pair redundancy-group pair track 2001:db8:7::7 gateway-ip fe80::1
router pair redundancy-group pair track 198.18.8.1 weight 1
";

/// Waits until `show service-path` reports `reason` for both paths. If `reason` is empty, also waits until the probes
/// of both paths are answered.
fn wait_for_service_path_reason(pair: &Pair, side: Side, reason: &str) -> Result<()> {
    wait::until("the state of the service paths", || {
        let mut paths = pair.show_nonempty_array(side, "service-path", "paths")?;
        paths.retain(|it| string_field(it, "service_route") == "far");
        let is_expected = |path: &serde_json::Value| {
            let is_answered = path
                .pointer("/probes/0/round_trip_us")
                .is_some_and(|it| !it.is_null());
            string_field(path, "reason") == reason && (is_answered || !reason.is_empty())
        };
        ensure!(
            paths.len() == 2 && paths.iter().all(is_expected),
            "{paths:?}"
        );
        Ok(Some(()))
    })
}

fn gateways_outside_the_subnet_carry_traffic_and_probes_across_a_takeover(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    for line in [
        "ip link set lo up",
        "ip address add 198.18.8.1/32 dev wan0",
        "ip address add fe80::1/64 dev wan0 nodad",
        "ip address add 198.51.100.7/32 dev lo",
        "ip address add 2001:db8:7::7/128 dev lo",
        "ip route add 198.18.9.7 dev wan0",
    ] {
        run_on_host(&pair.network.server, line)?;
    }
    let more = GATEWAY_CONFIG
        .lines()
        .flat_map(|it| ["config authority ", it, "\n"]);
    let text = pair.running_config(active)? + &more.collect::<String>();
    pair.commit(active, &text)?.expect_exit(0, &[])?;
    let active = pair.wait_until_ready()?;
    wait_for_service_path_reason(&pair, active, "")?;
    pair.wait_for_ha_verdict(active, "protected")?;

    let mut connections = Vec::new();
    for (remote, expected) in [IpAddr::from(REMOTE_HOST), REMOTE_HOST_V6.into()]
        .into_iter()
        .zip(NAT_ADDRESSES)
    {
        let (mut client, mut server, source) = connect_client_to_server(&pair.network, remote)?;
        ensure!(
            source.ip().to_string() == expected,
            "the server sees {source}"
        );
        check_two_way_bulk_transfer(&mut client, &mut server)?;
        connections.push((client, server));
    }
    let before = kernel_and_user_space_packets(&pair, active)?;
    for (client, server) in &mut connections {
        check_two_way_bulk_transfer(client, server)?;
    }
    wait::until("the fast path's counters", || {
        expect_mostly_offloaded(&pair, active, "", before).map(Some)
    })?;
    pair.wait_for_replication(2)?;
    pair.fail_over(active, Fault::PowerCut)?;
    for (client, server) in &mut connections {
        check_two_way_bulk_transfer(client, server)?;
    }
    wait_for_service_path_reason(&pair, active.other(), "")?;

    for gateway in OUT_OF_SUBNET_GATEWAYS {
        run_on_host(
            &pair.network.server,
            &format!("ip address flush dev wan0 to {gateway}"),
        )?;
    }
    wait_for_service_path_reason(&pair, active.other(), "gateway-down")
}
