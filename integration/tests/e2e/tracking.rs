//! A tracked neighbour moves the active role only if the other node reaches it.

mod web_server;

use std::net::{Ipv4Addr, Ipv6Addr};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::{Pair, wait};
use lab::harness::{Case, case};
use lab::host::NetChange;
use lab::link::LinkFault;
use lab::sandbox::Sandbox;
use lab::site::{Fault, LanOrWan};
use lab::topology::Side;
use lab::topology::pair_witness::{SERVER, SERVER_V6, ip_prefix};
use lab::traffic::BfdSpeaker;
use runtime::Clock;
use serde_json::Value;

use crate::router;
use crate::support::{TrafficLoad, router_without_link_checks};
use web_server::WebServer;

pub(crate) const CASES: &[Case] = &[
    case!(loss_of_tracked_neighbours_causes_a_failover),
    case!(tracked_neighbour_state_follows_its_bfd_session),
    case!(loss_of_a_tracked_host_behind_the_gateway_causes_a_failover).mark_as_slow(),
    case!(tracking_does_not_fail_over_to_a_standby_isolated_from_another_network).mark_as_slow(),
    case!(forced_switchover_persists_despite_lost_tracked_neighbours).mark_as_slow(),
    case!(role_reverts_to_the_higher_priority_node_once_it_is_ready),
    case!(neighbour_lost_by_both_nodes_causes_no_failover).mark_as_slow(),
    case!(tracked_tcp_service_is_reached_only_while_it_accepts_connections),
    case!(failing_http_check_on_the_active_node_causes_a_failover),
];

/// The IPv4 address of a remote host behind the server.
const REMOTE_HOST: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 7);
const REMOTE_HOST_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 9, 0, 0, 0, 0, 7);
/// A WAN address that no host has.
const UNUSED_ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 77);

/// The BFD interval of the neighbour. Three intervals outlast a scheduling delay on a shared machine.
const BFD_INTERVAL: Duration = Duration::from_millis(250);

/// Starts a pair, then commits tracking of the server's IPv4 and IPv6 addresses. Link checks are off, so only tracking
/// detects dead ports.
fn start_pair_tracking_the_server(sandbox: &Sandbox) -> Result<(Pair, Side)> {
    let (pair, active) = Pair::launch(sandbox, router_without_link_checks())?;
    let group = "config authority router pair redundancy-group pair";
    let text = format!(
        "{}{group} track {SERVER} weight 60\n{group} track {SERVER_V6} weight 60\n",
        pair.running_config(active)?
    );
    pair.commit(active, &text)?
        .expect_exit(0, &["is committed", "has applied it."])?;
    for side in Side::BOTH {
        wait_for_tracked_neighbors_state(&pair, side, "reached")?;
    }
    Ok((pair, active))
}

/// Checks that a tracked TCP service counts as lost once it stops accepting connections, although its host still
/// answers ARP.
fn tracked_tcp_service_is_reached_only_while_it_accepts_connections(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    let load = TrafficLoad::start(&pair, 5)?;
    let track = format!("config authority router pair redundancy-group pair track {SERVER}");
    let text = format!(
        "{}{track} tcp-port {}\n",
        pair.running_config(active)?,
        crate::support::ECHO_PORT
    );
    pair.commit(active, &text)?.expect_success("is committed")?;
    let is = |expected: &str| {
        for side in Side::BOTH {
            let what = format!("the service to be {expected} on {}", side.name());
            wait::until_true(&what, || {
                let reply = pair.show(side, "redundancy-groups")?;
                let tracked = reply.pointer("/groups/0/tracked/0").cloned();
                let tracked = tracked.unwrap_or_default();
                let answered = tracked.get("answered").and_then(Value::as_u64);
                Ok(answered > Some(0) && tracked.get("state") == Some(&expected.into()))
            })?;
        }
        anyhow::Ok(())
    };
    is("reached")?;
    // The probes must not have left any connections on the server.
    load.stop_and_verify()?;
    is("lost")?;
    // Neither node reaches the service, so there is no failover.
    pair.wait_until_active(active)?;
    pair.check_running()
}

