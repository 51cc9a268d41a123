//! A pair without a witness that freezes its configuration until an operator forces a quorum.

use std::net::UdpSocket;

use anyhow::{Context as _, Result, ensure};
use integration::consensus::ClusterStatus;
use integration::flows::RANDOM_NAT_PORTS_CONFIG;
use integration::{Pair, TestFileSystem, sockets, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::site::LanOrWan::{Lan, Wan};
use lab::site::{Fault, RouterSpec};
use lab::topology::pair_witness::SERVER;
use lab::topology::{QuorumMode, Side};
use serde_json::Value;

use crate::router;
use crate::support::TrafficLoad;

pub(crate) const CASES: &[Case] = &[
    case!(quorum_forced_by_an_operator_is_recorded),
    case!(node_without_quorum_has_nat_ports_for_new_sessions).mark_as_slow(),
    case!(full_replication_queue_does_not_delay_nat_port_blocks),
    case!(after_both_force_quorum_the_loser_recovers_its_config_if_the_winner_dies).mark_as_slow(),
    case!(both_nodes_report_recovery_steps_after_power_loss_destroys_one_store).mark_as_slow(),
];

/// The number of commits made on one node of a split pair, so that its longer log wins when the nodes reconnect.
const COMMITS_DURING_PARTITION: u64 = 8;
/// Exit code of a refused command.
const EXIT_REFUSED: i32 = 1;

const FORCE_QUORUM_ARGS: [&str; 3] = ["request", "cluster", "survive"];
const UNCHECKED_FORCE_QUORUM_ARGS: [&str; 4] = ["request", "cluster", "survive", "--force"];
const CLUSTER_THAW_COMMAND_ARGS: [&str; 3] = ["request", "cluster", "thaw"];

fn quorum_forced_by_an_operator_is_recorded(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, first) = Pair::launch(sandbox, freezing_router())?;
    let second = first.other();
    let load = TrafficLoad::start(&pair, 10)?;
    pair.wait_for_replication(load.session_count())?;

    // With a quorum, all three commands are refused.
    pair.run_cli(first, &FORCE_QUORUM_ARGS)?
        .expect_exit(EXIT_REFUSED, &["has a quorum already"])?;
    pair.run_cli(first, &UNCHECKED_FORCE_QUORUM_ARGS)?
        .expect_exit(EXIT_REFUSED, &["has a quorum already"])?;
    pair.run_cli(first, &CLUSTER_THAW_COMMAND_ARGS)?
        .expect_exit(EXIT_REFUSED, &["is not frozen"])?;

    pair.kill(Member::Node(second))?;
    expect_no_quorum_and_refused_commits(&pair, first)?;
    pair.run_cli(first, &FORCE_QUORUM_ARGS)?
        .expect_success("Generation 2 of the control group")?;
    let alone = pair.wait_for_cluster_status(first, "a generation of its own", |seen| {
        seen.generation_and_founding_node.0 == 2 && seen.quorum_state == "settled"
    })?;
    let ordered = alone.forced_quorums.iter();
    let ordered = ordered
        .map(|it| it.matches(2, first.name(), "operator") && it.requested_by.starts_with("uid "));
    ensure!(ordered.eq([true]), "{alone:?}");
    let text = pair.config_with_tenant("alone")?;
    pair.commit(first, &text)?
        .expect_success("Configuration 2 is committed")?;
    // A second request is refused.
    pair.run_cli(first, &FORCE_QUORUM_ARGS)?
        .expect_exit(EXIT_REFUSED, &["has a quorum already"])?;
    pair.run_cli(first, &CLUSTER_THAW_COMMAND_ARGS)?
        .expect_exit(EXIT_REFUSED, &["is not frozen"])?;
    load.wait_until_flowing()?;

    pair.start(Member::Node(second))?;
    ensure!(pair.wait_until_ready()? == first, "the role has moved");
    ensure!(pair.wait_for_normal_quorum_on_both()? == alone);
    ensure!(pair.wait_for_same_config()? == text);
    pair.wait_until_protected()?;

    // Repeat with the nodes swapped, using the unfreeze command.
    pair.fail_over(first, Fault::Kill)?;
    expect_no_quorum_and_refused_commits(&pair, second)?;
    pair.run_cli(second, &CLUSTER_THAW_COMMAND_ARGS)?
        .expect_success("Generation 3 of the control group")?;
    pair.start(Member::Node(first))?;
    ensure!(pair.wait_until_ready()? == second, "the role has moved");
    let together = pair.wait_for_normal_quorum_on_both()?;
    let last = together.forced_quorums.last();
    let thaw = last.is_some_and(|last| last.matches(3, second.name(), "thaw"));
    ensure!(thaw && together.forced_quorums.len() == 2, "{together:?}");
    load.wait_until_flowing()?;
    load.stop_and_verify()
}

