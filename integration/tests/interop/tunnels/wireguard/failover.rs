//! Takeovers and switchovers.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::capture::Capture;
use integration::reply::{array_field, string_field};
use integration::sockets::bind_udp;
use integration::wait;
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::{CLIENT, CLIENT_V6};
use lab::traffic::{UdpProbe, unix_nanos};

use super::{Peer, Vpn, start_probe, wait_for_reply};
use crate::tunnels::topology::{Connections, remote_address, remote_address_v6, run_on_host};

/// A peer would start a handshake by itself after 15 s.
const MAX_STALL: Duration = Duration::from_secs(10);

pub(super) fn wireguard_survives_a_node_failure(sandbox: &Sandbox) -> Result<()> {
    check_role_changes(sandbox, 1)
}

pub(super) fn wireguard_survives_ten_failures_and_switchovers(sandbox: &Sandbox) -> Result<()> {
    check_role_changes(sandbox, 20)
}

/// Node failures and switchovers alternate, with a branch over IPv6 and two users behind a NAT.
fn check_role_changes(sandbox: &Sandbox, count: usize) -> Result<()> {
    let mut vpn = Vpn::start(sandbox)?;
    let branch = vpn.connect_branch(1, remote_address_v6(1))?;
    let (user, receiver) = (vpn.connect_user(2)?, vpn.connect_user(3)?);
    vpn.check_transfers(&branch)?;
    vpn.check_transfers(&user)?;
    let connections = [
        Connections::open(vpn.site.client(), branch.inner_addresses[0])?,
        Connections::open(&branch.remote.host, CLIENT_V6.into())?,
        Connections::open(&user.remote.host, CLIENT.into())?,
    ];
    for round in 0..count {
        if round % 2 == 0 {
            vpn.site.fail_active_node()?;
        } else {
            vpn.site.restart_failed_node()?;
            vpn.site.switch_over()?;
        }
        for group in &connections {
            let stall = group
                .check_alive()
                .with_context(|| format!("round {round}"))?;
            println!("round {round}: stalled for {stall:?}");
            ensure!(stall < MAX_STALL, "round {round}: stalled for {stall:?}");
        }
        vpn.site.wait_for_peer(receiver.name(), "up")?;
        check_one_way_delivery(&vpn, &receiver)?;
    }
    if count > 1 {
        check_standby_is_silent(&vpn, &branch)?;
    }
    Ok(())
}

fn check_one_way_delivery(vpn: &Vpn, to: &Peer) -> Result<()> {
    let receiver = bind_udp(&to.remote.host, to.inner_addresses[0])?;
    receiver.set_read_timeout(Some(Duration::from_millis(200)))?;
    let sender = bind_udp(vpn.site.client(), CLIENT.into())?;
    wait::until_true("a datagram at a peer that only receives", || {
        sender.send_to(b"news", receiver.local_addr()?)?;
        Ok(receiver.recv(&mut [0; 8])? == 4)
    })
}

/// Watches both uplinks while the router has to send a keepalive each second, and checks the standby's device.
fn check_standby_is_silent(vpn: &Vpn, branch: &Peer) -> Result<()> {
    let (site, network) = (&vpn.site, &vpn.site.pair.network);
    site.commit(&format!("{} persistent-keepalive 1", branch.config_path()))?;
    let capture = |side| {
        let port = network.node(side).wan.name();
        Capture::start(
            network.switch.host(),
            port,
            "inbound and udp port 51820",
            site.pair.directory(),
        )
    };
    let (active, standby) = (
        capture(site.pair.active)?,
        capture(site.pair.active.other())?,
    );
    // Longer than the interval of repeated initiations.
    std::thread::sleep(Duration::from_secs(6));
    ensure!(
        !active.stop()?.frames()?.is_empty(),
        "the capture misses the active node's packets"
    );
    ensure!(
        standby.stop()?.frames()?.is_empty(),
        "the standby has sent packets"
    );
    let handshakes = super::faults::run_in_tunnel_namespace(
        site,
        site.pair.active.other(),
        "wg show wg0 latest-handshakes",
    )?;
    ensure!(
        handshakes.matches("\t0\n").count() == 3,
        "the standby has keys: {handshakes}"
    );
    Ok(())
}

