//! Cases for the DHCP client against the servers that providers use.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::reply::string_field;
use integration::sockets::{
    bind_udp, check_two_way_bulk_transfer, connect_client_to_server, connect_udp, receive_datagram,
};
use integration::{Pair, wait};
use lab::sandbox::Sandbox;
use lab::site::HostSpec;
use lab::topology::Side;
use serde_json::Value;

use super::client::REMOTE_HOST;
use super::programs::start_dnsmasq;
use super::providers::{IspDhcpServer, VENDOR_CLASS};
use super::{base_config_with_lines, prepare_pair};
use crate::gateway::run_on_host;

const FIRST_ISP_SUBNET_PREFIX: &str = "203.0.113";
const SECOND_ISP_SUBNET_PREFIX: &str = "198.51.100";

fn uplink_config() -> String {
    format!("WAN dhcp v4\nWAN dhcp-client vendor-class {VENDOR_CLASS}\n")
}

/// Prepares a pair with a DHCP uplink. The provider answers no ARP request for the remote host, so that it is reachable
/// only through a gateway.
fn prepare_pair_with_dhcp_uplink(sandbox: &Sandbox) -> Result<Pair> {
    let pair = prepare_pair(sandbox, &uplink_config(), "")?;
    let server = &pair.network.server;
    server.run(|| std::fs::write("/proc/sys/net/ipv4/conf/all/arp_ignore", "1"))??;
    run_on_host(server, &format!("ip address add {REMOTE_HOST}/32 dev lo"))?;
    Ok(pair)
}

fn dhcp_client_status(pair: &Pair, side: Side) -> Result<Value> {
    let rows = pair.show_nonempty_array(side, "dhcp", "clients")?;
    rows.into_iter().next().context("no DHCP client")
}

/// Waits until the client's datagrams reach the remote host from an address that starts with `source`.
fn wait_for_public_address(pair: &Pair, source: &str) -> Result<()> {
    let remote = bind_udp(&pair.network.server, REMOTE_HOST.into())?;
    remote.set_read_timeout(Some(Duration::from_millis(200)))?;
    wait::until_true(source, || {
        connect_udp(&pair.network.client, remote.local_addr()?)?.send(b"?")?;
        let (_, from) = receive_datagram(&remote)?;
        ensure!(from.to_string().starts_with(source), "seen as {from}");
        Ok(true)
    })
}

fn run_request_dhcp_command(
    pair: &Pair,
    side: Side,
    words: &[&str],
    expected: (i32, &str),
) -> Result<()> {
    let arguments = [&["request", "dhcp"], words].concat();
    pair.run_cli(side, &arguments)?
        .expect_exit(expected.0, &[expected.1])
}

