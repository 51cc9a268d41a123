//! Removing a member from a cluster with certificates.

use std::net::UdpSocket;

use anyhow::{Context as _, Result, ensure};
use integration::flows::RANDOM_NAT_PORTS_CONFIG;
use integration::{Pair, sockets, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::site::LanOrWan::{Lan, Wan};
use lab::site::authority_config;
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use raft_state::port_block;
use serde_json::Value;

use crate::router;

pub(crate) const CASES: &[Case] = &[
    case!(failed_node_can_be_removed_only_after_its_peer_forces_quorum).mark_as_slow(),
    case!(node_is_removed_and_replaced_without_restarting_its_peer).mark_as_slow(),
    case!(joined_node_with_a_missing_device_still_votes_and_reports_it).mark_as_slow(),
    case!(active_role_is_committed_again_after_the_peers_forced_quorum_wins).mark_as_slow(),
];

/// The name of a network device that does not exist.
const MISSING_DEVICE: &str = "lan7";
/// Exit code of a refused command.
const EXIT_REFUSED: i32 = 1;
/// Exit code of a command that requires `--force`.
const EXIT_NEEDS_FORCE_FLAG: i32 = 5;
/// Exit code of a node that was removed from the cluster.
const EXIT_REMOVED_FROM_CLUSTER: i32 = 8;

fn failed_node_can_be_removed_only_after_its_peer_forces_quorum(sandbox: &Sandbox) -> Result<()> {
    let mut pair = bootstrap_and_join(sandbox)?;
    let (left, lost) = (Side::A, Side::B);
    let remove = ["cluster", "remove", lost.name()];

    pair.kill(Member::Node(lost))?;
    pair.wait_until_active(left)?;
    pair.wait_for_cluster_status(left, "the freeze and its end", |seen| {
        seen.quorum_state == "frozen"
            && seen.quorum_reason_contains("tandem request cluster unfreeze")
    })?;
    let expected_hint = ["nothing was changed", "tandem request cluster unfreeze"];
    pair.run_cli(left, &remove)?
        .expect_exit(EXIT_REFUSED, &expected_hint)?;
    pair.run_cli(left, &["cluster", "replace", lost.name()])?
        .expect_exit(EXIT_REFUSED, &expected_hint)?;
    ensure!(pair.member_names(left)? == ["a", "b"], "it is still there");

    pair.run_cli(left, &["request", "cluster", "thaw"])?
        .expect_success("Generation 2")?;
    pair.run_cli(left, &remove)?.expect_success(lost.name())?;
    ensure!(pair.member_names(left)? == ["a"], "it has gone");
    wait_until_peer_not_in_status(&pair, left)?;
    pair.run_cli(left, &remove)?
        .expect_exit(EXIT_REFUSED, &["there is no member b"])?;
    let text = pair.config_with_tenant("alone")?;
    pair.commit(left, &text)?
        .expect_success("Configuration 2 is committed")?;

    // The removed node restarts: it learns of its removal and exits without affecting the cluster.
    pair.start(Member::Node(lost))?;
    let end = pair.wait_for_exit(Member::Node(lost))?;
    let log = pair.log_tail(Member::Node(lost), 5);
    ensure!(
        end.code() == Some(EXIT_REMOVED_FROM_CLUSTER),
        "{end}: {log}"
    );
    ensure!(log.contains("tandem cluster join"), "{log}");
    let seen = pair.cluster_status(left)?;
    ensure!(seen.generation_and_founding_node.0 == 2, "{seen:?}");
    ensure!(pair.member_names(left)? == ["a"], "it is back");
    wait_until_peer_not_in_status(&pair, left)?;
    ensure!(pair.running_config(left)? == text);
    pair.check_running()
}

fn node_is_removed_and_replaced_without_restarting_its_peer(sandbox: &Sandbox) -> Result<()> {
    let mut pair = bootstrap_and_join(sandbox)?;
    let (stays, goes) = (Side::A, Side::B);
    let text = pair.running_config(stays)? + &authority_config(RANDOM_NAT_PORTS_CONFIG);
    pair.commit(stays, &text)?.expect_success("is committed")?;
    // Each node of a pair has half of the preassigned port blocks; a single node has all of them.
    let mut senders = Vec::new();
    ensure!(nat_port_block_parities_in_use(&pair, &mut senders)? == [true, false]);
    let process = pair.process_id(Member::Node(stays))?;
    let index = pair.member_id(stays, goes)?;
    pair.run_cli(stays, &["cluster", "remove", goes.name()])?
        .expect_success(goes.name())?;
    let end = pair.wait_for_exit(Member::Node(goes))?;
    ensure!(end.code() == Some(EXIT_REMOVED_FROM_CLUSTER), "{end}");
    wait_until_peer_not_in_status(&pair, stays)?;
    wait::until_true("the ports of both halves", || {
        Ok(nat_port_block_parities_in_use(&pair, &mut senders)? == [true, true])
    })?;

    // Join a new machine with the old name and addresses.
    let home = pair.member_dir(Member::Node(goes));
    std::fs::remove_dir_all(home.join("identity"))?;
    std::fs::remove_dir_all(home.join("data"))?;
    pair.join_second_node()?;
    ensure!(
        pair.member_id(stays, goes)? > index,
        "it has another number"
    );
    let seen = pair.show(stays, "ha drift")?.to_string();
    ensure!(seen.contains("programmed on b with agreed here"), "{seen}");
    ensure!(nat_port_block_parities_in_use(&pair, &mut senders)? == [true, false]);

    // The new member counts for the quorum, and is named when it is missing.
    pair.kill(Member::Node(goes))?;
    pair.wait_for_cluster_status(stays, "the freeze", |seen| {
        seen.quorum_state == "frozen" && seen.quorum_reason_contains("start node b")
    })?;
    ensure!(pair.process_id(Member::Node(stays))? == process);
    pair.check_running()
}

/// Checks that a joined node whose configured device is missing keeps voting and reports the device. If it exited, the
/// lost quorum would prevent a correction.
fn joined_node_with_a_missing_device_still_votes_and_reports_it(sandbox: &Sandbox) -> Result<()> {
    let of_b = |text: &str, from: &str, to: &str| {
        let place = text.find("node  b\n").unwrap_or(text.len());
        let (a, b) = text.split_at(place);
        format!("{a}{}", b.replacen(from, to, 1))
    };
    let mistaken = router().edit_config(move |text| of_b(text, "lan0", MISSING_DEVICE));
    let mut pair = Pair::bootstrap(sandbox, mistaken)?;
    pair.start_second_node()?;
    let lacks = format!("there is no network device '{MISSING_DEVICE}'");
    wait::until_true("b to say what it lacks", || {
        let printed = pair.run_cli(Side::B, &["show", "interfaces"])?;
        Ok(printed.text.contains(&lacks))
    })?;
    // A node refuses a commit that names a device missing on that node itself.
    let text = pair.running_config(Side::A)?;
    let mistake = text.replace("lan0", MISSING_DEVICE);
    pair.commit(Side::A, &mistake)?
        .expect_exit(EXIT_REFUSED, &["cannot be applied on node a", &lacks])?;
    let corrected = of_b(&text, MISSING_DEVICE, "lan0");
    pair.commit(Side::B, &corrected)?
        .expect_success("Configuration 2 is committed")?;

    pair.wait_until_ready()?;
    pair.check_running()
}

/// Checks that the active node commits its role again after its Raft log is replaced. An operator forces a quorum on
/// both nodes during a partition, and the other node's cluster generation wins when the partition heals.
fn active_role_is_committed_again_after_the_peers_forced_quorum_wins(
    sandbox: &Sandbox,
) -> Result<()> {
    let mut pair = bootstrap_and_join(sandbox)?;
    let winner = pair.wait_until_ready()?;
    let active = winner.other();
    pair.partition(winner, &[Lan, Wan])?;
    for side in [active, winner] {
        pair.wait_for_cluster_status(side, "the freeze", |seen| seen.quorum_state == "frozen")?;
        pair.run_cli(side, &["request", "cluster", "thaw"])?
            .expect_success("Generation 2")?;
    }
    pair.wait_until_active(active)?;
    // The longer log wins, and the active node also appends its role, takeover and port claims to its own.
    for number in 0..8 {
        let text = pair.config_with_tenant(&format!("t{number}"))?;
        pair.commit(winner, &text)?.expect_success("is committed")?;
    }

    pair.heal_partition(winner, &[Lan, Wan])?;
    ensure!(pair.wait_until_ready()? == active, "the later epoch wins");
    let together = pair.wait_for_normal_quorum_on_both()?;
    ensure!(
        together.generation_and_founding_node == (2, winner.name().into()),
        "{together:?}"
    );
    pair.run_cli(winner, &["cluster", "remove", active.name()])?
        .expect_exit(EXIT_NEEDS_FORCE_FLAG, &["is the active router"])?;
    pair.check_running()
}

/// Waits until the status of the node `left` no longer mentions or waits for its peer.
fn wait_until_peer_not_in_status(pair: &Pair, left: Side) -> Result<()> {
    let lost = left.other().name();
    wait::until_true(&format!("{} to count {lost} no more", left.name()), || {
        let ha = pair.show(left, "ha")?;
        ensure!(!ha.to_string().contains(&format!("\"{lost}\"")), "{ha}");
        ensure!(!ha.to_string().contains(&format!("node {lost}")), "{ha}");
        let checks = ha.get("checks").and_then(Value::as_array);
        let failed = checks.into_iter().flatten();
        let failed: Vec<_> = failed.filter_map(|check| check.get("name")).collect();
        ensure!(failed == ["peer"], "one node, and nothing else: {ha}");
        ensure!(ha.get("ready") == Some(&Value::Bool(true)), "{ha}");
        let links = pair.show(left, "ha links")?;
        let state = links.pointer("/links/0/state").and_then(Value::as_str);
        ensure!(state == Some("no-peer"), "{links}");
        let drift = pair.show(left, "ha drift")?.to_string();
        ensure!(drift.contains("programmed with agreed"), "{drift}");
        ensure!(!drift.contains("agreed here"), "{drift}");
        ensure!(!drift.contains(&format!("\"{lost}\"")), "{drift}");
        let cluster = pair.show(left, "cluster")?;
        let quorum = cluster.get("quorum");
        ensure!(quorum.is_none_or(Value::is_null), "{cluster}");
        Ok(true)
    })
}

/// Opens UDP sessions, and returns whether their NAT ports came from even and from odd preassigned port blocks.
///
/// `senders` keeps the sockets open, since a reused client port would keep its mapping.
fn nat_port_block_parities_in_use(pair: &Pair, senders: &mut Vec<UdpSocket>) -> Result<[bool; 2]> {
    const NAT_PORT_SAMPLE_COUNT: usize = 48;
    let server = sockets::bind_udp(&pair.network.server, SERVER.into())?;
    let mut seen = [false; 2];
    for _ in 0..NAT_PORT_SAMPLE_COUNT {
        let client = sockets::connect_udp(&pair.network.client, server.local_addr()?)?;
        client.send(b"hello")?;
        let (_, source) = sockets::receive_datagram(&server)?;
        let block = port_block::block_of_port(source.port()).context("a port of a block")?;
        ensure!(
            block < port_block::PREASSIGNED_BLOCKS,
            "{source} needs a grant"
        );
        let half = seen.get_mut(usize::from(block % 2));
        *half.context("even or odd")? = true;
        senders.push(client);
    }
    Ok(seen)
}

/// A ready pair, created with `cluster init` and `cluster join`.
fn bootstrap_and_join(sandbox: &Sandbox) -> Result<Pair> {
    let mut pair = Pair::bootstrap(sandbox, router())?;
    wait_until_peer_not_in_status(&pair, Side::A)?;
    pair.join_second_node()?;
    Ok(pair)
}
