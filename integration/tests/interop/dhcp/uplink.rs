//! Cases for the DHCP client against the servers that providers use.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::reply::string_field;
use integration::sockets::{bind_udp, connect_udp, receive_datagram, tcp_pair, transfer_bulk};
use integration::{Pair, wait};
use lab::host::Host;
use lab::link::PortConfig;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use serde_json::Value;

use super::client::REMOTE_HOST;
use super::programs::start_dnsmasq;
use super::providers::{Provider, VENDOR_CLASS};
use super::{expand_config, prepare_pair, start_members, wait_for_show_text};
use crate::gateway::run_on_host;

const FIRST_NETWORK: &str = "203.0.113";
const SECOND_NETWORK: &str = "198.51.100";

fn uplink_config() -> String {
    format!("WAN dhcp v4\nWAN dhcp-client vendor-class {VENDOR_CLASS}\n")
}

/// Prepares a pair with a DHCP uplink. The provider answers no ARP request for the remote host, so that it is reachable
/// only through a gateway.
fn prepare_uplink(sandbox: &Sandbox) -> Result<Pair> {
    let pair = prepare_pair(sandbox, &uplink_config(), "")?;
    let server = &pair.network.server;
    server.run(|| std::fs::write("/proc/sys/net/ipv4/conf/all/arp_ignore", "1"))??;
    run_on_host(server, &format!("ip address add {REMOTE_HOST}/32 dev lo"))?;
    Ok(pair)
}