/// Obtains, renews and releases a lease, and follows the provider to another subnet without a loss of carrier.
fn check_dhcp_client_with_server(sandbox: &Sandbox, kind: IspDhcpServer) -> Result<()> {
    let mut pair = prepare_pair_with_dhcp_uplink(sandbox)?;
    let provider = kind.start(&pair, FIRST_ISP_SUBNET_PREFIX)?;
    let first = pair.start_and_wait()?;
    wait_for_public_address(&pair, FIRST_ISP_SUBNET_PREFIX)
        .with_context(|| provider.log_tail(20))?;
    pair.wait_for_show_text(first.other(), "dhcp", r#""mtu":1400"#)?;
    run_request_dhcp_command(&pair, first.other(), &["renew", "wan"], (1, "active node"))?;
    run_request_dhcp_command(&pair, first, &["renew", "lan"], (1, "has dhcp v4"))?;
    run_request_dhcp_command(&pair, first, &["renew", "wan"], (0, "wan has leased"))?;
    run_request_dhcp_command(&pair, first, &["release", "wan"], (0, "Released"))?;
    wait::until_true("the server to see the release", || {
        Ok(provider
            .log_tail(20)
            .contains(kind.lease_release_log_text()))
    })?;
    pair.wait_for_show_text(first, "dhcp", "an operator released it")?;
    run_request_dhcp_command(&pair, first, &["renew", "wan"], (0, "wan"))?;
    wait_for_public_address(&pair, FIRST_ISP_SUBNET_PREFIX)?;

    drop(provider);
    let server = &pair.network.server;
    run_on_host(server, "ip -4 address flush dev wan0")?;
    let renumber = format!("ip address add {SECOND_ISP_SUBNET_PREFIX}.10/24 dev wan0");
    run_on_host(server, &renumber)?;
    let (provider, moved_at) = (
        kind.start(&pair, SECOND_ISP_SUBNET_PREFIX)?,
        wait::monotonic_now(),
    );
    wait_for_public_address(&pair, SECOND_ISP_SUBNET_PREFIX)
        .with_context(|| provider.log_tail(20))?;
    let outage = wait::monotonic_now().saturating_sub(moved_at);
    println!("{kind:?}: traffic returned {outage:.1?} after the change of subnet");

    // The server must take the other node for the same client.
    let active = pair.wait_until_ready()?;
    let before = dhcp_client_status(&pair, active)?;
    let address = string_field(&before, "address");
    pair.wait_for_show_text(active.other(), "dhcp", &address)?;
    pair.power_off(active)?;
    pair.wait_for_show_text(active.other(), "dhcp", r#""state":"bound""#)?;
    let after = dhcp_client_status(&pair, active.other())?;
    for field in ["address", "client_id"] {
        ensure!(
            before.get(field) == after.get(field),
            "{before} became {after}"
        );
    }
    let (mut client, mut server, _) = connect_client_to_server(&pair.network, REMOTE_HOST.into())?;
    check_two_way_bulk_transfer(&mut client, &mut server)
}

pub(super) fn wan_dhcp_client_follows_a_dnsmasq_server_to_another_subnet(
    sandbox: &Sandbox,
) -> Result<()> {
    check_dhcp_client_with_server(sandbox, IspDhcpServer::Dnsmasq)
}

pub(super) fn wan_dhcp_client_follows_an_isc_dhcpd_server_to_another_subnet(
    sandbox: &Sandbox,
) -> Result<()> {
    check_dhcp_client_with_server(sandbox, IspDhcpServer::Dhcpd)
}

pub(super) fn wan_dhcp_client_follows_a_kea_server_to_another_subnet(
    sandbox: &Sandbox,
) -> Result<()> {
    check_dhcp_client_with_server(sandbox, IspDhcpServer::Kea)
}

/// Sends truncated DHCP replies to the leased `address`, and checks that each is a counted drop.
fn check_truncated_replies_dropped(pair: &Pair, side: Side, address: Ipv4Addr) -> Result<()> {
    let before = pair.drop_count(side, "malformed")?;
    let socket = pair.network.server.run(|| UdpSocket::bind("0.0.0.0:0"))??;
    for length in [4, 100, 239] {
        let mut reply = vec![2, 1, 6, 0];
        reply.resize(length, 0);
        socket.send_to(&reply, (IpAddr::V4(address), 68))?;
    }
    wait::until_true("three drops", || {
        Ok(pair.drop_count(side, "malformed")? >= before + 3)
    })
}

pub(super) fn wan_dhcp_client_declines_a_used_address_and_handles_unusual_leases(
    sandbox: &Sandbox,
) -> Result<()> {
    let mut pair = prepare_pair_with_dhcp_uplink(sandbox)?;
    let squatter = HostSpec::new("squatter").port("wan", "wan0");
    let _squatter = pair.add_host(&squatter.address("203.0.113.50/24"))?;
    let serve = |pair: &Pair, options: &str| {
        let range = "--port=0 --dhcp-range=203.0.113.50,203.0.113.51,1h --dhcp-sequential-ip";
        let options = format!("{range} {options}");
        start_dnsmasq(&pair.network.server, pair.directory(), &options)
    };
    let provider = serve(&pair, "--dhcp-option=3")?;
    let active = pair.start_and_wait()?;
    pair.wait_for_show_text(active, "dhcp", "203.0.113.51/24")?;
    ensure!(provider.log_tail(40).contains("DHCPDECLINE"));
    pair.wait_for_show_text(active, "stats dhcp-client", "declines")?;
    pair.wait_for_show_text(active, "ha", "lease of wan names no router")?;

    // A /32 whose default router is absent. Only its classless route leads to the remote host.
    drop(provider);
    let routes = format!("--dhcp-option=121,{REMOTE_HOST}/32,203.0.113.10,0.0.0.0/0,203.0.113.11");
    let _provider = serve(&pair, &format!("--dhcp-option=1,255.255.255.255 {routes}"))?;
    let by_next_hop = base_config_with_lines(&uplink_config())
        .replace("use-learned-routes true", "next-hop a wan interface wan");
    pair.commit(active, &by_next_hop)?.expect_exit(0, &[])?;
    run_request_dhcp_command(&pair, active, &["renew", "wan"], (0, "wan"))?;
    pair.wait_for_show_text(active, "dhcp", "203.0.113.51/32")?;
    wait_for_public_address(&pair, "203.0.113.51")?;
    check_truncated_replies_dropped(&pair, active, Ipv4Addr::new(203, 0, 113, 51))?;
    ensure!(string_field(&dhcp_client_status(&pair, active)?, "address") == "203.0.113.51/32");

    // A release outlasts the node that made it.
    run_request_dhcp_command(&pair, active, &["release", "wan"], (0, "Released"))?;
    wait::until_true("the standby to lose the lease", || {
        let row = dhcp_client_status(&pair, active.other())?;
        Ok(row.get("address").is_none_or(Value::is_null))
    })?;
    pair.power_off(active)?;
    pair.wait_for_show_text(active.other(), "dhcp", r#""state":"released""#)?;
    run_request_dhcp_command(&pair, active.other(), &["renew", "wan"], (0, "wan"))?;
    wait_for_public_address(&pair, "203.0.113.51")
}
