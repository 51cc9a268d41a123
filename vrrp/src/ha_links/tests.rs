//! Tests of heartbeat acceptance over real sockets.

use std::net::{SocketAddr, UdpSocket};

use types::{Epoch, PeerState};
use wire::SharedHmacKey;
use wire::vrrp::ChecksumForm;

use super::*;
use crate::plan::HaLinkPlan;

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(10);

/// Opens one HA link on loopback. Returns the socket of the simulated peer, and the local end.
fn loopback_link() -> (UdpSocket, HaLinks) {
    let remote = UdpSocket::bind("127.0.0.1:0").unwrap();
    remote.set_nonblocking(true).unwrap();
    let plan = GroupPlan {
        group_id: types::GroupId::First,
        node: NodeId(1),
        group: "lan".into(),
        settings: crate::GroupSettings {
            advert_interval: HEARTBEAT_INTERVAL,
            ..Default::default()
        },
        neighbors: Vec::new(),

        peer: None,
        cluster_version: types::ClusterVersion::NEWEST_SUPPORTED,
        links: vec![HaLinkPlan {
            name: "ha0".into(),
            local: SocketAddr::from(([127, 0, 0, 1], 0)),
            remote: remote.local_addr().unwrap(),
            device: None,
        }],
        heartbeat_interval: Some(HEARTBEAT_INTERVAL),
        heartbeat_key: SharedHmacKey::default(),
        cluster_name: "west".to_owned(),
        initial_epoch: Epoch::default(),
        startup_takeover_delay: Duration::ZERO,
        advert_checksum_form: ChecksumForm::PseudoHeader,
    };
    let links = HaLinks::open(&plan, 1).unwrap();
    (remote, links)
}

fn backup_heartbeat_state(node: u8) -> HeartbeatState {
    HeartbeatState {
        node: NodeId(node),
        state: PeerState::Backup,
        epoch: Epoch::default(),
        priority: Priority::from_advert(100),
        lost: 0,
        parting: None,
        hears_us: false,
        boot: 1,
    }
}

/// The source address of a pending heartbeat, if one has arrived.
fn heartbeat_source(remote: &UdpSocket) -> Option<SocketAddr> {
    let mut buffer = [0; 256];
    remote.recv_from(&mut buffer).ok().map(|(_, from)| from)
}

/// Sends a heartbeat of `node` in incarnation `boot`, and returns whether it is passed to the state machine.
fn accepts_heartbeat(
    remote: &UdpSocket,
    links: &mut HaLinks,
    (node, incarnation): (u8, u64),
    to: SocketAddr,
) -> bool {
    let claim = backup_heartbeat_state(node);
    let datagram = HeartbeatFields {
        node: claim.node,
        state: claim.state,
        priority: claim.priority.get(),
        priority_penalty: claim.lost,
        switchover_reason: claim.parting,
        epoch: claim.epoch,
        interval: HEARTBEAT_INTERVAL,
        incarnation,
        sequence: 1,
        sent_at_ns: 1,
        echo: None,
        vrrp_sources: Vec::new(),
    };
    let mut bytes = Vec::new();
    links.codec.encode(&datagram, &mut bytes);
    remote.send_to(&bytes, to).unwrap();
    let next = links.read_next(0, &mut [0; 1024], Instant::from_nanos(1));
    matches!(next, HeartbeatReadResult::Heartbeat(fresh) if fresh.peer_state.node == claim.node)
}

#[test]
fn heartbeats_are_sent_only_while_a_peer_is_expected() {
    let (remote, mut links) = loopback_link();
    let send = |links: &mut HaLinks| {
        links.send(
            backup_heartbeat_state(1),
            Vec::new(),
            Instant::from_nanos(1),
        );
    };
    send(&mut links);
    assert_eq!(heartbeat_source(&remote), None);
    assert!(!links.is_send_due(Instant::from_nanos(1)));
    assert_eq!(links.next_deadline(), None);

    links.set_expected_peer(Some(NodeId(2)));
    assert!(links.is_send_due(Instant::from_nanos(1)));
    send(&mut links);
    assert!(heartbeat_source(&remote).is_some());

    links.set_expected_peer(None);
    send(&mut links);
    assert_eq!(heartbeat_source(&remote), None);
}

#[test]
fn heartbeats_of_a_replacement_peer_are_accepted_and_the_former_peers_rejected() {
    let (remote, mut links) = loopback_link();
    links.set_expected_peer(Some(NodeId(2)));
    links.send(
        backup_heartbeat_state(1),
        Vec::new(),
        Instant::from_nanos(1),
    );
    let us = heartbeat_source(&remote).unwrap();
    assert!(accepts_heartbeat(&remote, &mut links, (2, 100), us));
    assert!(!accepts_heartbeat(&remote, &mut links, (3, 101), us));
    // A removed node may still be forwarding, so its heartbeats are accepted while no peer is expected.
    links.set_expected_peer(None);
    assert!(accepts_heartbeat(&remote, &mut links, (2, 102), us));

    // The new peer's clock is behind the former one's.
    links.set_expected_peer(Some(NodeId(3)));
    assert!(accepts_heartbeat(&remote, &mut links, (3, 50), us));
    assert!(!accepts_heartbeat(&remote, &mut links, (2, 103), us));
    assert_eq!(
        links.status().first().map(|link| link.rejected_datagrams),
        Some(2)
    );
}