fn client_row(pair: &Pair, side: Side) -> Result<Value> {
    let rows = pair.show_list(side, "dhcp", "clients")?;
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

fn request_dhcp(pair: &Pair, side: Side, words: &[&str], expected: (i32, &str)) -> Result<()> {
    let arguments = [&["request", "dhcp"], words].concat();
    pair.run_cli(side, &arguments)?
        .expect_exit(expected.0, &[expected.1])
}

/// Obtains, renews and releases a lease, and follows the provider to another subnet without a loss of carrier.
fn check_provider(sandbox: &Sandbox, kind: Provider) -> Result<()> {
    let mut pair = prepare_uplink(sandbox)?;
    let provider = kind.start(&pair, FIRST_NETWORK)?;
    start_members(&mut pair)?;
    let first = pair.wait_until_ready()?;
    wait_for_public_address(&pair, FIRST_NETWORK).with_context(|| provider.log_tail(20))?;
    wait_for_show_text(&pair, first.other(), "dhcp", r#""mtu":1400"#)?;
    request_dhcp(&pair, first.other(), &["renew", "wan"], (1, "active node"))?;
    request_dhcp(&pair, first, &["renew", "lan"], (1, "has dhcp v4"))?;
    request_dhcp(&pair, first, &["renew", "wan"], (0, "wan has leased"))?;
    request_dhcp(&pair, first, &["release", "wan"], (0, "Released"))?;
    wait::until_true("the server to see the release", || {
        Ok(provider.log_tail(20).contains(kind.release_log_text()))
    })?;
    wait_for_show_text(&pair, first, "dhcp", "an operator released it")?;
    request_dhcp(&pair, first, &["renew", "wan"], (0, "wan"))?;
    wait_for_public_address(&pair, FIRST_NETWORK)?;

    drop(provider);
    let server = &pair.network.server;
    run_on_host(server, "ip -4 address flush dev wan0")?;
    let renumber = format!("ip address add {SECOND_NETWORK}.10/24 dev wan0");
    run_on_host(server, &renumber)?;
    let (provider, moved_at) = (kind.start(&pair, SECOND_NETWORK)?, wait::monotonic_now());
    wait_for_public_address(&pair, SECOND_NETWORK).with_context(|| provider.log_tail(20))?;
    let outage = wait::monotonic_now().saturating_sub(moved_at);
    println!("{kind:?}: traffic returned {outage:.1?} after the change of subnet");

    // The server must take the other node for the same client.
    let active = pair.wait_until_ready()?;
    let before = client_row(&pair, active)?;
    let address = string_field(&before, "address");
    wait_for_show_text(&pair, active.other(), "dhcp", &address)?;
    pair.power_off(active)?;
    wait_for_show_text(&pair, active.other(), "dhcp", r#""state":"bound""#)?;
    let after = client_row(&pair, active.other())?;
    for field in ["address", "client_id"] {
        ensure!(
            before.get(field) == after.get(field),
            "{before} became {after}"
        );
    }
    let (mut client, mut server, _) = tcp_pair(&pair.network, REMOTE_HOST.into())?;
    transfer_bulk(&mut client, &mut server)
}

pub(super) fn the_client_follows_dnsmasq_to_another_subnet(sandbox: &Sandbox) -> Result<()> {
    check_provider(sandbox, Provider::Dnsmasq)
}

pub(super) fn the_client_follows_isc_dhcpd_to_another_subnet(sandbox: &Sandbox) -> Result<()> {
    check_provider(sandbox, Provider::Dhcpd)
}

pub(super) fn the_client_follows_kea_to_another_subnet(sandbox: &Sandbox) -> Result<()> {
    check_provider(sandbox, Provider::Kea)
}

/// Sends truncated DHCP replies to the leased `address`, and checks that each is a counted drop.
fn check_truncated_replies(pair: &Pair, side: Side, address: Ipv4Addr) -> Result<()> {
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

pub(super) fn the_client_declines_a_used_address_and_copes_with_unusual_leases(
    sandbox: &Sandbox,
) -> Result<()> {
    let mut pair = prepare_uplink(sandbox)?;
    let squatter = Host::new("squatter")?;
    let switch = &pair.network.switch;
    switch.connect(&squatter, PortConfig::new("wan", "wan0"))?;
    run_on_host(&squatter, "ip address add 203.0.113.50/24 dev wan0")?;
    let serve = |pair: &Pair, options: &str| {
        let range = "--port=0 --dhcp-range=203.0.113.50,203.0.113.51,1h --dhcp-sequential-ip";
        let options = format!("{range} {options}");
        start_dnsmasq(&pair.network.server, pair.directory(), &options)
    };
    let provider = serve(&pair, "--dhcp-option=3")?;
    start_members(&mut pair)?;
    let active = pair.wait_until_ready()?;
    wait_for_show_text(&pair, active, "dhcp", "203.0.113.51/24")?;
    ensure!(provider.log_tail(40).contains("DHCPDECLINE"));
    wait_for_show_text(&pair, active, "stats dhcp-client", "declines")?;
    wait_for_show_text(&pair, active, "ha", "lease of wan names no router")?;

    // A /32 whose default router is absent. Only its classless route leads to the remote host.
    drop(provider);
    let routes = format!("--dhcp-option=121,{REMOTE_HOST}/32,203.0.113.10,0.0.0.0/0,203.0.113.11");
    let _provider = serve(&pair, &format!("--dhcp-option=1,255.255.255.255 {routes}"))?;
    let by_next_hop = expand_config(&uplink_config())
        .replace("use-learned-routes true", "next-hop a wan interface wan");
    pair.commit(active, &by_next_hop)?.expect_exit(0, &[])?;
    request_dhcp(&pair, active, &["renew", "wan"], (0, "wan"))?;
    wait_for_show_text(&pair, active, "dhcp", "203.0.113.51/32")?;
    wait_for_public_address(&pair, "203.0.113.51")?;
    check_truncated_replies(&pair, active, Ipv4Addr::new(203, 0, 113, 51))?;
    ensure!(string_field(&client_row(&pair, active)?, "address") == "203.0.113.51/32");

    // A release outlasts the node that made it.
    request_dhcp(&pair, active, &["release", "wan"], (0, "Released"))?;
    wait::until_true("the standby to lose the lease", || {
        let row = client_row(&pair, active.other())?;
        Ok(row.get("address").is_none_or(Value::is_null))
    })?;
    pair.power_off(active)?;
    wait_for_show_text(&pair, active.other(), "dhcp", r#""state":"released""#)?;
    request_dhcp(&pair, active.other(), &["renew", "wan"], (0, "wan"))?;
    wait_for_public_address(&pair, "203.0.113.51")
}
