//! Failure detection with the default timers: liveness probes, false failovers and flooded frames.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::{NetChange, UnknownUnicastPolicy};
use lab::sandbox::Sandbox;
use lab::site::RouterSpec;
use lab::topology::{QuorumMode, Side};
use nix::sys::signal::Signal;
use types::{ClusterVersion, MacAddr};

use crate::router;
use crate::support::under_load;

pub(crate) const CASES: &[Case] = &[
    case!(liveness_probes_detect_a_failed_node_before_the_vrrp_timeout),
    case!(failed_ha_links_cause_no_failover),
    case!(saturated_cores_cause_no_failover)
        .mark_as_slow()
        .run_alone(),
    case!(blocked_virtual_mac_is_reported_in_show_ha),
    case!(standby_forwards_frames_flooded_by_the_switch_if_configured),
    case!(startup_delay_raises_no_alarm_about_a_missing_active_node),
];

/// The environment variable with the duration of the CPU load or the pauses in seconds, 60 by default. Above 420, raise
/// `TANDEM_CASE_MINUTES` too.
const LOAD_SECONDS_ENV_VAR: &str = "TANDEM_LOAD_SECONDS";

pub(crate) fn load_duration() -> Result<Duration> {
    let seconds = std::env::var(LOAD_SECONDS_ENV_VAR).map_or(Ok(60), |it| it.parse());
    Ok(Duration::from_secs(seconds.context(LOAD_SECONDS_ENV_VAR)?))
}

pub(crate) fn one_second_vrrp_router() -> RouterSpec {
    router().vrrp_interval_ms(1_000)
}

/// Waits until the standby's liveness probes of the active node work. `show ha explain` then predicts an outage shorter
/// than the advertisement interval.
pub(crate) fn wait_for_liveness_probes(pair: &Pair, standby: Side) -> Result<()> {
    wait::until("liveness probes to pass", || {
        let reply = pair.show(standby, "ha explain")?;
        let gap = reply
            .pointer("/consequences/0/gap_ms")
            .and_then(serde_json::Value::as_u64);
        ensure!(gap.is_some_and(|ms| ms < 300), "{reply}");
        Ok(Some(()))
    })
}

pub(crate) fn expect_no_takeover(pair: &Pair, standby: Side) -> Result<()> {
    let view = pair.ha_status(standby)?;
    // Nodes that start together can both claim the first epoch. A takeover from an active peer has a later one.
    let has_taken_over = view.failovers.iter().any(|it| !it.epoch.starts_with("1."));
    ensure!(!view.is_active() && !has_taken_over, "{view:?}");
    Ok(())
}

fn liveness_probes_detect_a_failed_node_before_the_vrrp_timeout(sandbox: &Sandbox) -> Result<()> {
    under_load(one_second_vrrp_router(), 10).run(sandbox, |pair, active, load| {
        wait_for_liveness_probes(pair, active.other())?;
        // A stalled process is not a failed node.
        pair.signal(Member::Node(active), Signal::SIGSTOP)?;
        std::thread::sleep(Duration::from_millis(600));
        pair.signal(Member::Node(active), Signal::SIGCONT)?;
        pair.wait_until_ready()?;
        expect_no_takeover(pair, active.other())?;

        // Without probes, the takeover would now need longer than any wait in this test.
        let slow = [
            "a device-interface lan",
            "a device-interface wan",
            "b device-interface lan",
            "b device-interface wan",
        ]
        .map(|it| format!("router pair node {it} vrrp advertisement-interval 40000"));
        pair.commit_settings(active, &slow.each_ref().map(String::as_str))?;
        wait::until_true("the new interval", || {
            let routers = pair.show_nonempty_array(active.other(), "vrrp", "virtual_routers")?;
            Ok(routers
                .iter()
                .all(|it| integration::reply::u64_field(it, "interval_ms") == 40_000))
        })?;
        pair.signal(Member::Node(active), Signal::SIGSTOP)?;
        pair.network.cut_all_node_links(active)?;
        let view = pair.wait_until_active(active.other())?;
        load.wait_until_flowing()?;
        println!("{:?}", view.failovers);
        load.stop_and_verify()
    })
}

fn failed_ha_links_cause_no_failover(sandbox: &Sandbox) -> Result<()> {
    under_load(one_second_vrrp_router(), 10).run(sandbox, |pair, active, load| {
        wait_for_liveness_probes(pair, active.other())?;
        for side in Side::BOTH {
            pair.network.cut_ha_links(side)?;
            // Longer than `Active_Down_Interval`.
            pair.expect_no_failover(active, Duration::from_secs(4))?;
            pair.network.restore_ha_links(side)?;
            pair.wait_until_ready()?;
            wait_for_liveness_probes(pair, active.other())?;
        }
        expect_no_takeover(pair, active.other())?;
        load.wait_until_flowing()?;
        load.stop_and_verify()
    })
}

