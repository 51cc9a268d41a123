//! Sessions between a branch and its hub, and their recovery from failures.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::svr::SvrSites;
use integration::{sockets, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::{CLIENT, CLIENT_V6};
use lab::topology::svr_peers::{FILE_SERVER, FILE_SERVER_V6, SvrOptions};

use crate::TANDEM_BINARY;
const DOWNLOAD_COUNT: u8 = 100;
const SESSION_RECOVERY_METRIC_FAMILY: &str = "session-recovery";

pub(crate) const CASES: &[Case] = &[
    case!(svr_traffic_passes_and_survives_a_takeover_without_session_recovery),
    case!(session_recovery_keeps_downloads_alive_when_the_hub_loses_its_state).mark_as_slow(),
    case!(without_session_recovery_downloads_stall_when_the_hub_loses_its_state).mark_as_slow(),
    case!(second_router_recovers_sessions_from_the_hub_after_failover).mark_as_slow(),
    case!(downloads_move_to_the_second_svr_path_when_the_first_fails),
    case!(packet_duplication_loses_no_datagram_when_a_path_fails).run_alone(),
    case!(svr_peer_that_loses_sessions_or_lacks_health_checks_is_reported).mark_as_slow(),
];

fn start_with_recovery_mode(
    sandbox: &Sandbox,
    session_recovery_detection: &'static str,
) -> Result<SvrSites> {
    let options = SvrOptions {
        session_recovery_detection,
        ..SvrOptions::default()
    };
    SvrSites::start(sandbox, TANDEM_BINARY, options, |_| Ok(()))
}

fn svr_traffic_passes_and_survives_a_takeover_without_session_recovery(
    sandbox: &Sandbox,
) -> Result<()> {
    let mut peers = start_with_recovery_mode(sandbox, "packet-based")?;
    let mut connections = Vec::new();
    for (client, server) in [
        (CLIENT.into(), FILE_SERVER.into()),
        (CLIENT_V6.into(), FILE_SERVER_V6.into()),
    ] {
        let (mut client_end, mut server_end) = peers.connect(server)?;
        sockets::check_two_way_bulk_transfer(&mut client_end, &mut server_end)?;
        connections.push((client_end, server_end));
        for length in [0, 1_000, 1_452, 5_000] {
            let client_end = sockets::bind_udp(&peers.branch.network.client, client)?;
            let server_end = sockets::bind_udp(&peers.hub.server, server)?;
            sockets::udp_round_trip(&client_end, &server_end, length, client)?;
        }
    }
    let run = |words: &[&str]| peers.branch.run_cli(peers.active_branch_node, words);
    run(&["show", "peers"])?.expect_exit(0, &["hub", "198.51.100.2:1280", "up", "first"])?;
    run(&["show", "sessions", "recovery"])?
        .expect_exit(0, &["initiator", "active", "198.19.0.10"])?;
    peers.branch.wait_for_replication(10)?;
    let before = peers.hub_metric("metadata", "removed")?;

    peers.fail_over()?;
    for (client_end, server_end) in &mut connections {
        sockets::check_two_way_bulk_transfer(client_end, server_end)?;
    }
    peers.wait_for_path_states(["up"; 3])?;
    let since = peers.hub_metric("metadata", "removed")? - before
        + peers.hub_metric(SESSION_RECOVERY_METRIC_FAMILY, "peer-restarts")?;
    ensure!(
        since < 1.0,
        "the hub has heard {since} words about sessions"
    );
    let ping = format!("service-ping {FILE_SERVER} tenant lan interval 50ms timeout 10");
    peers
        .branch
        .run_cli(peers.active_branch_node, &["shell", &ping])?
        .expect_success("4 received")?;
    peers.connect(FILE_SERVER.into()).map(drop)
}

fn session_recovery_keeps_downloads_alive_when_the_hub_loses_its_state(
    sandbox: &Sandbox,
) -> Result<()> {
    for mode in ["packet-based", "inactivity-based"] {
        let mut peers = start_with_recovery_mode(sandbox, mode)?;
        let mut downloads = peers.start_downloads(DOWNLOAD_COUNT.into())?;
        peers.hub.kill_and_delete_data()?;
        downloads.send_blocks()?;
        peers.hub.start()?;
        downloads.verify_blocks()?;
        let rebuilt = peers.hub_metric(SESSION_RECOVERY_METRIC_FAMILY, "rebuilt")?;
        ensure!(rebuilt >= f64::from(DOWNLOAD_COUNT), "{mode}: {rebuilt}");
    }
    Ok(())
}

fn without_session_recovery_downloads_stall_when_the_hub_loses_its_state(
    sandbox: &Sandbox,
) -> Result<()> {
    let mut peers = start_with_recovery_mode(sandbox, "disabled")?;
    let mut downloads = peers.start_downloads(DOWNLOAD_COUNT.into())?;
    peers.hub.kill_and_delete_data()?;
    peers.hub.start()?;
    wait::until("a new connection", || {
        Ok(Some(peers.connect(FILE_SERVER.into())?))
    })?;
    // Some connections may have been reset already.
    let _reset = downloads.send_blocks();
    wait::check_repeatedly_for(Duration::from_secs(2), || {
        ensure!(!downloads.has_unread_data()?, "a download goes on");
        Ok(())
    })
}

fn second_router_recovers_sessions_from_the_hub_after_failover(sandbox: &Sandbox) -> Result<()> {
    let mut peers = SvrSites::start_dual_router(sandbox, TANDEM_BINARY, SvrOptions::default())?;
    let mut downloads = peers.start_downloads(DOWNLOAD_COUNT.into())?;
    let (mut client_end, mut server_end) = peers.connect(FILE_SERVER_V6.into())?;
    peers.fail_over()?;
    downloads.send_blocks()?;
    sockets::check_two_way_bulk_transfer(&mut client_end, &mut server_end)?;
    downloads.verify_blocks()?;
    let rebuilt = peers.branch_metric(SESSION_RECOVERY_METRIC_FAMILY, "rebuilt")?;
    ensure!(rebuilt >= f64::from(DOWNLOAD_COUNT), "{rebuilt}");
    Ok(())
}

fn downloads_move_to_the_second_svr_path_when_the_first_fails(sandbox: &Sandbox) -> Result<()> {
    let options = SvrOptions {
        bfd_interval_ms: 400,
        ..SvrOptions::default()
    };
    let peers = SvrSites::start(sandbox, TANDEM_BINARY, options, |_| Ok(()))?;
    let mut downloads = peers.start_downloads(DOWNLOAD_COUNT.into())?;
    peers
        .hub
        .first_svr_path_link
        .cut(&peers.branch.network.server)?;
    downloads.send_blocks()?;
    downloads.verify_blocks()?;
    peers.wait_for_path_states(["down", "down", "up"])?;
    let moved = peers.hub_metric("metadata", "moved")?;
    ensure!(moved >= f64::from(DOWNLOAD_COUNT), "{moved}");
    Ok(())
}

fn packet_duplication_loses_no_datagram_when_a_path_fails(sandbox: &Sandbox) -> Result<()> {
    let options = SvrOptions {
        session_resiliency_mode: "packet-duplication",
        ..SvrOptions::default()
    };
    let peers = SvrSites::start(sandbox, TANDEM_BINARY, options, |_| Ok(()))?;
    let client_end = sockets::bind_udp(&peers.branch.network.client, CLIENT.into())?;
    let server_end = sockets::bind_udp(&peers.hub.server, FILE_SERVER.into())?;
    // Each datagram is shorter than the last, so that a duplicate is detected. None is retransmitted.
    let mut lengths = (0..=1_000).rev();
    let mut talk = |times| {
        lengths.by_ref().take(times).try_for_each(|it| {
            sockets::udp_round_trip(&client_end, &server_end, it, CLIENT.into()).map(drop)
        })
    };
    talk(100)?;
    ensure!(peers.hub_metric("metadata", "duplication eliminated")? > 0.0);
    peers
        .hub
        .first_svr_path_link
        .cut(&peers.branch.network.server)?;
    talk(100)?;
    peers.wait_for_path_states(["down", "down", "up"])?;
    talk(100)
}

fn svr_peer_that_loses_sessions_or_lacks_health_checks_is_reported(
    sandbox: &Sandbox,
) -> Result<()> {
    let mut peers = start_with_recovery_mode(sandbox, "packet-based")?;
    let _downloads = peers.start_downloads(3)?;
    for times in 1..=3 {
        peers.hub.kill_and_delete_data()?;
        peers.hub.start()?;
        wait::until_true("an event", || {
            let events = peers
                .branch
                .show(peers.active_branch_node, "events --rows all")?
                .to_string();
            Ok(events.matches("peer hub has lost sessions: ").count() >= times)
        })?;
    }
    wait::until_true("the alarm", || {
        let alarms = peers
            .branch
            .show(peers.active_branch_node.other(), "alarms")?;
        Ok(alarms
            .to_string()
            .contains("peer hub has lost sessions 3 times"))
    })?;

    let file = peers
        .branch
        .member_dir(Member::Node(peers.active_branch_node))
        .join("site.conf");
    let silent = ["a", "b"].map(|node| {
        format!("config authority router pair node {node} device-interface wan network-interface wan adjacency 203.0.113.77 silent\n")
    });
    let text = std::fs::read_to_string(&file)?.replace("packet-based", "inactivity-based");
    std::fs::write(&file, text + &silent.concat())?;
    let commit = ["configure", "commit", &file.to_string_lossy()];
    peers
        .branch
        .run_cli(peers.active_branch_node, &commit)?
        .expect_exit(0, &["session-health-check", "until they do: silent."])
}
