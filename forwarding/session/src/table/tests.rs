//! Unit tests of the session table: states, expiry, record ranks and limits.

mod groups;
mod install;
mod lifetime;
mod lookup;
mod migration;
mod offload;
mod publish;
mod traffic_scan;
mod uplink_evidence;

use core::time::Duration;

use types::{
    Endpoint, Giid, GroupId, Hop, Name, PerGroup, Protocol, SessionChange, SessionRecord, TcpState,
};

use super::*;
use crate::policy::Timeouts;
use crate::tcp_state::SegmentKind::{Ack, Fin, Rst, Syn, SynAck};

const NODE_A_AND_EPOCH: OwnerAndEpoch = OwnerAndEpoch {
    owner: NodeId(1),
    epoch: Epoch(0x101),
};
const NODE_B_AND_EPOCH: OwnerAndEpoch = OwnerAndEpoch {
    owner: NodeId(2),
    epoch: Epoch(0x202),
};

fn active_table() -> SessionTable {
    let mut table = SessionTable::new(1000, seeded_hasher());
    table.take_group_ownership(GroupId::First, at_second(0));
    table
}

fn seeded_hasher() -> ahash::RandomState {
    ahash::RandomState::with_seeds(1, 2, 3, 4)
}

fn at_second(seconds: u64) -> Instant {
    Instant::START + Duration::from_secs(seconds)
}

const fn session_match(slot: Slot, direction: Direction) -> SessionMatch {
    SessionMatch { slot, direction }
}

/// An endpoint in 198.`net`.0.0/16. Net 18 is the inside of the NAT, and 19 the outside.
fn endpoint(net: u8, number: u32) -> Endpoint {
    let [_, host, high, low] = number.to_be_bytes();
    Endpoint::new([198, net, host, high].into(), 1024 + u16::from(low))
}

fn new_udp_session(number: u32) -> NewSession {
    let protocol = Protocol::UDP;
    let server = Endpoint::new([198, 51, 100, 1].into(), 53);
    let source = endpoint(18, number);
    let outside = endpoint(19, number);
    NewSession {
        id: SessionId(u128::from(number)),
        forward: FlowKey {
            src: source,
            dst: server,
            protocol,
        },
        reverse: FlowKey {
            src: server,
            dst: outside,
            protocol,
        },
        ingress: Giid(1),
        forward_hop: Hop {
            interface: Giid(2),
            neighbor: server.ip,
        },
        reverse_hop: Hop {
            interface: Giid(1),
            neighbor: source.ip,
        },
        service: Name::from("internet"),
        tenant: None,
        first_tcp_segment: None,
        timeouts: Timeouts {
            until_established_ms: 10_000,
            established_ms: 180_000,
        },
        opened_unix_ms: 0,
        svr_info: None,
    }
}

fn new_tcp_session(number: u32, segment: SegmentKind) -> NewSession {
    let mut new = new_udp_session(number);
    new.forward.protocol = Protocol::TCP;
    new.reverse.protocol = Protocol::TCP;
    let timeouts = Timeouts {
        until_established_ms: 10_000,
        established_ms: 1_900_000,
    };
    NewSession {
        first_tcp_segment: Some(segment),
        timeouts,
        ..new
    }
}

/// A replicated `Put` of an established UDP session, as received from the peer node.
fn replicated_session_put(number: u32, stamp: OwnerAndEpoch, version: u32) -> SessionChange {
    let record = Session::open(new_udp_session(number), at_second(0)).to_record();
    let OwnerAndEpoch { owner, epoch } = stamp;
    SessionChange::Put(SessionRecord {
        owner,
        epoch,
        version,
        established: true,
        ..record
    })
}

const fn remove_change(number: u128, stamp: OwnerAndEpoch, version: u32) -> SessionChange {
    SessionChange::Remove {
        id: SessionId(number),
        epoch: stamp.epoch,
        version,
    }
}

fn take_changes(table: &mut SessionTable, stamp: OwnerAndEpoch) -> Vec<SessionChange> {
    let mut changes = Vec::new();
    let count = table.take_changes(&PerGroup::filled_with(stamp), usize::MAX, &mut changes);
    assert_eq!(count, changes.len());
    changes
}

fn epochs_and_versions(changes: &[SessionChange]) -> Vec<(Epoch, u32)> {
    changes
        .iter()
        .map(SessionChange::epoch_and_version)
        .collect()
}

fn expire_all_due(table: &mut SessionTable, now: Instant) -> Vec<SessionRecord> {
    let mut gone = Vec::new();
    while table.expire_idle_sessions(now, 10, &mut gone, |_| None) {}
    gone
}
