//! Tests of each force-quorum rule and its timing.

use super::*;

const PEER_SILENCE_BEFORE_FORCING: Duration = Duration::from_secs(3);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

fn at_ms(ms: u64) -> Instant {
    Instant::START + Duration::from_millis(ms)
}

fn healthy_facts() -> QuorumFacts {
    QuorumFacts {
        quorum: true,
        links_up: vec![Name::from("ha0")],
        adverts_on: Vec::new(),
        tie_breakers: vec![
            ("192.0.2.254".parse().unwrap(), true),
            ("198.51.100.254".parse().unwrap(), false),
        ],
    }
}

fn silent_peer_facts() -> QuorumFacts {
    QuorumFacts {
        quorum: false,
        links_up: Vec::new(),
        ..healthy_facts()
    }
}

/// Drives the state machine with one sample every 100 ms.
struct Harness {
    machine: ForceQuorumMachine,
    now_ms: u64,
}

impl Harness {
    fn new(policy: QuorumLossPolicy) -> Self {
        let mut watch = Self {
            machine: ForceQuorumMachine::new(policy),
            now_ms: 0,
        };
        assert_eq!(watch.feed_sample(&healthy_facts()), []);
        watch
    }

    fn with_survive_policy() -> Self {
        Self::new(QuorumLossPolicy::Survive {
            hold: PEER_SILENCE_BEFORE_FORCING,
        })
    }

    fn feed_sample(&mut self, facts: &QuorumFacts) -> Vec<Action> {
        let event = Event::Sample(facts.clone());
        self.machine.handle(event, at_ms(self.now_ms))
    }

    /// Feeds the same facts for `duration`, and returns the times in milliseconds at which a quorum was forced.
    fn run_and_list_forced_quorum_ms(
        &mut self,
        facts: &QuorumFacts,
        duration: Duration,
    ) -> Vec<u64> {
        let mut attempts = Vec::new();
        for _ in 0..duration.as_millis() / SAMPLE_INTERVAL.as_millis() {
            self.now_ms += 100;
            for action in self.feed_sample(facts) {
                match action {
                    Action::ForceQuorum { silent_for } => {
                        assert!(silent_for >= PEER_SILENCE_BEFORE_FORCING);
                        attempts.push(self.now_ms);
                    }
                    Action::Report(_) => {}
                }
            }
        }
        attempts
    }

    fn wait_reasons(&self) -> &[WaitReason] {
        match self.machine.decision() {
            QuorumDecision::Waiting(doubts) => doubts,
            QuorumDecision::HasQuorum | QuorumDecision::Frozen | QuorumDecision::Forcing => &[],
        }
    }
}

#[test]
fn quorum_is_forced_after_the_peer_is_silent_for_the_hold_time() {
    let mut watch = Harness::with_survive_policy();
    assert_eq!(
        watch.run_and_list_forced_quorum_ms(&silent_peer_facts(), Duration::from_secs(4)),
        [3100]
    );
    assert_eq!(watch.machine.decision(), &QuorumDecision::Forcing);
}

#[test]
fn forcing_a_quorum_is_retried_until_it_takes_effect() {
    let mut watch = Harness::with_survive_policy();
    assert_eq!(
        watch.run_and_list_forced_quorum_ms(&silent_peer_facts(), Duration::from_secs(7)),
        [3100, 5100]
    );
    let alone = QuorumFacts {
        quorum: true,
        ..silent_peer_facts()
    };
    assert_eq!(
        watch.run_and_list_forced_quorum_ms(&alone, Duration::from_secs(7)),
        []
    );
    assert_eq!(watch.machine.decision(), &QuorumDecision::HasQuorum);
}

#[test]
fn flapping_ha_link_restarts_the_wait_before_forcing_a_quorum() {
    let mut watch = Harness::with_survive_policy();
    let flap = QuorumFacts {
        links_up: vec![Name::from("ha1")],
        ..silent_peer_facts()
    };
    for _ in 0..10 {
        assert_eq!(
            watch.run_and_list_forced_quorum_ms(&silent_peer_facts(), Duration::from_millis(2_900)),
            []
        );
        assert_eq!(
            watch.run_and_list_forced_quorum_ms(&flap, SAMPLE_INTERVAL),
            []
        );
    }
    assert_eq!(
        watch.wait_reasons(),
        [
            WaitReason::PeerReachable {
                on: Name::from("ha1")
            },
            WaitReason::Hold {
                left: PEER_SILENCE_BEFORE_FORCING
            }
        ]
    );
}

#[test]
fn single_peer_advertisement_restarts_the_wait_before_forcing_a_quorum() {
    let mut watch = Harness::with_survive_policy();
    assert_eq!(
        watch.run_and_list_forced_quorum_ms(&silent_peer_facts(), Duration::from_millis(2_900)),
        []
    );
    let advert = QuorumFacts {
        adverts_on: vec![Name::from("lan")],
        ..silent_peer_facts()
    };
    assert_eq!(
        watch.run_and_list_forced_quorum_ms(&advert, SAMPLE_INTERVAL),
        []
    );
    assert_eq!(
        watch.run_and_list_forced_quorum_ms(&silent_peer_facts(), Duration::from_secs(3)),
        []
    );
    assert_eq!(
        watch.run_and_list_forced_quorum_ms(&silent_peer_facts(), SAMPLE_INTERVAL),
        [6_100]
    );
}