/// Checks that a node without a quorum finds NAT ports for new sessions, although its failed peer held nearly all port
/// blocks and none can be granted.
fn node_without_quorum_has_nat_ports_for_new_sessions(sandbox: &Sandbox) -> Result<()> {
    let spec = freezing_router().settings(RANDOM_NAT_PORTS_CONFIG);
    let (mut pair, active) = Pair::launch(sandbox, spec)?;
    let left = active.other();
    open_sessions(&pair, 5_000..60_000)?;
    pair.wait_for_replication(55_000)?;
    pair.fail_over(active, Fault::Kill)?;
    expect_no_quorum_and_refused_commits(&pair, left)?;

    open_sessions(&pair, 60_000..63_000)?;
    // Blocks used without a grant do not carry over into the new cluster generation.
    pair.run_cli(left, &CLUSTER_THAW_COMMAND_ARGS)?
        .expect_success("Generation 2")?;
    open_sessions(&pair, 63_000..65_000)?;
    open_sessions(&pair, 1_500..5_000)?;

    pair.start(Member::Node(active))?;
    ensure!(pair.wait_until_ready()? == left, "the role stays");
    open_sessions(&pair, 65_000..65_500)?;
    ensure!(pair.drop_count(left, "nat-exhausted")? == 0);
    pair.check_running()
}

/// Checks that a node takes more port blocks while its session changes wait for a quorum.
fn full_replication_queue_does_not_delay_nat_port_blocks(sandbox: &Sandbox) -> Result<()> {
    let spec = freezing_router()
        .settings(RANDOM_NAT_PORTS_CONFIG)
        .node_keys("replication-queue = 400");
    let (mut pair, active) = Pair::launch(sandbox, spec)?;
    pair.kill(Member::Node(active.other()))?;
    expect_no_quorum_and_refused_commits(&pair, active)?;
    // The node's preassigned blocks have 4,096 ports.
    open_sessions(&pair, 5_000..10_000)?;
    ensure!(pair.drop_count(active, "nat-exhausted")? == 0);
    pair.check_running()
}

/// Opens a UDP session from each of these client ports, and checks that its datagram reaches the server.
fn open_sessions(pair: &Pair, ports: std::ops::Range<u16>) -> Result<()> {
    const SESSIONS_PER_BATCH: usize = 50;
    let server = sockets::bind_udp(&pair.network.server, SERVER.into())?;
    let target = server.local_addr()?;
    let ports: Vec<u16> = ports.collect();
    for ports in ports.chunks(SESSIONS_PER_BATCH) {
        pair.network.client.run(|| -> Result<()> {
            for port in ports {
                let socket = UdpSocket::bind(("0.0.0.0", *port))?;
                socket.send_to(&port.to_be_bytes(), target)?;
            }
            Ok(())
        })??;
        for _ in ports {
            sockets::receive_datagram(&server).with_context(|| format!("of {ports:?}"))?;
        }
    }
    Ok(())
}

