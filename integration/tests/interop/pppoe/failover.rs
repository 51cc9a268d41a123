//! The session moves between the nodes, and the provider sees no change.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::sockets::Connection;
use integration::wait;
use lab::cluster::Member;
use lab::load::ECHO_PORT;
use lab::sandbox::Sandbox;
use lab::site::LanOrWan;
use lab::topology::pair_witness::SERVER;
use lab::topology::{QuorumMode, RedundancyGroupLayout, Side};
use lab::traffic::{EchoServer, UdpProbe, unix_nanos};

use super::rig::{Rig, RigOptions, UPLINK, pppoe_router};

/// The modem's untagged network. A redundancy group needs one network that carries VRRP.
const MODEM_NETWORK_CONFIG: &str = "\
router pair node NODE device-interface wan network-interface modem global-id 3
router pair node NODE device-interface wan network-interface modem address 198.51.100.1 prefix-length 24
router pair node a device-interface wan network-interface modem address 198.51.100.1 utility-ip-address 198.51.100.2
router pair node b device-interface wan network-interface modem address 198.51.100.1 utility-ip-address 198.51.100.3
";

pub(super) fn session_survives_failovers_and_switchovers(sandbox: &Sandbox) -> Result<()> {
    RigOptions::default().run(sandbox, |rig| {
        rig.start()?;
        let mut connection = rig.connect()?;
        fail_and_restart_active_node(rig, &mut connection)?;

        let active = rig.wait_until_protected()?;
        rig.pair
            .run_cli(active, &["request", "ha", "switchover"])?
            .expect_exit(0, &[])?;
        rig.pair.wait_until_active(active.other())?;
        connection.transfer("after the switchover")?;

        let active = rig.wait_until_protected()?;
        rig.pair.terminate(Member::Node(active))?;
        connection.transfer("after SIGTERM")?;
        wait_for_echo_reply(rig)?;
        rig.expect_sessions(1)
    })
}

/// The draining node may not send on the line, so the new active node must send its last packets.
pub(super) fn switchover_loses_no_packets(sandbox: &Sandbox) -> Result<()> {
    const LOSSES_TOLERATED_ON_A_BUSY_MACHINE: u8 = 4;
    RigOptions::default().run(sandbox, |rig| {
        let mut active = rig.start()?;
        let (network, target) = (&rig.pair.network, (SERVER, ECHO_PORT).into());
        let _server = EchoServer::start(&network.server, ECHO_PORT)?;
        let probe = UdpProbe::start(&network.client, target, Duration::from_millis(1))?;
        rig.pair.wait_for_replication(1)?;
        let start = unix_nanos();
        for _ in 0..2 {
            rig.pair
                .run_cli(active, &["request", "ha", "switchover"])?
                .expect_exit(0, &[])?;
            rig.pair.wait_until_active(active.other())?;
            active = rig.wait_until_protected()?;
        }
        let end = unix_nanos();
        wait::until_true("the last replies", || {
            let later = probe.timeline().report_between(end, unix_nanos());
            Ok(later.sent > later.lost)
        })?;
        let report = probe.stop().report_between(start, end);
        println!("{} of {} probes lost", report.lost, report.sent);
        ensure!(
            report.sent > 0 && report.lost <= LOSSES_TOLERATED_ON_A_BUSY_MACHINE.into(),
            "{report:?}"
        );
        rig.expect_sessions(1)
    })
}

pub(super) fn session_survives_ten_node_failures(sandbox: &Sandbox) -> Result<()> {
    RigOptions::default().run(sandbox, |rig| {
        rig.start()?;
        let mut connection = rig.connect()?;
        (0..10).try_for_each(|_| fail_and_restart_active_node(rig, &mut connection))
    })
}

pub(super) fn session_survives_a_lost_quorum_and_a_cold_start(sandbox: &Sandbox) -> Result<()> {
    let options = RigOptions::with_router(pppoe_router().quorum(QuorumMode::Freeze));
    options.run(sandbox, |rig| {
        let first = rig.start()?;
        let second = first.other();
        let mut connection = rig.connect()?;
        rig.pair.wait_for_replication(1)?;
        rig.pair.power_off(first)?;
        connection.transfer("without a quorum")?;
        rig.expect_sessions(1)?;

        // The lone node dials, so the two disks have different sessions at the cold start.
        rig.renumber()?;
        rig.wait_for_session(second)?;
        rig.connect()?;
        wait_for_echo_reply(rig)?;
        rig.pair.power_off(second)?;
        rig.pair.power_on(second)?;
        rig.pair.power_on(first)?;
        rig.wait_until_protected()?;
        rig.connect()?;
        rig.expect_sessions(2)
    })
}

