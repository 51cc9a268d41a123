//! Dual-active periods and their resolution.

use std::net::UdpSocket;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::sockets::connect_hosts;
use integration::{Pair, VRRP_INTERVAL_WITHOUT_HA_LINK_MS, sockets, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::{Host, NetChange};
use lab::link::LinkFault;
use lab::sandbox::Sandbox;
use lab::site::{LanOrWan, RouterSpec};
use lab::topology::Side;
use lab::topology::pair_witness::{SERVER, SERVER_V6, SPLIT_LAN_HOST};
use nix::sys::signal::Signal;
use runtime::Clock;
use serde_json::Value;

use crate::router;
use crate::support::under_load;

pub(crate) const CASES: &[Case] = &[
    case!(connections_opened_during_dual_active_survive_its_resolution).mark_as_slow(),
    case!(two_active_nodes_give_different_ports_to_hosts_with_the_same_source_port),
    case!(isolated_node_does_not_keep_the_active_role).mark_as_slow(),
    case!(silent_switch_port_failure_causes_a_failover).mark_as_slow(),
    case!(on_a_split_lan_the_node_that_reaches_the_tracked_host_becomes_active).mark_as_slow(),
    case!(standby_that_misses_advertisements_does_not_take_over).mark_as_slow(),
    case!(bfd_between_the_nodes_distinguishes_node_failure_from_a_split_lan)
        .mark_as_slow()
        .run_alone(),
    case!(arp_and_nd_probes_resolve_dual_active_without_vrrp_advertisements),
];

/// The number of TCP connections opened at a time.
const LOAD_CONNECTIONS: u32 = 50;
/// How long a test keeps a node isolated: long enough for it to lose its Raft leader.
const NODE_ISOLATION_DURATION: Duration = Duration::from_secs(4);

/// Checks that sessions opened while both nodes are active survive. The isolated standby takes over with a higher epoch
/// and stays active when the partition heals. Only then does it receive the sessions that its peer opened.
fn connections_opened_during_dual_active_survive_its_resolution(sandbox: &Sandbox) -> Result<()> {
    under_load(slow_vrrp_router(), LOAD_CONNECTIONS).run(sandbox, |pair, first, mut load| {
        let second = first.other();
        let node = pair.network.node(second);
        let ports = [
            node.lan.clone(),
            node.wan.clone(),
            node.ha_switch_port.clone(),
        ];
        for port in &ports {
            pair.network.cut(second, port, LinkFault::SilentDrop)?;
        }
        pair.network
            .node(second)
            .host
            .apply(&[NetChange::Down("ha1")])?;
        pair.wait_until_active(second)?;
        ensure!(
            pair.ha_status(first)?.is_active(),
            "the node in touch has let go"
        );
        load.open_connections(pair, 2 * LOAD_CONNECTIONS)?;
        wait::check_repeatedly_for(NODE_ISOLATION_DURATION, || {
            ensure!(
                pair.ha_status(first)?.is_active(),
                "the node in touch has let go"
            );
            Ok(())
        })?;

        for port in &ports {
            pair.network.restore(second, port)?;
        }
        pair.network
            .node(second)
            .host
            .apply(&[NetChange::Up("ha1")])?;

        wait::until_true("one of the two to give way", || {
            Ok(pair.ha_status(first)?.is_active() != pair.ha_status(second)?.is_active())
        })?;
        load.wait_until_flowing()?;
        let winner = pair.wait_until_ready()?;
        let reset = pair.drop_count(winner, "mid-flow-tcp")?;
        ensure!(reset == 0, "{reset} packets were answered with a reset");
        pair.wait_for_replication(load.session_count())?;
        expect_one_dual_active_report(pair)?;
        load.stop_and_verify()
    })
}

/// Checks that two phones get different ports for one server while each has an active node of its own, and that the
/// node with the quorum still keeps a source port.
fn two_active_nodes_give_different_ports_to_hosts_with_the_same_source_port(
    sandbox: &Sandbox,
) -> Result<()> {
    const SIP_PORT: u16 = 5_060;
    let (pair, first) = Pair::launch(sandbox, slow_vrrp_router())?;
    let second = first.other();
    pair.cut_link(second, LanOrWan::Wan, LinkFault::SilentDrop)?;
    let other_phone = pair.network.split_lan(second)?;
    pair.network.cut_ha_links(second)?;
    pair.wait_until_active(second)?;
    wait::check_repeatedly_for(NODE_ISOLATION_DURATION, || {
        ensure!(pair.ha_status(first)?.is_active(), "one node is active");
        Ok(())
    })?;
    let public_port = |side, phone: &Host| {
        let socket = phone.run(|| UdpSocket::bind(("0.0.0.0", SIP_PORT)))??;
        wait::until("the phone's session", || {
            socket.send_to(b"REGISTER", (SERVER, SIP_PORT))?;
            let sessions = pair.show_nonempty_array(side, "sessions", "sessions")?;
            let port = |it: &Value, key| it.pointer(key).and_then(Value::as_u64);
            let session = sessions
                .iter()
                .find(|it| port(it, "/forward/src_port") == Some(SIP_PORT.into()));
            Ok(session.and_then(|it| port(it, "/reverse/dst_port")))
        })
    };
    let ports = [
        public_port(first, &pair.network.client)?,
        public_port(second, other_phone)?,
    ];
    ensure!(
        ports.map(|it| it == u64::from(SIP_PORT)) == [true, false],
        "{ports:?}"
    );
    Ok(())
}

/// Checks that a node isolated from LAN and WAN gives up the active role when the HA links return, although it has the
/// higher epoch.
fn isolated_node_does_not_keep_the_active_role(sandbox: &Sandbox) -> Result<()> {
    under_load(slow_vrrp_router(), LOAD_CONNECTIONS).run(sandbox, |pair, first, load| {
        let second = first.other();
        let node = pair.network.node(second);
        for port in [&node.lan, &node.wan] {
            pair.network.cut(second, port, LinkFault::SilentDrop)?;
        }
        pair.network.cut_ha_links(second)?;
        pair.wait_until_active(second)?;
        // Wait until the node has received nothing for long enough to consider itself isolated.
        wait::check_repeatedly_for(NODE_ISOLATION_DURATION, || {
            ensure!(
                pair.ha_status(first)?.is_active(),
                "the node in touch has let go"
            );
            Ok(())
        })?;

        pair.network.restore_ha_links(second)?;

        wait::until_true("the node in touch to be the only active one", || {
            Ok(pair.ha_status(first)?.is_active() && !pair.ha_status(second)?.is_active())
        })?;
        load.wait_until_flowing()?;
        wait::check_repeatedly_for(NODE_ISOLATION_DURATION, || {
            ensure!(
                pair.ha_status(first)?.is_active(),
                "the role has moved again"
            );
            Ok(())
        })?;
        load.stop_and_verify()
    })
}

/// Checks that a switch port that drops frames but keeps its carrier causes a failover, without tracked neighbours and
/// with only one, passive host on the WAN.
fn silent_switch_port_failure_causes_a_failover(sandbox: &Sandbox) -> Result<()> {
    under_load(slow_vrrp_router(), LOAD_CONNECTIONS).run(sandbox, |pair, first, load| {
        let second = first.other();
        let (lan, wan) = (
            pair.network.node(first).lan.clone(),
            pair.network.node(second).wan.clone(),
        );
        for (cut_off, port) in [(first, lan), (second, wan)] {
            pair.network.cut(cut_off, &port, LinkFault::SilentDrop)?;
            pair.wait_until_active(cut_off.other())?;
            load.wait_until_flowing()?;
            pair.expect_no_failover(cut_off.other(), NODE_ISOLATION_DURATION)?;
            pair.network.restore(cut_off, &port)?;
            pair.wait_until_ready()?;
            pair.expect_no_failover(cut_off.other(), NODE_ISOLATION_DURATION)?;
        }
        load.stop_and_verify()
    })
}

/// Checks that a standby whose switch ports drop multicast does not take over, since the active node still reaches it
/// and the hosts by unicast.
fn standby_that_misses_advertisements_does_not_take_over(sandbox: &Sandbox) -> Result<()> {
    under_load(slow_vrrp_router(), LOAD_CONNECTIONS).run(sandbox, |pair, first, load| {
        let second = first.other();
        let node = pair.network.node(second);
        for port in [&node.lan, &node.wan] {
            pair.network
                .cut(second, port, LinkFault::MulticastBlocked)?;
        }
        wait::until_true("the standby to miss the advertisements", || {
            let verdict = pair.show(second, "ha")?.to_string();
            Ok(verdict.contains("advertisements do not arrive on lan0"))
        })?;
        pair.expect_no_failover(first, 2 * NODE_ISOLATION_DURATION)?;
        load.stop_and_verify()
    })
}

/// Checks that on a split LAN, with hosts on both halves, the node that reaches the tracked address becomes active.
fn on_a_split_lan_the_node_that_reaches_the_tracked_host_becomes_active(
    sandbox: &Sandbox,
) -> Result<()> {
    under_load(slow_vrrp_router(), LOAD_CONNECTIONS).run(sandbox, |pair, first, _load| {
        pair.network.split_lan(first.other()).map(drop)?;
        pair.wait_for_ha_verdict(first, "unprotected")?;
        pair.expect_no_failover(first, NODE_ISOLATION_DURATION)?;
        let track = format!(
            "config authority router pair redundancy-group pair track {SPLIT_LAN_HOST} weight 100\n"
        );
        pair.commit(first, &(pair.running_config(first)? + &track))?
            .expect_success("is committed")?;
        pair.wait_until_active(first.other())?;
        let listener = sockets::listen_tcp(&pair.network.server, SERVER.into())?;
        sockets::connect_tcp(
            pair.network.split_lan(first.other())?,
            listener.local_addr()?,
        )?;
        pair.expect_no_failover(first.other(), 2 * NODE_ISOLATION_DURATION)
    })
}

/// Checks that each node has exactly one dual-active alarm and one report in its history.
fn expect_one_dual_active_report(pair: &Pair) -> Result<()> {
    const DUAL_ACTIVE_MESSAGE: &str = "both nodes were active for at most";
    for side in Side::BOTH {
        let alarms = pair.wait_for_alarm(side, "dual-active")?;
        ensure!(
            matches!(&alarms[..], [one] if one.contains(DUAL_ACTIVE_MESSAGE)),
            "{alarms:?}"
        );
        wait::until_true("one report", || {
            let history = pair.show(side, "ha history")?.to_string();
            Ok(history.matches(DUAL_ACTIVE_MESSAGE).count() == 1)
        })?;
    }
    Ok(())
}

/// Checks that ARP and Neighbor Discovery probes resolve a dual-active state when multicast is blocked and the HA links
/// are cut.
fn arp_and_nd_probes_resolve_dual_active_without_vrrp_advertisements(
    sandbox: &Sandbox,
) -> Result<()> {
    under_load(slow_vrrp_router(), LOAD_CONNECTIONS).run(sandbox, |pair, first, load| {
        let second = first.other();
        let ports = Side::BOTH.map(|side| pair.network.node(side));
        let ports = ports.map(|node| [node.lan.clone(), node.wan.clone()]);
        for (side, ports) in Side::BOTH.into_iter().zip(&ports) {
            for port in ports {
                pair.network.cut(side, port, LinkFault::MulticastBlocked)?;
            }
        }
        let epoch = pair.ha_status(second)?.epoch;
        pair.network.cut_ha_links(second)?;
        wait::until_true("the standby to have claimed the role", || {
            Ok(pair.ha_status(second)?.epoch != epoch)
        })?;
        wait::until_true("the lower epoch to give way", || {
            Ok(!pair.ha_status(first)?.is_active())
        })?;
        // Observe for longer than a single probe suppresses a takeover.
        pair.expect_no_failover(second, NODE_ISOLATION_DURATION)?;
        load.wait_until_flowing()?;
        wait::until_true("the standby to say what it misses", || {
            let checks = pair.show(first, "ha")?.to_string();
            Ok(checks.contains("advertisements do not arrive"))
        })?;
        pair.network.restore_ha_links(second)?;
        expect_one_dual_active_report(pair)?;
        let history = pair.show(second, "ha history")?.to_string();
        ensure!(
            history.contains("detected by a conflict probe"),
            "{history}"
        );
        pair.expect_no_failover(second, Duration::from_secs(1))?;
        load.stop_and_verify()
    })
}

/// Checks that BFD between the nodes detects a hung node faster than advertisements or heartbeats, and that a split LAN
/// causes no failover.
fn bfd_between_the_nodes_distinguishes_node_failure_from_a_split_lan(
    sandbox: &Sandbox,
) -> Result<()> {
    let spec = router().vrrp_interval_ms(2_000);
    under_load(spec, LOAD_CONNECTIONS).run(sandbox, |pair, first, load| {
        let second = first.other();
        let bfd = "config authority router pair redundancy-group pair bfd multiplier 4\n";
        pair.commit(first, &(pair.running_config(first)? + bfd))?
            .expect_success("is committed")?;
        let sessions_up = |pair: &Pair, expected: usize| {
            wait::until_true(&format!("{expected} sessions of BFD"), || {
                let groups = pair.show(second, "redundancy-groups")?.to_string();
                let timely = groups.matches("\"detection_time_us\":400000").count();
                Ok(groups.matches("\"state\":\"up\"").count() == expected && timely >= expected)
            })
        };
        sessions_up(pair, 2)?;

        let node = pair.network.node(second);
        let ports = [node.lan.clone(), node.wan.clone()];
        for port in &ports {
            pair.network.cut(second, port, LinkFault::SilentDrop)?;
        }
        sessions_up(pair, 0)?;
        pair.expect_no_failover(first, Duration::from_secs(1))?;
        for port in &ports {
            pair.network.restore(second, port)?;
        }
        sessions_up(pair, 2)?;
        pair.wait_for_ha_verdict(first, "protected")?;

        // Liveness probes detect a dead node before BFD does. BFD detects the hung one below.
        wait::until("the gap of the liveness probes", || {
            let explained = pair.show(first, "ha explain")?;
            let gap = explained.pointer("/consequences/0/gap_ms");
            let log = pair.log_tail(Member::Node(first), 1_000);
            let is_realtime = !log.contains("gets no real-time priority");
            let expected = if is_realtime { 49 } else { 225 };
            ensure!(gap == Some(&expected.into()), "{explained}");
            Ok(Some(()))
        })?;

        expect_fast_takeover(pair, second, |pair| {
            pair.signal(Member::Node(first), Signal::SIGSTOP)
        })?;
        pair.signal(Member::Node(first), Signal::SIGCONT)?;
        pair.wait_for_ha_verdict(second, "protected")?;
        sessions_up(pair, 2)?;
        expect_fast_takeover(pair, first, |pair| pair.power_off(second).map(drop))?;
        load.wait_until_flowing()?;
        load.stop_and_verify()
    })
}

/// Checks that `next` takes over after `failure` faster than the slow advertisements allow, and that an IPv6 connection
/// survives.
fn expect_fast_takeover(
    pair: &mut Pair,
    next: Side,
    failure: impl FnOnce(&mut Pair) -> Result<()>,
) -> Result<()> {
    let (mut client, mut server, _) =
        connect_hosts(&pair.network.client, &pair.network.server, SERVER_V6.into())?;
    sockets::check_two_way_bulk_transfer(&mut client, &mut server)?;
    pair.wait_for_replication(1)?;
    let clock = Clock::start();
    let started = clock.now();
    failure(pair)?;
    pair.wait_until_active(next)?;
    let took = clock.now() - started;
    ensure!(took < Duration::from_millis(2_500), "it took {took:?}");
    sockets::check_two_way_bulk_transfer(&mut client, &mut server)
}

/// A router with slow VRRP advertisements, for tests in which only one path shows that the active node is alive.
fn slow_vrrp_router() -> RouterSpec {
    router().vrrp_interval_ms(VRRP_INTERVAL_WITHOUT_HA_LINK_MS)
}
