//! Network devices that disappear, appear or are replaced under a running node.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::{Files, Pair, wait};
use lab::harness::{Case, case};
use lab::host::Change;
use lab::link::Plug;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{LAN_GATEWAY, SERVER, net};
use lab::traffic::Ping;
use runtime::Clock;
use serde_json::Value;

use crate::TANDEM;
use crate::support::Load;

pub(crate) const CASES: &[Case] = &[
    case!(a_device_that_is_made_again_is_taken_up),
    case!(an_interface_moves_to_another_device_while_it_runs),
    case!(a_node_goes_on_as_before_until_it_has_the_device).slow(),
    case!(a_virtual_address_is_added_while_it_runs),
    case!(what_a_machine_has_against_the_configuration_is_said).slow(),
];

const CONNECTIONS: u32 = 20;

/// Network managers do that to VLANs and bonds when they are told anything new. To the kernel it is another device, and
/// sockets that were bound to the old one hear nothing of it.
fn a_device_that_is_made_again_is_taken_up(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, first) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    let load = Load::start(&pair, CONNECTIONS)?;
    pair.copied(load.sessions())?;
    let track =
        format!("config authority router pair redundancy-group pair track {SERVER} weight 10");
    let text = format!("{}{track}\n", pair.runs(first)?);
    pair.commit(first, &text)?.did("is committed")?;
    server_is(&pair, first, true)?;

    pair.network
        .node(first)
        .host
        .apply(&[Change::Delete("wan0")])?;
    pair.active(first.other())?;
    server_is(&pair, first, false)?;
    load.everything_goes_on()?;
    wait::until_true("its node to say what it lacks", || {
        Ok(wan(&pair, first)?.contains("there is no network device 'wan0'"))
    })?;

    connect(&pair, first, "wan0")?;
    server_is(&pair, first, true)?;
    pair.ready()?;
    back_to(&pair, first)?;
    load.everything_goes_on()?;

    // Quicker than anybody looks.
    pair.network
        .node(first)
        .host
        .apply(&[Change::Delete("wan0")])?;
    connect(&pair, first, "wan0")?;
    load.everything_goes_on()?;
    let active = pair.ready()?;
    if active != first {
        server_is(&pair, first, true)?;
        back_to(&pair, first)?;
        load.everything_goes_on()?;
    }
    pair.check_running()?;
    load.stop_unharmed()
}

/// Waits until the tracked server counts as reached, without a doubt, or as lost.
fn server_is(pair: &Pair, side: Side, is_reached: bool) -> Result<()> {
    let state = if is_reached { "reached" } else { "lost" };
    wait::until_true(&format!("the server to be {state}"), || {
        let reply = pair.show(side, "redundancy-groups")?;
        let of_group = |path: &str| reply.pointer(&format!("/groups/0/{path}")).cloned();
        let is_whole =
            of_group("nodes/0/priority_effective") == of_group("nodes/0/priority_configured");
        Ok(of_group("tracked/0/state") == Some(state.into()) && is_whole == is_reached)
    })
}

fn an_interface_moves_to_another_device_while_it_runs(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    let load = Load::start(&pair, CONNECTIONS)?;
    pair.copied(load.sessions())?;
    connect(&pair, active, "wan1")?;

    let answer = pair.commit(active, &with_wan1(&pair, active)?)?;
    answer.did("is committed")?;
    ensure!(!answer.text.contains("restart"), "{}", answer.text);

    wait::until_true("its frames to leave there", || {
        let routers = pair.show(active, "vrrp")?.to_string();
        Ok(routers.contains("wan1") && !routers.contains("wan0"))
    })?;
    load.everything_goes_on()?;
    // Nobody needs the former one.
    pair.network
        .node(active)
        .host
        .apply(&[Change::Delete("wan0")])?;
    load.everything_goes_on()?;
    ensure!(pair.ready()? == active, "the role stays where it was");
    load.stop_unharmed()
}

/// Whoever commits is told of mistakes about that node's own devices, and cannot see the other one's.
fn a_node_goes_on_as_before_until_it_has_the_device(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    let load = Load::start(&pair, CONNECTIONS)?;
    pair.copied(load.sessions())?;
    let text = with_wan1(&pair, active)?;
    let objects = format!("node {} rejects the configuration", active.name());
    pair.commit(active.other(), &text)?
        .is(1, &[&objects, "wan1"])?;
    pair.commit_with(active.other(), &text, &["--validate-local"])?
        .did("is committed")?;
    wait::until_true("the other node to run it", || {
        Ok(pair.runs(active.other())?.contains("wan1"))
    })?;
    load.everything_goes_on()?;
    ensure!(!pair.runs(active)?.contains("wan1"), "it has no wan1");

    connect(&pair, active, "wan1")?;
    wait::until_true("it to run on the new device", || {
        Ok(wan(&pair, active)?.contains("wan1"))
    })?;
    load.everything_goes_on()?;
    ensure!(pair.ready()? == active, "the role stays where it was");
    load.stop_unharmed()
}

