//! No forwarding level or kind of link bypasses the queues.

use anyhow::{Result, ensure};
use integration::capture::Capture;
use integration::sockets::{
    check_two_way_bulk_transfer, connect_client_to_server, connect_tcp, listen_tcp,
};
use integration::{Pair, wait};
use lab::host::Host;
use lab::link::{DirectLink, LinkFault};
use lab::sandbox::Sandbox;
use lab::site::Fault;
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, SERVER, SERVER_V6};
use lab::topology::pppoe::{provider_options, start_provider, with_pppoe_uplink};

use super::rig::{
    DOWNLOAD_QUEUE, WAN, commit, expect_shaped, queue_counter, set_rates, shaping_router,
    start_pair,
};
use crate::gateway::fast_path::{expect_mostly_offloaded, kernel_and_user_space_packets};
use crate::gateway::run_on_host;

pub(super) fn xdp_level_is_shaped(sandbox: &Sandbox) -> Result<()> {
    check_level(start_pair(sandbox, "xdp")?, Some("xdp"))
}

pub(super) fn tc_level_is_shaped(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = start_pair(sandbox, "tc")?;
    enable_offloads(&pair, active)?;
    check_level((pair, active), Some("tc"))
}

pub(super) fn session_processors_are_shaped(sandbox: &Sandbox) -> Result<()> {
    check_level(start_pair(sandbox, "off")?, None)
}

pub(super) fn pnet_port_is_shaped(sandbox: &Sandbox) -> Result<()> {
    let spec = shaping_router("off").node_keys("port = \"pnet\"");
    check_level(Pair::launch(sandbox, spec)?, None)
}

/// Makes the client's uploads reach the node on `side` as GSO frames.
fn enable_offloads(pair: &Pair, side: Side) -> Result<()> {
    let network = &pair.network;
    for (host, device) in [
        (&network.client, "lan0"),
        (network.switch.host(), network.node(side).lan.name()),
    ] {
        run_on_host(host, &format!("ethtool -K {device} tx on tso on gso on"))?;
    }
    Ok(())
}

/// Connections from before the commit are shaped. After a takeover they still are, and have a rule's DSCP.
fn check_level((mut pair, active): (Pair, Side), fast_path: Option<&str>) -> Result<()> {
    let mut connections = [
        connect_client_to_server(&pair.network, SERVER.into())?,
        connect_client_to_server(&pair.network, SERVER_V6.into())?,
    ];
    for (client, server, _) in &mut connections {
        check_two_way_bulk_transfer(client, server)?;
    }
    set_rates(&pair, active, "10mbit")?;
    let before = kernel_and_user_space_packets(&pair, active)?;
    for (client, server, _) in &mut connections {
        expect_shaped(&pair, [active; 2], client, server)?;
    }
    if let Some(level) = fast_path {
        expect_mostly_offloaded(&pair, active, level, before)?;
    }
    let rule =
        "firewall rule 1 tenant lan\nfirewall rule 1 action allow\nfirewall rule 1 dscp af41";
    commit(&pair, active, rule)?;
    pair.wait_for_replication(2)?;
    pair.fail_over(active, Fault::PowerCut)?;
    // The first packets of a changed flow pass through user space.
    for (client, server, _) in &mut connections {
        check_two_way_bulk_transfer(client, server)?;
    }
    let filter = format!("tcp and greater 1000 and (dst {SERVER} or dst {SERVER_V6})");
    let capture = Capture::start(&pair.network.server, "wan0", &filter, pair.directory())?;
    for (client, server, _) in &mut connections {
        expect_shaped(&pair, [active.other(); 2], client, server)?;
    }
    let frames = capture.stop()?.frames()?;
    let is_af41 = |frame: &Vec<u8>| {
        matches!(
            frame.get(14..16),
            Some([0x45, 0x88..=0x8b] | [0x68, 0x80..=0xbf])
        )
    };
    ensure!(
        !frames.is_empty() && frames.iter().all(is_af41),
        "a packet lacks the DSCP"
    );
    Ok(())
}

