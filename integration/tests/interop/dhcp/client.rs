//! Cases for the DHCP client.

use std::net::{Ipv4Addr, TcpStream};

use anyhow::{Result, ensure};
use integration::Pair;
use integration::sockets::{tcp_pair, transfer_bulk};
use lab::cluster::Member;
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::LAN_GATEWAY;

use super::programs::{provider, resolves};
use super::{configuration, launch, prepare, shows, start};
use crate::gateway::run;

pub(super) const UPLINK: &str = "WAN dhcp v4\nLAN dns-forwarder true\n";
/// A host and resolver behind the provider's gateway.
pub(super) const FAR: Ipv4Addr = Ipv4Addr::new(198, 19, 0, 1);

/// A provider that leases 203.0.113.`last` to the virtual MAC only, with a T1 of 3 s.
pub(super) fn lease(pair: &Pair, last: u8) -> Result<Process> {
    run(
        &pair.network.server,
        &format!("ip address replace {FAR}/32 dev lo"),
    )?;
    let options = format!(
        "--dhcp-range=203.0.113.0,static --dhcp-host=00:00:5e:00:01:14,203.0.113.{last} --dhcp-option=6,{FAR} --dhcp-option=option:T1,3 --address=/www.example/{FAR}"
    );
    provider(&pair.network.server, pair.directory(), &options)
}

/// Opens a connection through the default route, which must come from 203.0.113.`last`.
pub(super) fn connect(pair: &Pair, side: Side, last: u8) -> Result<(TcpStream, TcpStream)> {
    shows(pair, side, "dhcp", &format!("203.0.113.{last}/24"))?;
    shows(pair, side, "fib", "0.0.0.0/0")?;
    let (mut client, mut server, _) = tcp_pair(&pair.network, FAR.into())?;
    ensure!(server.peer_addr()?.ip() == Ipv4Addr::new(203, 0, 113, last));
    transfer_bulk(&mut client, &mut server)?;
    Ok((client, server))
}

pub(super) fn the_wan_lease_survives_a_failover_and_a_cold_start(sandbox: &Sandbox) -> Result<()> {
    let mut pair = prepare(sandbox, UPLINK, "")?;
    let provider = lease(&pair, 50)?;
    launch(&mut pair)?;
    let active = pair.wait_until_ready()?;
    let standby = active.other();
    let (mut client, mut server) = connect(&pair, active, 50)?;
    resolves(
        &pair.network.client,
        LAN_GATEWAY,
        "www.example",
        &FAR.to_string(),
    )?;
    pair.wait_for_replication(1)?;
    drop(provider);

    pair.fail(active)?;
    transfer_bulk(&mut client, &mut server)?;
    pair.kill(Member::Witness)?;
    pair.kill(Member::Node(standby))?;
    pair.start(Member::Node(standby))?;
    pair.wait_until_active(standby)?;
    connect(&pair, standby, 50)?;
    let _provider = lease(&pair, 50)?;
    shows(&pair, standby, "dhcp", r#""state":"bound""#)?;
    shows(&pair, standby, "ha", r#""config_revision":1"#)
}

pub(super) fn a_colliding_lease_is_refused_and_a_new_address_is_applied(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, active) = start(sandbox, super::server::UPLINK)?;
    pair.commit(
        active,
        &configuration(&[UPLINK, "LAN address 203.0.113.129 prefix-length 25"].concat()),
    )?;
    let provider = lease(&pair, 50)?;
    shows(&pair, active, "dhcp", "overlaps 203.0.113.128/25")?;
    shows(&pair, active, "ha", "wan has no DHCP lease")?;
    let by_next_hop =
        configuration(UPLINK).replace("use-learned-routes true", "next-hop a wan interface wan");
    pair.commit(active, &by_next_hop)?;
    connect(&pair, active, 50)?;
    drop(provider);
    let _provider = lease(&pair, 51)?;
    connect(&pair, active, 51)?;
    shows(&pair, active.other(), "dhcp", "203.0.113.51/24")
}