fn a_virtual_address_is_added_while_it_runs(sandbox: &Sandbox) -> Result<()> {
    const ADDED: &str = "192.0.2.200";
    let (mut pair, active) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    let text = pair.runs(active)?;
    let more = format!("global-id  1\naddress  {ADDED}\nprefix-length  24\nexit\n");
    let answer = pair.commit(active, &text.replace("global-id  1\n", &more))?;
    answer.did("is committed")?;
    ensure!(!answer.text.contains("restart"), "{}", answer.text);
    let advertised = |side| {
        let shown = pair.show(side, "vrrp")?;
        let routers = shown.get("virtual_routers").and_then(Value::as_array);
        let routers = routers.into_iter().flatten();
        Ok(routers
            .map(Value::to_string)
            .any(|router| router.contains(ADDED)))
    };
    for side in Side::BOTH {
        wait::until_true("both to know it", || advertised(side))?;
    }
    let every = Duration::from_millis(20);
    let ping = Ping::start(&pair.network.client, ADDED.parse()?, every, Clock::start())?;
    wait::until_true("it to answer", || {
        let report = ping.timeline().whole();
        Ok(report.sent > report.lost)
    })?;
    pair.ready()?;
    Ok(())
}

fn what_a_machine_has_against_the_configuration_is_said(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    let says = |pair: &Pair, words: &str| {
        wait::until_true(&format!("it to say: {words}"), || {
            Ok(pair.show(active, "ha")?.to_string().contains(words))
        })
    };
    let host = &pair.network.node(active).host;
    host.apply(&[Change::Address("lo", net(LAN_GATEWAY, 32))])?;
    says(
        &pair,
        &format!("{LAN_GATEWAY} is also configured in the kernel on network device 'lo'"),
    )?;

    // Removing an address family removes its virtual routers at commit.
    let mut is_v6 = false;
    let text = pair.runs(active)?;
    let without_v6 = text.lines().filter(|line| {
        is_v6 |= line.trim().starts_with("address  2001:");
        let is_kept = !is_v6;
        is_v6 &= line.trim() != "exit";
        is_kept
    });
    let without_v6: Vec<_> = without_v6.collect();
    let answer = pair.commit(active, &without_v6.join("\n"))?;
    answer.did("is committed")?;
    for side in Side::BOTH {
        wait::until_true("only IPv4 virtual routers", || {
            let routers = pair.list(side, "vrrp", "virtual_routers")?;
            Ok(routers
                .iter()
                .all(|it| it.get("family") == Some(&"ipv4".into())))
        })?;
    }
    back_to(&pair, active.other())?;
    pair.check_running()
}

/// What `show interfaces` says of the WAN.
fn wan(pair: &Pair, side: Side) -> Result<String> {
    let shown = pair.show(side, "interfaces")?;
    let interfaces = shown.get("interfaces").and_then(Value::as_array);
    let mut interfaces = interfaces.into_iter().flatten();
    let wan = interfaces.find(|one| one.get("name") == Some(&"wan".into()));
    Ok(wan.map(Value::to_string).unwrap_or_default())
}

/// What the pair runs, but for the device that `side` has at the WAN.
fn with_wan1(pair: &Pair, side: Side) -> Result<String> {
    let text = pair.runs(side)?;
    let node = format!("node  {}\n", side.name());
    let (before, its) = text.split_once(&node).context("the node is in it")?;
    let its = its.replacen("interface-name  wan0", "interface-name  wan1", 1);
    Ok(format!("{before}{node}{its}"))
}

/// Gives a node a device at the WAN.
fn connect(pair: &Pair, side: Side, device: &str) -> Result<()> {
    let host = &pair.network.node(side).host;
    pair.network
        .switch
        .connect(host, Plug::new("wan", device))?;
    Ok(())
}

fn back_to(pair: &Pair, side: Side) -> Result<()> {
    // That a device was gone may reach the other node after it is back: until it knows both, it refuses and changes nothing.
    let told = wait::until("the other node to see no harm in it", || {
        let told = pair.tell(side.other(), &["request", "ha", "switchover"])?;
        ensure!(!told.text.contains("add --force"), "{}", told.text);
        Ok(Some(told))
    })?;
    told.did(&format!("Node {} is active", side.name()))
}
