//! Fuzzes peer status messages. One that decodes must re-encode to the same bytes and be safe to
//! evaluate.

use std::time::Duration;

use ha::NodeRole;
use ha::report::{Agreed, Direction, DriftStats, Report};
use ha::verdict::{NodeFacts, PairFacts, PeerFacts, Quorum, StorageFacts, judge};
use raft_state::Versioned;
use types::{Digest, Epoch, Name, Revision};

use super::input::Input;
use super::notice::Notice;

/// One input.
pub fn run(data: &[u8]) {
    let mut input = Input(data);
    let how = input.byte();
    let mut bytes = if how & 1 == 0 {
        Notice(report(how, &mut input)).encode().unwrap()
    } else {
        input.bytes()
    };
    if how & 2 != 0 {
        input.change(&mut bytes);
    }
    let Ok(notice) = Notice::decode(&bytes) else {
        assert_ne!(how & 3, 0, "a report that nobody changed is not understood");
        return;
    };
    let again = notice.encode().unwrap();
    assert!(again.len() <= bytes.len(), "more was read than was there");
    assert_eq!(Notice::decode(&again).unwrap().0, notice.0);
    let judgement = judge(&PairFacts {
        groups: Vec::new(),
        failed_drills: Vec::new(),
        lacks_fabric: false,
        hears_other_router: false,
        maintenance: Vec::new(),
        here: facts("a", NodeRole::Active),
        peer: Some(PeerFacts {
            name: "b".to_owned(),
            heard: true,
            garbled: how & 4 != 0,
            runs_other: None,
            answers: true,
            apart: Duration::ZERO,
            active: notice.0.facts.active,
            report: Some(notice.0.facts),
        }),
        witness: None,
        links: Vec::new(),
        agrees: Some(how & 4 == 0),
        candidates: Vec::new(),
        untried: None,
    });
    for failed in judgement.failed {
        assert!(!failed.found.is_empty() && !failed.next_step.is_empty());
        assert!(failed.verdict <= judgement.verdict);
    }
}

/// A report as nodes make them, with figures of the input's.
fn report(how: u8, input: &mut Input<'_>) -> Report {
    let role = if how & 8 == 0 {
        NodeRole::StandbyReady
    } else {
        NodeRole::Active
    };
    let mut facts = facts("b", role);
    facts.pending = input.number();
    facts.refused_lately = input.number();
    facts.untold = input.number();
    facts.lag = Duration::from_millis(input.number());
    facts.verified_ago = Some(Duration::from_millis(input.number()));
    facts.storage.free_percent = Some(input.byte());
    if how & 16 != 0 {
        facts.interfaces_down = vec![Name::from("lan")];
        facts.storage.lacks_room = Some(String::from_utf8_lossy(&input.bytes()).into_owned());
    }
    Report {
        tally: ha::drill::Tally::default(),
        facts,
        agreed: Agreed {
            generation: input.number(),
            applied: input.number(),
            ..Agreed::default()
        },
        programmed: Digest::default(),
        drift: DriftStats::default(),
        outbound: Direction::default(),
        inbound: Direction::default(),
    }
}

fn facts(name: &str, role: NodeRole) -> NodeFacts {
    NodeFacts {
        traffic: ha::verdict::TrafficFaults::default(),
        name: name.to_owned(),
        role,
        active: (role == NodeRole::Active).then_some(Epoch(0x101)),
        control: Quorum::Ok,
        state: Quorum::Ok,
        revision: Revision(1),
        running: Revision(1),
        interfaces_down: Vec::new(),
        interfaces_deaf: Vec::new(),
        interfaces_reached: Vec::new(),
        neighbors_lost: Vec::new(),
        conditions_failed: Vec::new(),
        contested: Vec::new(),
        kernel_addresses: Vec::new(),
        out_of_service: Vec::new(),
        needs_start: None,
        holds_everything: true,
        keeps_candidates: false,
        routing: Vec::new(),
        lag: Duration::ZERO,
        pending: 0,
        capacity: 1_000,
        generation: 1,
        untold: 0,
        refused_lately: 0,
        shards_different: 0,
        verified_ago: None,
        storage: StorageFacts {
            free_percent: Some(50),
            lacks_room: None,
            damaged: Vec::new(),
        },
    }
}