#[test]
fn quorum_is_not_forced_while_no_tie_breaker_replies() {
    let mut watch = Harness::with_survive_policy();
    let mut facts = silent_peer_facts();
    for (_, answers) in &mut facts.tie_breakers {
        *answers = false;
    }
    assert_eq!(
        watch.run_and_list_forced_quorum_ms(&facts, Duration::from_mins(1)),
        []
    );
    assert_eq!(watch.wait_reasons(), [WaitReason::NoTieBreaker]);
    facts.tie_breakers.clear();
    assert_eq!(
        watch.run_and_list_forced_quorum_ms(&facts, Duration::from_mins(1)),
        []
    );
    // The peer's earlier silence still counts once a tie-breaker replies.
    assert_eq!(
        watch
            .run_and_list_forced_quorum_ms(&silent_peer_facts(), SAMPLE_INTERVAL)
            .len(),
        1
    );
}

#[test]
fn silent_ha_links_do_not_force_a_quorum_while_the_group_has_one() {
    let mut watch = Harness::with_survive_policy();
    let alone = QuorumFacts {
        quorum: true,
        ..silent_peer_facts()
    };
    assert_eq!(
        watch.run_and_list_forced_quorum_ms(&alone, Duration::from_mins(1)),
        []
    );
    // The links were silent for long; the quorum has only just gone.
    assert_eq!(
        watch.run_and_list_forced_quorum_ms(&silent_peer_facts(), TOLERATED_QUORUM_LOSS_TIME),
        []
    );
    assert!(matches!(
        watch.wait_reasons(),
        [WaitReason::Election { .. }]
    ));
    assert_eq!(
        watch
            .run_and_list_forced_quorum_ms(&silent_peer_facts(), SAMPLE_INTERVAL)
            .len(),
        1
    );
}

#[test]
fn witness_and_freeze_policies_never_force_a_quorum() {
    for policy in [QuorumLossPolicy::Witness, QuorumLossPolicy::Freeze] {
        let mut watch = Harness::new(policy);
        assert_eq!(
            watch.run_and_list_forced_quorum_ms(&silent_peer_facts(), TOLERATED_QUORUM_LOSS_TIME),
            []
        );
        assert!(matches!(
            watch.wait_reasons(),
            [WaitReason::Election { .. }]
        ));
        assert_eq!(
            watch.run_and_list_forced_quorum_ms(&silent_peer_facts(), Duration::from_mins(10)),
            []
        );
        assert_eq!(watch.machine.decision(), &QuorumDecision::Frozen);
    }
}

#[test]
fn stalled_node_waits_one_second_before_forcing_a_quorum() {
    let mut watch = Harness::with_survive_policy();
    assert_eq!(
        watch.run_and_list_forced_quorum_ms(&silent_peer_facts(), Duration::from_millis(2_900)),
        []
    );
    // A stall of ten seconds, during which the peer may have been sending.
    watch.now_ms += 10_000;
    assert_eq!(
        watch.run_and_list_forced_quorum_ms(&silent_peer_facts(), Duration::from_secs(1)),
        []
    );
    assert_eq!(
        watch
            .run_and_list_forced_quorum_ms(&silent_peer_facts(), SAMPLE_INTERVAL)
            .len(),
        1
    );
}

#[test]
fn local_stall_does_not_count_towards_the_wait_before_forcing_a_quorum() {
    let mut watch = Harness::with_survive_policy();
    assert_eq!(
        watch.run_and_list_forced_quorum_ms(&silent_peer_facts(), Duration::from_secs(1)),
        []
    );
    watch.now_ms += 60_000;
    assert_eq!(
        watch.run_and_list_forced_quorum_ms(&silent_peer_facts(), Duration::from_secs(2)),
        []
    );
    assert_eq!(
        watch
            .run_and_list_forced_quorum_ms(&silent_peer_facts(), Duration::from_millis(300))
            .len(),
        1
    );
}

#[test]
fn quorum_decision_is_reported_once_per_change_and_not_for_each_timer_tick() {
    let mut watch = Harness::with_survive_policy();
    let mut reports = Vec::new();
    for facts in [
        silent_peer_facts(),
        silent_peer_facts(),
        silent_peer_facts(),
        healthy_facts(),
    ] {
        watch.now_ms += 100;
        reports.extend(watch.feed_sample(&facts));
    }
    assert!(
        matches!(
            reports.as_slice(),
            [
                Action::Report(QuorumDecision::Waiting(_)),
                Action::Report(QuorumDecision::HasQuorum)
            ]
        ),
        "{reports:?}"
    );
}
