//! Link checks, service health and the grouping of faults.

use std::net::TcpListener;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::reply::{list, word};
use integration::{Files, Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::link::Cut;
use lab::sandbox::Sandbox;
use lab::topology::{Arbiter, Side};
use serde_json::Value;

use crate::TANDEM;
use crate::support::Load;

pub(crate) const CASES: &[Case] = &[
    case!(a_dead_port_moves_the_role_without_an_ha_link),
    case!(traffic_crosses_the_ha_link_if_each_node_has_a_dead_port),
    case!(an_unchecked_device_moves_no_role).slow(),
    case!(a_host_service_moves_the_role_unless_both_nodes_lack_it),
    case!(a_failed_peer_is_the_only_root_cause),
    case!(a_returning_node_does_not_depose_the_active_one),
];

fn files(arbiter: Arbiter) -> Files<'static> {
    Files {
        arbiter,
        advertisement_ms: 250,
        ..Files::default()
    }
}

fn under_load(sandbox: &Sandbox, files: Files<'_>) -> Result<(Pair, Side, Load)> {
    let (pair, active) = Pair::start_all(sandbox, TANDEM, files)?;
    let load = Load::start(&pair, 5)?;
    pair.copied(load.sessions())?;
    Ok((pair, active, load))
}

fn reports(pair: &Pair, side: Side, node: Side, text: &str) -> Result<()> {
    wait::until_true(text, || {
        let checks = Value::from(pair.list(side, "ha", "checks")?).to_string();
        ensure!(
            checks.contains(&format!("node {}: {text}", node.name())),
            "{checks}"
        );
        Ok(true)
    })
}

fn a_dead_port_moves_the_role_without_an_ha_link(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, first, load) = under_load(sandbox, files(Arbiter::Freeze))?;
    pair.network.cut_ha(first.other())?;
    pair.network
        .cut(first, &pair.network.node(first).wan, Cut::Silent)?;
    pair.active(first.other())?;
    reports(&pair, first, first, "interface wan (wan0) has a carrier")?;
    pair.tell(first, &["show", "interfaces"])?
        .did(", isolated")?;
    load.everything_goes_on()?;
    pair.nobody_moves(first.other(), Duration::from_secs(5))?;
    load.stop_unharmed()
}

fn traffic_crosses_the_ha_link_if_each_node_has_a_dead_port(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active, load) = under_load(sandbox, files(Arbiter::Freeze))?;
    // The tracked gateway must not count as dead while the active node uses its peer's link.
    pair.configure(
        active,
        &["router pair redundancy-group pair track 203.0.113.10 weight 60"],
    )?;
    let (network, standby) = (&pair.network, active.other());
    let dead = [
        (standby, &network.node(standby).lan, "lan"),
        (active, &network.node(active).wan, "wan"),
    ];
    for (side, port, name) in dead {
        network.cut(side, port, Cut::Silent)?;
        reports(
            &pair,
            active,
            side,
            &format!("interface {name} ({name}0) has a carrier"),
        )?;
    }
    load.everything_goes_on()?;
    for (side, port, _) in dead {
        network.restore(side, port)?;
    }
    pair.ready()?;
    pair.verdict(active, "protected")?;
    load.everything_goes_on()?;
    load.stop_unharmed()
}

fn an_unchecked_device_moves_no_role(sandbox: &Sandbox) -> Result<()> {
    let edit = |name: &str, text: &str| {
        let key = if name == "node.toml" {
            "unchecked-devices = [\"wan0\"]\n"
        } else {
            ""
        };
        [key, text].concat()
    };
    let (mut pair, active, _load) = under_load(
        sandbox,
        Files {
            edit: &edit,
            ..files(Arbiter::Freeze)
        },
    )?;
    pair.network
        .cut(active, &pair.network.node(active).wan, Cut::Silent)?;
    pair.nobody_moves(active, Duration::from_secs(5))?;
    pair.network
        .cut(active, &pair.network.node(active).lan, Cut::Silent)?;
    pair.active(active.other()).map(drop)
}

