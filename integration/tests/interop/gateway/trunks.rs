//! VLAN trunks at each fast path level: isolation, changes under traffic, `enforced-mss` and failover.

use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::routes::RouteProbe;
use integration::sockets::{
    bind_udp, check_two_way_bulk_transfer, connect_hosts, connect_tcp, expect_no_datagram,
    frame_sender, receive_datagram, udp_round_trip,
};
use integration::{Pair, wait};
use lab::VlanTrunk;
use lab::harness::{Case, case};
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::site::{HostSpec, authority_config};
use lab::topology::pair_witness::{SERVER, Side, WAN_ADDRESS};
use types::VlanId;

use super::run_on_host;
use crate::router;

pub(crate) const CASES: &[Case] = &[
    case!(vlans_are_isolated_and_survive_failover_in_user_space).run_alone(),
    case!(vlans_are_isolated_and_survive_failover_with_tc).run_alone(),
    case!(vlans_are_isolated_and_survive_failover_with_xdp)
        .mark_as_slow()
        .run_alone(),
    case!(vlans_are_isolated_and_survive_failover_with_xdp_and_inline_tags).run_alone(),
];

fn vlans_are_isolated_and_survive_failover_in_user_space(sandbox: &Sandbox) -> Result<()> {
    check_vlan_trunk(sandbox, "off")
}

fn vlans_are_isolated_and_survive_failover_with_tc(sandbox: &Sandbox) -> Result<()> {
    check_vlan_trunk(sandbox, "tc")
}

fn vlans_are_isolated_and_survive_failover_with_xdp(sandbox: &Sandbox) -> Result<()> {
    check_vlan_trunk(sandbox, "xdp")
}

/// Runs the VLAN trunk test with XDP and tags inside the frames, the only setting that runs XDP on a veth trunk.
fn vlans_are_isolated_and_survive_failover_with_xdp_and_inline_tags(
    sandbox: &Sandbox,
) -> Result<()> {
    check_vlan_trunk(sandbox, "untagged")
}

const fn vlan_host_address(vlan: u8) -> Ipv4Addr {
    Ipv4Addr::new(198, 19, vlan, 100)
}

/// Commits a VLAN on the LAN device, and returns a host in it.
fn add_vlan(pair: &Pair, vlan: u8, tenant: &str) -> Result<Host> {
    let settings = [
        format!("vlan {vlan}"),
        format!("tenant {tenant}"),
        format!("address 198.19.{vlan}.1 prefix-length 24"),
        "enforced-mss 1200".to_owned(),
    ];
    let mut lines = vec![format!("tenant {tenant}")];
    for node in ["a", "b"] {
        lines.extend(settings.iter().map(|it| {
            format!("router pair node {node} device-interface lan network-interface v{vlan} {it}")
        }));
    }
    pair.commit_lines(Side::A, &authority_config(&lines.join("\n")))?;
    pair.wait_for_same_config()?;
    let host = HostSpec::new(&format!("v{vlan}"))
        .port(&format!("lan-{vlan}"), "lan0")
        .address(format!("{}/24", vlan_host_address(vlan)))
        .gateway(format!("198.19.{vlan}.1"));
    pair.add_host(&host)
}

/// Forwards port 8080 of the WAN address to the host in VLAN 20.
fn add_port_forward(pair: &Pair) -> Result<()> {
    pair.commit_settings(
        Side::A,
        &[
            "service web interface-address wan",
            "service web transport tcp port-range 8080",
            "service web scope public",
            "router pair service-route web service-name web",
            "router pair service-route web nat-target 198.19.20.100",
        ],
    )?;
    pair.wait_for_same_config().map(drop)
}

fn connect_and_check_mss(
    from: &Host,
    to: &Host,
    address: Ipv4Addr,
) -> Result<(TcpStream, TcpStream)> {
    let (mut client, mut server, _) = connect_hosts(from, to, address.into())?;
    check_two_way_bulk_transfer(&mut client, &mut server)?;
    for end in [&client, &server] {
        let mss = socket2::SockRef::from(end).tcp_mss()?;
        ensure!((1100..=1200).contains(&mss), "MSS {mss}");
    }
    Ok((client, server))
}

