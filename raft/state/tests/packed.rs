//! Packed session changes round-trip, and malformed bytes are rejected.

use std::net::IpAddr;

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use raft_state::{NameInterner, PackedChanges};
use types::flow_key::{Endpoint, FlowKey, Protocol};
use types::peering::{RemoteRouterSessionView, SvrRole, SvrSessionInfo, WaypointPair};
use types::{
    Direction, Epoch, Giid, Hop, Name, NodeId, SessionChange, SessionId, SessionRecord, TcpState,
};

proptest! {
    #[test]
    fn packed_session_changes_round_trip(changes in vec(any_session_change(), 0..20)) {
        let packed: PackedChanges = changes.iter().collect();
        prop_assert_eq!(packed.len(), changes.len());
        prop_assert_eq!(unpack_all(&packed), Some(changes.clone()));
        for (packed, change) in packed.iter().zip(&changes) {
            prop_assert_eq!((packed.id(), packed.epoch_and_version()), (change.id(), change.epoch_and_version()));
        }
        let bytes = postcard::to_vec(&packed).unwrap();
        let read: PackedChanges = postcard::from_bytes(&bytes).unwrap();
        prop_assert_eq!(unpack_all(&read), Some(changes));
    }

    /// Corrupt bytes from a peer either decode completely or are refused as a whole.
    #[test]
    fn corrupt_packed_changes_are_refused_or_decode_completely(
        changes in vec(any_session_change(), 1..6),
        place in any::<prop::sample::Index>(),
        value: u8,
    ) {
        let packed: PackedChanges = changes.iter().collect();
        let mut bytes = postcard::to_vec(&packed).unwrap();
        let place = place.index(bytes.len());
        bytes[place] = value;
        if let Ok(read) = postcard::from_bytes::<PackedChanges>(&bytes) {
            prop_assert_eq!(unpack_all(&read).map(|changes| changes.len()), Some(read.len()));
        }
    }
}

/// Checks the packed size of an IPv4 session, on which memory and bandwidth estimates rely.
#[test]
fn packed_ipv4_session_takes_at_most_80_bytes() {
    let inside = Endpoint::new([192, 0, 2, 9].into(), 40_000);
    let outside = Endpoint::new([198, 51, 100, 9].into(), 443);
    let record = SessionRecord {
        forward: FlowKey {
            src: inside,
            dst: outside,
            protocol: Protocol::TCP,
        },
        reverse: FlowKey {
            src: outside,
            dst: Endpoint::new([203, 0, 113, 1].into(), 40_000),
            protocol: Protocol::TCP,
        },
        forward_hop: Hop {
            interface: Giid(2),
            neighbor: [203, 0, 113, 254].into(),
        },
        reverse_hop: Hop {
            interface: Giid(1),
            neighbor: inside.ip,
        },
        id: SessionId(1 << 100),
        owner: NodeId(1),
        epoch: Epoch(0x101),
        version: 1,
        ingress: Giid(1),
        service: Name::from("internet"),
        tenant: Some(Name::from("lan")),
        tcp: Some(TcpState::Established),
        established: true,
        initial_timeout_ms: 10_000,
        timeout_ms: 1_900_000,
        opened_unix_ms: 1_700_000_000_000,
        peering: None,
    };
    let packed: PackedChanges = [SessionChange::Put(record)].into_iter().collect();
    let bytes = postcard::to_vec(&packed).unwrap();
    assert!(bytes.len() <= 80, "{} bytes", bytes.len());
}

fn unpack_all(packed: &PackedChanges) -> Option<Vec<SessionChange>> {
    let mut names = NameInterner::default();
    let changes = packed.iter().map(|change| change.unpack(&mut names));
    changes.collect()
}

fn any_session_change() -> impl Strategy<Value = SessionChange> {
    let ended = (any::<u128>(), any::<u64>(), any::<u32>()).prop_map(|(id, epoch, version)| {
        SessionChange::Remove {
            id: SessionId(id),
            epoch: Epoch(epoch),
            version,
        }
    });
    let live = (any_session_record(), option::of(any_peering())).prop_map(|(record, peering)| {
        let peering = peering.map(Box::new);
        SessionChange::Put(SessionRecord { peering, ..record })
    });
    prop_oneof![1 => ended, 4 => live]
}

