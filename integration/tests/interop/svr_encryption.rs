//! Encrypted sessions through the kernel's NAT, with tshark on the WAN.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::{IpAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::capture::Capture;
use integration::reply::{array_field, string_field};
use integration::svr::SvrSites;
use integration::{sockets, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::NetChange;
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::{CLIENT, CLIENT_V6};
use lab::topology::svr_peers::{
    FILE_SERVER, FILE_SERVER_V6, FIRST_PATH_ISP_ADDRESS, NAT_RULES, SvrOptions,
};

use crate::TANDEM_BINARY;
use crate::svr_peers::run_program_with_argument;

pub(crate) const CASES: &[Case] = &[
    case!(encrypted_svr_traffic_has_no_cleartext_and_tampering_is_counted),
    case!(restarted_hub_keeps_a_servers_stream_out_of_its_internet_service),
    case!(encrypted_sessions_survive_failover_and_packet_based_recovery),
    case!(encrypted_sessions_survive_failover_and_inactivity_based_recovery).mark_as_slow(),
    case!(enabling_encryption_stops_cleartext_even_if_the_peer_does_not_encrypt).mark_as_slow(),
    case!(tcp_survives_a_small_path_mtu_and_a_short_nat_timeout).mark_as_slow(),
];

/// The offset of the UDP payload in an Ethernet frame with IPv4.
const UDP_PAYLOAD_OFFSET: usize = 42;
const ENCRYPTED_PAYLOAD_MARKER: u8 = 0xe1;
const MULTIPLEXED_PAYLOAD_MARKER: u8 = 0xe2;
/// The bytes around a host's IPv4 datagram in a multiplexed one: prefix, header, the host's IP and UDP headers, and tag.
const MULTIPLEXED_OVERHEAD: usize = 5 + 24 + 28 + 16;

fn start_sites_behind_nat(
    sandbox: &Sandbox,
    session_recovery_detection: &'static str,
    encrypted: bool,
) -> Result<SvrSites> {
    let options = SvrOptions {
        branch_address_seen_by_hub: FIRST_PATH_ISP_ADDRESS,
        session_recovery_detection,
        encrypted,
        ..SvrOptions::default()
    };
    SvrSites::start(sandbox, TANDEM_BINARY, options, |provider| {
        run_program_with_argument(provider, "nft", NAT_RULES)
    })
}

/// Starts a packet capture on the provider's link to the hub, and waits until it holds a first frame.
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

fn bind_udp_endpoints(
    peers: &SvrSites,
    client: IpAddr,
    server: IpAddr,
) -> Result<(UdpSocket, UdpSocket)> {
    Ok((
        sockets::bind_udp(&peers.branch.network.client, client)?,
        sockets::bind_udp(&peers.hub.server, server)?,
    ))
}

/// Counts the captured `frames` that contain any unencrypted part of the test payloads.
fn count_cleartext_frames(frames: &[Vec<u8>]) -> usize {
    let sent = [(1, 5_000), (2, 5_000), (7, 1 << 19), (8, 1 << 19)]
        .map(|(seed, length)| sockets::seeded_bytes(seed, length));
    let parts: BTreeSet<_> = sent.iter().flat_map(|it| it.as_chunks::<16>().0).collect();
    frames
        .iter()
        .filter(|it| {
            it.array_windows::<16>()
                .rev()
                .take(64)
                .any(|part| parts.contains(part))
        })
        .count()
}

/// Exchanges a final UDP datagram, waits until the capture has it, and returns its frame.
fn send_and_capture_last_datagram(
    capture: &Capture,
    (near, far): &(UdpSocket, UdpSocket),
) -> Result<Vec<u8>> {
    sockets::udp_round_trip(near, far, 777, CLIENT.into())?;
    wait::until("the last datagram in the capture", || {
        Ok(capture.frames()?.into_iter().rfind(|it| {
            it.len() == UDP_PAYLOAD_OFFSET + MULTIPLEXED_OVERHEAD + 777
                && it.get(26..30) == Some(&FIRST_PATH_ISP_ADDRESS.octets()[..])
        }))
    })
}

fn wait_for_drop_counted_at_hub(peers: &SvrSites, reason: &str) -> Result<()> {
    wait::until_true(reason, || {
        let drops = peers.hub.observer().show("drops")?;
        let row = array_field(&drops, "drops")
            .iter()
            .find(|it| string_field(it, "reason") == reason);
        ensure!(
            row.and_then(|it| it.get("count")?.as_u64()) > Some(0),
            "{drops}"
        );
        Ok(true)
    })
}

fn commit_on_branch(peers: &SvrSites, lines: &str) -> Result<()> {
    let file = peers
        .branch
        .member_dir(Member::Node(peers.active_branch_node))
        .join("site.conf");
    std::fs::write(&file, std::fs::read_to_string(&file)? + lines)?;
    peers
        .branch
        .run_cli(
            peers.active_branch_node,
            &["configure", "commit", &file.to_string_lossy()],
        )?
        .expect_exit(0, &[])
}

fn encrypted_svr_traffic_has_no_cleartext_and_tampering_is_counted(
    sandbox: &Sandbox,
) -> Result<()> {
    let peers = start_sites_behind_nat(sandbox, "packet-based", true)?;
    let capture = capture_wan(&peers)?;
    // The client sends GSO frames, and the server single packets.
    let mut offloads = std::process::Command::new(integration::packages::find_program("ethtool")?);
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
        let too_big = peers
            .branch
            .drop_count(peers.active_branch_node, "too-big")?;
        let (mut near, mut far) = peers.connect(server)?;
        sockets::check_two_way_bulk_transfer(&mut near, &mut far)?;
        ensure!(
            peers
                .branch
                .drop_count(peers.active_branch_node, "too-big")?
                == too_big,
            "the MSS was not clamped"
        );
        let (near, far) = bind_udp_endpoints(&peers, client, server)?;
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
    let ends = bind_udp_endpoints(&peers, CLIENT.into(), FILE_SERVER.into())?;
    let mut frame = send_and_capture_last_datagram(&capture, &ends)?;
    let frames = capture.frames()?;
    ensure!(
        frames.len() > 1_000 && count_cleartext_frames(&frames) == 0,
        "{} frames",
        frames.len()
    );
    peers
        .branch
        .run_cli(peers.active_branch_node, &["show", "sessions", "recovery"])?
        .expect_exit(0, &["aes-256-gcm"])?;

    let mut wan = sockets::frame_sender(&peers.branch.network.server, "net0")?;
    for reason in ["payload-replayed", "payload-forged"] {
        wan.send_to(&frame, None).context("no send buffer")??;
        wait_for_drop_counted_at_hub(&peers, reason)?;
        *frame.get_mut(200).context("a short frame")? ^= 1;
    }
    sockets::expect_no_datagram(&ends.1, Duration::from_millis(100))
}

/// The hub has lost its disk, and cannot reach the branch after the restart.
fn restarted_hub_keeps_a_servers_stream_out_of_its_internet_service(
    sandbox: &Sandbox,
) -> Result<()> {
    const CUT_RULES: &str = "table inet cut {\n chain through {\n  type filter hook forward priority 0; policy drop\n }\n}\n";
    let mut peers = start_sites_behind_nat(sandbox, "packet-based", true)?;
    let capture = capture_wan(&peers)?;
    let ends = bind_udp_endpoints(&peers, CLIENT.into(), FILE_SERVER.into())?;
    let (near, far) = &ends;
    sockets::udp_round_trip(near, far, 500, CLIENT.into())?;

    run_program_with_argument(&peers.branch.network.server, "nft", CUT_RULES)?;
    peers.hub.kill_and_delete_data()?;
    peers.hub.start()?;
    let datagram = sockets::seeded_bytes(2, 500);
    wait::until_true("a refused datagram", || {
        far.send_to(&datagram, near.local_addr()?)?;
        let drops = peers.hub.observer().show("drops")?;
        Ok(array_field(&drops, "drops").iter().any(|it| {
            string_field(it, "reason") == "encryption-required"
                && it.get("count").and_then(serde_json::Value::as_u64) > Some(0)
        }))
    })?;

    run_program_with_argument(&peers.branch.network.server, "nft", "delete table inet cut")?;
    near.set_read_timeout(Some(Duration::from_millis(100)))?;
    wait::until_true("the stream to resume", || {
        far.send_to(&datagram, near.local_addr()?)?;
        Ok(near.recv(&mut [0; 500]).is_ok())
    })?;
    peers.wait_for_path_states(["up"; 3])?;
    let last = bind_udp_endpoints(&peers, CLIENT.into(), FILE_SERVER.into())?;
    let marker = sockets::seeded_bytes(99, 333);
    wait::until_true("a datagram of the server's own in the capture", || {
        last.1
            .send_to(&marker, (std::net::Ipv4Addr::new(198, 18, 200, 9), 53))?;
        Ok(capture.frames()?.iter().any(|it| it.ends_with(&marker)))
    })?;
    ensure!(
        count_cleartext_frames(&capture.frames()?) == 0,
        "the WAN has carried cleartext"
    );
    Ok(())
}

fn encrypted_sessions_survive_failover_and_packet_based_recovery(sandbox: &Sandbox) -> Result<()> {
    check_failover_and_hub_restart(start_sites_behind_nat(sandbox, "packet-based", true)?)
}

fn encrypted_sessions_survive_failover_and_inactivity_based_recovery(
    sandbox: &Sandbox,
) -> Result<()> {
    check_failover_and_hub_restart(start_sites_behind_nat(sandbox, "inactivity-based", true)?)
}

fn check_failover_and_hub_restart(mut peers: SvrSites) -> Result<()> {
    let capture = capture_wan(&peers)?;
    let ping = format!("service-ping {FILE_SERVER} tenant lan interval 50ms timeout 10");
    peers
        .branch
        .run_cli(peers.active_branch_node, &["shell", &ping])?
        .expect_exit(0, &["encrypted", "4 received"])?;
    let too_big = format!("service-ping {FILE_SERVER} --tenant lan -c 1 --size 1472 --set-df-bit");
    peers
        .branch
        .run_cli(
            peers.active_branch_node,
            &too_big.split(' ').collect::<Vec<_>>(),
        )?
        .expect_exit(1, &["mtu="])?;
    let mut downloads = peers.start_downloads(20)?;
    let (mut near, mut far) = peers.connect(FILE_SERVER.into())?;
    peers.branch.wait_for_replication(21)?;
    peers.fail_over()?;
    downloads.send_blocks()?;
    downloads.verify_blocks()?;
    sockets::check_two_way_bulk_transfer(&mut near, &mut far)?;
    peers.wait_for_path_states(["up"; 3])?;

    peers.hub.kill_and_delete_data()?;
    downloads.send_blocks()?;
    peers.hub.start()?;
    downloads.verify_blocks()?;
    sockets::check_two_way_bulk_transfer(&mut near, &mut far)?;
    peers.wait_for_path_states(["up"; 3])?;

    send_and_capture_last_datagram(
        &capture,
        &bind_udp_endpoints(&peers, CLIENT.into(), FILE_SERVER.into())?,
    )?;
    let frames = capture.frames()?;
    ensure!(
        count_cleartext_frames(&frames) == 0,
        "the WAN has carried cleartext"
    );
    let is_udp_v4 = |it: &&Vec<u8>| (it.get(14), it.get(23)) == (Some(&0x45), Some(&17));
    let payloads = frames
        .iter()
        .filter(is_udp_v4)
        .filter_map(|it| it.get(UDP_PAYLOAD_OFFSET..))
        .map(|it| match it {
            [MULTIPLEXED_PAYLOAD_MARKER, _, _, _, _, sealed @ ..] | sealed => sealed,
        });
    let mut used = BTreeSet::new();
    for sealed in payloads.filter(|it| it.first() == Some(&ENCRYPTED_PAYLOAD_MARKER)) {
        ensure!(
            used.insert((sealed.get(12..24), sealed.get(1..4))),
            "a salt and counter repeat: {sealed:02x?}"
        );
    }
    ensure!(used.len() > 500, "{} encrypted packets", used.len());
    Ok(())
}

fn enabling_encryption_stops_cleartext_even_if_the_peer_does_not_encrypt(
    sandbox: &Sandbox,
) -> Result<()> {
    let peers = start_sites_behind_nat(sandbox, "packet-based", false)?;
    let capture = capture_wan(&peers)?;
    let (near, far) = bind_udp_endpoints(&peers, CLIENT.into(), FILE_SERVER.into())?;
    // Send enough datagrams for the flow to be offloaded to the fast path.
    for _ in 0..20 {
        sockets::udp_round_trip(&near, &far, 500, CLIENT.into())?;
    }
    wait::until_true("cleartext in the capture", || {
        Ok(count_cleartext_frames(&capture.frames()?) == 40)
    })?;
    commit_on_branch(&peers, "config authority service files security lab\n")?;
    wait::until_true("an encrypted datagram", || {
        near.send_to(&sockets::seeded_bytes(1, 500), far.local_addr()?)?;
        Ok(capture
            .frames()?
            .iter()
            .any(|it| it.len() == UDP_PAYLOAD_OFFSET + MULTIPLEXED_OVERHEAD + 500))
    })?;
    wait_for_drop_counted_at_hub(&peers, "encryption-mismatch")?;
    ensure!(
        count_cleartext_frames(&capture.frames()?) == 40,
        "cleartext after the commit"
    );
    sockets::expect_no_datagram(&far, Duration::from_millis(100))
}

fn tcp_survives_a_small_path_mtu_and_a_short_nat_timeout(sandbox: &Sandbox) -> Result<()> {
    let peers = start_sites_behind_nat(sandbox, "disabled", true)?;
    let provider = &peers.branch.network.server;
    for timeout in ["timeout", "timeout_stream"] {
        provider.set_sysctl(&format!("netfilter.nf_conntrack_udp_{timeout}"), "4")?;
    }
    let lines = ["a", "b"].map(|node| {
        // Multiplexed sessions would need no keepalives.
        let adjacency = format!("config authority router pair node {node} device-interface wan network-interface wan adjacency 198.51.100.2 hub");
        format!("{adjacency} nat-keepalive-interval 1\n{adjacency} peer-connectivity bidirectional\n")
    });
    commit_on_branch(&peers, &lines.concat())?;
    provider.apply(&[NetChange::Mtu("net0", 1_400)])?;
    let (mut near, mut far) = peers.connect(FILE_SERVER.into())?;
    let (sent, mut arrived) = (sockets::seeded_bytes(1, 10_000), vec![0; 10_000]);
    near.write_all(&sent)?;
    far.read_exact(&mut arrived)?;
    ensure!(arrived == sent, "the upload has changed");

    // A new connection's MSS follows the learned MTU; the link silently drops longer frames from the hub.
    let mut downloads = peers.start_downloads(1)?;
    std::thread::sleep(Duration::from_secs(7));
    downloads.send_blocks()?;
    downloads.verify_blocks()
}
