//! Isolation, configuration changes and failures of the daemon.

use std::net::{IpAddr, Ipv4Addr};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::sockets::{bind_udp, expect_no_datagram, receive_datagram};
use integration::wait;
use lab::cluster::Member;
use lab::netns::NetNs;
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::strongswan::{CHARON, Connection, DEVICE};
use lab::topology::pair_witness::{CLIENT, LAN_GATEWAY, SERVER, WAN_ADDRESS};

use super::branch::{
    Branch, KEY, daemons, default_tunnel, start, stock_connection, tunnel_settings,
};
use crate::tunnels::topology::{Connections, Site, remote_address, run_on_host};

const ANY: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
const SILENCE: Duration = Duration::from_millis(300);

pub(super) fn ipsec_tunnels_are_isolated_from_each_other_and_the_node(
    sandbox: &Sandbox,
) -> Result<()> {
    let (site, first) = start(sandbox, &stock_connection(), &default_tunnel(1))?;
    site.wait_for_peer("branch1", "up")?;
    let connections = Connections::open(site.client(), first.addresses()[0])?;
    check_node_is_unreachable(&site, &first)?;
    let ids = daemons(&site, site.pair.active)?;

    let second = Branch::add(
        &site,
        2,
        &Connection::new(WAN_ADDRESS.into(), "another key"),
    )?;
    site.commit(&format!(
        "router pair routing default-instance static-route 0.0.0.0/0 1 next-hop {SERVER}"
    ))?;
    run_on_host(site.provider(), "ip address add 198.19.2.9/32 dev lo")?;
    let (provider, client) = (
        bind_udp(site.provider(), ANY)?,
        bind_udp(site.client(), CLIENT.into())?,
    );
    let target = ("198.19.2.9", provider.local_addr()?.port());
    wait::until("a datagram by the default route", || {
        client.send_to(b"public", target)?;
        receive_datagram(&provider).map(Some)
    })?;
    site.commit(&default_tunnel(2))?;
    site.wait_for_peer("branch2", "wrong key")?;
    client.send_to(b"private", target)?;
    expect_no_datagram(&provider, SILENCE)?;

    second.charon.load(&stock_connection())?;
    second.check_transfers(&site)?;
    let sender = bind_udp(&second.remote.host, ANY)?;
    sender.send_to(b"before", client.local_addr()?)?;
    receive_datagram(&client)?;
    let commands = [
        "shell",
        "delete config authority router pair tunnel branch2",
        "config authority router pair tunnel branch1 remote-network 198.19.9.0/24",
        "commit",
    ];
    site.pair
        .run_cli(site.pair.active, &commands)?
        .expect_success("is committed")?;
    sender.send_to(b"after", client.local_addr()?)?;
    expect_no_datagram(&client, SILENCE)?;
    wait::until_true("only the first daemon", || {
        Ok(daemons(&site, site.pair.active)? == ids)
    })?;
    connections.check_alive()?;
    ensure!(first.count_in_log("established between") == 1);
    Ok(())
}

/// Datagrams from the tunnel reach the LAN, but no socket of the node or of the tunnel's namespace.
fn check_node_is_unreachable(site: &Site, branch: &Branch) -> Result<()> {
    const PORT: u16 = 5000;
    let path = format!("/proc/{}/ns/net", daemons(site, site.pair.active)?.concat());
    let bind = || std::net::UdpSocket::bind((ANY, PORT));
    let sockets = [
        NetNs::open(path.as_ref())?.run(bind)??,
        site.pair.host(Member::Node(site.pair.active)).run(bind)??,
    ];
    let (host, [source, _]) = (&branch.remote.host, branch.addresses());
    run_on_host(host, &format!("ip rule add from {source} table 7"))?;
    run_on_host(host, &format!("ip route add default dev {DEVICE} table 7"))?;
    let sender = bind_udp(host, source)?;
    let (transfer, node) = (Ipv4Addr::new(169, 254, 10, 5), site.pair.active);
    for address in [
        transfer,
        LAN_GATEWAY,
        WAN_ADDRESS,
        node.lan_address(),
        node.switched_ha_address(),
    ] {
        sender.send_to(b"probe", (address, PORT))?;
    }
    let client = bind_udp(site.client(), CLIENT.into())?;
    sender.send_to(b"probe", client.local_addr()?)?;
    receive_datagram(&client)?;
    sockets
        .iter()
        .try_for_each(|it| expect_no_datagram(it, SILENCE))
}

