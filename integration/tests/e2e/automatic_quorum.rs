//! A pair without a witness in which the remaining node forces a quorum automatically.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use integration::consensus::{ClusterStatus, ForcedQuorumRecord};
use integration::{Pair, VRRP_INTERVAL_WITHOUT_HA_LINK_MS, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::link::LinkFault;
use lab::sandbox::Sandbox;
use lab::site::LanOrWan;
use lab::site::LanOrWan::{Lan, Wan};
use lab::topology::files::PEER_SILENCE_TO_FORCE_QUORUM;
use lab::topology::pair_witness::{CLIENT, SERVER};
use lab::topology::{QuorumMode, Side};
use lab::traffic::unix_nanos;

use crate::router;
use crate::support::TrafficLoad;

pub(crate) const CASES: &[Case] = &[
    case!(surviving_node_forces_quorum_and_its_peer_rejoins),
    case!(isolated_node_does_not_force_quorum_and_rejoins_its_peer).mark_as_slow(),
    case!(when_both_nodes_force_quorum_the_losers_config_is_saved_for_review).mark_as_slow(),
    case!(no_quorum_is_forced_while_the_peer_is_reachable_on_the_lan).mark_as_slow(),
    case!(no_quorum_is_forced_while_the_peer_is_reachable_over_ipv6_only).mark_as_slow(),
    case!(no_quorum_is_forced_automatically_in_a_cluster_with_a_witness).mark_as_slow(),
];

/// The number of TCP connections in each test.
const LOAD_CONNECTIONS: u32 = 20;
/// How long a test checks that no quorum is forced. Long enough for the peer's silence and the tie-breaker replies to
/// trigger one.
const TIME_TO_RULE_OUT_FORCED_QUORUM: Duration = PEER_SILENCE_TO_FORCE_QUORUM.saturating_mul(3);

fn surviving_node_forces_quorum_and_its_peer_rejoins(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, gone) = start_pair(sandbox)?;
    let left = gone.other();
    let mut load = TrafficLoad::start(&pair, LOAD_CONNECTIONS)?;
    pair.wait_for_replication(load.session_count())?;

    pair.kill(Member::Node(gone))?;
    let killed_at = unix_nanos();
    let alone = wait_for_forced_quorum(&pair, left)?;
    let took = Duration::from_nanos(unix_nanos().saturating_sub(killed_at));
    ensure!(
        took >= PEER_SILENCE_TO_FORCE_QUORUM,
        "it has waited for {took:?} only"
    );
    let [forced_quorum] = alone.forced_quorums.as_slice() else {
        bail!("{alone:?}");
    };
    ensure!(
        forced_quorum.matches(2, left.name(), "evidence") && forced_quorum.requested_by == "policy",
        "{alone:?}"
    );
    let ha = pair.wait_for_ha_verdict(left, "unprotected")?;
    ensure!(
        ha.pointer("/leaders/control") == Some(&left.name().into()),
        "{ha}"
    );
    load.wait_until_flowing()?;
    load.open_connections(&pair, 5)?;
    let text = pair.config_with_tenant("alone")?;
    pair.commit(left, &text)?
        .expect_success("Configuration 2 is committed")?;

    pair.start(Member::Node(gone))?;
    ensure!(pair.wait_until_ready()? == left, "the role has moved");
    let together = pair.wait_for_normal_quorum_on_both()?;
    ensure!(
        together.generation_and_founding_node == alone.generation_and_founding_node,
        "{together:?}"
    );
    ensure!(
        together.forced_quorums == alone.forced_quorums,
        "{together:?}"
    );
    ensure!(together.saved_candidate_configs.is_empty(), "{together:?}");
    ensure!(pair.wait_for_same_config()? == text);
    pair.wait_until_protected()?;
    pair.wait_for_replication(load.session_count())?;
    load.wait_until_flowing()?;
    load.stop_and_verify()
}