pub(super) fn peers_link_is_shaped(sandbox: &Sandbox) -> Result<()> {
    let (pair, lan_side) = start_pair(sandbox, "auto")?;
    set_rates(&pair, lan_side, "10mbit")?;
    let (network, uplink_side) = (&pair.network, lan_side.other());
    network.cut(
        uplink_side,
        &network.node(uplink_side).lan,
        LinkFault::CarrierLoss,
    )?;
    network.cut(
        lan_side,
        &network.node(lan_side).wan,
        LinkFault::CarrierLoss,
    )?;
    wait::until_true("a node to use its peer's link", || {
        let [a, b] = Side::BOTH.map(|side| pair.show(side, "interfaces"));
        Ok(format!("{}{}", a?, b?).contains("by the other node"))
    })?;
    let (mut client, mut server, _) = connect_client_to_server(network, SERVER.into())?;
    expect_shaped(&pair, [uplink_side, lan_side], &mut client, &mut server)
}

pub(super) fn pppoe_on_a_vlan_is_shaped(sandbox: &Sandbox) -> Result<()> {
    for fast_path in ["tc", "off"] {
        let spec = shaping_router(fast_path)
            .edit_config(with_pppoe_uplink)
            .settings(&format!("{WAN} vlan 7"));
        let mut pair = Pair::build(sandbox, spec)?;
        let mut options = provider_options();
        options.vlan = 7;
        let provider = start_provider(&pair.network, options)?;
        let active = pair.start_and_wait()?;
        enable_offloads(&pair, active)?;
        wait::until_true("a session", || {
            Ok(provider.session().is_some_and(|it| it.has_ipv4))
        })?;
        set_rates(&pair, active, "10mbit")?;
        let (mut client, mut server, _) = connect_client_to_server(&pair.network, SERVER.into())?;
        expect_shaped(&pair, [active; 2], &mut client, &mut server)?;
    }
    Ok(())
}

pub(super) fn downloads_to_two_lans_share_a_queue_and_local_traffic_has_none(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, active) = start_pair(sandbox, "auto")?;
    let (network, guest) = (&pair.network, Host::new("guest")?);
    let connect_guest = || {
        DirectLink::between(&guest, &network.node(active).host, "lan1")?;
        run_on_host(&guest, "ip address add 198.51.100.9/24 dev lan1")?;
        run_on_host(&guest, "ip route add default via 198.51.100.1")
    };
    connect_guest()?;
    set_rates(&pair, active, "10mbit")?;
    let device = format!("router pair node {} device-interface guest", active.name());
    let settings = format!(
        "{device} interface-name lan1
         {device} network-interface guest global-id 9
         {device} network-interface guest tenant lan
         {device} network-interface guest address 198.51.100.1 prefix-length 24
         firewall rule 1 tenant lan
         firewall rule 1 action allow"
    );
    commit(&pair, active, &settings)?;
    let (local, remote) = (
        listen_tcp(&network.client, CLIENT.into())?,
        listen_tcp(&network.server, SERVER.into())?,
    );
    check_two_way_bulk_transfer(
        &mut connect_tcp(&guest, local.local_addr()?)?,
        &mut local.accept()?.0,
    )?;
    ensure!(
        queue_counter(&pair, active, DOWNLOAD_QUEUE, "bytes")? == 0,
        "local traffic was queued"
    );
    let check = |host| {
        let mut client = wait::until("a connection", || {
            connect_tcp(host, remote.local_addr()?).map(Some)
        })?;
        expect_shaped(&pair, [active; 2], &mut client, &mut remote.accept()?.0)
    };
    check(&network.client)?;
    check(&guest)?;
    // A recreated device gets its filters again.
    run_on_host(&guest, "ip link delete lan1")?;
    connect_guest()?;
    check(&guest)
}
