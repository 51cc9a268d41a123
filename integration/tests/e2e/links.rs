//! Heartbeats and Raft continue while at least one HA link works.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::NetChange;
use lab::link::{DirectLink, LinkFault};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::ip_prefix;
use serde_json::Value;

use crate::commit_load::{CommitLoad, CommitTotals};
use crate::support::TrafficLoad;
use crate::{quiet_machine, router};

pub(crate) const CASES: &[Case] = &[
    case!(loss_of_either_ha_link_is_reported_and_does_not_affect_traffic),
    case!(ha_link_recovers_after_its_device_is_recreated).mark_as_slow(),
    case!(losing_three_of_four_ha_links_affects_neither_commits_nor_traffic)
        .mark_as_slow()
        .run_alone(),
    case!(commits_on_both_nodes_are_not_delayed_by_ha_link_loss)
        .mark_as_slow()
        .run_alone(),
    case!(commits_are_not_delayed_by_ha_link_loss_with_slow_advertisements)
        .mark_as_slow()
        .run_alone(),
];

/// The election timeout on a quiet machine, where no commit may take as long.
const SHORT_ELECTION_TIMEOUT: Duration = Duration::from_millis(150);
/// The longest acceptable commit on a machine that is busy with other tests.
const MAX_COMMIT_TIME: Duration = Duration::from_secs(1);

fn loss_of_either_ha_link_is_reported_and_does_not_affect_traffic(sandbox: &Sandbox) -> Result<()> {
    let spec = router().edit_node_toml(with_raft_on_both_links);
    let (mut pair, active) = Pair::launch(sandbox, spec)?;
    let mut load = TrafficLoad::start(&pair, 20)?;
    let epoch = pair.ha_status(active)?.epoch;
    let standby = active.other();
    wait_for_link_states(&pair, ["up", "up"])?;
    pair.wait_for_ha_verdict(active, "protected")?;
    let cost = pair.show(active, "stats ha what-if part ha-link name ha0")?;
    let figures = [0, 1, 2].map(|row| cost.pointer(&format!("/stats/{row}/value"))?.as_f64());
    ensure!(
        figures == [0.0, 0.0, 1.0].map(Some),
        "gap, sessions lost, survived: {cost}"
    );
    let cost = pair.show(active, "stats ha what-if part active-node")?;
    let gap = cost.pointer("/stats/0/value").and_then(Value::as_f64);
    ensure!(gap >= Some(49.0), "a takeover needs its probes: {cost}");

    // Cut the standby from the switched HA network: Raft must use the other link.
    let node = pair.network.node(standby);
    pair.network
        .cut(standby, &node.ha_switch_port, LinkFault::SilentDrop)?;
    wait_for_link_states(&pair, ["down", "up"])?;
    pair.wait_for_ha_verdict(active, "degraded")?;
    let explained = pair.show(active, "ha explain")?;
    ensure!(
        explained.to_string().contains("\"name\":\"ha-links\""),
        "{explained}"
    );
    load.open_connections(&pair, 10)?;
    pair.wait_for_replication(load.session_count())?;
    pair.expect_no_failover(active, Duration::from_secs(1))?;
    let node = pair.network.node(standby);
    pair.network.restore(standby, &node.ha_switch_port)?;
    wait_for_link_states(&pair, ["up", "up"])?;
    pair.wait_for_ha_verdict(active, "protected")?;

    // Cut the direct link.
    let host = &pair.network.node(standby).host;
    host.apply(&[NetChange::Down("ha1")])?;
    wait_for_link_states(&pair, ["up", "down"])?;
    load.open_connections(&pair, 10)?;
    pair.wait_for_replication(load.session_count())?;
    pair.expect_no_failover(active, Duration::from_secs(1))?;
    pair.network
        .node(standby)
        .host
        .apply(&[NetChange::Up("ha1")])?;
    wait_for_link_states(&pair, ["up", "up"])?;

    ensure!(
        pair.ha_status(active)?.epoch == epoch,
        "the epoch has moved"
    );
    load.wait_until_flowing()?;
    load.stop_and_verify()
}

