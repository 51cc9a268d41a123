//! Network devices that disappear, appear or are replaced under a running node.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::{Pair, wait};
use lab::harness::{Case, case};
use lab::host::NetChange;
use lab::link::PortConfig;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{LAN_GATEWAY, SERVER, ip_prefix};
use lab::traffic::Ping;
use runtime::Clock;
use serde_json::Value;

use crate::router;
use crate::support::under_load;

pub(crate) const CASES: &[Case] = &[
    case!(recreated_device_is_attached_again),
    case!(interface_moves_to_another_device_without_restart),
    case!(node_keeps_its_old_configuration_until_the_device_appears).mark_as_slow(),
    case!(virtual_address_is_added_without_restart),
    case!(kernel_address_conflict_is_reported_and_ipv6_can_be_removed).mark_as_slow(),
];

const LOAD_CONNECTIONS: u32 = 20;

/// Checks that a node uses a network device again after it is deleted and recreated, as network managers do with VLANs
/// and bonds. Sockets bound to the old device receive nothing.
fn recreated_device_is_attached_again(sandbox: &Sandbox) -> Result<()> {
    under_load(router(), LOAD_CONNECTIONS).run(sandbox, |pair, first, load| {
        let track =
            format!("config authority router pair redundancy-group pair track {SERVER} weight 10");
        let text = format!("{}{track}\n", pair.running_config(first)?);
        pair.commit(first, &text)?.expect_success("is committed")?;
        wait_for_tracked_server(pair, first, true)?;

        pair.network
            .node(first)
            .host
            .apply(&[NetChange::Delete("wan0")])?;
        pair.wait_until_active(first.other())?;
        wait_for_tracked_server(pair, first, false)?;
        load.wait_until_flowing()?;
        wait::until_true("its node to say what it lacks", || {
            Ok(wan_interface_json(pair, first)?.contains("there is no network device 'wan0'"))
        })?;

        add_wan_device(pair, first, "wan0")?;
        wait_for_tracked_server(pair, first, true)?;
        pair.wait_until_ready()?;
        switch_over_to(pair, first)?;
        load.wait_until_flowing()?;

        // Recreate the device faster than the node polls its devices.
        pair.network
            .node(first)
            .host
            .apply(&[NetChange::Delete("wan0")])?;
        add_wan_device(pair, first, "wan0")?;
        load.wait_until_flowing()?;
        let active = pair.wait_until_ready()?;
        if active != first {
            wait_for_tracked_server(pair, first, true)?;
            switch_over_to(pair, first)?;
            load.wait_until_flowing()?;
        }
        pair.check_running()?;
        load.stop_and_verify()
    })
}

/// Waits until the tracked server is reported as reached with full priority, or as lost.
fn wait_for_tracked_server(pair: &Pair, side: Side, is_reached: bool) -> Result<()> {
    let state = if is_reached { "reached" } else { "lost" };
    wait::until_true(&format!("the server to be {state}"), || {
        let reply = pair.show(side, "redundancy-groups")?;
        let of_group = |path: &str| reply.pointer(&format!("/groups/0/{path}")).cloned();
        let has_full_priority =
            of_group("nodes/0/priority_effective") == of_group("nodes/0/priority_configured");
        Ok(of_group("tracked/0/state") == Some(state.into()) && has_full_priority == is_reached)
    })
}

fn interface_moves_to_another_device_without_restart(sandbox: &Sandbox) -> Result<()> {
    under_load(router(), LOAD_CONNECTIONS).run(sandbox, |pair, active, load| {
        add_wan_device(pair, active, "wan1")?;

        let answer = pair.commit(active, &config_with_wan_device_changed(pair, active)?)?;
        answer.expect_success("is committed")?;
        ensure!(!answer.text.contains("restart"), "{}", answer.text);

        wait::until_true("its frames to leave there", || {
            let routers = pair.show(active, "vrrp")?.to_string();
            Ok(routers.contains("wan1") && !routers.contains("wan0"))
        })?;
        load.wait_until_flowing()?;
        // The old device is unused now.
        pair.network
            .node(active)
            .host
            .apply(&[NetChange::Delete("wan0")])?;
        load.wait_until_flowing()?;
        ensure!(
            pair.wait_until_ready()? == active,
            "the role stays where it was"
        );
        load.stop_and_verify()
    })
}

/// Checks that a node that lacks a newly configured device keeps its old configuration until the device appears.
/// `--validate-local` lets the peer commit it.
fn node_keeps_its_old_configuration_until_the_device_appears(sandbox: &Sandbox) -> Result<()> {
    under_load(router(), LOAD_CONNECTIONS).run(sandbox, |pair, active, load| {
        let text = config_with_wan_device_changed(pair, active)?;
        let objects = format!("node {} rejects the configuration", active.name());
        pair.commit(active.other(), &text)?
            .expect_exit(1, &[&objects, "wan1"])?;
        pair.commit_with_cli_options(active.other(), &text, &["--validate-local"])?
            .expect_success("is committed")?;
        wait::until_true("the other node to run it", || {
            Ok(pair.running_config(active.other())?.contains("wan1"))
        })?;
        load.wait_until_flowing()?;
        ensure!(
            !pair.running_config(active)?.contains("wan1"),
            "it has no wan1"
        );

        add_wan_device(pair, active, "wan1")?;
        wait::until_true("it to run on the new device", || {
            Ok(wan_interface_json(pair, active)?.contains("wan1"))
        })?;
        load.wait_until_flowing()?;
        ensure!(
            pair.wait_until_ready()? == active,
            "the role stays where it was"
        );
        load.stop_and_verify()
    })
}

