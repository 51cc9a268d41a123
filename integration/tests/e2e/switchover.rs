//! Requested switchovers under traffic, and the reasons for refusing one.

use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::link::LinkFault;
use lab::sandbox::Sandbox;
use lab::site::{Fault, LanOrWan};
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use lab::traffic::{UdpProbe, unix_nanos};
use serde_json::Value;

use crate::router;
use crate::support::{ECHO_PORT, TrafficLoad, router_without_link_checks, under_load};

pub(crate) const CASES: &[Case] = &[
    case!(requested_switchover_loses_no_packets).run_alone(),
    case!(stopping_the_active_node_loses_no_packets)
        .mark_as_slow()
        .run_alone(),
    case!(switchover_drill_returns_the_active_role_without_loss)
        .mark_as_slow()
        .run_alone(),
    case!(node_failure_drill_fails_over_without_loss)
        .run_alone()
        .mark_as_slow(),
    case!(link_failure_drill_fails_over_and_stores_its_report)
        .run_alone()
        .mark_as_slow(),
    case!(failover_drill_with_packet_loss_is_aborted_and_reported),
    case!(drill_without_traffic_fails_if_the_peers_advertisements_do_not_arrive).mark_as_slow(),
    case!(failover_drill_fails_if_a_link_check_moves_the_active_role_back).mark_as_slow(),
    case!(node_in_maintenance_becomes_active_only_when_its_peer_is_down).run_alone(),
    case!(forced_switchover_activates_a_node_with_a_link_down).mark_as_slow(),
];

/// The command for a drill (a failover test on live traffic), with a high loss limit because test traffic is uneven on
/// a busy machine.
const FAILOVER_DRILL_ARGS: [&str; 5] = ["request", "ha", "drill", "--loss-limit", "85"];
const SWITCHOVER_ARGS: [&str; 3] = ["request", "ha", "switchover"];
/// Probe losses tolerated on a busy machine. A real outage would lose dozens.
const MAX_TOLERATED_PROBE_LOSSES: u64 = 5;
/// The number of switchovers, in alternating directions.
const SWITCHOVER_COUNT: usize = 6;
const LOAD_CONNECTIONS: u32 = 50;

/// Runs `script` on a pair with TCP connections and a 1 kHz probe.
fn under_probed_load(
    sandbox: &Sandbox,
    script: impl FnOnce(&mut Pair, Side, TrafficLoad, UdpProbe) -> Result<()>,
) -> Result<()> {
    under_load(router(), LOAD_CONNECTIONS).run(sandbox, |pair, active, load| {
        let target = SocketAddr::from((SERVER, ECHO_PORT));
        let probe = UdpProbe::start(&pair.network.client, target, Duration::from_millis(1))?;
        pair.wait_for_replication(load.session_count() + 1)?;
        script(pair, active, load, probe)
    })
}

fn expect_no_probe_loss(probe: UdpProbe) -> Result<()> {
    let end = unix_nanos();
    wait::until_true("what is under way to arrive", || {
        let later = probe.timeline().report_between(end, unix_nanos());
        Ok(later.sent > later.lost)
    })?;
    let report = probe.stop().report_between(0, end);
    ensure!(
        report.sent > 0 && report.lost <= MAX_TOLERATED_PROBE_LOSSES,
        "{report:?}"
    );
    Ok(())
}

fn requested_switchover_loses_no_packets(sandbox: &Sandbox) -> Result<()> {
    under_probed_load(sandbox, |pair, mut active, load, probe| {
        let refusal = pair.run_cli(active.other(), &SWITCHOVER_ARGS)?;
        let advice = format!(
            "this node is not the active one: run the command on node {}",
            active.name()
        );
        refusal.expect_exit(1, &[&advice])?;
        let dry_run = pair.run_cli(active, &[&SWITCHOVER_ARGS[..], &["dry-run"]].concat())?;
        dry_run.expect_success("could take over now")?;
        wait::until_true("the standby's own words in the active node's table", || {
            let peer = pair
                .show(active, "ha")?
                .get("peer")
                .cloned()
                .unwrap_or_default();
            Ok(peer.get("role") == Some(&"standby-ready".into())
                && peer.get("ready") == Some(&true.into()))
        })?;
        ensure!(
            pair.wait_until_ready()? == active,
            "a dry run has done something"
        );

        for _ in 0..SWITCHOVER_COUNT {
            let next = active.other();
            let output = std::thread::scope(|scope| {
                let request = scope.spawn(|| pair.run_cli(active, &SWITCHOVER_ARGS));
                pair.wait_until_active(next)?;
                ensure!(
                    !pair.ha_status(active)?.is_active(),
                    "both say they are active"
                );
                request.join().map_err(|_| anyhow!("the order panicked"))?
            })?;
            output.expect_success(&format!("Node {} is active", next.name()))?;
            active = pair.wait_until_ready()?;
            ensure!(
                active == next,
                "the role came back:\n{}",
                pair.log_tail(Member::Node(active), 8)
            );
        }
        load.wait_until_flowing()?;
        expect_no_probe_loss(probe)?;

        let standby = Member::Node(active.other());
        pair.kill(standby)?;
        let output = pair.run_cli(active, &SWITCHOVER_ARGS)?;
        ensure!(
            output.exit_code != Some(0),
            "nobody was there: {}",
            output.text
        );
        pair.wait_until_active(active)?;
        load.wait_until_flowing()?;
        load.stop_and_verify()
    })
}

