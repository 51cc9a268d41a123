//! Failures of the active node under verified traffic.
//!
//! Each case has its own pair. Debug builds advertise slowly (see `integration::VRRP_INTERVAL_MS`), so the cases check what survives, not how fast.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::{Pair, VRRP_INTERVAL_WITHOUT_HA_LINK_MS, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::link::LinkFault;
use lab::observe::HaView;
use lab::sandbox::Sandbox;
use lab::site::{Fault, LanOrWan};
use lab::topology::Side;
use lab::topology::pair_witness::{LAN_GATEWAY, WAN_ADDRESS};

use crate::router;
use crate::support::under_load;

pub(crate) const CASES: &[Case] = &[
    case!(sessions_survive_failure_of_each_node_in_turn),
    case!(lan_carrier_loss_causes_an_immediate_handover),
    case!(after_both_lose_a_link_the_first_to_regain_it_becomes_active).mark_as_slow(),
    case!(killed_process_with_links_up_resets_no_connection),
    case!(sigterm_hands_the_active_role_to_the_peer),
    case!(loss_of_all_ha_links_causes_no_failover_while_the_lan_works).mark_as_slow(),
    case!(standby_whose_store_was_removed_takes_over_and_keeps_running).mark_as_slow(),
];

/// The number of TCP connections in each test.
const LOAD_CONNECTIONS: u32 = 50;

/// The takeover causes for a voluntary handover, by heartbeat or by priority-zero advertisement, whichever arrives
/// first.
const HANDOVER_CAUSES: [&str; 2] = ["the peer stepped down", "the active router resigned"];

/// The cause that a node reports for its latest takeover.
fn last_takeover_cause(view: &HaView) -> &str {
    let timeline = view.failovers.last();
    timeline.map_or("no takeover", |timeline| timeline.cause.as_str())
}

fn sessions_survive_failure_of_each_node_in_turn(sandbox: &Sandbox) -> Result<()> {
    under_load(router(), LOAD_CONNECTIONS).run(sandbox, |pair, first, mut load| {
        let second = first.other();

        // The prediction of `show ha explain` must match what then happens.
        wait_for_failover_impact_estimate(pair, first, |gap, lost| gap.is_some() && lost == 0)?;
        pair.fail_over(first, Fault::PowerCut)?;
        wait_for_failover_impact_estimate(pair, second, |gap, lost| {
            gap.is_none() && lost >= load.session_count()
        })?;
        load.wait_until_flowing()?;
        let sessions = pair.ha_status(second)?.installed_session_count;
        ensure!(
            sessions >= load.session_count(),
            "{sessions} sessions are left"
        );

        // Sessions opened while a node was down must be replicated to it when it returns.
        load.open_connections(pair, 10)?;
        pair.power_on(first)?;
        let active = pair.wait_until_ready()?;
        ensure!(active == second, "the returned node took the role back");
        pair.wait_for_replication(load.session_count())?;
        wait_for_takeover_in_history(pair, first, second)?;

        pair.fail_under(&load, second, Fault::PowerCut)?;
        load.stop_and_verify()
    })
}

/// Waits until the restarted node `side` shows the takeover by `taker`, with its phases, in `show ha history`.
fn wait_for_takeover_in_history(pair: &Pair, side: Side, taker: Side) -> Result<()> {
    wait::until_true("the takeover to be on record", || {
        let reply = pair.show(side, "ha history")?;
        let changes = reply.get("changes").and_then(serde_json::Value::as_array);
        let last = changes.and_then(|changes| changes.first()).cloned();
        let last = last.unwrap_or_default();
        ensure!(last.get("name") == Some(&taker.name().into()), "{reply}");
        let phase = |name| last.pointer(&format!("/takeover/{name}"))?.as_u64();
        ensure!(phase("decided_us") < phase("first_packet_us"), "{last}");
        ensure!(phase("sessions") > Some(0), "{last}");
        Ok(true)
    })
}

/// Waits until the predicted outage and session loss for a failure of the active node satisfy `predicate`.
fn wait_for_failover_impact_estimate(
    pair: &Pair,
    active: Side,
    predicate: impl Fn(Option<u64>, u64) -> bool,
) -> Result<()> {
    wait::until_true("what would happen if the active node failed", || {
        let reply = pair.show(active, "ha explain")?;
        let first = reply
            .pointer("/consequences/0")
            .cloned()
            .unwrap_or_default();
        ensure!(first.get("kind") == Some(&"active-node".into()), "{reply}");
        let number = |name| first.get(name).and_then(serde_json::Value::as_u64);
        Ok(predicate(
            number("gap_ms"),
            number("sessions_lost").unwrap_or(0),
        ))
    })
}

fn lan_carrier_loss_causes_an_immediate_handover(sandbox: &Sandbox) -> Result<()> {
    under_load(router(), LOAD_CONNECTIONS).run(sandbox, |pair, active, load| {
        let fault = Fault::Link(LanOrWan::Lan, LinkFault::CarrierLoss);
        let view = pair.fail_under(&load, active, fault)?;
        pair.check_running()?;
        ensure!(
            !pair.ha_status(active)?.is_active(),
            "both nodes are active"
        );
        // The node detected the loss and stepped down, so its peer did not wait for missed advertisements.
        ensure!(
            HANDOVER_CAUSES
                .iter()
                .any(|known| last_takeover_cause(&view).starts_with(known)),
            "the cause was: {}",
            last_takeover_cause(&view)
        );
        load.stop_and_verify()
    })
}

