//! Tests of HA link state and replay rejection.

use types::{Epoch, NodeId, PeerState};

use super::*;

const OWN: u64 = 5;
const INTERVAL: Duration = Duration::from_millis(5);

fn at(millis: u64) -> Instant {
    Instant::START + Duration::from_millis(millis)
}

fn heartbeat(boot: u64, sequence: u64, echo: Option<Echo>) -> Datagram {
    Datagram {
        node: NodeId(2),
        state: PeerState::Active,
        priority: 100,
        lost: 0,
        parting: None,
        epoch: Epoch::NONE,
        interval: INTERVAL,
        boot,
        sequence,
        sent_at: 1_000,
        echo,
        sources: Vec::new(),
    }
}

#[test]
fn a_link_is_silent_after_three_missing_heartbeats_and_not_before() {
    let mut link = LinkTracker::new(OWN);
    assert!(!link.check(at(0)));
    link.take(&heartbeat(9, 1, None), at(100)).unwrap();
    assert!(link.check(at(114)));
    assert_eq!(link.silent_at(), Some(at(115)));
    assert!(!link.check(at(115)));
    assert_eq!(link.silent_at(), None);
    link.take(&heartbeat(9, 9, None), at(140)).unwrap();
    assert!(link.is_up());
    assert_eq!(link.lost(), 7);
}

#[test]
fn a_late_thread_grants_one_heartbeat_and_only_once() {
    let mut link = LinkTracker::new(OWN);
    link.take(&heartbeat(9, 1, None), at(100)).unwrap();
    link.allow_for_lateness(at(200));
    assert!(link.check(at(204)));
    link.allow_for_lateness(at(204));
    assert!(!link.check(at(205)));
}

#[test]
fn an_old_heartbeat_again_is_no_sign_of_life() {
    let mut link = LinkTracker::new(OWN);
    link.take(&heartbeat(9, 5, None), at(100)).unwrap();
    for (boot, sequence) in [(9, 5), (9, 4), (8, 6)] {
        let old = heartbeat(boot, sequence, None);
        assert_eq!(link.take(&old, at(110)), Err(Replayed));
    }
    assert!(!link.check(at(115)));
    assert_eq!(link.replayed(), 3);
    // A newer run begins to count anew.
    link.take(&heartbeat(10, 1, None), at(120)).unwrap();
    assert_eq!(link.lost(), 0);
}

#[test]
fn a_peer_whose_clock_was_set_back_is_heard_once_it_echoes_us() {
    let mut link = LinkTracker::new(OWN);
    link.take(&heartbeat(9, 5, None), at(100)).unwrap();
    let echo = |boot, sent_at: Instant| {
        Some(Echo {
            boot,
            sent_at: sent_at.as_nanos(),
            held: 0,
        })
    };
    let stale = heartbeat(3, 1, echo(OWN, at(100)));
    assert_eq!(link.take(&stale, at(9_000)), Err(Replayed));
    let not_ours = heartbeat(3, 1, echo(OWN - 1, at(8_999)));
    assert_eq!(link.take(&not_ours, at(9_000)), Err(Replayed));
    let future = heartbeat(3, 1, echo(OWN, at(9_001)));
    assert_eq!(link.take(&future, at(9_000)), Err(Replayed));
    link.take(&heartbeat(3, 1, echo(OWN, at(8_999))), at(9_000))
        .unwrap();
    assert!(link.peer_hears_us());
}

#[test]
fn a_peer_far_away_is_heard_both_ways_and_its_distance_known() {
    let mut link = LinkTracker::new(OWN);
    for sequence in 1..=100 {
        let now = at(100 + 5 * sequence);
        let echo = Echo {
            boot: OWN,
            sent_at: now.as_nanos() - 84_000_000,
            held: 4_000_000,
        };
        let far = heartbeat(9, sequence, Some(echo));
        assert_eq!(link.take(&far, now), Ok(Taken::Proven));
    }
    assert!(link.peer_hears_us());
    assert_eq!(link.rtt(), Some(Duration::from_millis(80)));
}

#[test]
fn a_round_trip_excludes_the_time_that_the_peer_kept_the_echo() {
    let mut link = LinkTracker::new(OWN);
    let echo = Echo {
        boot: OWN,
        sent_at: at(100).as_nanos(),
        held: 4_000_000,
    };
    link.take(&heartbeat(9, 1, Some(echo)), at(105)).unwrap();
    assert_eq!(link.rtt(), Some(Duration::from_millis(1)));
    let given_back = link.echo(at(107)).unwrap();
    assert_eq!((given_back.boot, given_back.sent_at), (9, 1_000));
    assert_eq!(given_back.held, 2_000_000);
}

#[test]
fn a_process_that_its_kernel_vouches_for_is_late_and_not_dead() {
    let mut link = LinkTracker::new(OWN);
    link.take(&heartbeat(9, 1, None), at(100)).unwrap();
    assert_eq!(link.ask_at(), Some(at(110)));
    link.asked(at(110));
    assert_eq!(link.ask_at(), Some(at(115)));
    link.vouch();
    assert_eq!(link.ask_at(), None);
    assert!(link.check(at(129)));
    assert!(!link.check(at(130)));
    // It must vouch for each silence anew, and a refusal is stronger.
    link.take(&heartbeat(9, 2, None), at(141)).unwrap();
    assert_eq!(link.silent_at(), Some(at(156)));
    link.vouch();
    link.refused();
    assert!(!link.check(at(142)));
}

#[test]
fn a_kernel_that_was_asked_late_gets_the_time_to_answer() {
    let mut link = LinkTracker::new(OWN);
    link.take(&heartbeat(9, 1, None), at(100)).unwrap();
    link.asked(at(114));
    assert!(link.check(at(118)));
    link.asked(at(119));
    assert!(!link.check(at(119)), "asking again buys no more time");
}

#[test]
fn a_refusal_silences_the_link_at_once() {
    let mut link = LinkTracker::new(OWN);
    link.take(&heartbeat(9, 1, None), at(100)).unwrap();
    link.refused();
    assert!(!link.check(at(100)));
    assert_eq!(link.echo(at(100)), None);
}

#[test]
fn the_peers_clock_is_known_from_a_heartbeat_that_echoes_ours() {
    let mut link = LinkTracker::new(OWN);
    // Its process began a minute after ours by the clocks, and 20 ms after it in truth; each way takes a millisecond.
    let boot = OWN + 60_000_000_000;
    let echo = Echo {
        boot: OWN,
        sent_at: at(98).as_nanos(),
        held: 0,
    };
    let told = |sequence, echo| Datagram {
        sent_at: at(79).as_nanos(),
        ..heartbeat(boot, sequence, echo)
    };
    link.take(&told(1, None), at(100)).unwrap();
    assert_eq!(link.clock_ahead_us(), None);
    link.take(&told(2, Some(echo)), at(100)).unwrap();
    assert_eq!(link.clock_ahead_us(), Some(59_980_000));
}

#[test]
fn a_stalled_peer_is_tolerated_only_while_its_kernel_answers() {
    for (answers_until, silent_at) in [(0, 15), (100, 115), (9_000, 3_000)] {
        let mut link = LinkTracker::new(OWN);
        link.tolerate_stalls(Duration::from_millis(500));
        link.take(&heartbeat(9, 1, None), at(0)).unwrap();
        let found = (0..9_000).find(|&ms| {
            if link.ask_at().is_some_and(|due| due <= at(ms)) {
                link.asked(at(ms));
                if ms < answers_until {
                    link.vouch();
                }
            }
            !link.check(at(ms))
        });
        assert_eq!(found, Some(silent_at));
    }
}