fn switchover_drill_returns_the_active_role_without_loss(sandbox: &Sandbox) -> Result<()> {
    under_probed_load(sandbox, |pair, active, load, probe| {
        let output = pair.run_cli(active, &FAILOVER_DRILL_ARGS)?;
        output.expect_success(&format!("node {} is active again", active.name()))?;
        ensure!(pair.wait_until_ready()? == active);
        load.wait_until_flowing()?;
        expect_no_probe_loss(probe)?;
        load.stop_and_verify()
    })
}

fn node_failure_drill_fails_over_without_loss(sandbox: &Sandbox) -> Result<()> {
    under_probed_load(sandbox, |pair, active, load, probe| {
        let request = [&FAILOVER_DRILL_ARGS[..], &["--kind", "node"]].concat();
        let output = pair.run_cli(active, &request)?;
        output.expect_success("this is the expected outage")?;
        ensure!(pair.wait_until_ready()? == active);
        let history = pair.show(active, "ha history")?.to_string();
        ensure!(
            history.contains("heartbeats and adverts of the peer stopped"),
            "{history}"
        );
        load.wait_until_flowing()?;
        expect_no_probe_loss(probe)?;
        load.stop_and_verify()
    })
}

/// Waits until `side` has the report of a drill (failover test), and returns the newest.
fn wait_for_drill_report(pair: &Pair, side: Side) -> Result<Value> {
    wait::until("the report of the drill", || {
        Ok(pair.show(side, "ha history")?.pointer("/drills/0").cloned())
    })
}

fn link_failure_drill_fails_over_and_stores_its_report(sandbox: &Sandbox) -> Result<()> {
    under_probed_load(sandbox, |pair, active, load, probe| {
        let request = |interface| {
            let link = ["--kind", "link", "--interface", interface];
            pair.run_cli(active, &[&FAILOVER_DRILL_ARGS[..], &link].concat())
        };
        request("dmz")?.expect_exit(1, &["it has lan, wan"])?;
        request("wan")?.expect_success("simulated a link failure on wan")?;
        ensure!(pair.wait_until_ready()? == active);
        let report = wait_for_drill_report(pair, active.other())?;
        let fields = ["/kind", "/outcome"].map(|at| report.pointer(at).and_then(Value::as_str));
        ensure!(fields == [Some("link wan"), Some("passed")], "{report}");
        ensure!(
            report.get("loss_percent").is_some_and(Value::is_u64),
            "{report}"
        );
        load.wait_until_flowing()?;
        expect_no_probe_loss(probe)?;
        load.stop_and_verify()
    })
}

/// Starts a drill (failover test), and cuts the standby off from the WAN as soon as it becomes active. Returns the
/// drill's finding.
fn run_failing_drill(pair: &Pair, active: Side) -> Result<String> {
    let standby = active.other();
    let dry_run = [&SWITCHOVER_ARGS[..], &["--dry-run"]].concat();
    wait::until("nothing to speak against a drill", || {
        pair.run_cli(active, &dry_run)?
            .expect_success("could take over")
            .map(Some)
    })?;
    let socket = pair.api_socket(active).display().to_string();
    let mut request =
        pair.cli_command(&[&FAILOVER_DRILL_ARGS[..], &["--socket", &socket]].concat());
    let mut operator = request
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()?;
    let took_over = pair.wait_until_active(standby);
    // The drill must continue to be monitored after its CLI client is gone.
    operator.kill()?;
    operator.wait()?;
    took_over?;
    pair.cut_link(standby, LanOrWan::Wan, LinkFault::SilentDrop)?;
    let report = wait_for_drill_report(pair, active)?;
    pair.restore_link(standby, LanOrWan::Wan)?;
    ensure!(report.get("outcome") == Some(&"failed".into()), "{report}");
    Ok(report.get("finding").map_or_default(Value::to_string))
}

