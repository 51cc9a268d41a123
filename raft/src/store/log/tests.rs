//! Tests the limit on entries per message.

use std::net::{IpAddr, Ipv6Addr};

use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::vote::RaftLeaderIdExt;
use raft_state::{Batch, Incarnation, StateCommand};
use types::flow_key::{Endpoint, FlowKey, Protocol};
use types::{Epoch, Giid, Hop, Name, NodeId, SessionChange, SessionId, SessionRecord};

use super::*;
use crate::group::InMemoryStateGroup;
use crate::plan::ReplicationLimits;

/// A session record of the maximum size: IPv6 with gateways, and the longest names.
fn max_size_session_change(number: u64) -> SessionChange {
    let ip = |last| IpAddr::V6(Ipv6Addr::from_bits(u128::MAX - last));
    let forward = FlowKey {
        src: Endpoint::new(ip(1), 60_001),
        dst: Endpoint::new(ip(2), 60_002),
        protocol: Protocol::UDP,
    };
    let hop = |interface, last| Hop {
        interface: Giid(interface),
        neighbor: ip(last),
    };
    let name = |message: &str| Name::from(message.repeat(63));
    SessionChange::Put(SessionRecord {
        id: SessionId(u128::from(number) << 100),
        owner: NodeId(1),
        epoch: Epoch(u64::MAX),
        version: u32::MAX,
        forward,
        reverse: forward.reversed(),
        ingress: Giid(1),
        forward_hop: hop(2, 3),
        reverse_hop: hop(1, 4),
        service: name("s"),
        tenant: Some(name("t")),
        tcp: None,
        established: true,
        initial_timeout_ms: 10_000,
        timeout_ms: 3_600_000,
        opened_unix_ms: u64::MAX >> 1,
        peering: None,
    })
}

fn log_entry(index: u64, command: Option<StateCommand>) -> Entry<InMemoryStateGroup> {
    let leader = LeaderId::<u64, u64>::new_committed(1, 1);
    let mut entry =
        Entry::<InMemoryStateGroup>::new_blank(LogId::<InMemoryStateGroup>::new(leader, index));
    if let Some(command) = command {
        entry.payload = EntryPayload::Normal(command);
    }
    entry
}

#[tokio::test]
async fn large_entries_are_split_into_messages_within_the_transport_limit() {
    let largest = StateCommand::from(Batch {
        proposer: NodeId(1),
        incarnation: Incarnation(1),
        sequence: 1,
        sessions: (0..ReplicationLimits::default().max_changes_per_batch as u64)
            .map(max_size_session_change)
            .collect(),
        neighbors: Vec::new(),
    });
    let mut store = LogStore::<InMemoryStateGroup>::in_memory();
    let entries = (0..64).map(|index| (index, log_entry(index, Some(largest.clone()))));
    store.log.write().entries.extend(entries);
    let all = store.try_get_log_entries(0..64).await.unwrap();
    assert!(encode(&all).unwrap().len() > MAX_MESSAGE_BYTES);

    let (mut next, mut messages) = (0, 0);
    while next < 64 {
        let entries = store.limited_get_log_entries(next, 64).await.unwrap();
        let length = encode(&entries).unwrap().len();
        assert!(
            length <= MAX_APPEND_REQUEST_BYTES + MAX_APPEND_REQUEST_BYTES / 8,
            "{length}"
        );
        assert_eq!(entries.first().map(RaftEntry::index), Some(next));
        next += entries.len() as u64;
        messages += 1;
    }
    assert!(messages < 32, "more than one goes at a time");

    let blank = (0..64).map(|index| (index, log_entry(index, None)));
    store.log.write().entries.extend(blank);
    let entries = store.limited_get_log_entries(0, 64).await.unwrap();
    assert_eq!(entries.len(), 64);
}
