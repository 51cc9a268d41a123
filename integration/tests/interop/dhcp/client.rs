//! Cases for the DHCP client.

use std::net::{Ipv4Addr, TcpStream};

use anyhow::{Result, ensure};
use integration::Pair;
use integration::sockets::{check_two_way_bulk_transfer, connect_client_to_server};
use lab::cluster::Member;
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::LAN_GATEWAY;

use super::programs::{start_dnsmasq, wait_for_dns_answer};
use super::{base_config_with_lines, prepare_pair, start_pair};
use crate::gateway::run_on_host;

pub(super) const DHCP_UPLINK_CONFIG: &str = "WAN dhcp v4\nLAN dns-forwarder true\n";
/// The address of a remote host and DNS resolver behind the provider's gateway.
pub(super) const REMOTE_HOST: Ipv4Addr = Ipv4Addr::new(198, 19, 0, 1);

/// Starts the provider's DHCP server, which leases 203.0.113.`last` to the virtual MAC address only, with a T1 of 3 s.
pub(super) fn start_wan_dhcp_server(pair: &Pair, last: u8) -> Result<Process> {
    run_on_host(
        &pair.network.server,
        &format!("ip address replace {REMOTE_HOST}/32 dev lo"),
    )?;
    let options = format!(
        "--dhcp-range=203.0.113.0,static --dhcp-host=00:00:5e:00:01:14,203.0.113.{last} --dhcp-option=6,{REMOTE_HOST} --dhcp-option=option:T1,3 --address=/www.example/{REMOTE_HOST}"
    );
    start_dnsmasq(&pair.network.server, pair.directory(), &options)
}

/// Waits for the WAN lease 203.0.113.`last`, opens a TCP connection through the default route, and checks that it is
/// translated to that address.
pub(super) fn connect_via_wan_lease(
    pair: &Pair,
    side: Side,
    last: u8,
) -> Result<(TcpStream, TcpStream)> {
    pair.wait_for_show_text(side, "dhcp", &format!("203.0.113.{last}/24"))?;
    pair.wait_for_show_text(side, "fib", "0.0.0.0/0")?;
    let (mut client, mut server, _) = connect_client_to_server(&pair.network, REMOTE_HOST.into())?;
    ensure!(server.peer_addr()?.ip() == Ipv4Addr::new(203, 0, 113, last));
    check_two_way_bulk_transfer(&mut client, &mut server)?;
    Ok((client, server))
}

pub(super) fn the_wan_lease_survives_a_failover_and_a_cold_start(sandbox: &Sandbox) -> Result<()> {
    let mut pair = prepare_pair(sandbox, DHCP_UPLINK_CONFIG, "")?;
    let provider = start_wan_dhcp_server(&pair, 50)?;
    let active = pair.start_and_wait()?;
    let standby = active.other();
    let (mut client, mut server) = connect_via_wan_lease(&pair, active, 50)?;
    wait_for_dns_answer(
        &pair.network.client,
        LAN_GATEWAY,
        "www.example",
        &REMOTE_HOST.to_string(),
    )?;
    pair.wait_for_replication(1)?;
    drop(provider);

    pair.power_off(active)?;
    check_two_way_bulk_transfer(&mut client, &mut server)?;
    pair.kill(Member::Witness)?;
    pair.kill(Member::Node(standby))?;
    pair.start(Member::Node(standby))?;
    pair.wait_until_active(standby)?;
    connect_via_wan_lease(&pair, standby, 50)?;
    let _provider = start_wan_dhcp_server(&pair, 50)?;
    pair.wait_for_show_text(standby, "dhcp", r#""state":"bound""#)?;
    pair.wait_for_show_text(standby, "ha", r#""config_revision":1"#)
}

pub(super) fn nat_address_of_the_gateway_of_an_infinite_lease_raises_an_alarm(
    sandbox: &Sandbox,
) -> Result<()> {
    let rule = "router pair nat-rule 5";
    let lines = format!(
        "WAN dhcp v4\n{rule} egress-interface wan\n{rule} action source-nat\n{rule} to-address 203.0.113.10\n"
    );
    let mut pair = prepare_pair(sandbox, &lines, "")?;
    let options = "--port=0 --dhcp-range=203.0.113.50,203.0.113.50,infinite";
    let _provider = start_dnsmasq(&pair.network.server, pair.directory(), options)?;
    let active = pair.start_and_wait()?;
    pair.wait_for_alarm(active, "dhcp-nat-conflict")?;
    pair.wait_for_show_text(active, "ha", "NAT address 203.0.113.10 is a gateway")?;
    pair.wait_for_ha_verdict(active, "degraded")?;
    pair.run_cli(active, &["show", "dhcp"])?
        .expect_exit(0, &["never"])?;
    pair.run_cli(active, &["request", "dhcp", "renew", "wan"])?
        .expect_exit(0, &["wan has leased 203.0.113.50/24 with no time limit"])?;
    let corrected = lines.replace("203.0.113.10", "203.0.113.26");
    pair.commit(active, &base_config_with_lines(&corrected))?
        .expect_exit(0, &[])?;
    pair.wait_for_ha_verdict(active, "protected")?;
    Ok(())
}

pub(super) fn a_colliding_wan_lease_is_refused_and_a_new_wan_address_is_applied(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, active) = start_pair(sandbox, super::server::STATIC_UPLINK_CONFIG)?;
    pair.commit(
        active,
        &base_config_with_lines(
            &[
                DHCP_UPLINK_CONFIG,
                "LAN address 203.0.113.129 prefix-length 25",
            ]
            .concat(),
        ),
    )?;
    let provider = start_wan_dhcp_server(&pair, 50)?;
    pair.wait_for_show_text(active, "dhcp", "overlaps 203.0.113.128/25")?;
    pair.wait_for_show_text(active, "ha", "wan has no DHCP lease")?;
    let by_next_hop = base_config_with_lines(DHCP_UPLINK_CONFIG)
        .replace("use-learned-routes true", "next-hop a wan interface wan");
    pair.commit(active, &by_next_hop)?;
    connect_via_wan_lease(&pair, active, 50)?;
    drop(provider);
    let _provider = start_wan_dhcp_server(&pair, 51)?;
    connect_via_wan_lease(&pair, active, 51)?;
    pair.wait_for_show_text(active.other(), "dhcp", "203.0.113.51/24")
}