fn saturated_cores_cause_no_failover(sandbox: &Sandbox) -> Result<()> {
    let span = load_duration()?;
    let threads = 4 * std::thread::available_parallelism()?.get();
    under_load(one_second_vrrp_router().switched_ha_link_only(), 10).run(
        sandbox,
        |pair, active, load| {
            wait_for_liveness_probes(pair, active.other())?;
            let (end, is_over) = (wait::monotonic_now() + span, AtomicBool::new(false));
            std::thread::scope(|scope| {
                for _ in 0..threads {
                    scope.spawn(|| {
                        while wait::monotonic_now() < end && !is_over.load(Ordering::Relaxed) {
                            std::hint::spin_loop();
                        }
                    });
                }
                let result = pair.expect_no_failover(active, span);
                is_over.store(true, Ordering::Relaxed);
                result
            })?;
            expect_no_takeover(pair, active.other())?;
            load.wait_until_flowing()?;
            load.stop_and_verify()
        },
    )
}

fn blocked_virtual_mac_is_reported_in_show_ha(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::launch(sandbox, one_second_vrrp_router())?;
    // A bridge does not forward frames for its own address.
    for (mac, is_blocked) in [([0, 0, 0x5e, 0, 1, 10], true), ([2, 0, 0, 0, 9, 9], false)] {
        pair.network
            .switch
            .host()
            .apply(&[NetChange::Mac("lan", MacAddr(mac))])?;
        for side in Side::BOTH {
            wait::until("the verdict", || {
                let reply = pair.show(side, "ha")?.to_string();
                ensure!(
                    reply.contains("virtual MAC address on lan0 do not") == is_blocked,
                    "{reply}"
                );
                Ok(Some(()))
            })?;
        }
    }
    expect_no_takeover(&pair, active.other())
}

fn standby_forwards_frames_flooded_by_the_switch_if_configured(sandbox: &Sandbox) -> Result<()> {
    under_load(one_second_vrrp_router(), 10).run(sandbox, |pair, active, load| {
        wait_for_liveness_probes(pair, active.other())?;
        pair.wait_for_cluster_version(ClusterVersion::NEWEST_SUPPORTED)?;
        let standby = active.other();
        for (setting, forwards) in [("suspect", true), ("never", false), ("always", true)] {
            pair.commit_settings(
                active,
                &[&format!(
                    "router pair redundancy-group pair forward-flooded {setting}"
                )],
            )?;
            pair.wait_for_same_config()?;
            let (network, dropped) = (&pair.network, pair.drop_count(standby, "standby")?);
            let ports = |side| {
                [
                    ("lan", &network.node(side).lan),
                    ("wan", &network.node(side).wan),
                ]
            };
            network
                .switch
                .host()
                .apply(&ports(standby).map(|(bridge, port)| NetChange::JoinBridge {
                    device: port.name(),
                    bridge,
                    unknown_unicast: UnknownUnicastPolicy::Flood,
                }))?;
            // The stalled node's kernel answers on the HA links, which delays the takeover for three seconds.
            pair.signal(Member::Node(active), Signal::SIGSTOP)?;
            network
                .switch
                .host()
                .apply(&ports(active).map(|(_, port)| NetChange::LeaveBridge(port.name())))?;
            if forwards {
                load.wait_for_udp_reply()?;
            } else {
                wait::until_true("flooded frames to be dropped", || {
                    Ok(pair.drop_count(standby, "standby")? > dropped + 50)
                })?;
            }
            for (_, port) in ports(active) {
                network.restore(active, port)?;
            }
            pair.signal(Member::Node(active), Signal::SIGCONT)?;
            pair.wait_until_ready()?;
            expect_no_takeover(pair, standby)?;
            load.wait_until_flowing()?;
        }
        load.stop_and_verify()
    })
}

fn startup_delay_raises_no_alarm_about_a_missing_active_node(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::launch(
        sandbox,
        one_second_vrrp_router().quorum(QuorumMode::SingleNode),
    )?;
    let events = pair.show(active, "events")?.to_string();
    let alarms = pair.show(active, "alarms")?.to_string();
    for reply in [events, alarms] {
        ensure!(!reply.contains("no node is active"), "{reply}");
    }
    Ok(())
}
