//! Tests of HA link state and replay rejection.

use types::{Epoch, NodeId, PeerState};

use super::*;

const LOCAL_INCARNATION: u64 = 5;
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(5);

fn at_ms(millis: u64) -> Instant {
    Instant::START + Duration::from_millis(millis)
}

fn peer_heartbeat(incarnation: u64, sequence: u64, echo: Option<HeartbeatEcho>) -> HeartbeatFields {
    HeartbeatFields {
        node: NodeId(2),
        state: PeerState::Active,
        priority: 100,
        priority_penalty: 0,
        switchover_reason: None,
        epoch: Epoch::NONE,
        interval: HEARTBEAT_INTERVAL,
        incarnation,
        sequence,
        sent_at_ns: 1_000,
        echo,
        vrrp_sources: Vec::new(),
    }
}

#[test]
fn link_times_out_after_exactly_three_missed_heartbeats() {
    let mut link = LinkTracker::new(LOCAL_INCARNATION);
    assert!(!link.check_timeout(at_ms(0)));
    link.accept(&peer_heartbeat(9, 1, None), at_ms(100))
        .unwrap();
    assert!(link.check_timeout(at_ms(114)));
    assert_eq!(link.timeout_at(), Some(at_ms(115)));
    assert!(!link.check_timeout(at_ms(115)));
    assert_eq!(link.timeout_at(), None);
    link.accept(&peer_heartbeat(9, 9, None), at_ms(140))
        .unwrap();
    assert!(link.is_up());
    assert_eq!(link.counts.lost, 7);
}

#[test]
fn late_thread_wakeup_extends_the_link_timeout_by_one_interval_only_once() {
    let mut link = LinkTracker::new(LOCAL_INCARNATION);
    link.accept(&peer_heartbeat(9, 1, None), at_ms(100))
        .unwrap();
    link.compensate_for_late_wakeup(at_ms(200));
    assert!(link.check_timeout(at_ms(204)));
    link.compensate_for_late_wakeup(at_ms(204));
    assert!(!link.check_timeout(at_ms(205)));
}

#[test]
fn replayed_heartbeat_does_not_keep_the_link_up() {
    let mut link = LinkTracker::new(LOCAL_INCARNATION);
    link.accept(&peer_heartbeat(9, 5, None), at_ms(100))
        .unwrap();
    for (boot, sequence) in [(9, 5), (9, 4), (8, 6)] {
        let old = peer_heartbeat(boot, sequence, None);
        assert_eq!(link.accept(&old, at_ms(110)), Err(ReplayedHeartbeat));
    }
    assert!(!link.check_timeout(at_ms(115)));
    assert_eq!(link.replayed_count(), 3);
    // A new incarnation restarts the sequence numbers.
    link.accept(&peer_heartbeat(10, 1, None), at_ms(120))
        .unwrap();
    assert_eq!(link.counts.lost, 0);
}

#[test]
fn peer_with_a_clock_set_back_is_accepted_only_with_a_fresh_echo() {
    let mut link = LinkTracker::new(LOCAL_INCARNATION);
    link.accept(&peer_heartbeat(9, 5, None), at_ms(100))
        .unwrap();
    let echo = |incarnation, sent_at: Instant| {
        Some(HeartbeatEcho {
            incarnation,
            sent_at_ns: sent_at.as_nanos(),
            echo_delay_ns: 0,
        })
    };
    let stale = peer_heartbeat(3, 1, echo(LOCAL_INCARNATION, at_ms(100)));
    assert_eq!(link.accept(&stale, at_ms(9_000)), Err(ReplayedHeartbeat));
    let not_ours = peer_heartbeat(3, 1, echo(LOCAL_INCARNATION - 1, at_ms(8_999)));
    assert_eq!(link.accept(&not_ours, at_ms(9_000)), Err(ReplayedHeartbeat));
    let future = peer_heartbeat(3, 1, echo(LOCAL_INCARNATION, at_ms(9_001)));
    assert_eq!(link.accept(&future, at_ms(9_000)), Err(ReplayedHeartbeat));
    link.accept(
        &peer_heartbeat(3, 1, echo(LOCAL_INCARNATION, at_ms(8_999))),
        at_ms(9_000),
    )
    .unwrap();
    assert!(link.is_bidirectional());
}

#[test]
fn high_latency_link_is_bidirectional_and_its_rtt_is_measured() {
    let mut link = LinkTracker::new(LOCAL_INCARNATION);
    for sequence in 1..=100 {
        let now = at_ms(100 + 5 * sequence);
        let echo = HeartbeatEcho {
            incarnation: LOCAL_INCARNATION,
            sent_at_ns: now.as_nanos() - 84_000_000,
            echo_delay_ns: 4_000_000,
        };
        let delayed = peer_heartbeat(9, sequence, Some(echo));
        assert_eq!(link.accept(&delayed, now), Ok(HeartbeatFreshness::Proven));
    }
    assert!(link.is_bidirectional());
    assert_eq!(link.rtt(), Some(Duration::from_millis(80)));
}

