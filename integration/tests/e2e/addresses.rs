//! Hosts find the gateway after a takeover, with each kind of MAC address.

use std::io;
use std::net::IpAddr;

use anyhow::{Context as _, Result, ensure};
use integration::sockets::{connect_tcp, connect_udp, frame_sender};
use integration::{Pair, VRRP_INTERVAL_WITHOUT_HA_LINK_MS, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::link::LinkFault;
use lab::sandbox::Sandbox;
use lab::site::Fault;
use lab::site::LanOrWan::{Lan, Wan};
use lab::topology::Side;
use lab::topology::pair_witness::{LAN_GATEWAY, LAN_GATEWAY_V6};
use serde_json::Value;

use crate::router;
use crate::support::{TrafficLoad, under_load};

pub(crate) const CASES: &[Case] = &[
    case!(configured_shared_mac_moves_with_the_active_role),
    case!(with_physical_macs_hosts_learn_the_new_active_nodes_mac),
    case!(virtual_address_conflict_is_reported_and_defended),
    case!(former_active_peer_is_not_reported_as_an_address_conflict),
    case!(own_announcement_through_the_peers_link_is_not_an_address_conflict),
    case!(without_accept_mode_virtual_address_forwards_but_does_not_reply),
];

const LOAD_CONNECTIONS: u32 = 20;
/// The virtual router MAC address of [`LAN_GATEWAY`].
const GATEWAY_MAC: [u8; 6] = [0, 0, 0x5e, 0, 1, 10];
const CONFLICTING_MAC: [u8; 6] = [0x02, 0, 0, 0, 0x66, 0x66];

fn configured_shared_mac_moves_with_the_active_role(sandbox: &Sandbox) -> Result<()> {
    let edit = |text: &str| {
        ["lan", "wan"]
            .iter()
            .zip(1..)
            .fold(text.to_owned(), |text, (name, number)| {
                let device = format!("interface-name  {name}0\n");
                let mac = format!("{device}shared-phys-address  02:00:5e:10:00:0{number}\n");
                text.replace(&device, &mac)
            })
    };
    let (mut pair, first) = Pair::launch(sandbox, router().edit_config(edit))?;
    switch_over_twice_then_fail(&mut pair, first)?;
    let mac = gateway_mac(&pair)?;
    ensure!(mac == "02:00:5e:10:00:01", "{mac}");
    Ok(())
}

fn with_physical_macs_hosts_learn_the_new_active_nodes_mac(sandbox: &Sandbox) -> Result<()> {
    under_load(router(), LOAD_CONNECTIONS).run(sandbox, |pair, first, load| {
        // Change the setting under traffic, as an operator would on finding that the hypervisor requires it.
        let text = pair.running_config(first)?;
        let physical = text.replace("vrid ", "use-physical-address true\nvrid ");
        pair.commit(first, &physical)?.expect_success("")?;
        wait::until_true("the standby to run it", || {
            Ok(pair
                .running_config(first.other())?
                .contains("use-physical-address"))
        })?;
        load.wait_until_flowing()?;
        load.stop_and_verify()?;
        switch_over_twice_then_fail(pair, first)?;
        let (mac, own) = (
            gateway_mac(pair)?,
            pair.show(first.other(), "interfaces")?.to_string(),
        );
        ensure!(
            !mac.starts_with("00:00:5e") && own.contains(&mac),
            "{mac} in {own}"
        );
        Ok(())
    })
}

/// The gateway's MAC address in the client's ARP table.
fn gateway_mac(pair: &Pair) -> Result<String> {
    let table = pair
        .network
        .client
        .run(|| std::fs::read_to_string("/proc/thread-self/net/arp"))??;
    let line = table
        .lines()
        .find(|line| line.starts_with(&format!("{LAN_GATEWAY} ")));
    let mac = line.and_then(|line| line.split_whitespace().nth(3));
    Ok(mac.context("the client knows no gateway")?.to_owned())
}

/// Checks that the gateway reports and defends a virtual address that another host claims (RFC 5227 §2.4).
fn virtual_address_conflict_is_reported_and_defended(sandbox: &Sandbox) -> Result<()> {
    /// The number of gratuitous ARPs that proves an address defense. Startup sends fewer: three rounds for six
    /// addresses, then none for a minute.
    const MIN_GARPS_AFTER_ADDRESS_CONFLICT: u64 = 30;
    let (pair, active) = Pair::launch(sandbox, router())?;
    let load = TrafficLoad::start(&pair, LOAD_CONNECTIONS)?;
    let announced = || -> Result<u64> {
        let shown = pair.show(active, "vrrp")?;
        let routers = shown.get("virtual_routers").and_then(Value::as_array);
        let sent = routers.into_iter().flatten();
        Ok(sent
            .filter_map(|router| router.get("garps_sent")?.as_u64())
            .sum())
    };
    let frame = gratuitous_arp_for_gateway(CONFLICTING_MAC);
    let mut sender = frame_sender(&pair.network.client, "lan0")?;
    let mut claim = || -> Result<()> {
        let sent = sender.send_to(&frame, None).context("the link is open")?;
        Ok(sent?)
    };
    // Repeat the claim: just after a takeover it is ignored, since it might come from the former active node.
    wait::until_true("the conflict to be reported", || {
        claim()?;
        let ha = pair.show(active.other(), "ha")?.to_string();
        Ok(ha.contains("02:00:00:00:66:66") && ha.contains(&LAN_GATEWAY.to_string()))
    })?;
    let before = announced()?;
    wait::until_true("repeated gratuitous ARPs", || {
        claim()?;
        Ok(announced()? >= before + MIN_GARPS_AFTER_ADDRESS_CONFLICT)
    })?;
    load.wait_until_flowing()?;
    load.stop_and_verify()
}

/// Checks that the announcements of a peer that was active during a partition stop counting as a conflict once its
/// heartbeats return, although the winner never received a heartbeat of it as Active.
fn former_active_peer_is_not_reported_as_an_address_conflict(sandbox: &Sandbox) -> Result<()> {
    let spec = router().vrrp_interval_ms(VRRP_INTERVAL_WITHOUT_HA_LINK_MS);
    let (pair, loser) = Pair::launch(sandbox, spec)?;
    let winner = loser.other();
    pair.partition(loser, &[Lan, Wan])?;
    pair.wait_until_active(winner)?;

    // Whether the loser announces between the repair and its step-down is a race, so the client sends that frame.
    let frame = gratuitous_arp_for_gateway(GATEWAY_MAC);
    let mut sender = frame_sender(&pair.network.client, "lan0")?;
    wait::until_true("the winner to report the announcement", || {
        sender.send_to(&frame, None).context("the link is open")??;
        let ha = pair.show(winner, "ha")?.to_string();
        Ok(ha.contains("another router answers"))
    })?;
    let node = pair.network.node(loser);
    for port in [&node.lan, &node.wan] {
        pair.network.restore(loser, port)?;
    }
    wait::until_true("the loser to step down", || {
        Ok(!pair.ha_status(loser)?.is_active())
    })?;

    pair.network.restore_ha_links(loser)?;
    pair.wait_until_protected()?;
    Ok(())
}

/// A repaired port receives the announcements that its node still sends through the peer's link.
fn own_announcement_through_the_peers_link_is_not_an_address_conflict(
    sandbox: &Sandbox,
) -> Result<()> {
    let spec = router().vrrp_interval_ms(VRRP_INTERVAL_WITHOUT_HA_LINK_MS);
    let (pair, active) = Pair::launch(sandbox, spec)?;
    let load = TrafficLoad::start(&pair, LOAD_CONNECTIONS)?;
    let (network, standby) = (&pair.network, active.other());
    let lan_port = &network.node(active).lan;
    for (side, port, name) in [
        (standby, &network.node(standby).wan, "wan"),
        (active, lan_port, "lan"),
    ] {
        network.cut(side, port, LinkFault::SilentDrop)?;
        let found = format!(
            "node {}: interface {name} ({name}0) has a carrier",
            side.name()
        );
        pair.wait_for_show_text(active, "ha", &found)?;
    }
    load.wait_until_flowing()?;

    // Whether an announcement follows the repair is a race, so the switch sends that frame on the dead port. The claim
    // of another host follows it, and shows when the node has handled both.
    let devices = pair
        .host(Member::Node(active))
        .run(pnet_datalink::interfaces)?;
    let device = devices.iter().find(|it| it.name == "lan0");
    let mac = device
        .and_then(|it| it.mac)
        .context("the device's address")?;
    let mut own = gratuitous_arp_for_gateway(GATEWAY_MAC);
    wire::sender_mark::write(&mut own, types::MacAddr(mac.octets()));
    let mut sender = frame_sender(network.switch.host(), lan_port.name())?;
    let ha = wait::until("the other host's claim to be reported", || {
        for frame in [&own, &gratuitous_arp_for_gateway(CONFLICTING_MAC)] {
            sender.send_to(frame, None).context("the link is open")??;
        }
        let ha = pair.show(active, "ha")?.to_string();
        ensure!(ha.contains("02:00:00:00:66:66"), "{ha}");
        Ok(Some(ha))
    })?;
    ensure!(!ha.contains("another router answers"), "{ha}");
    Ok(())
}

/// An ARP request over Ethernet in which `mac` asks for the gateway's address as its own.
fn gratuitous_arp_for_gateway(mac: [u8; 6]) -> Vec<u8> {
    let ip = LAN_GATEWAY.octets();
    let kind = [0x08, 0x06, 0, 1, 0x08, 0, 6, 4, 0, 1];
    [&[0xff; 6][..], &mac, &kind, &mac, &ip, &[0; 6], &ip].concat()
}

/// Checks that with `accept-mode false`, the router forwards traffic but drops packets to its virtual address (RFC 9568
/// §6.4.3).
fn without_accept_mode_virtual_address_forwards_but_does_not_reply(
    sandbox: &Sandbox,
) -> Result<()> {
    const DISCARD_PORT: u16 = 9;
    let (pair, active) = Pair::launch(sandbox, router())?;
    let client = &pair.network.client;
    let answers = |address: IpAddr| {
        let error = connect_tcp(client, (address, DISCARD_PORT).into()).err();
        let kind = error.and_then(|error| Some(error.downcast::<io::Error>().ok()?.kind()));
        kind == Some(io::ErrorKind::ConnectionRefused)
    };
    ensure!(answers(LAN_GATEWAY.into()));

    let text = pair
        .running_config(active)?
        .replace("vrid ", "accept-mode false\nvrid ");
    pair.commit(active, &text)?
        .expect_success("has applied it.")?;
    for gateway in [IpAddr::from(LAN_GATEWAY), LAN_GATEWAY_V6.into()] {
        let before = pair.drop_count(active, "not-accepted")?;
        connect_udp(client, (gateway, DISCARD_PORT).into())?.send(b"anybody?")?;
        wait::until_true("it to be dropped", || {
            Ok(pair.drop_count(active, "not-accepted")? > before)
        })?;
    }
    ensure!(
        answers(active.lan_address().into()),
        "the node's own address"
    );
    let load = TrafficLoad::start(&pair, LOAD_CONNECTIONS)?;
    load.wait_until_flowing()?;
    load.stop_and_verify()
}

/// Switches over in both directions, then fails the first node, and checks that all connections survive.
fn switch_over_twice_then_fail(pair: &mut Pair, first: Side) -> Result<()> {
    let load = TrafficLoad::start(pair, LOAD_CONNECTIONS)?;
    pair.wait_for_replication(load.session_count())?;
    for side in [first, first.other()] {
        let output = pair.run_cli(side, &["request", "ha", "switchover"])?;
        output.expect_success(&format!("Node {} is active", side.other().name()))?;
        load.wait_until_flowing()?;
        pair.wait_until_ready()?;
    }
    pair.fail_under(&load, first, Fault::PowerCut)?;
    load.stop_and_verify()
}