pub(super) fn wireguard_recovers_from_lost_initiations_and_roaming(
    sandbox: &Sandbox,
) -> Result<()> {
    let mut vpn = Vpn::start(sandbox)?;
    let (branch, user) = (
        vpn.connect_branch(1, remote_address(1))?,
        vpn.connect_user(2)?,
    );
    let probe = start_probe(&user.remote.host, CLIENT.into())?;
    for peer in [&branch, &user] {
        let endpoint = || {
            Ok::<_, anyhow::Error>(string_field(
                &vpn.site.wait_for_peer(peer.name(), "up")?,
                "endpoint",
            ))
        };
        let before = endpoint()?;
        peer.daemon.wg(&["set", "wg0", "listen-port", "40000"])?;
        start_probe(&peer.remote.host, CLIENT.into())?;
        wait::until_true("the new endpoint", || Ok(endpoint()? != before))?;
    }
    vpn.site.wait_until_standby_is_ready()?;
    // The router does not learn that the branch is back at its configured port.
    branch.daemon.wg(&["set", "wg0", "listen-port", "51820"])?;
    let lose_first_initiation = "nft add table ip loss ; add chain ip loss in { type filter hook input priority 0 ; } ; \
        add rule ip loss in udp length 156 numgen inc mod 100 0 counter drop";
    run_on_host(&user.remote.host, lose_first_initiation)?;
    let since = unix_nanos();
    vpn.site.fail_active_node()?;
    let outage_ms = longest_gap_ms(&probe, since)?;
    println!("outage with a lost initiation: {outage_ms} ms");
    ensure!(
        outage_ms < 5_000.0,
        "the router waited for WireGuard's own retry: {outage_ms} ms"
    );
    ensure!(run_on_host(&user.remote.host, "nft list ruleset")?.contains("packets 1 "));
    check_one_way_delivery(&vpn, &branch)
}

fn longest_gap_ms(probe: &UdpProbe, since: u64) -> Result<f64> {
    wait_for_reply(probe)?;
    Ok(probe
        .timeline()
        .report_between(since, unix_nanos())
        .longest_gap_ms)
}

pub(super) fn wireguard_takeover_reaches_200_peers(sandbox: &Sandbox) -> Result<()> {
    let mut vpn = Vpn::start(sandbox)?;
    let mut peers = (1..=200)
        .map(|it| vpn.start_peer(it, ""))
        .collect::<Result<Vec<_>>>()?;
    let settings: String = peers
        .iter()
        .map(|it| it.settings(&format!("endpoint {}", it.remote.address)))
        .collect();
    let config = vpn.site.pair.running_config(vpn.site.pair.active)?
        + &lab::site::authority_config(&settings);
    let default_timers =
        config.replace("advertisement-interval  250", "advertisement-interval  100");
    ensure!(
        default_timers != config,
        "the configuration has no VRRP interval"
    );
    vpn.site
        .pair
        .commit(vpn.site.pair.active, &default_timers)?
        .expect_success("committed")?;
    wait_until_all_are_up(&vpn, peers.len())?;
    // The router contacts the peers in the order of their keys.
    peers.sort_by_key(|it| config::key_pair::PublicKey::parse(&it.keys.public));
    let first_and_last = peers.iter().step_by(peers.len() - 1);
    let probes = first_and_last
        .map(|it| start_probe(&it.remote.host, CLIENT.into()))
        .collect::<Result<Vec<_>>>()?;
    for _ in 0..3 {
        let since = unix_nanos();
        vpn.site.fail_active_node()?;
        for probe in &probes {
            let outage_ms = longest_gap_ms(probe, since)?;
            println!("outage: {outage_ms} ms");
            ensure!(outage_ms < 5_000.0, "outage of {outage_ms} ms");
        }
        wait_until_all_are_up(&vpn, peers.len())?;
        vpn.site.restart_failed_node()?;
    }
    peers
        .iter()
        .try_for_each(|it| check_one_way_delivery(&vpn, it))
}

fn wait_until_all_are_up(vpn: &Vpn, count: usize) -> Result<()> {
    wait::until_true("all peers to be up", || {
        let tunnels =
            vpn.site
                .pair
                .show_nonempty_array(vpn.site.pair.active, "tunnels", "tunnels")?;
        let peers = tunnels.iter().flat_map(|it| array_field(it, "peers"));
        let up = peers.filter(|it| string_field(it, "state") == "up").count();
        ensure!(up == count, "{up} of {count}");
        Ok(true)
    })
}