fn losing_three_of_four_ha_links_affects_neither_commits_nor_traffic(
    sandbox: &Sandbox,
) -> Result<()> {
    let spec = quiet_machine::router().edit_node_toml(with_four_ha_links);
    let mut pair = Pair::build(sandbox, spec)?;
    let [a, b] = Side::BOTH.map(|side| &pair.network.node(side).host);
    for link in EXTRA_HA_LINK_NUMBERS {
        let device = format!("ha{link}");
        DirectLink::between(a, b, &device)?;
        for (side, host) in Side::BOTH.into_iter().zip([a, b]) {
            host.add_address(&device, ip_prefix(extra_link_address(link, side), 30))?;
        }
    }
    let active = pair.start_and_wait()?;
    wait_for_link_states(&pair, ["up"; 4])?;
    let mut load = TrafficLoad::start(&pair, 20)?;
    let commits = CommitLoad::start(&pair, 1)?;
    let standby = active.other();

    // The last remaining link is one that no connection used at the start.
    let ha0 = &pair.network.node(standby).ha_switch_port;
    pair.network.cut(standby, ha0, LinkFault::SilentDrop)?;
    let mut states = ["down", "up", "up", "up"];
    for next in ["ha1", "ha2", ""] {
        commits.wait_for_commits(10)?;
        load.open_connections(&pair, 10)?;
        pair.wait_for_replication(load.session_count())?;
        wait_for_link_states(&pair, states)?;
        if let Some(state) = states
            .iter_mut()
            .find(|state| **state == "up")
            .filter(|_| !next.is_empty())
        {
            *state = "down";
            let host = &pair.network.node(standby).host;
            host.apply(&[NetChange::Down(next)])?;
        }
    }
    pair.expect_no_failover(active, Duration::from_secs(1))?;
    check_commits(&pair, commits)?;
    load.wait_until_flowing()?;
    load.stop_and_verify()
}

/// The numbers of the extra direct HA links.
const EXTRA_HA_LINK_NUMBERS: [u8; 2] = [2, 3];

/// A node's address on the extra HA link `link`.
const fn extra_link_address(link: u8, side: Side) -> Ipv4Addr {
    let [.., host] = side.direct_ha_address().octets();
    Ipv4Addr::new(198, 18, link, host)
}

/// Edits `node.toml` so that Raft and heartbeats use all four HA links.
fn with_four_ha_links(text: &str) -> String {
    let mut text = with_raft_on_both_links(text);
    for side in Side::BOTH {
        let listening = format!("\"{}:7400\"", side.direct_ha_address());
        let more = EXTRA_HA_LINK_NUMBERS
            .map(|link| format!(", \"{}:7400\"", extra_link_address(link, side)));
        text = text.replacen(&listening, &(listening.clone() + &more.concat()), 1);
        if !text.contains(&format!("local = \"{}:", side.direct_ha_address())) {
            continue;
        }
        let more = EXTRA_HA_LINK_NUMBERS.map(|link| {
            let [local, remote] = [side, side.other()].map(|side| extra_link_address(link, side));
            format!(
                "\n[[ha-link]]\nname = \"ha{link}\"\nlocal = \"{local}:7401\"\nremote = \"{remote}:7401\"\n\
                 device = \"ha{link}\"\n"
            )
        });
        text += &more.concat();
    }
    text
}

/// Checks that an HA link recovers after its device is recreated with a new interface index, which requires binding its
/// socket again.
fn ha_link_recovers_after_its_device_is_recreated(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    wait_for_link_states(&pair, ["up", "up"])?;
    let [a, b] = Side::BOTH.map(|side| &pair.network.node(side).host);
    b.apply(&[NetChange::Delete("ha1")])?;
    wait_for_link_states(&pair, ["up", "down"])?;
    DirectLink::between(a, b, "ha1")?;
    for (side, host) in Side::BOTH.into_iter().zip([a, b]) {
        host.add_address("ha1", ip_prefix(side.direct_ha_address(), 30))?;
    }
    wait_for_link_states(&pair, ["up", "up"])?;
    ensure!(pair.wait_until_ready()? == active);
    Ok(())
}

fn commits_on_both_nodes_are_not_delayed_by_ha_link_loss(sandbox: &Sandbox) -> Result<()> {
    check_commits_during_link_loss(sandbox, integration::VRRP_INTERVAL_MS)
}

/// Checks that Raft connections leave a failed HA link quickly, although slow advertisements declare the link down only
/// much later.
fn commits_are_not_delayed_by_ha_link_loss_with_slow_advertisements(
    sandbox: &Sandbox,
) -> Result<()> {
    check_commits_during_link_loss(sandbox, 1000)
}

