//! Encrypted sessions through the kernel's NAT, with tshark on the WAN.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::{IpAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::capture::Capture;
use integration::reply::{list, string_field};
use integration::svr::SvrSites;
use integration::{sockets, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::Change;
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::{CLIENT, CLIENT_V6};
use lab::topology::svr_peers::{FILE_SERVER, FILE_SERVER_V6, NAT_RULES, PROVIDER, PeerOptions};

use crate::TANDEM;
use crate::svr_peers::run;

pub(crate) const CASES: &[Case] = &[
    case!(traffic_is_private_and_tampering_is_counted),
    case!(sessions_survive_a_failover_and_packet_based_recovery),
    case!(sessions_survive_a_failover_and_inactivity_based_recovery).slow(),
    case!(a_commit_stops_cleartext_to_a_peer_that_does_not_encrypt).slow(),
    case!(tcp_survives_a_small_path_mtu_and_a_short_nat_timeout).slow(),
];

/// The offset of the UDP payload in an IPv4 frame, and the first byte of an encrypted one.
const PAYLOAD: usize = 42;
const ENCRYPTED: u8 = 0xe1;

fn start(sandbox: &Sandbox, recovery: &'static str, encrypted: bool) -> Result<SvrSites> {
    let options = PeerOptions {
        branch: PROVIDER,
        recovery,
        encrypted,
        ..PeerOptions::default()
    };
    SvrSites::start(sandbox, TANDEM, options, |provider| {
        run(provider, "nft", NAT_RULES)
    })
}

/// Returns once the capture holds a hello.
fn capture_wan(peers: &SvrSites) -> Result<Capture> {
    let capture = Capture::start(
        &peers.branch.network.server,
        "net0",
        "ip or ip6",
        peers.branch.directory(),
    )?;
    wait::until_true("a captured frame", || Ok(!capture.frames()?.is_empty()))?;
    Ok(capture)
}

fn udp_ends(peers: &SvrSites, client: IpAddr, server: IpAddr) -> Result<(UdpSocket, UdpSocket)> {
    Ok((
        sockets::udp(&peers.branch.network.client, client)?,
        sockets::udp(&peers.hub.server, server)?,
    ))
}

/// Counts the frames that contain any part of what `sockets` and `Downloads` send.
fn count_cleartext(frames: &[Vec<u8>]) -> usize {
    let sent = [(1, 5_000), (2, 5_000), (7, 1 << 19), (8, 1 << 19)]
        .map(|(seed, length)| sockets::bytes(seed, length));
    let parts: BTreeSet<_> = sent.iter().flat_map(|it| it.chunks_exact(16)).collect();
    frames
        .iter()
        .filter(|it| {
            it.windows(16)
                .rev()
                .take(64)
                .any(|part| parts.contains(part))
        })
        .count()
}

/// Exchanges a last datagram, and returns its frame when the capture has it.
fn last_frame(capture: &Capture, (near, far): &(UdpSocket, UdpSocket)) -> Result<Vec<u8>> {
    sockets::udp_round_trip(near, far, 777, CLIENT.into())?;
    wait::until("the last datagram in the capture", || {
        Ok(capture.frames()?.into_iter().rfind(|it| {
            it.len() == PAYLOAD + 68 + 777 && it.get(26..30) == Some(&PROVIDER.octets()[..])
        }))
    })
}

fn wait_for_drop(peers: &SvrSites, reason: &str) -> Result<()> {
    wait::until_true(reason, || {
        let drops = peers.hub.observer().show("drops")?;
        let row = list(&drops, "drops")
            .iter()
            .find(|it| string_field(it, "reason") == reason);
        ensure!(
            row.and_then(|it| it.get("count")?.as_u64()) > Some(0),
            "{drops}"
        );
        Ok(true)
    })
}

fn commit(peers: &SvrSites, lines: &str) -> Result<()> {
    let file = peers
        .branch
        .home(Member::Node(peers.active))
        .join("site.conf");
    std::fs::write(&file, std::fs::read_to_string(&file)? + lines)?;
    peers
        .branch
        .run_cli(
            peers.active,
            &["configure", "commit", &file.to_string_lossy()],
        )?
        .expect_exit(0, &[])
}

fn traffic_is_private_and_tampering_is_counted(sandbox: &Sandbox) -> Result<()> {
    let peers = start(sandbox, "packet-based", true)?;
    let capture = capture_wan(&peers)?;
    // The client sends GSO frames, and the server single packets.
    let mut offloads = std::process::Command::new(integration::packages::program("ethtool")?);
    offloads.args(["-K", "lan0", "tx", "on", "tso", "on"]);
    ensure!(
        peers
            .branch
            .network
            .client
            .spawn(offloads)?
            .wait()?
            .success()
    );
    for (client, server) in [
        (CLIENT.into(), FILE_SERVER.into()),
        (CLIENT_V6.into(), FILE_SERVER_V6.into()),
    ] {
        let too_big = peers.branch.dropped(peers.active, "too-big")?;
        let (mut near, mut far) = peers.connect(server)?;
        sockets::transfer_bulk(&mut near, &mut far)?;
        ensure!(
            peers.branch.dropped(peers.active, "too-big")? == too_big,
            "the MSS was not clamped"
        );
        let (near, far) = udp_ends(&peers, client, server)?;
        for length in [1_364, 0, 100] {
            sockets::udp_round_trip(&near, &far, length, client)?;
        }
        // Each host loses one full-sized datagram, and learns the MTU from the error.
        near.send_to(&[0; 1_452], far.local_addr()?)?;
        far.send_to(&[0; 1_452], near.local_addr()?)?;
        for length in [100, 1_452, 5_000] {
            sockets::udp_round_trip(&near, &far, length, client)?;
        }
    }
    let ends = udp_ends(&peers, CLIENT.into(), FILE_SERVER.into())?;
    let mut frame = last_frame(&capture, &ends)?;
    let frames = capture.frames()?;
    ensure!(
        frames.len() > 1_000 && count_cleartext(&frames) == 0,
        "{} frames",
        frames.len()
    );
    peers
        .branch
        .run_cli(peers.active, &["show", "sessions", "recovery"])?
        .expect_exit(0, &["aes-256-gcm"])?;

    let mut wan = sockets::frame_sender(&peers.branch.network.server, "net0")?;
    for reason in ["payload-replayed", "payload-forged"] {
        wan.send_to(&frame, None).context("no send buffer")??;
        wait_for_drop(&peers, reason)?;
        *frame.get_mut(200).context("a short frame")? ^= 1;
    }
    sockets::expect_no_datagram(&ends.1, Duration::from_millis(100))
}

fn sessions_survive_a_failover_and_packet_based_recovery(sandbox: &Sandbox) -> Result<()> {
    survive_failures(start(sandbox, "packet-based", true)?)
}

fn sessions_survive_a_failover_and_inactivity_based_recovery(sandbox: &Sandbox) -> Result<()> {
    survive_failures(start(sandbox, "inactivity-based", true)?)
}

fn survive_failures(mut peers: SvrSites) -> Result<()> {
    let capture = capture_wan(&peers)?;
    let ping = format!("service-ping {FILE_SERVER} tenant lan interval 50ms timeout 10");
    peers
        .branch
        .run_cli(peers.active, &["shell", &ping])?
        .expect_exit(0, &["encrypted", "4 received"])?;
    let too_big = format!("service-ping {FILE_SERVER} --tenant lan -c 1 --size 1472 --set-df-bit");
    peers
        .branch
        .run_cli(peers.active, &too_big.split(' ').collect::<Vec<_>>())?
        .expect_exit(1, &["mtu="])?;
    let mut downloads = peers.start_downloads(20)?;
    let (mut near, mut far) = peers.connect(FILE_SERVER.into())?;
    peers.branch.wait_for_replication(21)?;
    peers.fail_over()?;
    downloads.send()?;
    downloads.receive()?;
    sockets::transfer_bulk(&mut near, &mut far)?;
    peers.wait_for_paths(["up"; 3])?;

    peers.hub.wipe()?;
    downloads.send()?;
    peers.hub.start()?;
    downloads.receive()?;
    sockets::transfer_bulk(&mut near, &mut far)?;
    peers.wait_for_paths(["up"; 3])?;

    last_frame(
        &capture,
        &udp_ends(&peers, CLIENT.into(), FILE_SERVER.into())?,
    )?;
    let frames = capture.frames()?;
    ensure!(
        count_cleartext(&frames) == 0,
        "the WAN has carried cleartext"
    );
    let is_udp_v4 = |it: &&Vec<u8>| (it.get(14), it.get(23)) == (Some(&0x45), Some(&17));
    let payloads = frames
        .iter()
        .filter(is_udp_v4)
        .filter_map(|it| it.get(PAYLOAD..));
    let mut used = BTreeSet::new();
    for sealed in payloads.filter(|it| it.first() == Some(&ENCRYPTED)) {
        ensure!(
            used.insert((sealed.get(12..24), sealed.get(1..4))),
            "a salt and counter repeat: {sealed:02x?}"
        );
    }
    ensure!(used.len() > 500, "{} encrypted packets", used.len());
    Ok(())
}

fn a_commit_stops_cleartext_to_a_peer_that_does_not_encrypt(sandbox: &Sandbox) -> Result<()> {
    let peers = start(sandbox, "packet-based", false)?;
    let capture = capture_wan(&peers)?;
    let (near, far) = udp_ends(&peers, CLIENT.into(), FILE_SERVER.into())?;
    // Enough to enter the fast path.
    for _ in 0..20 {
        sockets::udp_round_trip(&near, &far, 500, CLIENT.into())?;
    }
    wait::until_true("cleartext in the capture", || {
        Ok(count_cleartext(&capture.frames()?) == 40)
    })?;
    commit(&peers, "config authority service files security lab\n")?;
    wait::until_true("an encrypted datagram", || {
        near.send_to(&sockets::bytes(1, 500), far.local_addr()?)?;
        Ok(capture
            .frames()?
            .iter()
            .any(|it| it.len() == PAYLOAD + 68 + 500))
    })?;
    wait_for_drop(&peers, "encryption-mismatch")?;
    ensure!(
        count_cleartext(&capture.frames()?) == 40,
        "cleartext after the commit"
    );
    sockets::expect_no_datagram(&far, Duration::from_millis(100))
}

fn tcp_survives_a_small_path_mtu_and_a_short_nat_timeout(sandbox: &Sandbox) -> Result<()> {
    let peers = start(sandbox, "disabled", true)?;
    let provider = &peers.branch.network.server;
    for timeout in ["timeout", "timeout_stream"] {
        provider.set_sysctl(&format!("netfilter.nf_conntrack_udp_{timeout}"), "4")?;
    }
    let lines = ["a", "b"].map(|node| {
        format!("config authority router pair node {node} device-interface wan network-interface wan adjacency 198.51.100.2 hub nat-keepalive-interval 1\n")
    });
    commit(&peers, &lines.concat())?;
    provider.apply(&[Change::Mtu("net0", 1_400)])?;
    let (mut near, mut far) = peers.connect(FILE_SERVER.into())?;
    let (sent, mut arrived) = (sockets::bytes(1, 10_000), vec![0; 10_000]);
    near.write_all(&sent)?;
    far.read_exact(&mut arrived)?;
    ensure!(arrived == sent, "the upload has changed");

    // Its MSS follows the learned MTU; the link drops longer frames from the hub silently.
    let mut downloads = peers.start_downloads(1)?;
    std::thread::sleep(Duration::from_secs(7));
    downloads.send()?;
    downloads.receive()
}