/// Checks that an isolated node, which keeps its carriers and stays active, forces no quorum because it reaches no
/// tie-breaker, and later rejoins.
fn isolated_node_does_not_force_quorum_and_rejoins_its_peer(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, cut_off) = start_pair(sandbox)?;
    let left = cut_off.other();
    let load = TrafficLoad::start(&pair, LOAD_CONNECTIONS)?;
    pair.wait_for_replication(load.session_count())?;

    pair.partition(cut_off, &[Lan, Wan])?;
    let alone = wait_for_forced_quorum(&pair, left)?;
    let text = pair.config_with_tenant("alone")?;
    pair.commit(left, &text)?
        .expect_success("Configuration 2 is committed")?;
    pair.wait_for_cluster_status(cut_off, "no anchor", |seen| {
        seen.quorum_state == "waiting" && seen.quorum_reason_contains("no anchor answers")
    })?;
    let refused = pair.commit(cut_off, &pair.config_with_tenant("lost")?)?;
    refused.expect_exit(
        1,
        &["nothing was changed", "tandem request cluster force-quorum"],
    )?;
    wait::check_repeatedly_for(TIME_TO_RULE_OUT_FORCED_QUORUM, || {
        let seen = pair.cluster_status(cut_off)?;
        ensure!(
            seen.generation_and_founding_node.0 == 1 && seen.quorum_state == "waiting",
            "{seen:?}"
        );
        Ok(())
    })?;
    load.wait_until_flowing()?;

    pair.heal_partition(cut_off, &[Lan, Wan])?;
    pair.wait_until_ready()?;
    let together = pair.wait_for_normal_quorum_on_both()?;
    ensure!(
        together.generation_and_founding_node == alone.generation_and_founding_node,
        "{together:?}"
    );
    ensure!(together.saved_candidate_configs.is_empty(), "{together:?}");
    ensure!(pair.wait_for_same_config()? == text);
    pair.wait_until_protected()?;
    load.wait_until_flowing()?;
    load.stop_and_verify()
}

/// Checks that the losing node's commit is kept as a candidate when both nodes force a quorum. One keeps the LAN and
/// the other the WAN, so each reaches a tie-breaker.
fn when_both_nodes_force_quorum_the_losers_config_is_saved_for_review(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, first) = start_pair(sandbox)?;
    let second = first.other();
    pair.partition(first, &[Wan])?;
    pair.partition(second, &[Lan])?;
    let texts = [first, second].map(|side| pair.config_with_tenant(&format!("of-{}", side.name())));
    let [of_first, of_second] = texts;
    let (of_first, of_second) = (of_first?, of_second?);
    for (side, text) in [(first, &of_first), (second, &of_second)] {
        wait_for_forced_quorum(&pair, side)?;
        pair.commit(side, text)?
            .expect_success("Configuration 2 is committed")?;
    }

    pair.heal_partition(first, &[Wan])?;
    pair.heal_partition(second, &[Lan])?;
    let owner = pair.wait_until_ready()?;
    let kept = |seen: &ClusterStatus| !seen.saved_candidate_configs.is_empty();
    pair.wait_for_cluster_status(first, "a candidate", kept)?;
    let together = pair.wait_for_normal_quorum_on_both()?;
    let (winner, won, lost) = if together.generation_and_founding_node.1 == first.name() {
        (first, &of_first, &of_second)
    } else {
        (second, &of_second, &of_first)
    };
    ensure!(
        together.generation_and_founding_node == (2, winner.name().into()),
        "{together:?}"
    );
    let name = format!("{}-r2", winner.other().name());
    ensure!(
        together.saved_candidate_configs == [name.clone()],
        "{together:?}"
    );
    wait_for_both_forced_quorum_records(&pair, winner)?;
    ensure!(
        pair.wait_for_same_config()? == *won,
        "the winner's text runs"
    );
    for side in Side::BOTH {
        let shown = pair.run_cli(side, &["show", "config", "--candidate", &name])?;
        shown.expect_success(lost)?;
        expect_candidate_config_reported(&pair, side, &name)?;
    }
    ensure!(pair.wait_until_ready()? == owner, "the role has moved");

    let drop = ["request", "cluster", "drop-candidate", &name];
    pair.run_cli(first, &drop)?.expect_success("is deleted")?;
    pair.wait_until_protected()?;
    ensure!(
        pair.wait_for_normal_quorum_on_both()?
            .saved_candidate_configs
            .is_empty()
    );
    pair.wait_for_replication(0)?;
    Ok(())
}