/// Checks that after both nodes lose their WAN link, as when the switch restarts, the first to regain it becomes
/// active.
fn after_both_lose_a_link_the_first_to_regain_it_becomes_active(sandbox: &Sandbox) -> Result<()> {
    under_load(router(), LOAD_CONNECTIONS).run(sandbox, |pair, _, load| {
        let ports = Side::BOTH.map(|side| pair.network.node(side).wan.clone());

        pair.network.switch.cut_carriers(&ports)?;
        // The role may move to the other node first, until that node has lost the link too.
        let active = wait::until("one node to serve the LAN alone", || {
            let [a, b] = Side::BOTH.map(|side| pair.ha_status(side));
            let (a, b) = (a?, b?);
            Ok(match (a.is_active(), b.is_active()) {
                (true, false) if b.role == "failed" => Some(Side::A),
                (false, true) if a.role == "failed" => Some(Side::B),
                _ => None,
            })
        })?;
        pair.expect_no_failover(active, Duration::from_secs(1))?;

        let standby = active.other();
        pair.restore_link(standby, LanOrWan::Wan)?;
        pair.wait_until_active(standby)?;
        load.wait_until_flowing()?;

        pair.restore_link(active, LanOrWan::Wan)?;
        ensure!(pair.wait_until_ready()? == standby, "the role went back");
        load.wait_until_flowing()?;
        load.stop_and_verify()
    })
}

fn killed_process_with_links_up_resets_no_connection(sandbox: &Sandbox) -> Result<()> {
    under_load(router(), LOAD_CONNECTIONS).run(sandbox, |pair, active, load| {
        // The node's kernel stays on both networks and still receives the connections' frames.
        pair.fail_under(&load, active, Fault::Kill)?;
        for address in [LAN_GATEWAY, WAN_ADDRESS] {
            let kernel = &pair.network.node(active).host;
            ensure!(
                !kernel.has_address(address.into())?,
                "{address} is the kernel's"
            );
        }
        load.stop_and_verify()
    })
}

fn sigterm_hands_the_active_role_to_the_peer(sandbox: &Sandbox) -> Result<()> {
    under_load(router(), LOAD_CONNECTIONS).run(sandbox, |pair, active, load| {
        let status = pair.terminate(Member::Node(active))?;

        ensure!(status.success(), "{status}");
        let view = pair.wait_until_active(active.other())?;
        load.wait_until_flowing()?;
        ensure!(
            HANDOVER_CAUSES
                .iter()
                .any(|known| last_takeover_cause(&view).starts_with(known)),
            "the cause was: {}",
            last_takeover_cause(&view)
        );
        load.stop_and_verify()
    })
}

fn loss_of_all_ha_links_causes_no_failover_while_the_lan_works(sandbox: &Sandbox) -> Result<()> {
    let spec = router().vrrp_interval_ms(VRRP_INTERVAL_WITHOUT_HA_LINK_MS);
    under_load(spec, LOAD_CONNECTIONS).run(sandbox, |pair, active, load| {
        let epoch = pair.ha_status(active)?.epoch;

        let standby = pair.network.node(active.other());
        pair.network.cut(
            active.other(),
            &standby.ha_switch_port,
            LinkFault::SilentDrop,
        )?;
        standby.host.apply(&[lab::host::NetChange::Down("ha1")])?;
        wait::until_true("both HA links to be down", || {
            let reply = pair.show(active, "ha")?;
            let links = reply.get("links").and_then(|links| links.as_array());
            let up = |link: &serde_json::Value| link.get("up").and_then(serde_json::Value::as_bool);
            Ok(links.is_some_and(|links| links.iter().all(|link| up(link) == Some(false))))
        })?;
        pair.expect_no_failover(active, Duration::from_secs(1))?;

        load.wait_until_flowing()?;
        ensure!(
            pair.ha_status(active)?.epoch == epoch,
            "the epoch has moved"
        );
        load.stop_and_verify()
    })
}

/// Checks that a standby whose control store was removed still takes over and forwards.
fn standby_whose_store_was_removed_takes_over_and_keeps_running(sandbox: &Sandbox) -> Result<()> {
    under_load(router(), LOAD_CONNECTIONS).run(sandbox, |pair, active, load| {
        let standby = active.other();
        let store = pair.member_dir(Member::Node(standby)).join("data/control");
        std::fs::rename(&store, store.with_extension("gone"))?;
        let text = pair.config_with_tenant("news")?;
        pair.commit(active, &text)?.expect_success("is committed")?;
        for side in Side::BOTH {
            wait::until_true("either node to say that the store is missing there", || {
                let checks = pair.show(side, "ha")?.pointer("/checks").cloned();
                let checks = checks.unwrap_or_default().to_string();
                let found = format!("node {}: the store ", standby.name());
                Ok(checks.contains(&found) && checks.contains("its directory is missing"))
            })?;
        }

        pair.fail_under(&load, active, Fault::Kill)?;
        wait::check_repeatedly_for(Duration::from_secs(1), || pair.check_running())?;
        load.stop_and_verify()
    })
}
