//! Link checks, service health and the grouping of faults.

use std::net::TcpListener;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::reply::{array_field, string_field};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::link::LinkFault;
use lab::sandbox::Sandbox;
use lab::site::{Fault, LanOrWan, RouterSpec};
use lab::topology::{QuorumMode, Side};
use serde_json::Value;

use crate::router;
use crate::support::under_load;

pub(crate) const CASES: &[Case] = &[
    case!(silently_dead_port_causes_failover_even_without_ha_links),
    case!(traffic_crosses_the_ha_link_if_each_node_has_a_dead_port),
    case!(dead_port_without_link_checks_causes_no_failover).mark_as_slow(),
    case!(host_service_failure_causes_failover_unless_it_is_down_on_both_nodes),
    case!(peer_failure_is_reported_as_the_root_cause_of_the_quorum_alarm),
    case!(restarted_node_with_a_higher_epoch_does_not_preempt_the_active_node),
];

fn pair_without_witness() -> RouterSpec {
    router().quorum(QuorumMode::Freeze).vrrp_interval_ms(250)
}

fn wait_for_failed_check(pair: &Pair, side: Side, node: Side, text: &str) -> Result<()> {
    wait::until_true(text, || {
        let checks = Value::from(pair.show_nonempty_array(side, "ha", "checks")?).to_string();
        ensure!(
            checks.contains(&format!("node {}: {text}", node.name())),
            "{checks}"
        );
        Ok(true)
    })
}

fn silently_dead_port_causes_failover_even_without_ha_links(sandbox: &Sandbox) -> Result<()> {
    under_load(pair_without_witness(), 5).run(sandbox, |pair, first, load| {
        pair.network.cut_ha_links(first.other())?;
        pair.cut_link(first, LanOrWan::Wan, LinkFault::SilentDrop)?;
        pair.wait_until_active(first.other())?;
        wait_for_failed_check(pair, first, first, "interface wan (wan0) has a carrier")?;
        pair.run_cli(first, &["show", "interfaces"])?
            .expect_success(", isolated")?;
        load.wait_until_flowing()?;
        pair.expect_no_failover(first.other(), Duration::from_secs(5))?;
        load.stop_and_verify()
    })
}

fn traffic_crosses_the_ha_link_if_each_node_has_a_dead_port(sandbox: &Sandbox) -> Result<()> {
    under_load(pair_without_witness(), 5).run(sandbox, |pair, active, load| {
        // The tracked gateway must not count as dead while the active node uses its peer's link.
        pair.commit_settings(
            active,
            &["router pair redundancy-group pair track 203.0.113.10 weight 60"],
        )?;
        let (network, standby) = (&pair.network, active.other());
        let dead = [
            (standby, &network.node(standby).lan, "lan"),
            (active, &network.node(active).wan, "wan"),
        ];
        for (side, port, name) in dead {
            network.cut(side, port, LinkFault::SilentDrop)?;
            wait_for_failed_check(
                pair,
                active,
                side,
                &format!("interface {name} ({name}0) has a carrier"),
            )?;
        }
        load.wait_until_flowing()?;
        for (side, port, _) in dead {
            network.restore(side, port)?;
        }
        pair.wait_until_ready()?;
        pair.wait_for_ha_verdict(active, "protected")?;
        load.wait_until_flowing()?;
        load.stop_and_verify()
    })
}

fn dead_port_without_link_checks_causes_no_failover(sandbox: &Sandbox) -> Result<()> {
    let spec = pair_without_witness().node_keys("unchecked-devices = [\"wan0\"]");
    under_load(spec, 5).run(sandbox, |pair, active, _load| {
        pair.cut_link(active, LanOrWan::Wan, LinkFault::SilentDrop)?;
        pair.expect_no_failover(active, Duration::from_secs(5))?;
        pair.run_cli(active, &["show", "ha"])?
            .expect_success("unchecked, apart from its carrier, on wan\n")?;
        pair.cut_link(active, LanOrWan::Lan, LinkFault::SilentDrop)?;
        pair.wait_until_active(active.other()).map(drop)
    })
}