fn a_host_service_moves_the_role_unless_both_nodes_lack_it(sandbox: &Sandbox) -> Result<()> {
    const MISSING: &str = "no program listens for host-service ssh";
    let (mut pair, first) = Pair::start_all(sandbox, TANDEM, files(Arbiter::Freeze))?;
    let second = first.other();
    let listen = |pair: &Pair, side| -> Result<TcpListener> {
        Ok(pair
            .host(Member::Node(side))
            .run(|| TcpListener::bind("0.0.0.0:22"))??)
    };
    let listener = listen(&pair, second)?;
    pair.has_cluster_version(types::ClusterVersion::NEWEST)?;
    let lines = Side::BOTH.map(|it| {
        format!("router pair node {} device-interface lan network-interface lan host-service ssh access-policy lan permission allow", it.name())
    });
    pair.configure(first, &lines.each_ref().map(String::as_str))?;
    pair.active(second)?;
    reports(&pair, second, first, MISSING)?;
    pair.alarmed(second, "host-service-down")?;
    ensure!(word(&pair.show(first, "ha")?, "role") == "standby-not-ready");

    drop(listener);
    reports(&pair, first, second, MISSING)?;
    pair.nobody_moves(second, Duration::from_secs(7))?;

    let _listeners = (listen(&pair, second)?, listen(&pair, first)?);
    pair.verdict(second, "protected")?;
    ensure!(pair.ready()? == second, "the role moved during the repair");
    Ok(())
}

fn a_failed_peer_is_the_only_root_cause(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active, _load) = under_load(sandbox, files(Arbiter::Freeze))?;
    pair.kill(Member::Node(active.other()))?;
    pair.alarmed(active, "peer")?;
    pair.alarmed(active, "quorum")?;
    let alarms = pair.list(active, "alarms", "alarms")?;
    let alarm = |kind| {
        alarms
            .iter()
            .find(|it| word(it, "kind") == kind)
            .context(kind)
    };
    ensure!(
        word(alarm("quorum")?, "caused_by") == word(alarm("peer")?, "id"),
        "{alarms:?}"
    );
    let reply = pair.verdict(active, "no-quorum")?;
    let roots = list(&reply, "checks")
        .iter()
        .filter(|it| it.get("caused_by").is_none_or(Value::is_null));
    ensure!(roots.map(|it| word(it, "name")).eq(["peer"]), "{reply}");
    pair.tell(active, &["show", "ha"])?
        .did("    causes quorum: the control group has no leader")
}

fn a_returning_node_does_not_depose_the_active_one(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, first) = Pair::start_all(sandbox, TANDEM, files(Arbiter::Freeze))?;
    let second = first.other();
    pair.kill(Member::Node(first))?;
    pair.active(second)?;
    wait::until("a forced quorum", || {
        pair.tell(second, &["request", "cluster", "unfreeze"])?
            .did("Generation 2")
            .map(Some)
    })?;
    // The restarts record an epoch above the next one of the first node.
    for _ in 0..2 {
        pair.terminate(Member::Node(second))?;
        pair.start(Member::Node(second))?;
        let epoch = pair.active(second)?.epoch;
        wait::until_true("the role record", || {
            Ok(pair
                .show(second, "ha history")?
                .to_string()
                .contains(&format!("\"{epoch}\"")))
        })?;
    }
    pair.kill(Member::Node(second))?;
    pair.start(Member::Node(first))?;
    pair.active(first)?;
    pair.start(Member::Node(second))?;
    ensure!(pair.ready()? == first, "the role has moved");
    let routers = pair.list(first, "vrrp", "virtual_routers")?;
    ensure!(
        routers
            .iter()
            .all(|it| integration::reply::number(it, "transitions") == 1),
        "{routers:?}"
    );
    Ok(())
}
