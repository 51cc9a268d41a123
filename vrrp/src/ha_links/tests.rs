//! Tests of heartbeat acceptance over real sockets.

use std::net::{SocketAddr, UdpSocket};

use types::{Epoch, PeerState};
use wire::PairKey;
use wire::vrrp::ChecksumForm;

use super::*;
use crate::plan::LinkPlan;

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(10);

/// Opens one HA link on loopback. Returns the socket of the simulated peer, and the local end.
fn link() -> (UdpSocket, HaLinks) {
    let remote = UdpSocket::bind("127.0.0.1:0").unwrap();
    remote.set_nonblocking(true).unwrap();
    let plan = GroupPlan {
        group_id: types::GroupId::First,
        node: NodeId(1),
        group: "lan".into(),
        settings: crate::GroupSettings {
            interval: HEARTBEAT_INTERVAL,
            ..Default::default()
        },
        neighbors: Vec::new(),

        peer: None,
        links: vec![LinkPlan {
            name: "ha0".into(),
            local: SocketAddr::from(([127, 0, 0, 1], 0)),
            remote: remote.local_addr().unwrap(),
            device: None,
        }],
        heartbeat_interval: Some(HEARTBEAT_INTERVAL),
        heartbeat_key: PairKey::default(),
        cluster: "west".to_owned(),
        initial_epoch: Epoch::default(),
        start_hold: Duration::ZERO,
        checksum: ChecksumForm::PseudoHeader,
    };
    let links = HaLinks::open(&plan, 1).unwrap();
    (remote, links)
}

fn claim(node: u8) -> PeerClaim {
    PeerClaim {
        node: NodeId(node),
        state: PeerState::Backup,
        epoch: Epoch::default(),
        priority: Priority::received(100),
        lost: 0,
        parting: None,
        hears_us: false,
        boot: 1,
    }
}

/// The source address of a pending heartbeat, if one has arrived.
fn received_from(remote: &UdpSocket) -> Option<SocketAddr> {
    let mut buffer = [0; 256];
    remote.recv_from(&mut buffer).ok().map(|(_, from)| from)
}

/// Sends a heartbeat of `node` in incarnation `boot`, and returns whether it is passed to the state machine.
fn accepts_heartbeat(
    remote: &UdpSocket,
    links: &mut HaLinks,
    (node, boot): (u8, u64),
    to: SocketAddr,
) -> bool {
    let claim = claim(node);
    let datagram = Datagram {
        node: claim.node,
        state: claim.state,
        priority: claim.priority.get(),
        penalty: claim.lost,
        switchover_reason: claim.parting,
        epoch: claim.epoch,
        interval: HEARTBEAT_INTERVAL,
        boot,
        sequence: 1,
        sent_at: 1,
        echo: None,
        sources: Vec::new(),
    };
    let mut bytes = Vec::new();
    links.codec.encode(&datagram, &mut bytes);
    remote.send_to(&bytes, to).unwrap();
    let next = links.next(0, &mut [0; 1024], Instant::from_nanos(1));
    matches!(next, LinkRead::Heartbeat(fresh) if fresh.claim.node == claim.node)
}

#[test]
fn heartbeats_are_sent_only_while_a_peer_is_expected() {
    let (remote, mut links) = link();
    let send = |links: &mut HaLinks| links.send(claim(1), Vec::new(), Instant::from_nanos(1));
    send(&mut links);
    assert_eq!(received_from(&remote), None);
    assert!(!links.send_due(Instant::from_nanos(1)));
    assert_eq!(links.next_deadline(), None);

    links.expect_peer(Some(NodeId(2)));
    assert!(links.send_due(Instant::from_nanos(1)));
    send(&mut links);
    assert!(received_from(&remote).is_some());

    links.expect_peer(None);
    send(&mut links);
    assert_eq!(received_from(&remote), None);
}

#[test]
fn heartbeats_of_a_replacement_peer_are_accepted_and_the_former_peers_rejected() {
    let (remote, mut links) = link();
    links.expect_peer(Some(NodeId(2)));
    links.send(claim(1), Vec::new(), Instant::from_nanos(1));
    let us = received_from(&remote).unwrap();
    assert!(accepts_heartbeat(&remote, &mut links, (2, 100), us));
    assert!(!accepts_heartbeat(&remote, &mut links, (3, 101), us));
    // A removed node may still be forwarding, so its heartbeats are accepted while no peer is expected.
    links.expect_peer(None);
    assert!(accepts_heartbeat(&remote, &mut links, (2, 102), us));

    // The new peer's clock is behind the former one's.
    links.expect_peer(Some(NodeId(3)));
    assert!(accepts_heartbeat(&remote, &mut links, (3, 50), us));
    assert!(!accepts_heartbeat(&remote, &mut links, (2, 103), us));
    assert_eq!(links.status().first().map(|link| link.refused), Some(2));
}