fn any_peering() -> impl Strategy<Value = SvrSessionInfo> {
    let remote = (any_endpoint(), any_endpoint(), option::of(any_endpoint()));
    let remote = remote.prop_map(|(own, peer, translated)| RemoteRouterSessionView {
        view: WaypointPair { own, peer },
        translated,
    });
    let end = prop_oneof![Just(SvrRole::Initiator), Just(SvrRole::Responder)];
    let parts = (
        end,
        "[a-z]{0,63}",
        any::<(u128, u32, Option<core::num::NonZeroU32>)>(),
        any_flow_key(),
        option::of(remote),
    );
    parts.prop_map(
        |(end, peer, (uuid, moves, second), context, remote)| SvrSessionInfo {
            end,
            peer: peer.into(),
            uuid,
            context,
            moves,
            remote,
            duplicate_path: second.map(types::peering::PathId),
            encrypted: uuid % 2 == 1,
        },
    )
}

fn any_session_record() -> impl Strategy<Value = SessionRecord> {
    let identity = (any::<u128>(), any::<u8>(), any::<u64>(), any::<u32>());
    let flows = (any_flow_key(), any_flow_key(), any::<[bool; 4]>());
    let hops = (any::<u16>(), any_hop(), any_hop());
    let names = ("[a-z.]{0,200}", option::of("[a-z.]{0,20}"));
    let timeouts = (any::<u32>(), any::<u32>());
    let rest = (
        option::of(any_tcp_state()),
        any::<bool>(),
        timeouts,
        any::<u64>(),
    );
    (identity, flows, hops, names, rest).prop_map(|(identity, flows, hops, names, rest)| {
        let (id, owner, epoch, version) = identity;
        let (forward, mut reverse, follows) = flows;
        let (ingress, mut forward_hop, mut reverse_hop) = hops;
        let (tcp, established, timeouts, opened_unix_ms) = rest;
        let [same_src, same_dst, same_hop, same_interface] = follows;
        if same_src {
            reverse.src = forward.dst;
            reverse.protocol = forward.protocol;
        }
        if same_dst {
            reverse.dst = forward.src;
        }
        if same_hop {
            forward_hop.neighbor = forward.dst.ip;
            reverse_hop.neighbor = forward.src.ip;
        }
        if same_interface {
            reverse_hop.interface = Giid(ingress);
        }
        SessionRecord {
            id: SessionId(id),
            owner: NodeId(owner),
            epoch: Epoch(epoch),
            version,
            forward,
            reverse,
            ingress: Giid(ingress),
            forward_hop,
            reverse_hop,
            service: Name::from(names.0),
            tenant: names.1.map(Name::from),
            tcp,
            established,
            initial_timeout_ms: timeouts.0,
            timeout_ms: timeouts.1,
            opened_unix_ms,
            peering: None,
        }
    })
}

fn any_flow_key() -> impl Strategy<Value = FlowKey> {
    (any_endpoint(), any_endpoint(), any::<u8>()).prop_map(|(src, dst, protocol)| FlowKey {
        src,
        dst,
        protocol: Protocol(protocol),
    })
}

fn any_endpoint() -> impl Strategy<Value = Endpoint> {
    (any::<IpAddr>(), any::<u16>()).prop_map(|(ip, port)| Endpoint { ip, port })
}

fn any_hop() -> impl Strategy<Value = Hop> {
    (any::<u16>(), any::<IpAddr>()).prop_map(|(interface, neighbor)| Hop {
        interface: Giid(interface),
        neighbor,
    })
}

fn any_tcp_state() -> impl Strategy<Value = TcpState> {
    prop_oneof![
        Just(TcpState::SynSent),
        Just(TcpState::SynReceived),
        Just(TcpState::Established),
        Just(TcpState::FinWait(Direction::Forward)),
        Just(TcpState::FinWait(Direction::Reverse)),
        Just(TcpState::Closing),
        Just(TcpState::TimeWait),
        Just(TcpState::Reset),
    ]
}