pub(super) fn ipsec_daemon_is_replaced_when_it_fails(sandbox: &Sandbox) -> Result<()> {
    let (mut site, branch) = start(sandbox, &stock_connection(), &default_tunnel(1))?;
    site.wait_for_peer("branch1", "up")?;
    let connections = Connections::open(site.client(), branch.addresses()[0])?;
    for signal in ["KILL", "STOP"] {
        let id = daemons(&site, site.pair.active)?.concat();
        run_on_host(site.client(), &format!("kill -{signal} {id}"))?;
        wait::until_true("a new daemon", || {
            Ok(!daemons(&site, site.pair.active)?.contains(&id))
        })?;
        connections.check_alive()?;
        site.wait_until_standby_is_ready()?;
    }

    // The mount is private to the test's sandbox.
    let standby = site.pair.active.other();
    run_on_host(
        site.client(),
        &format!("mount -n --bind /dev/null {CHARON}"),
    )?;
    run_on_host(
        site.client(),
        &format!("kill -KILL {}", daemons(&site, standby)?.concat()),
    )?;
    wait::until_true("an unready standby with an alarm", || {
        let (alarms, ha) = (
            site.pair.show(standby, "alarms")?,
            site.pair.show(standby, "ha")?,
        );
        ensure!(alarms.to_string().contains("strongswan-charon"), "{alarms}");
        Ok(ha.get("ready") == Some(&false.into()))
    })?;
    run_on_host(site.client(), &format!("umount -n {CHARON}"))?;
    site.switch_over()?;
    connections.check_alive().map(drop)
}

pub(super) fn ipsec_deletes_the_peers_sas_when_it_moves_or_is_disabled(
    sandbox: &Sandbox,
) -> Result<()> {
    let second_address = "router pair node NODE device-interface wan network-interface wan address 203.0.113.5 prefix-length 24\n";
    let site = Site::start(sandbox, second_address)?;
    let connection = Connection {
        remote_address: "%any".to_owned(),
        ..stock_connection()
    };
    let branch = Branch::add(&site, 1, &connection)?;
    site.commit(&default_tunnel(1))?;
    site.wait_for_peer("branch1", "up")?;
    // The identity changes with the address, so INITIAL_CONTACT does not remove the old SA.
    for (setting, deletions, child_sas) in [
        ("ipsec local-address 203.0.113.5", 1, 1),
        ("enabled false", 2, 0),
        ("enabled true", 2, 1),
    ] {
        site.commit(&format!("router pair tunnel branch1 {setting}"))?;
        wait::until_true(setting, || {
            Ok(branch.count_in_log("received DELETE for IKE_SA") >= deletions)
        })?;
        branch.wait_for_child_sas(child_sas)?;
    }
    branch.check_transfers(&site)
}

pub(super) fn ipsec_follows_a_host_name(sandbox: &Sandbox) -> Result<()> {
    const NAME: &str = "branch.example.net";
    let settings = tunnel_settings(1, &format!("remote-address {NAME}\npre-shared-key {KEY}"));
    let settings = format!("router pair dns server {SERVER}\n{settings}");
    let connection = Connection {
        local_id: NAME.to_owned(),
        ..stock_connection()
    };
    let (site, branch) = start(sandbox, &connection, &settings)?;
    site.wait_for_peer("branch1", "host name not resolved")?;
    let mut dnsmasq = Command::new("/usr/sbin/dnsmasq");
    dnsmasq.args([
        "--no-daemon",
        "--no-resolv",
        "--no-hosts",
        "--conf-file=/dev/null",
        "--local=/example.net/",
    ]);
    // Nothing answers at the lower address.
    dnsmasq.args([0, 1].map(|it| format!("--host-record={NAME},{}", remote_address(it))));
    let log = site.pair.directory().join("dnsmasq.log");
    let _server = Process::start(site.provider(), "dnsmasq", dnsmasq, &log)?;
    branch.check_transfers(&site)
}
