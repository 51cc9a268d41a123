//! Commits that change a tunnel under traffic.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::reply::string_field;
use integration::wait;
use lab::cluster::Member;
use lab::host::NetChange;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, SERVER};
use lab::traffic::{EchoServer, UdpProbe, unix_nanos};
use lab::wireguard::KeyPair;

use super::faults::{run_in_tunnel_namespace, tunnel_thread};
use super::{TUNNEL, Vpn, start_probe, wait_for_reply};
use crate::dhcp::programs::start_dnsmasq;
use crate::tunnels::topology::{
    Connections, ECHO_PORT, remote_address, remote_address_v6, run_on_host,
};

pub(super) fn wireguard_peers_and_tunnel_are_removed_under_traffic(
    sandbox: &Sandbox,
) -> Result<()> {
    let mut vpn = Vpn::start(sandbox)?;
    let branch = vpn.connect_branch(1, remote_address(1))?;
    let steady = start_probe(&branch.remote.host, CLIENT.into())?;
    let handshake = || branch.daemon.wg(&["show", "wg0", "latest-handshakes"]);
    let (since, first_handshake) = (unix_nanos(), handshake()?);

    let user = vpn.connect_user(2)?;
    let probe = start_probe(&user.remote.host, CLIENT.into())?;
    vpn.site
        .commit(&format!("{} allowed-ip 198.19.3.0/24", user.config_path()))?;
    wait_for_reply(&probe)?;
    vpn.site
        .commit(&format!("{} enabled false", user.config_path()))?;
    expect_no_more_replies(&probe)?;
    let other = vpn.connect_user(3)?;
    let probe = start_probe(&other.remote.host, CLIENT.into())?;
    delete(&vpn, &other.config_path())?;
    expect_no_more_replies(&probe)?;

    let until = unix_nanos();
    wait_for_reply(&steady)?;
    let report = steady.timeline().report_between(since, until);
    ensure!(
        report.lost == 0 && handshake()? == first_handshake,
        "the branch was disturbed: {report:?}"
    );

    let _echo = EchoServer::start(vpn.site.provider(), ECHO_PORT)?;
    let internet = Connections::open(vpn.site.client(), SERVER.into())?;
    delete(&vpn, TUNNEL)?;
    expect_no_more_replies(&steady)?;
    for side in Side::BOTH {
        wait::until_true("the tunnel's devices and namespace to disappear", || {
            let links = run_on_host(vpn.site.pair.host(Member::Node(side)), "ip -br link")?;
            Ok(!links.contains("tandem-t")
                && !links.contains("tandem-e")
                && tunnel_thread(&vpn.site, side).is_err())
        })?;
    }
    vpn.site
        .pair
        .wait_for_ha_verdict(vpn.site.pair.active, "protected")?;
    vpn.site
        .pair
        .run_cli(vpn.site.pair.active, &["shell", "rollback 1"])?
        .expect_success("committed")?;
    wait_for_reply(&steady)?;
    internet.check_alive()?;
    let active = vpn.site.pair.active;
    vpn.site
        .pair
        .expect_no_failover(active, Duration::from_secs(1))
}

fn delete(vpn: &Vpn, path: &str) -> Result<()> {
    let line = format!("delete config authority {path}");
    vpn.site.pair.commit_lines(vpn.site.pair.active, &line)
}

/// Allows the nodes half a second to apply the last commit.
fn expect_no_more_replies(probe: &UdpProbe) -> Result<()> {
    let since = unix_nanos() + 500_000_000;
    std::thread::sleep(Duration::from_secs(2));
    ensure!(
        probe.timeline().first_reply_time_after(since).is_none(),
        "the peer still has access"
    );
    Ok(())
}

pub(super) fn wireguard_follows_new_endpoints_keys_and_mtu(sandbox: &Sandbox) -> Result<()> {
    let vpn = Vpn::start(sandbox)?;
    let site = &vpn.site;
    let zone = format!(
        "--local=/example/ --host-record=branch.example,{}",
        remote_address(1)
    );
    let _resolver = start_dnsmasq(site.provider(), site.pair.directory(), &zone)?;
    site.commit(&format!("router pair dns server {SERVER}"))?;
    let branch = vpn.connect_branch(1, "branch.example")?;
    let wait_until_branch_sends_to = |endpoint: &str| {
        wait::until_true(endpoint, || {
            Ok(branch
                .daemon
                .wg(&["show", "wg0", "endpoints"])?
                .ends_with(endpoint))
        })
    };
    site.commit(&format!("{TUNNEL} wireguard listen-port 4000"))?;
    wait_until_branch_sends_to("203.0.113.1:4000")?;
    site.commit(&format!(
        "{} endpoint {}",
        branch.config_path(),
        remote_address_v6(1)
    ))?;
    wait_until_branch_sends_to("[2001:db8:2::1]:4000")?;
    ensure!(string_field(&site.wait_for_peer(branch.name(), "up")?, "endpoint").starts_with('['));

    // The larger MTU makes both ends fragment the encrypted packets.
    for mtu in [1_300, 1_500] {
        site.commit(&format!("{TUNNEL} mtu {mtu}"))?;
        branch.remote.host.apply(&[NetChange::Mtu("wg0", mtu)])?;
        wait::until_true("the new MTU", || {
            Ok(
                run_in_tunnel_namespace(site, site.pair.active, "ip link show wg0")?
                    .contains(&format!("mtu {mtu}")),
            )
        })?;
        vpn.check_transfers(&branch)?;
    }

    let probe = start_probe(&branch.remote.host, CLIENT.into())?;
    site.commit(&format!(
        "{TUNNEL} wireguard private-key {}",
        KeyPair::generate()?.private
    ))?;
    expect_no_more_replies(&probe)?;
    site.commit(&format!(
        "{TUNNEL} wireguard private-key {}",
        vpn.keys.private
    ))?;
    wait_for_reply(&probe)
}