fn virtual_address_is_added_without_restart(sandbox: &Sandbox) -> Result<()> {
    const ADDED_ADDRESS: &str = "192.0.2.200";
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    let text = pair.running_config(active)?;
    let more = format!("global-id  1\naddress  {ADDED_ADDRESS}\nprefix-length  24\nexit\n");
    let answer = pair.commit(active, &text.replace("global-id  1\n", &more))?;
    answer.expect_success("is committed")?;
    ensure!(!answer.text.contains("restart"), "{}", answer.text);
    let advertised = |side| {
        let shown = pair.show(side, "vrrp")?;
        let routers = shown.get("virtual_routers").and_then(Value::as_array);
        let routers = routers.into_iter().flatten();
        Ok(routers
            .map(Value::to_string)
            .any(|router| router.contains(ADDED_ADDRESS)))
    };
    for side in Side::BOTH {
        wait::until_true("both to know it", || advertised(side))?;
    }
    let every = Duration::from_millis(20);
    let ping = Ping::start(
        &pair.network.client,
        ADDED_ADDRESS.parse()?,
        every,
        Clock::start(),
    )?;
    wait::until_true("it to answer", || {
        let report = ping.timeline().overall_report();
        Ok(report.sent > report.lost)
    })?;
    pair.wait_until_ready()?;
    Ok(())
}

fn kernel_address_conflict_is_reported_and_ipv6_can_be_removed(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    let wait_for_report = |pair: &Pair, words: &str| pair.wait_for_show_text(active, "ha", words);
    let host = &pair.network.node(active).host;
    host.add_address("lo", ip_prefix(LAN_GATEWAY, 32))?;
    wait_for_report(
        &pair,
        &format!("{LAN_GATEWAY} is also configured in the kernel on network device 'lo'"),
    )?;

    // Removing an address family removes its virtual routers at commit.
    let mut is_v6 = false;
    let text = pair.running_config(active)?;
    let without_v6 = text.lines().filter(|line| {
        is_v6 |= line.trim().starts_with("address  2001:");
        let is_kept = !is_v6;
        is_v6 &= line.trim() != "exit";
        is_kept
    });
    let without_v6: Vec<_> = without_v6.collect();
    let answer = pair.commit(active, &without_v6.join("\n"))?;
    answer.expect_success("is committed")?;
    for side in Side::BOTH {
        wait::until_true("only IPv4 virtual routers", || {
            let routers = pair.show_nonempty_array(side, "vrrp", "virtual_routers")?;
            Ok(routers
                .iter()
                .all(|it| it.get("family") == Some(&"ipv4".into())))
        })?;
    }
    switch_over_to(&pair, active.other())?;
    pair.check_running()
}

/// The WAN's entry in `show interfaces`, as JSON text.
fn wan_interface_json(pair: &Pair, side: Side) -> Result<String> {
    let shown = pair.show(side, "interfaces")?;
    let interfaces = shown.get("interfaces").and_then(Value::as_array);
    let mut interfaces = interfaces.into_iter().flatten();
    let wan = interfaces.find(|one| one.get("name") == Some(&"wan".into()));
    Ok(wan.map_or_default(Value::to_string))
}

/// The running configuration with the WAN device of `side` changed to `wan1`.
fn config_with_wan_device_changed(pair: &Pair, side: Side) -> Result<String> {
    let text = pair.running_config(side)?;
    let node = format!("node  {}\n", side.name());
    let (before, its) = text.split_once(&node).context("the node is in it")?;
    let its = its.replacen("interface-name  wan0", "interface-name  wan1", 1);
    Ok(format!("{before}{node}{its}"))
}

/// Connects a new device of a node to the WAN bridge.
fn add_wan_device(pair: &Pair, side: Side, device: &str) -> Result<()> {
    let host = &pair.network.node(side).host;
    pair.network
        .switch
        .connect(host, PortConfig::new("wan", device))?;
    Ok(())
}

fn switch_over_to(pair: &Pair, side: Side) -> Result<()> {
    // The peer may learn of the lost device only after it is back. Until it has both updates, it refuses the
    // switchover.
    let output = wait::until("the other node to see no harm in it", || {
        let output = pair.run_cli(side.other(), &["request", "ha", "switchover"])?;
        ensure!(!output.text.contains("add --force"), "{}", output.text);
        Ok(Some(output))
    })?;
    output.expect_success(&format!("Node {} is active", side.name()))
}