/// Checks that an HTTP 503 response to the active node's health check causes a failover, although the server still
/// accepts connections.
fn failing_http_check_on_the_active_node_causes_a_failover(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::launch(sandbox, router())?;
    let server = WebServer::start(&pair.network.server)?;
    let lines = [SERVER.to_string(), SERVER_V6.to_string()].map(|address| {
        let track = format!("config authority router pair redundancy-group pair track {address}");
        format!(
            "{track} tcp-port {}\n{track} http-path /health\n",
            server.port
        )
    });
    pair.commit(active, &(pair.running_config(active)? + &lines.concat()))?
        .expect_success("is committed")?;
    for side in Side::BOTH {
        wait_for_tracked_neighbors_state(&pair, side, "reached")?;
    }
    server.fail_requests_from(active);
    pair.wait_until_active(active.other())?;
    wait_for_tracked_neighbors_state(&pair, active, "lost")?;
    pair.run_cli(active, &["show", "redundancy-groups"])?
        .expect_success("/health (last 503)")
}

/// Waits until a node reports both tracked addresses in the state `expected`. Returns its redundancy group.
fn wait_for_tracked_neighbors_state(pair: &Pair, side: Side, expected: &str) -> Result<Value> {
    let what = format!("both neighbours to be {expected} on {}", side.name());
    wait::until(&what, || {
        let reply = pair.show(side, "redundancy-groups")?;
        let group = reply.pointer("/groups/0").cloned().unwrap_or_default();
        let neighbors = group.pointer("/tracked").and_then(Value::as_array);
        let are_so = neighbors.is_some_and(|neighbors| {
            let is_so = |one: &Value| {
                one.get("state") == Some(&expected.into()) && one.get("answered") != Some(&0.into())
            };
            neighbors.len() == 2 && neighbors.iter().all(is_so)
        });
        ensure!(are_so, "{group}");
        Ok(Some(group))
    })
}

fn loss_of_tracked_neighbours_causes_a_failover(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = start_pair_tracking_the_server(sandbox)?;
    let load = TrafficLoad::start(&pair, 20)?;
    pair.wait_for_replication(load.session_count())?;

    pair.cut_link(active, LanOrWan::Wan, LinkFault::SilentDrop)?;
    pair.wait_until_active(active.other())?;
    load.wait_until_flowing()?;
    let group = wait_for_tracked_neighbors_state(&pair, active, "lost")?;
    let says = |field: &str| group.pointer(&format!("/nodes/0/{field}")).cloned();
    let why = "the peer appears to have better reachability";
    ensure!(says("last_cause") == Some(why.into()), "{group}");
    ensure!(says("priority_effective") == Some(1.into()), "{group}");
    pair.wait_for_ha_verdict(active.other(), "degraded")?;
    let back = pair.run_cli(active.other(), &["request", "ha", "switchover"])?;
    back.expect_exit(5, &["does not reach tracked neighbours", "--force"])?;

    pair.restore_link(active, LanOrWan::Wan)?;
    wait_for_tracked_neighbors_state(&pair, active, "reached")?;
    pair.wait_for_ha_verdict(active.other(), "protected")?;
    pair.expect_no_failover(active.other(), Duration::from_secs(1))?;
    load.stop_and_verify()
}