#[test]
fn rtt_excludes_the_time_that_the_peer_held_the_echo() {
    let mut link = LinkTracker::new(LOCAL_INCARNATION);
    let echo = HeartbeatEcho {
        incarnation: LOCAL_INCARNATION,
        sent_at_ns: at_ms(100).as_nanos(),
        echo_delay_ns: 4_000_000,
    };
    link.accept(&peer_heartbeat(9, 1, Some(echo)), at_ms(105))
        .unwrap();
    assert_eq!(link.rtt(), Some(Duration::from_millis(1)));
    let given_back = link.echo_for_next_heartbeat(at_ms(107)).unwrap();
    assert_eq!((given_back.incarnation, given_back.sent_at_ns), (9, 1_000));
    assert_eq!(given_back.echo_delay_ns, 2_000_000);
}

#[test]
fn ping_reply_from_the_peers_kernel_extends_the_link_timeout() {
    let mut link = LinkTracker::new(LOCAL_INCARNATION);
    link.accept(&peer_heartbeat(9, 1, None), at_ms(100))
        .unwrap();
    assert_eq!(link.next_ping_at(), Some(at_ms(110)));
    link.on_ping_sent(at_ms(110));
    assert_eq!(link.next_ping_at(), Some(at_ms(115)));
    link.on_ping_reply();
    assert_eq!(link.next_ping_at(), None);
    assert!(link.check_timeout(at_ms(129)));
    assert!(!link.check_timeout(at_ms(130)));
    // Each gap in the heartbeats needs a new ping reply, and a port unreachable error overrides it.
    link.accept(&peer_heartbeat(9, 2, None), at_ms(141))
        .unwrap();
    assert_eq!(link.timeout_at(), Some(at_ms(156)));
    link.on_ping_reply();
    assert_eq!(link.timeout_at(), Some(at_ms(156)));
    link.on_ping_sent(at_ms(141));
    link.on_ping_reply();
    link.on_port_unreachable();
    assert!(!link.check_timeout(at_ms(142)));
}

#[test]
fn late_first_ping_extends_the_timeout_by_one_interval() {
    let mut link = LinkTracker::new(LOCAL_INCARNATION);
    link.accept(&peer_heartbeat(9, 1, None), at_ms(100))
        .unwrap();
    link.on_ping_sent(at_ms(114));
    assert!(link.check_timeout(at_ms(118)));
    link.on_ping_sent(at_ms(119));
    assert!(
        !link.check_timeout(at_ms(119)),
        "asking again buys no more time"
    );
}

#[test]
fn port_unreachable_takes_the_link_down_at_once() {
    let mut link = LinkTracker::new(LOCAL_INCARNATION);
    link.accept(&peer_heartbeat(9, 1, None), at_ms(100))
        .unwrap();
    link.on_port_unreachable();
    assert!(!link.check_timeout(at_ms(100)));
    assert_eq!(link.echo_for_next_heartbeat(at_ms(100)), None);
}

#[test]
fn peer_clock_offset_is_measured_from_a_heartbeat_with_an_echo() {
    let mut link = LinkTracker::new(LOCAL_INCARNATION);
    // The peer started one minute later by the wall clocks, but only 20 ms later in reality. The one-way delay is 1 ms.
    let boot = LOCAL_INCARNATION + 60_000_000_000;
    let echo = HeartbeatEcho {
        incarnation: LOCAL_INCARNATION,
        sent_at_ns: at_ms(98).as_nanos(),
        echo_delay_ns: 0,
    };
    let datagram = |sequence, echo| HeartbeatFields {
        sent_at_ns: at_ms(79).as_nanos(),
        ..peer_heartbeat(boot, sequence, echo)
    };
    link.accept(&datagram(1, None), at_ms(100)).unwrap();
    assert_eq!(link.clock_ahead_us(), None);
    link.accept(&datagram(2, Some(echo)), at_ms(100)).unwrap();
    assert_eq!(link.clock_ahead_us(), Some(59_980_000));
}

#[test]
fn a_stalled_peer_is_tolerated_only_while_its_kernel_answers() {
    for (answers_until, silent_at) in [(0, 15), (100, 115), (9_000, 3_000)] {
        let mut link = LinkTracker::new(LOCAL_INCARNATION);
        link.tolerate_peer_stalls(Duration::from_millis(500));
        link.accept(&peer_heartbeat(9, 1, None), at_ms(0)).unwrap();
        let found = (0..9_000).find(|&ms| {
            if link.next_ping_at().is_some_and(|due| due <= at_ms(ms)) {
                link.on_ping_sent(at_ms(ms));
                if ms < answers_until {
                    link.on_ping_reply();
                }
            }
            !link.check_timeout(at_ms(ms))
        });
        assert_eq!(found, Some(silent_at));
    }
}
