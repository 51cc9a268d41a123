//! Finds the kinds of frame that a shared network loses although it delivers link hellos.
//!
//! A test is a hello of one such kind, to which the peer replies. It counts as lost only if an ordinary hello has arrived
//! since, so a dead link or a stalled peer fails no test. Times are in ticks of the [link check](crate::link_check).

use std::collections::BTreeMap;

use types::Giid;

use crate::advert::Family;

/// The ticks between two tests of one kind on one network, after a reply and after a loss.
const PERIOD_TICKS: u64 = 10;
const RETRY_TICKS: u64 = 2;
/// The number of consecutive losses after which a test has failed.
const LOSSES_UNTIL_FAILED: u32 = 6;
/// The most tests per device and tick. The networks of a large trunk take turns.
const MAX_TESTS_PER_TICK: usize = 4;

/// A kind of frame that a port can lose while it passes others.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum FrameKind {
    /// A frame of the interface's full MTU, with a reply of the same size.
    Large,
    /// A broadcast frame.
    Broadcast,
    /// A frame from the virtual MAC address of this family, with a reply to that address.
    VirtualMac(Family),
}

impl FrameKind {
    /// All kinds of frame.
    pub const ALL: [Self; 4] = [
        Self::Large,
        Self::Broadcast,
        Self::VirtualMac(Family::V4),
        Self::VirtualMac(Family::V6),
    ];

    /// The number of the kind in a link hello.
    pub const fn code(self) -> u8 {
        match self {
            Self::Large => 1,
            Self::Broadcast => 2,
            Self::VirtualMac(Family::V4) => 3,
            Self::VirtualMac(Family::V6) => 4,
        }
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct TestState {
    due_at: u64,
    /// When the test was sent; `None` after its reply.
    unanswered_since: Option<u64>,
    losses: u32,
}

/// Schedules and evaluates the frame tests of one device.
#[derive(Debug, Default)]
pub struct FrameTests {
    ticks: u64,
    /// When the last hello arrived, on each network on which the peer replies to tests.
    last_hello_at: BTreeMap<Giid, u64>,
    tests: BTreeMap<(Giid, FrameKind), TestState>,
}

impl FrameTests {
    /// Handles an ordinary hello. `can_test` is whether the peer receives this node's hellos and replies to tests.
    pub fn on_hello(&mut self, interface: Giid, can_test: bool) {
        if can_test {
            self.last_hello_at.insert(interface, self.ticks);
        } else {
            self.last_hello_at.remove(&interface);
        }
    }

    /// Handles the reply to a test.
    pub fn on_reply(&mut self, interface: Giid, kind: FrameKind) {
        if let Some(test) = self.tests.get_mut(&(interface, kind)) {
            *test = TestState {
                due_at: self.ticks + PERIOD_TICKS,
                ..TestState::default()
            };
        }
    }

    /// Advances the timers, and returns the tests to send. `wanted` lists all that apply now; the others are forgotten.
    pub fn tick(
        &mut self,
        wanted: impl Iterator<Item = (Giid, FrameKind)>,
    ) -> Vec<(Giid, FrameKind)> {
        self.ticks += 1;
        let (now, hellos) = (self.ticks, &self.last_hello_at);
        let wanted = wanted.filter(|(interface, _)| hellos.contains_key(interface));
        let known = |key| (key, self.tests.get(&key).copied().unwrap_or_default());
        self.tests = wanted.map(known).collect();
        let is_due = |(interface, _): &(Giid, FrameKind), test: &TestState| {
            let is_decided = |since| hellos.get(interface).is_some_and(|at| *at > since);
            test.due_at <= now && test.unanswered_since.is_none_or(is_decided)
        };
        let tests = self.tests.iter_mut();
        let mut due: Vec<_> = tests.filter(|(key, test)| is_due(key, test)).collect();
        // Finish the tests that are in doubt first.
        due.sort_by_key(|(_, it)| {
            let is_in_doubt = it.unanswered_since.is_some() && it.losses < LOSSES_UNTIL_FAILED;
            (!is_in_doubt, it.due_at)
        });
        due.truncate(MAX_TESTS_PER_TICK);
        let send = |(key, test): (&(Giid, FrameKind), &mut TestState)| {
            let is_lost = test.unanswered_since.replace(now).is_some();
            test.losses = test.losses.saturating_add(is_lost.into());
            test.due_at = now + RETRY_TICKS;
            *key
        };
        due.into_iter().map(send).collect()
    }

    /// The networks and kinds of frame whose tests have failed.
    pub fn failed(&self) -> impl Iterator<Item = (Giid, FrameKind)> {
        let tests = self.tests.iter();
        let failed = tests.filter(|(_, it)| it.losses >= LOSSES_UNTIL_FAILED);
        failed.map(|(key, _)| *key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs `ticks` ticks on `vlans` networks, and returns the number of tests sent. `hello` is the `can_test` of the
    /// peer's hellos, if any arrive.
    fn run(
        tests: &mut FrameTests,
        (vlans, ticks): (u16, u32),
        hello: Option<bool>,
        mut passes: impl FnMut(FrameKind) -> bool,
    ) -> usize {
        let mut count = 0;
        for _ in 0..ticks {
            let wanted = (0..vlans).flat_map(|id| FrameKind::ALL.map(|kind| (Giid(id), kind)));
            let sent = tests.tick(wanted);
            assert!(sent.len() <= MAX_TESTS_PER_TICK);
            count += sent.len();
            for (interface, kind) in sent.into_iter().filter(|it| passes(it.1)) {
                tests.on_reply(interface, kind);
            }
            if let Some(can_test) = hello {
                (0..vlans).for_each(|id| tests.on_hello(Giid(id), can_test));
            }
        }
        count
    }

    #[test]
    fn lost_kind_of_frame_fails_within_five_seconds_and_recovers() {
        for (vlans, lost) in [1, 200]
            .into_iter()
            .flat_map(|n| FrameKind::ALL.map(|it| (n, it)))
        {
            let mut tests = FrameTests::default();
            run(&mut tests, (vlans, 30), Some(true), |_| true);
            run(&mut tests, (vlans, 25), Some(true), |kind| kind != lost);
            assert!(tests.failed().count() > 0 && tests.failed().all(|it| it.1 == lost));
            run(
                &mut tests,
                (vlans, 5 + u32::from(vlans)),
                Some(true),
                |_| true,
            );
            assert_eq!(tests.failed().count(), 0);
        }
    }

    #[test]
    fn peer_that_does_not_answer_tests_gets_none() {
        let mut tests = FrameTests::default();
        assert_eq!(run(&mut tests, (3, 100), Some(false), |_| false), 0);
    }

    #[test]
    fn stalled_peer_and_sporadic_loss_fail_no_test() {
        let (mut tests, mut count) = (FrameTests::default(), 0);
        for _ in 0..500 {
            run(&mut tests, (1, 1), Some(true), |_| {
                count += 1;
                count % 5 != 0
            });
            assert_eq!(tests.failed().count(), 0);
        }
        run(&mut tests, (1, 100), None, |_| false);
        assert_eq!(tests.failed().count(), 0);
    }
}