/// Checks that the active node fails over when it loses a tracked host behind the gateway, although the gateway still
/// answers both nodes.
fn loss_of_a_tracked_host_behind_the_gateway_causes_a_failover(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    pair.network.server.apply(&[
        NetChange::Up("lo"),
        NetChange::Address("lo", ip_prefix(REMOTE_HOST, 32)),
        NetChange::Address("lo", ip_prefix(REMOTE_HOST_V6, 128)),
    ])?;
    let track = "config authority router pair redundancy-group pair track";
    let text = format!(
        "{}{track} {REMOTE_HOST} gateway-ip {SERVER}\n{track} {REMOTE_HOST_V6} gateway-ip {SERVER_V6}\n",
        pair.running_config(active)?
    );
    pair.commit(active, &text)?
        .expect_exit(0, &["is committed"])?;
    for side in Side::BOTH {
        wait_for_tracked_neighbors_state(&pair, side, "reached")?;
    }
    pair.expect_no_failover(active, Duration::from_secs(3))?;

    pair.network.server.apply(&[NetChange::Route {
        to: ip_prefix(active.wan_address(), 32),
        via: UNUSED_ADDRESS.into(),
    }])?;
    pair.wait_until_active(active.other())?;
    let reply = pair.show(active, "redundancy-groups")?;
    let states = reply.pointer("/groups/0/tracked").and_then(Value::as_array);
    let states: Vec<_> = states
        .into_iter()
        .flatten()
        .filter_map(|one| one.get("state")?.as_str())
        .collect();
    ensure!(states == ["lost", "reached"], "{reply}");
    Ok(())
}

/// Checks that a tracked neighbour counts as lost while its BFD session is down, although it still answers ARP.
fn tracked_neighbour_state_follows_its_bfd_session(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    let gateway = BfdSpeaker::start(&pair.network.server, BFD_INTERVAL, Clock::start())?;
    let track = format!("config authority router pair redundancy-group pair track {SERVER}");
    let text = pair.running_config(active)?;
    let bfd = format!(
        "{text}{track} bfd desired-tx-interval 250\n{track} bfd required-min-rx-interval 250\n"
    );
    pair.commit(active, &bfd)?
        .expect_exit(0, &["is committed"])?;
    for side in Side::BOTH {
        wait_for_bfd_state(&pair, side, "up", "reached")?;
    }
    pair.expect_no_failover(active, Duration::from_secs(1))?;

    drop(gateway);
    for side in Side::BOTH {
        wait_for_bfd_state(&pair, side, "down", "lost")?;
    }
    pair.expect_no_failover(active, Duration::from_secs(1))?;

    // The neighbour returns, and both nodes mark it as reached after a delay.
    let _gateway = BfdSpeaker::start(&pair.network.server, BFD_INTERVAL, Clock::start())?;
    for side in Side::BOTH {
        wait_for_bfd_state(&pair, side, "up", "reached")?;
    }
    pair.expect_no_failover(active, Duration::from_millis(200))?;
    Ok(())
}

/// Waits until a node reports the given states for its BFD session and for the tracked neighbour.
fn wait_for_bfd_state(pair: &Pair, side: Side, state: &str, neighbor_state: &str) -> Result<()> {
    let what = format!("BFD to be {state} on {}", side.name());
    wait::until_true(&what, || {
        let reply = pair.show(side, "redundancy-groups")?;
        let neighbor = reply.pointer("/groups/0/tracked/0");
        let says = |path: &str| neighbor?.pointer(path)?.as_str();
        Ok(says("/bfd/state") == Some(state) && says("/state") == Some(neighbor_state))
    })
}

/// Checks that an active node that lost its tracked WAN neighbours stays active while the standby cannot reach the LAN.
fn tracking_does_not_fail_over_to_a_standby_isolated_from_another_network(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = start_pair_tracking_the_server(sandbox)?;
    let standby = active.other();
    let (wan, lan) = (
        pair.network.node(active).wan.clone(),
        pair.network.node(standby).lan.clone(),
    );
    pair.network.cut(standby, &lan, LinkFault::SilentDrop)?;
    pair.wait_for_ha_verdict(active, "unprotected")?;

    pair.network.cut(active, &wan, LinkFault::SilentDrop)?;
    wait_for_tracked_neighbors_state(&pair, active, "lost")?;
    pair.expect_no_failover(active, Duration::from_secs(1))?;
    let reply = pair.show(active, "redundancy-groups")?;
    let placement = reply.pointer("/groups/0/placement").and_then(Value::as_str);
    let says = placement.unwrap_or_default();
    ensure!(says.contains("is not ready to take over"), "{says}");

    pair.network.restore(standby, &lan)?;
    pair.wait_until_active(standby)?;
    Ok(())
}

