//! Hosts find the gateway after a takeover, with each kind of MAC address.

use std::io;
use std::net::IpAddr;

use anyhow::{Context as _, Result, ensure};
use integration::sockets::{connect, frames_at, udp_to};
use integration::{Files, Pair, wait};
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{LAN_GATEWAY, LAN_GATEWAY_V6};
use serde_json::Value;

use crate::TANDEM;
use crate::support::Load;

pub(crate) const CASES: &[Case] = &[
    case!(a_shared_mac_of_the_operators_choice_moves_with_the_role),
    case!(without_a_mac_that_moves_hosts_learn_the_next_node_s_own),
    case!(a_host_with_the_gateway_s_address_is_named_and_contradicted),
    case!(without_accept_mode_the_gateway_forwards_and_does_not_answer),
];

const CONNECTIONS: u32 = 20;

fn a_shared_mac_of_the_operators_choice_moves_with_the_role(sandbox: &Sandbox) -> Result<()> {
    let edit = |_: &str, text: &str| {
        ["lan", "wan"]
            .iter()
            .zip(1..)
            .fold(text.to_owned(), |text, (name, number)| {
                let device = format!("interface-name  {name}0\n");
                let mac = format!("{device}shared-phys-address  02:00:5e:10:00:0{number}\n");
                text.replace(&device, &mac)
            })
    };
    let files = Files {
        edit: &edit,
        ..Files::default()
    };
    let (mut pair, first) = Pair::start_all(sandbox, TANDEM, files)?;
    there_and_back(&mut pair, first)?;
    let mac = gateway_s_mac(&pair)?;
    ensure!(mac == "02:00:5e:10:00:01", "{mac}");
    Ok(())
}

fn without_a_mac_that_moves_hosts_learn_the_next_node_s_own(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, first) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    let load = Load::start(&pair, CONNECTIONS)?;
    pair.copied(load.sessions())?;

    // While the site runs: that is when it turns out that the hypervisor wants it.
    let text = pair.runs(first)?;
    let physical = text.replace("vrid ", "use-physical-address true\nvrid ");
    pair.commit(first, &physical)?.did("")?;
    wait::until_true("the standby to run it", || {
        Ok(pair.runs(first.other())?.contains("use-physical-address"))
    })?;
    load.everything_goes_on()?;
    load.stop_unharmed()?;
    there_and_back(&mut pair, first)?;
    let (mac, own) = (
        gateway_s_mac(&pair)?,
        pair.show(first.other(), "interfaces")?.to_string(),
    );
    ensure!(
        !mac.starts_with("00:00:5e") && own.contains(&mac),
        "{mac} in {own}"
    );
    Ok(())
}

/// As the client's kernel knows it.
fn gateway_s_mac(pair: &Pair) -> Result<String> {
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

/// RFC 5227 §2.4: the whole LAN would follow it.
fn a_host_with_the_gateway_s_address_is_named_and_contradicted(sandbox: &Sandbox) -> Result<()> {
    const STATION: [u8; 6] = [0x02, 0, 0, 0, 0x66, 0x66];
    /// Three rounds of six addresses may still be due from the beginning; the next one comes after a minute.
    const MORE_THAN_A_START: u64 = 30;
    let (pair, active) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    let load = Load::start(&pair, CONNECTIONS)?;
    let announced = || -> Result<u64> {
        let shown = pair.show(active, "vrrp")?;
        let routers = shown.get("virtual_routers").and_then(Value::as_array);
        let sent = routers.into_iter().flatten();
        Ok(sent
            .filter_map(|router| router.get("garps_sent")?.as_u64())
            .sum())
    };
    let ip = LAN_GATEWAY.octets();
    // Ethernet and IPv4, a request for its own address.
    let kind = [0x08, 0x06, 0, 1, 0x08, 0, 6, 4, 0, 1];
    let frame = [&[0xff; 6][..], &STATION, &kind, &STATION, &ip, &[0; 6], &ip].concat();
    let mut sender = frames_at(&pair.network.client, "lan0")?;
    let mut claim = || -> Result<()> {
        let sent = sender.send_to(&frame, None).context("the link is open")?;
        Ok(sent?)
    };
    // A claim right after a takeover may be the former node's.
    wait::until_true("somebody to hear it", || {
        claim()?;
        let ha = pair.show(active.other(), "ha")?.to_string();
        Ok(ha.contains("02:00:00:00:66:66") && ha.contains(&LAN_GATEWAY.to_string()))
    })?;
    let before = announced()?;
    wait::until_true("hosts to hear again and again who is right", || {
        claim()?;
        Ok(announced()? >= before + MORE_THAN_A_START)
    })?;
    load.everything_goes_on()?;
    load.stop_unharmed()
}

/// RFC 9568 §6.4.3.
fn without_accept_mode_the_gateway_forwards_and_does_not_answer(sandbox: &Sandbox) -> Result<()> {
    const DISCARD: u16 = 9;
    let (pair, active) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    let client = &pair.network.client;
    let answers = |address: IpAddr| {
        let error = connect(client, (address, DISCARD).into()).err();
        let kind = error.and_then(|error| Some(error.downcast::<io::Error>().ok()?.kind()));
        kind == Some(io::ErrorKind::ConnectionRefused)
    };
    ensure!(answers(LAN_GATEWAY.into()));

    let text = pair
        .runs(active)?
        .replace("vrid ", "accept-mode false\nvrid ");
    pair.commit(active, &text)?.did("has applied it.")?;
    for gateway in [IpAddr::from(LAN_GATEWAY), LAN_GATEWAY_V6.into()] {
        let before = pair.dropped(active, "not-accepted")?;
        udp_to(client, (gateway, DISCARD).into())?.send(b"anybody?")?;
        wait::until_true("it to be dropped", || {
            Ok(pair.dropped(active, "not-accepted")? > before)
        })?;
    }
    ensure!(answers(active.lan().into()), "the node's own address");
    let load = Load::start(&pair, CONNECTIONS)?;
    load.everything_goes_on()?;
    load.stop_unharmed()
}

/// Each node takes over once, and no connection ends.
fn there_and_back(pair: &mut Pair, first: Side) -> Result<()> {
    let load = Load::start(pair, CONNECTIONS)?;
    pair.copied(load.sessions())?;
    for side in [first, first.other()] {
        let told = pair.tell(side, &["request", "ha", "switchover"])?;
        told.did(&format!("Node {} is active", side.other().name()))?;
        load.everything_goes_on()?;
        pair.ready()?;
    }
    pair.fail(first)?;
    pair.active(first.other())?;
    load.everything_goes_on()?;
    load.stop_unharmed()
}