fn failover_drill_with_packet_loss_is_aborted_and_reported(sandbox: &Sandbox) -> Result<()> {
    // With slow advertisements, packet loss is detected before five advertisements are missed.
    let spec = router_without_link_checks().vrrp_interval_ms(1_000);
    under_load(spec, LOAD_CONNECTIONS).run(sandbox, |pair, active, load| {
        let finding = run_failing_drill(pair, active)?;
        ensure!(finding.contains("fewer packets on"), "{finding}");
        load.wait_until_flowing()?;
        let view = pair.wait_for_ha_verdict(active, "degraded")?.to_string();
        ensure!(view.contains("the last drill of node"), "{view}");
        load.stop_and_verify()
    })
}

fn drill_without_traffic_fails_if_the_peers_advertisements_do_not_arrive(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, active) = Pair::launch(sandbox, router_without_link_checks())?;
    let finding = run_failing_drill(&pair, active)?;
    ensure!(finding.contains("did not arrive on wan"), "{finding}");
    pair.wait_until_active(active).map(drop)
}

fn failover_drill_fails_if_a_link_check_moves_the_active_role_back(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, active) = Pair::launch(sandbox, router())?;
    println!("{}", run_failing_drill(&pair, active)?);
    pair.wait_until_active(active).map(drop)
}

fn node_in_maintenance_becomes_active_only_when_its_peer_is_down(sandbox: &Sandbox) -> Result<()> {
    const MAINTENANCE_ARGS: [&str; 3] = ["request", "ha", "maintenance"];
    under_probed_load(sandbox, |pair, first, load, probe| {
        let second = first.other();
        let output = pair.run_cli(
            first,
            &[&MAINTENANCE_ARGS[..], &["--why", "new fan"]].concat(),
        )?;
        output.expect_success(&format!("Node {} took over after", second.name()))?;
        expect_no_probe_loss(probe)?;
        wait::until_true("both nodes to say who works where", || {
            let [a, b] = Side::BOTH.map(|side| pair.show(side, "ha"));
            let found = |view: Value| {
                let found = view.pointer("/checks/0/found").map(ToString::to_string);
                found.is_some_and(|found| found.contains("new fan"))
            };
            Ok(found(a?) && found(b?))
        })?;
        let refusal = pair.run_cli(second, &MAINTENANCE_ARGS)?;
        refusal.expect_exit(5, &[&format!("node {} is in maintenance", first.name())])?;
        let refusal = pair.run_cli(second, &SWITCHOVER_ARGS)?;
        refusal.expect_exit(5, &[&format!("node {} is in maintenance", first.name())])?;

        // With its peer gone, the node in maintenance must take over.
        pair.fail_under(&load, second, Fault::Kill)?;

        // When the peer returns, it takes the role back for the rest of the maintenance.
        pair.start(Member::Node(second))?;
        pair.wait_until_active(second)?;
        load.wait_until_flowing()?;
        pair.run_cli(first, &[&MAINTENANCE_ARGS[..], &["--end"]].concat())?
            .expect_success("has left maintenance")?;
        ensure!(
            pair.wait_until_ready()? == second,
            "nothing gives the role back"
        );
        load.stop_and_verify()
    })
}

fn forced_switchover_activates_a_node_with_a_link_down(sandbox: &Sandbox) -> Result<()> {
    under_probed_load(sandbox, |pair, active, load, probe| {
        drop(probe);
        let standby = active.other();
        pair.cut_link(standby, LanOrWan::Wan, LinkFault::CarrierLoss)?;
        wait::until_true("the standby to say what it lacks", || {
            Ok(pair.ha_status(standby)?.role == "failed")
        })?;
        let forced = [&SWITCHOVER_ARGS[..], &["--force"]].concat();
        pair.run_cli(active, &forced)?
            .expect_success(&format!("Node {} is active", standby.name()))?;
        pair.wait_until_active(standby)?;
        // The forced switchover holds, although connections stall until the link returns.
        pair.expect_no_failover(standby, Duration::from_secs(4))?;
        pair.restore_link(standby, LanOrWan::Wan)?;
        load.wait_until_flowing()?;
        load.stop_and_verify()
    })
}

fn stopping_the_active_node_loses_no_packets(sandbox: &Sandbox) -> Result<()> {
    under_probed_load(sandbox, |pair, active, load, probe| {
        let status = pair.terminate(Member::Node(active))?;
        ensure!(status.success(), "{status}");
        pair.wait_until_active(active.other())?;
        load.wait_until_flowing()?;
        expect_no_probe_loss(probe)?;
        load.stop_and_verify()
    })
}