/// Checks that a forced switchover to a node that lost its tracked neighbours is not reverted. A further neighbour is
/// unreachable from both nodes.
fn forced_switchover_persists_despite_lost_tracked_neighbours(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = start_pair_tracking_the_server(sandbox)?;
    let standby = active.other();
    let nobody =
        "config authority router pair redundancy-group pair track 203.0.113.77 weight 200\n";
    let text = pair.running_config(active)? + nobody;
    pair.commit(active, &text)?
        .expect_exit(0, &["is committed"])?;
    pair.wait_for_ha_verdict(active, "degraded")?;
    pair.cut_link(standby, LanOrWan::Wan, LinkFault::SilentDrop)?;
    wait::until_true("the standby to have lost all three", || {
        let reply = pair.show(standby, "redundancy-groups")?;
        let tracked = reply.pointer("/groups/0/tracked").and_then(Value::as_array);
        let is_lost = |one: &Value| one.get("state") == Some(&"lost".into());
        Ok(tracked.is_some_and(|tracked| tracked.len() == 3 && tracked.iter().all(is_lost)))
    })?;

    let command = ["request", "ha", "switchover"];
    pair.run_cli(active, &command)?
        .expect_exit(5, &["--force"])?;
    let forced = [&command[..], &["--force"]].concat();
    pair.run_cli(active, &forced)?.expect_exit(0, &["active"])?;
    pair.wait_until_active(standby)?;
    pair.expect_no_failover(standby, Duration::from_secs(4))?;
    Ok(())
}

fn role_reverts_to_the_higher_priority_node_once_it_is_ready(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    let revert = "config authority router pair redundancy-group pair revert";
    let text = format!(
        "{}{revert} policy when-ready\n{revert} hold-time 2\n",
        pair.running_config(active)?
    );
    pair.commit(active, &text)?
        .expect_exit(0, &["is committed"])?;
    // Node a has the higher priority.
    pair.wait_until_active(Side::A)?;
    let load = TrafficLoad::start(&pair, 20)?;
    pair.wait_for_replication(load.session_count())?;

    pair.fail_under(&load, Side::A, Fault::PowerCut)?;
    pair.power_on(Side::A)?;
    pair.wait_until_active(Side::A)?;
    load.wait_until_flowing()?;

    // A manual switchover overrides the revert policy.
    pair.wait_until_ready()?;
    let command = ["request", "ha", "switchover"];
    pair.run_cli(Side::A, &command)?
        .expect_exit(0, &["active"])?;
    pair.wait_until_active(Side::B)?;
    pair.expect_no_failover(Side::B, Duration::from_secs(5))?;
    load.stop_and_verify()
}

fn neighbour_lost_by_both_nodes_causes_no_failover(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = start_pair_tracking_the_server(sandbox)?;
    pair.network.server.apply(&[NetChange::Down("wan0")])?;
    for side in Side::BOTH {
        wait_for_tracked_neighbors_state(&pair, side, "lost")?;
    }
    pair.expect_no_failover(active, Duration::from_secs(1))?;
    pair.network.server.apply(&[NetChange::Up("wan0")])?;
    let epoch = pair.ha_status(active)?.epoch;
    for round in 0..12 {
        // Vary the timing relative to the nodes' probes in each round.
        sleep(Duration::from_millis(900 + 17 * round));
        pair.network.server.apply(&[NetChange::Down("wan0")])?;
        sleep(Duration::from_millis(700 + 13 * round));
        pair.network.server.apply(&[NetChange::Up("wan0")])?;
    }
    pair.expect_no_failover(active, Duration::from_secs(1))?;
    ensure!(
        pair.ha_status(active)?.epoch == epoch,
        "the role has moved there and back"
    );
    Ok(())
}