fn host_service_failure_causes_failover_unless_it_is_down_on_both_nodes(
    sandbox: &Sandbox,
) -> Result<()> {
    const NO_LISTENER_MESSAGE: &str = "no program listens for host-service ssh";
    let (mut pair, first) = Pair::launch(sandbox, pair_without_witness())?;
    let second = first.other();
    let listen = |pair: &Pair, side| -> Result<TcpListener> {
        Ok(pair
            .host(Member::Node(side))
            .run(|| TcpListener::bind("0.0.0.0:22"))??)
    };
    let listener = listen(&pair, second)?;
    pair.wait_for_cluster_version(types::ClusterVersion::NEWEST_SUPPORTED)?;
    let lines = Side::BOTH.map(|it| {
        format!("router pair node {} device-interface lan network-interface lan host-service ssh access-policy lan permission allow", it.name())
    });
    pair.commit_settings(first, &lines.each_ref().map(String::as_str))?;
    pair.wait_until_active(second)?;
    wait_for_failed_check(&pair, second, first, NO_LISTENER_MESSAGE)?;
    pair.wait_for_alarm(second, "host-service-down")?;
    ensure!(string_field(&pair.show(first, "ha")?, "role") == "standby-not-ready");

    drop(listener);
    wait_for_failed_check(&pair, first, second, NO_LISTENER_MESSAGE)?;
    pair.expect_no_failover(second, Duration::from_secs(7))?;

    let _listeners = (listen(&pair, second)?, listen(&pair, first)?);
    pair.wait_for_ha_verdict(second, "protected")?;
    ensure!(
        pair.wait_until_ready()? == second,
        "the role moved during the repair"
    );
    Ok(())
}

fn peer_failure_is_reported_as_the_root_cause_of_the_quorum_alarm(sandbox: &Sandbox) -> Result<()> {
    under_load(pair_without_witness(), 5).run(sandbox, |pair, active, _load| {
        pair.kill(Member::Node(active.other()))?;
        pair.wait_for_alarm(active, "peer")?;
        pair.wait_for_alarm(active, "quorum")?;
        let alarms = pair.show_nonempty_array(active, "alarms", "alarms")?;
        let alarm = |kind| {
            alarms
                .iter()
                .find(|it| string_field(it, "kind") == kind)
                .context(kind)
        };
        ensure!(
            string_field(alarm("quorum")?, "caused_by") == string_field(alarm("peer")?, "id"),
            "{alarms:?}"
        );
        let reply = pair.wait_for_ha_verdict(active, "no-quorum")?;
        let roots = array_field(&reply, "checks")
            .iter()
            .filter(|it| it.get("caused_by").is_none_or(Value::is_null));
        ensure!(
            roots.map(|it| string_field(it, "name")).eq(["peer"]),
            "{reply}"
        );
        pair.run_cli(active, &["show", "ha"])?
            .expect_success("    causes quorum: the control group has no leader")
    })
}

fn restarted_node_with_a_higher_epoch_does_not_preempt_the_active_node(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, first) = Pair::launch(sandbox, pair_without_witness())?;
    let second = first.other();
    pair.fail_over(first, Fault::Kill)?;
    wait::until("a forced quorum", || {
        pair.run_cli(second, &["request", "cluster", "unfreeze"])?
            .expect_success("Generation 2")
            .map(Some)
    })?;
    // The restarts record an epoch above the next one of the first node.
    for _ in 0..2 {
        pair.terminate(Member::Node(second))?;
        pair.start(Member::Node(second))?;
        let epoch = pair.wait_until_active(second)?.epoch;
        wait::until_true("the role record", || {
            Ok(pair
                .show(second, "ha history")?
                .to_string()
                .contains(&format!("\"{epoch}\"")))
        })?;
    }
    pair.kill(Member::Node(second))?;
    pair.start(Member::Node(first))?;
    pair.wait_until_active(first)?;
    pair.start(Member::Node(second))?;
    ensure!(pair.wait_until_ready()? == first, "the role has moved");
    let routers = pair.show_nonempty_array(first, "vrrp", "virtual_routers")?;
    ensure!(
        routers
            .iter()
            .all(|it| integration::reply::u64_field(it, "transitions") == 1),
        "{routers:?}"
    );
    Ok(())
}
