//! Fuzzes peer status messages. One that decodes must survive a round trip and be safe to evaluate.

use std::time::Duration;

use ha::NodeRole;
use ha::report::{CommittedTable, DirectionStats, DriftStats, StatusReport};
use ha::verdict::{
    NodeFacts, PairFacts, PeerFacts, Quorum, StorageFacts, TrafficFaults, evaluate_ha_health,
};
use raft_state::VersionedEncoding;
use types::{Epoch, Name, Revision, SessionTableDigest};

use super::input::FuzzInput;
use super::notice::StatusMessage;

/// Decodes and evaluates a peer status message derived from one fuzz input.
pub fn run(data: &[u8]) {
    let mut input = FuzzInput(data);
    let flags = input.read_u8();
    let mut bytes = if flags & 1 == 0 {
        StatusMessage(
            fuzzed_status_report(flags, &mut input),
            i64::from(flags & 32),
        )
        .encode()
        .unwrap()
    } else {
        input.read_bytes()
    };
    if flags & 2 != 0 {
        input.mutate(&mut bytes);
    }
    let Ok(notice) = StatusMessage::decode(&bytes) else {
        assert_ne!(flags & 3, 0, "an unmodified report must decode");
        return;
    };
    let again = notice.encode().unwrap();
    assert!(
        again.len() <= bytes.len() + max_growth_from_invalid_text(&notice.0.facts.traffic),
        "the re-encoded message is longer than the input"
    );
    assert_eq!(StatusMessage::decode(&again).unwrap().0, notice.0);
    let judgement = evaluate_ha_health(&PairFacts {
        groups: Vec::new(),
        failed_drills: Vec::new(),
        is_ha_link_forwarding_down: false,
        sees_other_vrrp_router: false,
        are_services_unchecked: false,
        maintenance: Vec::new(),
        local: healthy_node_facts("a", NodeRole::Active),
        peer: Some(PeerFacts {
            has_link_down: false,
            name: "b".to_owned(),
            has_heartbeats: true,
            sends_invalid_heartbeats: flags & 4 != 0,
            mismatched_config_revision: None,
            responds_to_raft: true,
            clock_offset: Duration::ZERO,
            active_epoch: notice.0.facts.active,
            report: Some(notice.0.facts),
        }),
        witness: None,
        links: Vec::new(),
        session_tables_match: Some(flags & 4 == 0),
        superseded_config_names: Vec::new(),
        standby_overdue_for_drill: None,
    });
    for failed in judgement.failed {
        assert!(!failed.found.is_empty() && !failed.next_step.is_empty());
        assert!(failed.verdict <= judgement.verdict);
    }
}

/// The decoder replaces invalid UTF-8 in names with U+FFFD, so that the peer's fault is still reported. Each
/// replacement adds at most two bytes to the text and one to the field's length prefix.
fn max_growth_from_invalid_text(faults: &TrafficFaults) -> usize {
    let replacements = [
        &faults.routes_without_next_hop,
        &faults.devices_blocking_virtual_mac,
    ]
    .into_iter()
    .flatten()
    .flat_map(|it| it.matches(char::REPLACEMENT_CHARACTER));
    3 * replacements.count()
}

/// Builds a well-formed status report whose numeric values come from the fuzz input.
fn fuzzed_status_report(flags: u8, input: &mut FuzzInput<'_>) -> StatusReport {
    let role = if flags & 8 == 0 {
        NodeRole::StandbyReady
    } else {
        NodeRole::Active
    };
    let mut facts = healthy_node_facts("b", role);
    facts.pending = input.read_u64_favoring_edge_cases();
    facts.recently_refused = input.read_u64_favoring_edge_cases();
    facts.republish_backlog = input.read_u64_favoring_edge_cases();
    facts.lag = Duration::from_millis(input.read_u64_favoring_edge_cases());
    facts.verified_ago = Some(Duration::from_millis(input.read_u64_favoring_edge_cases()));
    facts.storage.free_percent = Some(input.read_u8());
    if flags & 16 != 0 {
        facts.interfaces_down = vec![Name::from("lan")];
        facts.storage.write_error = Some(String::from_utf8_lossy(&input.read_bytes()).into_owned());
    }
    StatusReport {
        packet_counts: ha::drill::PacketCounts::default(),
        facts,
        committed: CommittedTable {
            generation: input.read_u64_favoring_edge_cases(),
            applied: input.read_u64_favoring_edge_cases(),
            ..CommittedTable::default()
        },
        installed: SessionTableDigest::default(),
        drift: DriftStats::default(),
        outbound: DirectionStats::default(),
        inbound: DirectionStats::default(),
    }
}

fn healthy_node_facts(name: &str, role: NodeRole) -> NodeFacts {
    NodeFacts {
        traffic: TrafficFaults::default(),
        name: name.to_owned(),
        role,
        active: (role == NodeRole::Active).then_some(Epoch(0x101)),
        control: Quorum::Ok,
        state: Quorum::Ok,
        revision: Revision(1),
        running: Revision(1),
        interfaces_down: Vec::new(),
        missing_adverts_on: Vec::new(),
        filtered_adverts_on: Vec::new(),
        neighbors_lost: Vec::new(),
        conditions_failed: Vec::new(),
        address_conflicts: Vec::new(),
        kernel_addresses: Vec::new(),
        out_of_service: Vec::new(),
        needs_restart: None,
        has_all_state: true,
        has_waiting_candidates: false,
        routing: Vec::new(),
        lag: Duration::ZERO,
        pending: 0,
        capacity: 1_000,
        generation: 1,
        republish_backlog: 0,
        recently_refused: 0,
        shards_different: 0,
        verified_ago: None,
        storage: StorageFacts {
            free_percent: Some(50),
            write_error: None,
            damaged: Vec::new(),
        },
    }
}