pub(super) fn standby_dials_if_the_session_ended_during_the_failover(
    sandbox: &Sandbox,
) -> Result<()> {
    RigOptions::default().run(sandbox, |rig| {
        let active = rig.start()?;
        rig.provider.restart();
        rig.pair.power_off(active)?;
        rig.wait_for_session(active.other())?;
        rig.connect()?;
        rig.pair.power_on(active)?;
        rig.wait_until_protected()?;
        rig.expect_sessions(2)
    })
}

/// The nodes lose each other on the HA links and the LAN, while both still reach the provider.
pub(super) fn two_active_nodes_agree_on_one_session(sandbox: &Sandbox) -> Result<()> {
    let options = RigOptions::with_router(pppoe_router().quorum(QuorumMode::Freeze));
    options.run(sandbox, |rig| {
        let standby = rig.start()?.other();
        let mut connection = rig.connect()?;
        rig.pair.wait_for_replication(1)?;
        rig.pair.partition(standby, &[LanOrWan::Lan])?;
        wait_for_two_active_nodes(rig)?;
        rig.pair.heal_partition(standby, &[LanOrWan::Lan])?;
        let standby = rig.wait_until_protected()?.other();
        connection.transfer("after two active nodes")?;
        rig.expect_sessions(1)?;

        // This time only one node has the line, and gets a session that the other does not know.
        let networks = [LanOrWan::Lan, LanOrWan::Wan];
        rig.pair.partition(standby, &networks)?;
        wait_for_two_active_nodes(rig)?;
        rig.renumber()?;
        rig.wait_for_session(standby.other())?;
        rig.pair.heal_partition(standby, &networks)?;
        rig.wait_until_protected()?;
        rig.connect()?;
        rig.expect_only_pppoe_from_one_mac()
    })
}

/// One node is active on the LAN and the other on the line, so every packet crosses the HA links.
pub(super) fn session_works_through_the_peer(sandbox: &Sandbox) -> Result<()> {
    let mut options = RigOptions::with_settings(&format!("{MODEM_NETWORK_CONFIG}{UPLINK} vlan 7"));
    options.router = options.router.groups(RedundancyGroupLayout::PerInterface);
    options.provider.vlan = 7;
    options.run(sandbox, |rig| {
        rig.pair.start_members()?;
        wait::until_true("node b to have the line", || {
            Ok(rig
                .uplink(Side::A)?
                .get("active_node")
                .is_some_and(|it| it == "b"))
        })?;
        for side in Side::BOTH {
            rig.wait_for_session(side)?;
            rig.pair.wait_for_ha_verdict(side, "protected")?;
        }
        let mut connection = rig.connect()?;
        rig.pair.wait_for_replication(1)?;
        rig.pair.power_off(Side::B)?;
        connection.transfer("after the takeover of the line")?;
        rig.expect_sessions(1)
    })
}

fn fail_and_restart_active_node(rig: &mut Rig, connection: &mut Connection) -> Result<()> {
    let active = rig.wait_until_protected()?;
    rig.pair.wait_for_replication(1)?;
    rig.pair.power_off(active)?;
    connection.transfer("after the failover")?;
    wait_for_echo_reply(rig)?;
    rig.pair.power_on(active)?;
    rig.expect_sessions(1)
}

fn wait_for_echo_reply(rig: &Rig) -> Result<()> {
    let before = rig.provider.counters().echo_replies;
    wait::until_true("an echo reply", || {
        Ok(rig.provider.counters().echo_replies > before)
    })
}

fn wait_for_two_active_nodes(rig: &Rig) -> Result<()> {
    wait::until_true("two active nodes", || {
        Ok(rig.pair.ha_status(Side::A)?.is_active() && rig.pair.ha_status(Side::B)?.is_active())
    })
}