/// Waits until both nodes list both forced quorums, including that of the node that stepped down.
fn wait_for_both_forced_quorum_records(pair: &Pair, winner: Side) -> Result<()> {
    for side in Side::BOTH {
        pair.wait_for_cluster_status(side, "who went on", |seen| {
            let founders = seen.forced_quorums.iter();
            let gave_way = |of: Side| {
                let bootstrap_node =
                    |forced_quorum: &&ForcedQuorumRecord| forced_quorum.node == of.name();
                founders
                    .clone()
                    .find(bootstrap_node)
                    .map(|it| it.was_overruled_by_peer)
            };
            let known = [winner, winner.other()].map(gave_way);
            founders.len() == 2 && known == [Some(false), Some(true)]
        })?;
    }
    Ok(())
}

/// Checks that a node reports the candidate `name` in `show ha`, and once in its log.
fn expect_candidate_config_reported(pair: &Pair, side: Side, name: &str) -> Result<()> {
    wait::until("the check of candidates", || {
        let ha = pair.wait_for_ha_verdict(side, "degraded")?;
        let checks = ha.get("checks").context("checks")?.to_string();
        ensure!(
            checks.contains("\"candidates\"") && checks.contains(name),
            "{checks}"
        );
        Ok(Some(()))
    })?;
    let log = pair.log_tail(Member::Node(side), 10_000);
    let count = log.matches("event=\"candidate\"").count();
    ensure!(count == 1, "it was told {count} times:\n{log}");
    Ok(())
}

/// Checks that no quorum is forced when heartbeats and Raft are cut but the peer is reachable on the LAN. The active
/// node must probe the silent standby.
fn no_quorum_is_forced_while_the_peer_is_reachable_on_the_lan(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = start_pair_with_interval(sandbox, VRRP_INTERVAL_WITHOUT_HA_LINK_MS)?;
    let load = TrafficLoad::start(&pair, LOAD_CONNECTIONS)?;
    pair.wait_for_replication(load.session_count())?;
    let before = pair.cluster_status(active)?;

    pair.network.cut_ha_links(active)?;
    // While an election is still possible, commits are attempted and their outcome is unknown.
    for side in Side::BOTH {
        pair.wait_for_cluster_status(side, "a sign of the other one", |seen| {
            let settled = seen.quorum_state == "waiting"
                && !seen.quorum_reason_contains("an election may be under way");
            settled && seen.quorum_reason_contains("the peer is heard on")
        })?;
    }
    let refused = pair.commit(active, &pair.config_with_tenant("lost")?)?;
    refused.expect_exit(
        1,
        &["nothing was changed", "is still running and reachable on"],
    )?;
    let survive = pair.run_cli(active, &["request", "cluster", "survive"])?;
    survive.expect_exit(5, &["the peer is heard on", "--force"])?;
    let thaw = pair.run_cli(active, &["request", "cluster", "thaw"])?;
    thaw.expect_exit(1, &["the peer is heard on", "it is still running"])?;
    pair.expect_no_failover(active, TIME_TO_RULE_OUT_FORCED_QUORUM)?;
    for side in Side::BOTH {
        let seen = pair.cluster_status(side)?;
        ensure!(
            seen.generation_and_founding_node == before.generation_and_founding_node,
            "{seen:?}"
        );
    }
    load.wait_until_flowing()?;

    pair.network.restore_ha_links(active)?;
    ensure!(pair.wait_until_ready()? == active, "the role has moved");
    ensure!(pair.wait_for_normal_quorum_on_both()? == before);
    let text = pair.config_with_tenant("together")?;
    pair.commit(active, &text)?
        .expect_success("Configuration 2 is committed")?;
    ensure!(pair.wait_for_same_config()? == text);
    pair.wait_until_protected()?;
    load.stop_and_verify()
}

