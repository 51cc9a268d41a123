//! Sessions between a branch and its hub, and their recovery from failures.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::svr::Peers;
use integration::{sockets, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::{CLIENT, CLIENT_V6};
use lab::topology::svr_peers::{FILES, FILES_V6, PeerOptions};

use crate::TANDEM;
const DOWNLOADS: u8 = 100;
const RECOVERY: &str = "session-recovery";

pub(crate) const CASES: &[Case] = &[
    case!(everything_arrives_and_a_takeover_needs_no_recovery),
    case!(downloads_outlive_the_hubs_state).slow(),
    case!(without_recovery_they_do_not).slow(),
    case!(the_second_of_two_routers_gets_them_from_the_hub).slow(),
    case!(downloads_leave_a_path_that_fails),
    case!(duplicated_datagrams_lose_nothing_with_their_path).exclusive(),
    case!(operators_hear_of_a_peer_that_loses_sessions_or_knows_no_check).slow(),
];

fn start(sandbox: &Sandbox, recovery: &'static str) -> Result<Peers> {
    let options = PeerOptions {
        recovery,
        ..PeerOptions::default()
    };
    Peers::start(sandbox, TANDEM, options, |_| Ok(()))
}

fn everything_arrives_and_a_takeover_needs_no_recovery(sandbox: &Sandbox) -> Result<()> {
    let mut peers = start(sandbox, "packet-based")?;
    let mut connections = Vec::new();
    for (client, server) in [
        (CLIENT.into(), FILES.into()),
        (CLIENT_V6.into(), FILES_V6.into()),
    ] {
        let (mut near, mut far) = peers.connect(server)?;
        sockets::bulk(&mut near, &mut far)?;
        connections.push((near, far));
        for length in [0, 1_000, 1_452, 5_000] {
            let near = sockets::udp(&peers.branch.network.client, client)?;
            let far = sockets::udp(&peers.hub.server, server)?;
            sockets::there_and_back(&near, &far, length, client)?;
        }
    }
    let told = |words: &[&str]| peers.branch.tell(peers.active, words);
    told(&["show", "peers"])?.is(0, &["hub", "198.51.100.2:1280", "up", "first"])?;
    told(&["show", "sessions", "recovery"])?.is(0, &["initiator", "active", "198.19.0.10"])?;
    peers.branch.copied(10)?;
    let before = peers.at_hub("metadata", "removed")?;

    peers.fail_over()?;
    for (near, far) in &mut connections {
        sockets::bulk(near, far)?;
    }
    peers.paths_are(["up"; 3])?;
    let since =
        peers.at_hub("metadata", "removed")? - before + peers.at_hub(RECOVERY, "peer-restarts")?;
    ensure!(
        since < 1.0,
        "the hub has heard {since} words about sessions"
    );
    let ping = format!("service-ping {FILES} tenant lan interval 50ms timeout 10");
    peers
        .branch
        .tell(peers.active, &["shell", &ping])?
        .did("4 received")?;
    peers.connect(FILES.into()).map(drop)
}

fn downloads_outlive_the_hubs_state(sandbox: &Sandbox) -> Result<()> {
    for mode in ["packet-based", "inactivity-based"] {
        let mut peers = start(sandbox, mode)?;
        let mut downloads = peers.downloads(DOWNLOADS.into())?;
        peers.hub.wipe()?;
        downloads.send()?;
        peers.hub.start()?;
        downloads.arrive()?;
        let rebuilt = peers.at_hub(RECOVERY, "rebuilt")?;
        ensure!(rebuilt >= f64::from(DOWNLOADS), "{mode}: {rebuilt}");
    }
    Ok(())
}

fn without_recovery_they_do_not(sandbox: &Sandbox) -> Result<()> {
    let mut peers = start(sandbox, "disabled")?;
    let mut downloads = peers.downloads(DOWNLOADS.into())?;
    peers.hub.wipe()?;
    peers.hub.start()?;
    wait::until("a new connection", || {
        Ok(Some(peers.connect(FILES.into())?))
    })?;
    // Some may have been reset already.
    let _reset = downloads.send();
    wait::throughout(Duration::from_secs(2), || {
        ensure!(!downloads.has_any_arrived()?, "a download goes on");
        Ok(())
    })
}

fn the_second_of_two_routers_gets_them_from_the_hub(sandbox: &Sandbox) -> Result<()> {
    let mut peers = Peers::of_two_routers(sandbox, TANDEM, PeerOptions::default())?;
    let mut downloads = peers.downloads(DOWNLOADS.into())?;
    let (mut near, mut far) = peers.connect(FILES_V6.into())?;
    peers.fail_over()?;
    downloads.send()?;
    sockets::bulk(&mut near, &mut far)?;
    downloads.arrive()?;
    let rebuilt = peers.at_branch(RECOVERY, "rebuilt")?;
    ensure!(rebuilt >= f64::from(DOWNLOADS), "{rebuilt}");
    Ok(())
}

fn downloads_leave_a_path_that_fails(sandbox: &Sandbox) -> Result<()> {
    let options = PeerOptions {
        bfd_ms: 400,
        ..PeerOptions::default()
    };
    let peers = Peers::start(sandbox, TANDEM, options, |_| Ok(()))?;
    let mut downloads = peers.downloads(DOWNLOADS.into())?;
    peers.hub.first.cut(&peers.branch.network.server)?;
    downloads.send()?;
    downloads.arrive()?;
    peers.paths_are(["down", "down", "up"])?;
    let moved = peers.at_hub("metadata", "moved")?;
    ensure!(moved >= f64::from(DOWNLOADS), "{moved}");
    Ok(())
}

fn duplicated_datagrams_lose_nothing_with_their_path(sandbox: &Sandbox) -> Result<()> {
    let options = PeerOptions {
        resiliency: "packet-duplication",
        ..PeerOptions::default()
    };
    let peers = Peers::start(sandbox, TANDEM, options, |_| Ok(()))?;
    let near = sockets::udp(&peers.branch.network.client, CLIENT.into())?;
    let far = sockets::udp(&peers.hub.server, FILES.into())?;
    // Each is shorter than the last, so one that comes twice is found out. None is sent again.
    let mut lengths = (0..=1_000).rev();
    let mut talk = |times| {
        lengths
            .by_ref()
            .take(times)
            .try_for_each(|it| sockets::there_and_back(&near, &far, it, CLIENT.into()).map(drop))
    };
    talk(100)?;
    ensure!(peers.at_hub("metadata", "duplication eliminated")? > 0.0);
    peers.hub.first.cut(&peers.branch.network.server)?;
    talk(100)?;
    peers.paths_are(["down", "down", "up"])?;
    talk(100)
}

fn operators_hear_of_a_peer_that_loses_sessions_or_knows_no_check(sandbox: &Sandbox) -> Result<()> {
    let mut peers = start(sandbox, "packet-based")?;
    let _downloads = peers.downloads(3)?;
    for times in 1..=3 {
        peers.hub.wipe()?;
        peers.hub.start()?;
        wait::until_true("an event", || {
            let events = peers
                .branch
                .show(peers.active, "events --rows all")?
                .to_string();
            Ok(events.matches("peer hub has lost sessions: ").count() >= times)
        })?;
    }
    wait::until_true("the alarm", || {
        let alarms = peers.branch.show(peers.active.other(), "alarms")?;
        Ok(alarms
            .to_string()
            .contains("peer hub has lost sessions 3 times"))
    })?;

    let file = peers
        .branch
        .home(Member::Node(peers.active))
        .join("site.conf");
    let silent = ["a", "b"].map(|node| {
        format!("config authority router pair node {node} device-interface wan network-interface wan adjacency 203.0.113.77 silent\n")
    });
    let text = std::fs::read_to_string(&file)?.replace("packet-based", "inactivity-based");
    std::fs::write(&file, text + &silent.concat())?;
    let commit = ["configure", "commit", &file.to_string_lossy()];
    peers
        .branch
        .tell(peers.active, &commit)?
        .is(0, &["session-health-check", "until they do: silent."])
}