fn check_vlan_trunk(sandbox: &Sandbox, level: &str) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router().fast_path(level))?;
    pair.wait_for_cluster_version(types::ClusterVersion::NEWEST_SUPPORTED)?;
    pair.network.enable_xdp_redirect()?;
    for side in Side::BOTH.into_iter().filter(|_| level == "untagged") {
        let port = pair.network.node(side).lan.name();
        run_on_host(
            pair.network.switch.host(),
            &format!("ethtool -K {port} txvlan off"),
        )?;
    }
    let _trunk = VlanTrunk::new(&pair.network.switch, "lan", &[10, 20, 30])?;

    let probe = RouteProbe::start(&pair, SERVER.into())?;
    let since = probe.wait_for_reply()?;
    let staff = add_vlan(&pair, 10, "lan")?;
    let servers = add_vlan(&pair, 20, "lan")?;
    let guest = add_vlan(&pair, 30, "guest")?;
    add_port_forward(&pair)?;
    let lost = probe.probes_lost_until_next_reply(since)?;
    ensure!(lost == 0, "the commits lost {lost} packets");
    drop(probe);

    // Large frames towards a VLAN need their offsets moved by the tag.
    run_on_host(&pair.network.server, "ethtool -K wan0 tx on tso on gso on")?;
    let web = servers.run(|| std::net::TcpListener::bind((vlan_host_address(20), 8080)))??;
    let mut connections = [
        (
            connect_tcp(&pair.network.server, (WAN_ADDRESS, 8080).into())?,
            web.accept()?.0,
        ),
        connect_and_check_mss(&staff, &pair.network.server, SERVER)?,
        connect_and_check_mss(&staff, &servers, vlan_host_address(20))?,
    ];
    let inside = bind_udp(&staff, vlan_host_address(10).into())?;
    bind_udp(&guest, vlan_host_address(30).into())?.send_to(b"x", inside.local_addr()?)?;
    wait::until_true("a denial", || {
        Ok(pair.drop_count(active, "access-denied")? == 1)
    })?;
    expect_no_datagram(&inside, Duration::from_millis(200))?;
    check_other_vlan_cannot_use_flow(&pair, active, &staff)?;

    pair.wait_for_ha_verdict(active, "protected")?;
    pair.wait_for_replication(3)?;
    pair.power_off(active)?;
    connections
        .iter_mut()
        .try_for_each(|(client, server)| check_two_way_bulk_transfer(client, server))
}

/// Replays a frame of an established flow with other VLAN tags, and checks that only the original VLAN is forwarded.
fn check_other_vlan_cannot_use_flow(pair: &Pair, active: Side, staff: &Host) -> Result<()> {
    let (client, server) = (
        bind_udp(staff, vlan_host_address(10).into())?,
        bind_udp(&pair.network.server, SERVER.into())?,
    );
    for _ in 0..20 {
        udp_round_trip(&client, &server, 100, WAN_ADDRESS.into())?;
    }
    let tap = std::net::UdpSocket::from(staff.run(|| lab::sys::open_frame_receiver("lan0"))??);
    tap.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
    client.send_to(b"replayed", server.local_addr()?)?;
    receive_datagram(&server)?;
    let frame = wait::until("the frame", || {
        let mut frame = vec![0; 2000];
        let length = tap.recv(&mut frame)?;
        frame.truncate(length);
        Ok(frame.ends_with(b"replayed").then_some(frame))
    })?;
    let mut link = frame_sender(&pair.network.client, "lan0")?;
    let mut send = |tags: &[u16]| -> Result<()> {
        let tagged = tags.iter().fold(frame.clone(), |frame, tag| {
            let mut out = Vec::new();
            wire::vlan::push(&mut out, &frame, VlanId(*tag));
            out
        });
        Ok(link
            .send_to(&tagged, None)
            .context("no room for the frame")??)
    };
    // The inner tag comes first. 0xa000 is a priority tag.
    for tags in [&[][..], &[30], &[99], &[10, 30], &[30, 10], &[10, 0xa000]] {
        send(tags)?;
        expect_no_datagram(&server, Duration::from_millis(150))
            .with_context(|| format!("tags {tags:?}"))?;
    }
    wait::until_true("the unknown VLAN", || {
        Ok(pair.drop_count(active, "unknown-vlan")? > 0)
    })?;
    send(&[0xa000 | 0x00a])?;
    ensure!(receive_datagram(&server)?.0 == b"replayed");
    Ok(())
}
