//! Compares the search with brute force on small histories, and runs it on histories of a correct
//! register.

#![expect(clippy::indexing_slicing, reason = "a panic fails the test")]

use std::collections::BTreeMap;

use history::{Call, CasRegister, CommitReply, Model, Operation, Timestamp, linearize};
use proptest::prelude::*;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn linearizability_search_agrees_with_brute_force(calls in prop::collection::vec(call_strategy(), 0..6)) {
        let register = CasRegister::default();
        let mut order = Vec::new();
        let naive = is_linearizable_by_brute_force(&register, 1, &calls, &mut order);
        prop_assert_eq!(linearize(&register, 1, &calls).is_ok(), naive);
    }

    #[test]
    fn history_of_a_correct_register_is_linearizable(steps in prop::collection::vec(call_spec_strategy(), 0..60)) {
        linearize(&CasRegister::default(), 1, &simulate_register(&steps)).unwrap();
    }

    /// Checks that a correct history is rejected once one reply names a revision that never existed.
    #[test]
    fn stale_reply_with_a_nonexistent_revision_is_rejected(
        steps in prop::collection::vec(call_spec_strategy(), 1..60),
        which in any::<prop::sample::Index>(),
    ) {
        let mut calls = simulate_register(&steps);
        let at = which.index(calls.len());
        let call = calls.get_mut(at).unwrap();
        call.replied_at.get_or_insert(Timestamp(1_000));
        call.operation.outcome = CommitReply::Stale(1_000);
        prop_assert!(linearize(&CasRegister::default(), 1, &calls).is_err());
    }
}

/// Generates calls from small ranges of times and revisions, so that they overlap and conflict.
fn call_strategy() -> impl Strategy<Value = Call<Operation>> {
    let outcome = prop_oneof![
        (2..4_u64).prop_map(CommitReply::Committed),
        (1..4_u64).prop_map(CommitReply::Stale),
        Just(CommitReply::Unknown),
    ];
    (0..8_u64, 0..4_u64, 1..4_u64, outcome).prop_map(|(asked, length, base_revision, outcome)| {
        Call {
            invoked_at: Timestamp(asked),
            replied_at: (outcome != CommitReply::Unknown).then_some(Timestamp(asked + length)),
            operation: Operation {
                base_revision,
                digest: 0,
                outcome,
            },
        }
    })
}

/// Checks linearizability by brute force: tries every order of the calls, optionally omitting those without a reply.
fn is_linearizable_by_brute_force(
    register: &CasRegister,
    state: u64,
    calls: &[Call<Operation>],
    order: &mut Vec<usize>,
) -> bool {
    let waits = |at: &usize| !order.contains(at);
    let waiting: Vec<_> = (0..calls.len()).filter(waits).collect();
    if waiting.iter().all(|at| calls[*at].replied_at.is_none()) {
        return true;
    }
    for at in &waiting {
        let earlier = |other: &usize| calls[*other].replied_at < Some(calls[*at].invoked_at);
        let answered = |other: &&usize| calls[**other].replied_at.is_some();
        if waiting.iter().filter(answered).any(earlier) {
            continue;
        }
        if let Some(next) = register.step(&state, &calls[*at].operation) {
            order.push(*at);
            let found = is_linearizable_by_brute_force(register, next, calls, order);
            order.pop();
            if found {
                return true;
            }
        }
    }
    false
}

/// A generated call: the age of its base, its time in flight before and after it takes effect, whether its reply
/// arrives, and whether it is applied.
#[derive(Clone, Copy, Debug)]
struct GeneratedCall {
    base_age: u64,
    time_before_effect: u64,
    time_after_effect: u64,
    reply_received: bool,
    applied: bool,
}

fn call_spec_strategy() -> impl Strategy<Value = GeneratedCall> {
    (0..3_u64, 0..30_u64, 0..30_u64, any::<bool>(), any::<bool>()).prop_map(
        |(base_age, time_before_effect, time_after_effect, reply_received, applied)| {
            GeneratedCall {
                base_age,
                time_before_effect,
                time_after_effect,
                reply_received,
                applied,
            }
        },
    )
}

/// Runs `steps` on a correct register, one every ten time units, and returns the resulting calls.
fn simulate_register(steps: &[GeneratedCall]) -> Vec<Call<Operation>> {
    let mut newest = 1_u64;
    let mut calls = Vec::new();
    for (at, step) in (10..).step_by(10).zip(steps) {
        let base_revision = newest.saturating_sub(step.base_age);
        let applied = step.reply_received || step.applied;
        let answer = if base_revision == newest {
            newest += u64::from(applied);
            CommitReply::Committed(newest)
        } else {
            CommitReply::Stale(newest)
        };
        calls.push(Call {
            invoked_at: Timestamp(at.max(step.time_before_effect) - step.time_before_effect),
            replied_at: step
                .reply_received
                .then_some(Timestamp(at + step.time_after_effect)),
            operation: Operation {
                base_revision,
                digest: at,
                outcome: if step.reply_received {
                    answer
                } else {
                    CommitReply::Unknown
                },
            },
        });
    }
    calls
}

#[test]
fn unknown_commit_applies_only_if_its_digest_matches_the_observed_one() {
    let seen = CasRegister::new(BTreeMap::from([(2, 7)]));
    let unknown = |digest| Operation {
        base_revision: 1,
        digest,
        outcome: CommitReply::Unknown,
    };
    assert_eq!(seen.step(&1, &unknown(7)), Some(2));
    assert_eq!(seen.step(&1, &unknown(8)), None);
}