fn check_commits_during_link_loss(sandbox: &Sandbox, vrrp_interval_ms: u16) -> Result<()> {
    let spec = quiet_machine::router()
        .edit_node_toml(with_raft_on_both_links)
        .vrrp_interval_ms(vrrp_interval_ms);
    let spec = quiet_machine::choose(spec.clone().election_timeout(SHORT_ELECTION_TIMEOUT), spec);
    let (pair, active) = Pair::launch(sandbox, spec)?;
    wait_for_link_states(&pair, ["up", "up"])?;
    let commits = CommitLoad::start(&pair, 1)?;
    commits.wait_for_commits(10)?;
    let before = terms_and_epoch(&pair, active)?;
    for side in [active.other(), active.other(), active] {
        let ha0 = &pair.network.node(side).ha_switch_port;
        pair.network.cut(side, ha0, LinkFault::SilentDrop)?;
        commits.wait_for_commits(10)?;
        pair.network.restore(side, ha0)?;
        wait_for_heartbeats(&pair)?;

        let wire = &pair.network.node(side).host;
        wire.apply(&[NetChange::Down("ha1")])?;
        commits.wait_for_commits(10)?;
        wire.apply(&[NetChange::Up("ha1")])?;
        wait_for_heartbeats(&pair)?;
    }
    let after = terms_and_epoch(&pair, active)?;
    ensure!(
        after == before,
        "terms and epoch {before:?} became {after:?}"
    );
    check_commits(&pair, commits)?;
    // Heartbeats must have moved the connections; their own timers take ten times as long.
    let logs = Side::BOTH
        .map(|side| pair.log_tail(Member::Node(side), 100_000))
        .concat();
    ensure!(
        logs.contains("dead-way"),
        "heartbeats have moved no connection"
    );
    Ok(())
}

/// Checks that no commit failed or waited for an election.
fn check_commits(pair: &Pair, commits: CommitLoad) -> Result<()> {
    let CommitTotals {
        summary,
        failed,
        slowest,
    } = commits.stop_and_check(pair)?;
    ensure!(
        failed + summary.unknown_outcome_commits == 0,
        "{failed} commits failed: {summary:?}"
    );
    ensure!(
        slowest < quiet_machine::choose(SHORT_ELECTION_TIMEOUT, MAX_COMMIT_TIME),
        "one commit took {slowest:?}: {summary:?}"
    );
    Ok(())
}

/// Waits until both nodes receive heartbeats on both HA links. A restored link needs a second if an ARP request was
/// lost, although it may never have been declared down.
fn wait_for_heartbeats(pair: &Pair) -> Result<()> {
    for side in Side::BOTH {
        for link in ["/links/0/heard", "/links/1/heard"] {
            let heard = || anyhow::Ok(pair.show(side, "ha links")?.pointer(link).cloned());
            let before = heard()?;
            wait::until_true("a heartbeat", || Ok(heard()? != before))?;
        }
    }
    wait_for_link_states(pair, ["up", "up"])
}

/// The Raft terms and the epoch, which change with every election or takeover.
fn terms_and_epoch(pair: &Pair, side: Side) -> Result<(Vec<u64>, String)> {
    let reply = pair.show(side, "cluster")?;
    let groups = reply.get("groups").and_then(Value::as_array);
    let terms = groups.and_then(|all| all.iter().map(|it| it.get("term")?.as_u64()).collect());
    Ok((terms.context("no terms")?, pair.ha_status(side)?.epoch))
}

/// Edits `node.toml` so that both nodes listen for Raft on both HA links.
fn with_raft_on_both_links(text: &str) -> String {
    let mut text = text.to_owned();
    for side in Side::BOTH {
        let first = format!("\"{}:7400\"", side.switched_ha_address());
        let both = format!("{first}, \"{}:7400\"", side.direct_ha_address());
        text = text.replacen(&first, &both, 1);
    }
    text
}

/// Waits until both nodes show the HA links in the `expected` states, with plausible counters.
fn wait_for_link_states<const N: usize>(pair: &Pair, expected: [&str; N]) -> Result<()> {
    wait::until_true(&format!("the links to be {expected:?}"), || {
        for side in Side::BOTH {
            let reply = pair.show(side, "ha links")?;
            let links = reply.get("links").and_then(Value::as_array);
            let links = links.context("links")?;
            let word = |link: &Value| Some(link.get("state")?.as_str()?.to_owned());
            let seen: Vec<_> = links.iter().filter_map(word).collect();
            ensure!(seen == expected, "{}: {seen:?}", side.name());
            for link in links {
                let number = |name: &str| link.get(name).and_then(Value::as_u64);
                ensure!(
                    number("sent") > Some(0) && number("heard") > Some(0),
                    "{link}"
                );
                // Heartbeats queued in the kernel during an outage may arrive after newer ones. They were counted as
                // lost, and are then discarded.
                ensure!(number("undecoded") <= number("lost"), "{link}");
                ensure!(number("rtt_us").is_some(), "{link}");
            }
        }
        Ok(true)
    })
}