/// Checks that no quorum is forced when the HA links are cut but the peer is reachable on IPv6-only VRRP interfaces.
fn no_quorum_is_forced_while_the_peer_is_reachable_over_ipv6_only(sandbox: &Sandbox) -> Result<()> {
    let spec = router()
        .quorum(QuorumMode::ForceQuorum)
        .edit_config(without_ipv4);
    let (mut pair, active) = Pair::launch(sandbox, spec)?;
    pair.wait_until_protected()?;
    pair.network.cut_ha_links(active)?;
    for side in Side::BOTH {
        pair.wait_for_cluster_status(side, "a sign of the other one", |seen| {
            let received = ["lan0", "wan0"]
                .map(|on| seen.quorum_reason_contains(&format!("the peer is heard on {on}")));
            seen.quorum_state == "waiting" && received == [true; 2]
        })?;
    }
    pair.expect_no_failover(active, TIME_TO_RULE_OUT_FORCED_QUORUM)
}

/// Checks that the policy forces no quorum on an isolated node if the cluster has a witness, with which the peer still
/// commits.
fn no_quorum_is_forced_automatically_in_a_cluster_with_a_witness(sandbox: &Sandbox) -> Result<()> {
    let policy = format!(
        "[ha]\nwithout-quorum = \"survive\"\nhold-time = \"2s\"\nanchors = [\"{CLIENT}\", \"{SERVER}\"]\n"
    );
    let (mut pair, first) = Pair::launch(sandbox, router().node_sections(&policy))?;
    let second = first.other();
    pair.partition(first, &[Wan])?;
    pair.cut_link(second, LanOrWan::Lan, LinkFault::SilentDrop)?;

    let text = pair.config_with_tenant("with-the-witness")?;
    wait::until("the other node to agree with the witness", || {
        pair.commit(second, &text)?
            .expect_success("Configuration 2 is committed")?;
        Ok(Some(()))
    })?;
    wait::check_repeatedly_for(TIME_TO_RULE_OUT_FORCED_QUORUM, || {
        let seen = pair.cluster_status(first)?;
        ensure!(seen.generation_and_founding_node.0 == 1, "{seen:?}");
        Ok(())
    })?;
    let survive = pair.run_cli(first, &["request", "cluster", "survive"])?;
    survive.expect_exit(
        5,
        &["the witness (witness) does not answer either", "--force"],
    )?;

    pair.restore_link(second, LanOrWan::Lan)?;
    pair.heal_partition(first, &[Wan])?;
    pair.wait_until_ready()?;
    let together = pair.wait_for_normal_quorum_on_both()?;
    ensure!(
        together.forced_quorums.is_empty() && together.saved_candidate_configs.is_empty(),
        "{together:?}"
    );
    ensure!(pair.wait_for_same_config()? == text);
    Ok(())
}

/// Returns the configuration `text` without its IPv4 addresses and source NAT.
fn without_ipv4(text: &str) -> String {
    let mut kept = String::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        let mut words = line.split_whitespace();
        let word = (words.next(), words.next());
        let is_ipv4 = |address: &str| address.parse::<Ipv4Addr>().is_ok();
        if let (Some("address"), Some(address)) = word
            && is_ipv4(address)
        {
            lines.by_ref().find(|line| line.trim() == "exit");
        } else if word != (Some("source-nat"), Some("true")) {
            kept = kept + line + "\n";
        }
    }
    kept
}

/// Starts a pair whose nodes may force a quorum automatically. Also returns the active side.
fn start_pair(sandbox: &Sandbox) -> Result<(Pair, Side)> {
    start_pair_with_interval(sandbox, integration::VRRP_INTERVAL_MS)
}

fn start_pair_with_interval(sandbox: &Sandbox, vrrp_interval_ms: u16) -> Result<(Pair, Side)> {
    let spec = router()
        .quorum(QuorumMode::ForceQuorum)
        .vrrp_interval_ms(vrrp_interval_ms);
    let (pair, active) = Pair::launch(sandbox, spec)?;
    pair.wait_until_protected()?;
    Ok((pair, active))
}

/// Waits until a node has forced a quorum and its new cluster generation is settled.
fn wait_for_forced_quorum(pair: &Pair, side: Side) -> Result<ClusterStatus> {
    let own = (2, side.name().to_owned());
    pair.wait_for_cluster_status(side, "a generation of its own", |seen| {
        seen.generation_and_founding_node == own && seen.quorum_state == "settled"
    })
}