/// Checks that, after both nodes have forced a quorum, the losing node keeps its own configuration if the winning node
/// dies before adding the loser as a member. A full disk on the winner keeps it from adding the loser.
fn after_both_force_quorum_the_loser_recovers_its_config_if_the_winner_dies(
    sandbox: &Sandbox,
) -> Result<()> {
    let mut pair = Pair::build(sandbox, freezing_router())?;
    let (winner, loser) = (Side::A, Side::B);
    let disk = TestFileSystem::mount(&pair.member_dir(Member::Node(winner)).join("data"))?;
    for side in Side::BOTH {
        pair.start(Member::Node(side))?;
    }
    pair.wait_until_ready()?;
    pair.partition(winner, &[Lan, Wan])?;
    for side in Side::BOTH {
        expect_no_quorum_and_refused_commits(&pair, side)?;
        pair.run_cli(side, &FORCE_QUORUM_ARGS)?
            .expect_success("Generation 2")?;
    }
    let own = pair.config_with_tenant("the-losers")?;
    pair.commit(loser, &own)?
        .expect_success("Configuration 2 is committed")?;
    let mut winner_config = String::new();
    for number in 0..COMMITS_DURING_PARTITION {
        winner_config = pair.config_with_tenant(&format!("the-winners-{number}"))?;
        pair.commit(winner, &winner_config)?
            .expect_success("is committed")?;
    }
    disk.fill()?;
    pair.heal_partition(winner, &[Lan, Wan])?;
    let gave_way = (2, winner.name().to_owned());
    pair.wait_for_cluster_status(loser, "the winner's lineage", |seen| {
        seen.generation_and_founding_node == gave_way
    })?;
    // The loser receives the winner's log but does not become a member.
    wait::until_true("the winner's configurations to arrive", || {
        let shown = pair.show(loser, "config")?;
        let known = shown.get("committed_revision").and_then(Value::as_u64);
        Ok(known == Some(COMMITS_DURING_PARTITION + 1))
    })?;
    pair.kill(Member::Node(winner))?;
    disk.remove_filler_file()?;
    pair.wait_until_active(loser)?;

    // The loser keeps its own configuration and reports how to continue.
    ensure!(pair.running_config(loser)? == own);
    expect_no_quorum_and_refused_commits(&pair, loser)?;
    pair.run_cli(loser, &FORCE_QUORUM_ARGS)?
        .expect_success("was started by b with configuration 2.")?;
    ensure!(pair.running_config(loser)? == own);
    let text = pair.config_with_tenant("after-all")?;
    pair.commit(loser, &text)?
        .expect_success("Configuration 3 is committed")?;

    // The winner's own commits are preserved too, as candidates.
    pair.start(Member::Node(winner))?;
    pair.wait_until_ready()?;
    let all = |seen: &ClusterStatus| {
        u64::try_from(seen.saved_candidate_configs.len()) == Ok(COMMITS_DURING_PARTITION)
    };
    pair.wait_for_cluster_status(loser, "the winner's configurations", all)?;
    let together = pair.wait_for_normal_quorum_on_both()?;
    ensure!(
        together.generation_and_founding_node == (3, loser.name().into()),
        "{together:?}"
    );
    ensure!(pair.wait_for_same_config()? == text);
    let last = format!("{}-r{}", winner.name(), COMMITS_DURING_PARTITION + 1);
    let shown = ["show", "config", "--candidate", &last];
    pair.run_cli(loser, &shown)?.expect_success(&winner_config)
}

/// Checks that both nodes report the recovery steps after both restart and one has lost its store. An operator must
/// confirm that the intact store is the newest.
fn both_nodes_report_recovery_steps_after_power_loss_destroys_one_store(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, freezing_router())?;
    let intact = active.other();
    let text = pair.config_with_tenant("before")?;
    pair.commit(active, &text)?
        .expect_success("Configuration 2 is committed")?;
    pair.wait_for_same_config()?;
    for side in Side::BOTH {
        pair.kill(Member::Node(side))?;
    }
    std::fs::remove_dir_all(pair.member_dir(Member::Node(active)).join("data/control"))?;
    for side in Side::BOTH {
        pair.start(Member::Node(side))?;
    }

    wait::until("the one without a store to say what it waits for", || {
        let output = pair.run_cli(active, &["show", "ha"])?;
        let waits = format!("waiting to be added by {}", intact.name());
        output.expect_exit(EXIT_REFUSED, &["has no configuration yet", &waits])?;
        Ok(Some(()))
    })?;
    pair.wait_for_cluster_status(intact, "what became of the other one", |seen| {
        seen.quorum_reason_contains("has returned with an empty store")
            && seen.quorum_reason_contains("cluster force-quorum --force")
    })?;
    pair.run_cli(intact, &UNCHECKED_FORCE_QUORUM_ARGS)?
        .expect_success("Generation 2")?;
    pair.wait_until_ready()?;
    ensure!(pair.wait_for_same_config()? == text);
    for side in Side::BOTH {
        let copy = pair
            .member_dir(Member::Node(side))
            .join("data/running.conf");
        ensure!(std::fs::read_to_string(copy)? == text);
    }
    Ok(())
}

fn freezing_router() -> RouterSpec {
    router().quorum(QuorumMode::Freeze)
}

/// Waits until the node is frozen (without a quorum, waiting for an operator), then checks that it refuses commits and
/// suggests the unfreeze command.
fn expect_no_quorum_and_refused_commits(pair: &Pair, side: Side) -> Result<()> {
    pair.wait_for_cluster_status(side, "the freeze and its end", |seen| {
        seen.quorum_state == "frozen"
            && seen.quorum_reason_contains("tandem request cluster unfreeze")
    })?;
    let ha = pair.wait_for_ha_verdict(side, "no-quorum")?;
    // Both commands would work, but every output must suggest only `unfreeze`.
    let next = ha.get("checks").map(ToString::to_string);
    let named = next.is_some_and(|next| {
        next.contains("tandem request cluster unfreeze")
            && !next.contains("tandem request cluster force-quorum")
    });
    ensure!(named, "{ha}");
    let refused = pair.commit(side, &pair.config_with_tenant("lost")?)?;
    refused.expect_exit(
        EXIT_REFUSED,
        &["nothing was changed", "tandem request cluster unfreeze"],
    )
}
