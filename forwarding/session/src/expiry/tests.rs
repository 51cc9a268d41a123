//! Property tests of the timing wheel against a map of deadlines.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

const NANOS_PER_MS: u64 = 1_000_000;

/// Fires due timers and rearms early ones, as the table does. Returns the slots whose deadline has passed.
fn fire_due_timers(
    wheel: &mut TimerWheel,
    deadlines: &mut BTreeMap<u32, Instant>,
    now: Instant,
) -> Vec<u32> {
    let mut due = Vec::new();
    while let Some(slot) = wheel.pop_expired_slot(now) {
        let deadline = deadlines[&slot];
        if deadline <= now {
            deadlines.remove(&slot);
            due.push(slot);
        } else {
            wheel.arm(slot, deadline, now);
        }
    }
    due.sort_unstable();
    due
}

#[derive(Clone, Debug)]
enum WheelOperation {
    Arm(u32, u64),
    Disarm(u32),
    AdvanceTime(u64),
    Standby(u64),
}

fn arbitrary_operation() -> impl Strategy<Value = WheelOperation> {
    prop_oneof![
        (0..40_u32, 0..2_000_000_u64).prop_map(|(slot, ms)| WheelOperation::Arm(slot, ms)),
        (0..40_u32, 0..2_000_u64).prop_map(|(slot, ms)| WheelOperation::Arm(slot, ms)),
        (0..40_u32).prop_map(WheelOperation::Disarm),
        (0..5_000_u64).prop_map(WheelOperation::AdvanceTime),
        (0..900_000_u64).prop_map(WheelOperation::AdvanceTime),
        (0..900_000_u64).prop_map(WheelOperation::Standby),
    ]
}

proptest! {
    #[test]
    fn timers_expire_within_two_ticks_after_their_deadline(
        steps in prop::collection::vec(arbitrary_operation(), 1..60),
    ) {
        let mut now = Instant::from_nanos(12_345 * NANOS_PER_MS);
        let mut wheel = TimerWheel::new();
        wheel.resume(now);
        let mut deadlines = BTreeMap::new();
        for step in steps {
            match step {
                WheelOperation::Arm(slot, ms) => {
                    let deadline = now + Duration::from_millis(ms);
                    wheel.arm(slot, deadline, now);
                    deadlines.insert(slot, deadline);
                }
                WheelOperation::Disarm(slot) => {
                    wheel.disarm(slot);
                    deadlines.remove(&slot);
                }
                WheelOperation::AdvanceTime(ms) => {
                    now += Duration::from_millis(ms);
                    let due = fire_due_timers(&mut wheel, &mut deadlines, now);
                    let _ = due;
                    // A remaining timer may be late by the current, incomplete tick.
                    let late = deadlines.iter().find(|(_, deadline)| **deadline + TIMER_WHEEL_TICK * 2 < now);
                    prop_assert_eq!(late, None);
                }
                WheelOperation::Standby(ms) => {
                    wheel.pause();
                    let pause = Duration::from_millis(ms);
                    now += pause;
                    prop_assert_eq!(wheel.pop_expired_slot(now), None);
                    wheel.resume(now);
                    for deadline in deadlines.values_mut() {
                        *deadline += pause;
                    }
                }
            }
        }
        now += Duration::from_secs(4_000);
        fire_due_timers(&mut wheel, &mut deadlines, now);
        prop_assert!(deadlines.is_empty(), "left behind: {:?}", deadlines);
    }
}

#[test]
fn timers_armed_on_standby_are_spread_over_their_timeout() {
    let now = Instant::START;
    let mut wheel = TimerWheel::new();
    for slot in 0..10_000 {
        wheel.arm(slot, now + Duration::from_secs(100), now);
    }
    wheel.resume(now);
    let first_second = now + Duration::from_secs(1);
    let fired = core::iter::from_fn(|| wheel.pop_expired_slot(first_second)).count();
    assert!(
        (80..=120).contains(&fired),
        "{fired} of 10 000 in the first of 100 seconds"
    );
}

#[test]
fn next_timer_is_the_time_at_which_the_first_slot_fires() {
    let (start, horizon) = (
        Instant::START + TIMER_WHEEL_TICK * 7,
        Duration::from_secs(1),
    );
    let mut wheel = TimerWheel::new();
    wheel.resume(start);
    wheel.arm(0, start + TIMER_WHEEL_TICK * 50, start);
    assert_eq!(wheel.next_timer(horizon), None);
    wheel.arm(1, start + TIMER_WHEEL_TICK * 3, start);
    assert_eq!(
        wheel.next_timer(horizon),
        Some(start + TIMER_WHEEL_TICK * 3)
    );
    assert_eq!(wheel.pop_expired_slot(start + TIMER_WHEEL_TICK * 2), None);
    assert_eq!(
        wheel.pop_expired_slot(start + TIMER_WHEEL_TICK * 3),
        Some(1)
    );
    assert_eq!(wheel.pop_expired_slot(start + TIMER_WHEEL_TICK * 45), None);
    assert_eq!(
        wheel.next_timer(horizon),
        Some(start + TIMER_WHEEL_TICK * 50)
    );
    wheel.pause();
    assert_eq!(wheel.next_timer(horizon), None);
}
