//! Judges uplinks by the users' own sessions, in each address family.
//!
//! Any answer through an uplink voids all evidence against it. Silence alone proves little, because the destinations may be
//! dead. An uplink is therefore left only if destinations that are known to work do not answer through it:
//!
//! - Several destinations that answered before have fallen silent.
//! - Or a silent destination answers a *trial*, one session on another uplink.
//!
//! An uplink that was left gets one trial at a time, and returns with its first answer.

#[cfg(test)]
mod tests;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use types::{Hop, Instant, Protocol, UplinkEvidence as Evidence};

/// The silence after which trials begin. It exceeds the interval at which established sessions are sampled.
const SUSPECT_AFTER: Duration = Duration::from_millis(1_250);
/// The same if only one or two destinations are silent, and none of them has answered through this uplink.
const SUSPECT_ON_WEAK_EVIDENCE_AFTER: Duration = Duration::from_secs(10);
/// The silence after which an uplink can fail. A fault of one node's port shows as [`Condition::GatewaySilent`] by then.
const FAIL_AFTER: Duration = Duration::from_millis(2_500);
/// How long a packet has waited before it counts as unanswered.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(800);
/// The same for a packet to a destination that has just answered through another uplink.
const RECHECK_TIMEOUT: Duration = Duration::from_millis(500);
/// The minimum time between the first and the last unanswered packet, so that one burst of loss proves nothing.
const MIN_SPAN_OF_LOSS: Duration = Duration::from_secs(1);
/// How long an unanswered packet is evidence.
const EVIDENCE_LIFETIME: Duration = Duration::from_secs(30);
/// How long a destination that has answered is expected to answer again.
const KNOWN_LIFETIME: Duration = Duration::from_mins(10);
/// A UDP flow stalls only if it was answered this recently. Otherwise it may consist of keepalives.
const CONVERSATION_GAP: Duration = Duration::from_secs(3);
/// The interval between the trials of an uplink that was left.
const TRIAL_INTERVAL: Duration = Duration::from_secs(5);
/// The delay of the first trial doubles, up to this, whenever an uplink fails again within [`RELAPSE_WINDOW`].
const MAX_HOLD_DOWN: Duration = Duration::from_secs(40);
const RELAPSE_WINDOW: Duration = Duration::from_mins(1);
const MANY_ADDRESSES: usize = 3;
const MAX_KNOWN_DESTINATIONS: usize = 1_024;
/// The most silent destinations of one uplink, apart from known ones.
const MAX_SILENT_DESTINATIONS: usize = 256;

/// An address, a protocol and a port.
pub type Destination = (IpAddr, Protocol, u16);

/// One sample of a session.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    /// The next hop on the uplink.
    pub hop: Hop,
    /// The session's initiator.
    pub host: IpAddr,
    /// What the session asks for.
    pub destination: Destination,
    /// What the session shows.
    pub evidence: Evidence,
    /// When it was observed.
    pub at: Instant,
}

/// The verdict on one next hop.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum State {
    /// Nothing speaks against it.
    #[default]
    Working,
    /// Its sessions get no answer, but nothing shows that another uplink would be better.
    Unanswered,
    /// Sessions avoid it, if they can.
    Left,
}

/// What else the node knows about a next hop.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Condition {
    /// Its gateway answers, so its sessions decide.
    Reachable,
    /// Its gateway has missed a probe, or the link check suspects this node's port. Either explains any silence.
    GatewaySilent,
    /// Its link or gateway is down, or configured probes judge it.
    JudgedOtherwise,
    /// The peer is active there, and reports this state.
    OnPeer(State),
}

/// A request to open one session on another uplink than usual.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Trial {
    /// The next hop under test.
    pub hop: Hop,
    /// Whether the session is to take `hop`, which was left. Otherwise it is to avoid `hop`.
    pub is_return: bool,
    /// The session must be for one of these.
    pub destinations: BTreeSet<Destination>,
}

/// A destination that has answered.
#[derive(Clone, Copy, Debug)]
struct Known {
    via: Hop,
    answered_at: Option<Instant>,
    expires_at: Instant,
    unanswered_since: Option<Instant>,
}

/// A destination that has not answered since the uplink's last answer.
#[derive(Clone, Copy, Debug)]
struct Silent {
    host: IpAddr,
    first_sent_at: Instant,
    last_sent_at: Instant,
    /// The number of samples. The first stall is not counted, since a last acknowledgement gets no answer.
    sends: u32,
    /// The next hop through which it had last answered.
    known_via: Option<Hop>,
    answered_elsewhere_at: Option<Instant>,
    /// When it was first asked again through this uplink after that.
    sent_again_at: Option<Instant>,
}

#[derive(Debug, Default)]
struct Uplink {
    state: State,
    is_judged: bool,
    last_answer_at: Instant,
    last_unanswered_at: Instant,
    silent: BTreeMap<Destination, Silent>,
    hold_down: Duration,
    next_trial_at: Instant,
    returned_at: Option<Instant>,
}

/// The verdicts on all uplinks of a node.
#[derive(Debug, Default)]
pub struct UplinkJudge {
    uplinks: BTreeMap<Hop, Uplink>,
    known: BTreeMap<Destination, Known>,
}

impl UplinkJudge {
    /// Takes a sample. Pass samples in the order of their times, and then call [`Self::update`].
    pub fn observe(&mut self, sample: Sample) {
        let Sample {
            hop,
            destination,
            at,
            ..
        } = sample;
        let Some(uplink) = self.uplinks.get_mut(&hop) else {
            return;
        };
        match sample.evidence {
            Evidence::Arrival => uplink.record_answer(at),
            Evidence::Answer => {
                uplink.record_answer(at);
                for other in self.uplinks.values_mut() {
                    if let Some(silent) = other.silent.get_mut(&destination) {
                        silent.answered_elsewhere_at.get_or_insert(at);
                    }
                }
                if let Some(known) = self.remember(sample) {
                    (known.via, known.answered_at, known.unanswered_since) = (hop, Some(at), None);
                }
            }
            Evidence::Idle => {
                self.remember(sample);
            }
            Evidence::Trial => uplink.next_trial_at = at + TRIAL_INTERVAL,
            Evidence::Request | Evidence::Stall if uplink.state == State::Left => {}
            Evidence::Request | Evidence::Stall => self.record_unanswered(sample),
        }
    }

    /// Judges the next hops in `conditions`, and forgets all others.
    pub fn update(&mut self, conditions: &BTreeMap<Hop, Condition>, now: Instant) {
        self.known.retain(|_, it| now < it.expires_at);
        self.uplinks.retain(|hop, _| conditions.contains_key(hop));
        for (hop, condition) in conditions {
            self.uplinks.entry(*hop).or_default().apply(*condition, now);
        }
        for hop in conditions.keys() {
            let Some(state) = self.next_state(*hop, now) else {
                continue;
            };
            if let Some(uplink) = self.uplinks.get_mut(hop) {
                uplink.enter(state, now);
            }
        }
    }

    /// Discards the verdict on `hop`, its evidence and its hold-down. Samples of `hop` count again after the next
    /// [`Self::update`].
    pub fn forget(&mut self, hop: Hop) {
        self.uplinks.remove(&hop);
    }

    /// The next hops that are not working.
    pub fn failures(&self) -> impl Iterator<Item = (Hop, State)> {
        let states = self.uplinks.iter().map(|(hop, it)| (*hop, it.state));
        states.filter(|(_, state)| *state != State::Working)
    }

    /// Whether a verdict can change within a second.
    pub fn is_undecided(&self, now: Instant) -> bool {
        let is_late = |it: &Silent| now >= it.first_sent_at + ANSWER_TIMEOUT / 4;
        let mut uplinks = self.uplinks.values();
        uplinks.any(|it| it.state == State::Left || it.is_judged && it.silent.values().any(is_late))
    }

    /// The trials that are due. Each is for one session.
    pub fn trials(&self, now: Instant) -> Vec<Trial> {
        let mut trials = Vec::new();
        for (&hop, uplink) in self.uplinks.iter().filter(|(it, _)| self.has_other(**it)) {
            let mut add = |is_return, destinations: BTreeSet<Destination>| {
                if !destinations.is_empty() {
                    trials.push(Trial {
                        hop,
                        is_return,
                        destinations,
                    });
                }
            };
            if uplink.state == State::Left && now >= uplink.next_trial_at {
                // A dead address or a one-way flow would waste the trial.
                let known = self.known.iter();
                let answering = known.filter(|(_, it)| it.unanswered_since.is_none());
                add(true, answering.map(|(it, _)| *it).collect());
            } else if uplink.is_suspect(hop, now) {
                // Known destinations have a trial of their own, which a scan of dead addresses cannot use up.
                for is_known in [true, false] {
                    let untried = uplink.overdue(now).filter(|(destination, it)| {
                        it.known_via.is_some() == is_known
                            && (it.answered_elsewhere_at.is_none() || it.sent_again_at.is_some())
                            && !self.is_silent_elsewhere(hop, destination)
                    });
                    add(false, untried.map(|(it, _)| *it).collect());
                }
            }
        }
        trials
    }

    fn remember(&mut self, sample: Sample) -> Option<&mut Known> {
        let (destination, expires_at) = (sample.destination, sample.at + KNOWN_LIFETIME);
        if self.known.len() >= MAX_KNOWN_DESTINATIONS && !self.known.contains_key(&destination) {
            let mut times: Vec<_> = self.known.values().map(|it| it.expires_at).collect();
            times.sort_unstable();
            let median = *times.get(times.len() / 2)?;
            self.known.retain(|_, it| it.expires_at > median);
        }
        let known = self.known.entry(destination).or_insert(Known {
            via: sample.hop,
            answered_at: None,
            expires_at,
            unanswered_since: None,
        });
        known.expires_at = expires_at;
        Some(known)
    }

    fn record_unanswered(&mut self, sample: Sample) {
        let Sample {
            hop,
            host,
            destination,
            at,
            ..
        } = sample;
        let (is_stall, (_, protocol, _)) = (sample.evidence == Evidence::Stall, destination);
        let Some(uplink) = self.uplinks.get_mut(&hop) else {
            return;
        };
        let known = self.known.get_mut(&destination).map(|it| {
            it.unanswered_since.get_or_insert(at);
            *it
        });
        // A destination that has stayed silent while others answered has failed by itself.
        let since = known.and_then(|it| it.unanswered_since);
        let known = if since.is_some_and(|it| it + FAIL_AFTER < uplink.last_answer_at) {
            self.known.remove(&destination);
            None
        } else {
            known
        };
        let is_current = |it: &&Silent| it.first_sent_at > uplink.last_answer_at;
        let before = uplink.silent.get(&destination).filter(is_current).copied();
        let expects_answer = protocol == Protocol::TCP
            || protocol.is_icmp()
            || before.is_some()
            || known.is_some_and(|it| {
                !is_stall
                    || it
                        .answered_at
                        .is_some_and(|last| at <= last + CONVERSATION_GAP)
            });
        if !expects_answer || at <= uplink.last_answer_at {
            return;
        }
        uplink.last_unanswered_at = at;
        let silent = match before {
            Some(it) => Silent {
                last_sent_at: at,
                sends: it.sends.saturating_add(1),
                sent_again_at: it.sent_again_at.or(it.answered_elsewhere_at.map(|_| at)),
                ..it
            },
            None if known.is_none() && uplink.silent.len() >= MAX_SILENT_DESTINATIONS => return,
            None => Silent {
                host,
                first_sent_at: at,
                last_sent_at: at,
                sends: u32::from(!is_stall),
                known_via: known.map(|it| it.via),
                answered_elsewhere_at: None,
                sent_again_at: None,
            },
        };
        uplink.silent.insert(destination, silent);
    }

    /// Whether there is another next hop of the same address family.
    fn has_other(&self, hop: Hop) -> bool {
        let mut hops = self.uplinks.keys();
        hops.any(|it| *it != hop && it.neighbor.is_ipv4() == hop.neighbor.is_ipv4())
    }

    fn is_silent_elsewhere(&self, hop: Hop, destination: &Destination) -> bool {
        let mut others = self.uplinks.iter().filter(|(it, _)| **it != hop);
        others.any(|(_, it)| it.silent.contains_key(destination))
    }

    /// The state that the evidence against `hop` calls for, if any.
    fn next_state(&self, hop: Hop, now: Instant) -> Option<State> {
        let uplink = self.uplinks.get(&hop)?;
        let overdue: Vec<_> = uplink.overdue(now).collect();
        let first = overdue.iter().map(|(_, it)| it.first_sent_at).min()?;
        let last = overdue.iter().map(|(_, it)| it.last_sent_at).max()?;
        if !uplink.is_suspect(hop, now)
            || now < uplink.last_answer_at + FAIL_AFTER
            || now < first + MIN_SPAN_OF_LOSS + ANSWER_TIMEOUT
            || last < first + MIN_SPAN_OF_LOSS
        {
            return None;
        }
        let known = || {
            overdue
                .iter()
                .copied()
                .filter(|(_, it)| it.known_via.is_some())
        };
        let only_here = known().filter(|(it, _)| !self.is_silent_elsewhere(hop, it));
        let are_several = |(addresses, sends)| addresses >= 2 && sends >= 4;
        if self.has_other(hop)
            && (are_several(count(only_here)) || uplink.has_failed_trial(hop, now))
        {
            return Some(State::Left);
        }
        let hosts: BTreeSet<_> = overdue.iter().map(|(_, it)| it.host).collect();
        let ((addresses, _), known @ (_, known_sends)) =
            (count(overdue.iter().copied()), count(known()));
        let is_widespread = addresses >= MANY_ADDRESSES && (known_sends >= 2 || hosts.len() >= 2);
        (are_several(known) || is_widespread).then_some(State::Unanswered)
    }
}

/// The number of distinct addresses among `silent`, and that of their samples.
fn count<'a>(silent: impl Iterator<Item = (&'a Destination, &'a Silent)>) -> (usize, u32) {
    let (mut addresses, mut sends) = (BTreeSet::new(), 0_u32);
    for ((address, ..), it) in silent {
        addresses.insert(address);
        sends = sends.saturating_add(it.sends);
    }
    (addresses.len(), sends)
}

impl Uplink {
    fn record_answer(&mut self, at: Instant) {
        self.last_answer_at = self.last_answer_at.max(at);
        if core::mem::take(&mut self.state) == State::Left {
            self.returned_at = Some(at);
        }
    }

    fn apply(&mut self, condition: Condition, now: Instant) {
        let answered_at = self.last_answer_at;
        self.silent.retain(|_, it| {
            it.first_sent_at > answered_at && now < it.last_sent_at + EVIDENCE_LIFETIME
        });
        self.is_judged = condition == Condition::Reachable;
        match condition {
            Condition::Reachable => {}
            Condition::GatewaySilent => self.silent.clear(),
            Condition::JudgedOtherwise => self.state = State::Working,
            Condition::OnPeer(state) => {
                self.silent.clear();
                self.last_unanswered_at = now;
                self.enter(state, now);
            }
        }
        if self.state == State::Unanswered && now >= self.last_unanswered_at + EVIDENCE_LIFETIME {
            self.state = State::Working;
        }
    }

    fn enter(&mut self, state: State, now: Instant) {
        if state == State::Left && self.state != State::Left {
            let is_relapse = self.returned_at.is_some_and(|at| now < at + RELAPSE_WINDOW);
            let longer = if is_relapse {
                self.hold_down * 2
            } else {
                Duration::ZERO
            };
            self.hold_down = longer.clamp(TRIAL_INTERVAL, MAX_HOLD_DOWN);
            self.next_trial_at = now + self.hold_down;
            self.silent.clear();
        }
        self.state = state;
    }

    /// The destinations whose answer is overdue.
    fn overdue(&self, now: Instant) -> impl Iterator<Item = (&Destination, &Silent)> {
        let silent = self.silent.iter();
        silent.filter(move |(_, it)| it.sends > 0 && now >= it.first_sent_at + ANSWER_TIMEOUT)
    }

    fn is_suspect(&self, hop: Hop, now: Instant) -> bool {
        let is_telling = |(_, it): (_, &Silent)| {
            it.known_via == Some(hop) && it.sends >= 2
                || it.sends >= 3 && now >= it.first_sent_at + SUSPECT_ON_WEAK_EVIDENCE_AFTER
        };
        self.is_judged
            && now >= self.last_answer_at + SUSPECT_AFTER
            && (count(self.overdue(now)).0 >= MANY_ADDRESSES || self.overdue(now).any(is_telling))
    }

    /// Whether another uplink has reached silent destinations of `hop`, and a server that has just recovered does not
    /// explain that.
    fn has_failed_trial(&self, hop: Hop, now: Instant) -> bool {
        let reached = || {
            self.silent
                .iter()
                .filter(|(_, it)| it.answered_elsewhere_at.is_some())
        };
        let Some(since) = reached()
            .filter_map(|(_, it)| it.answered_elsewhere_at)
            .min()
        else {
            return false;
        };
        let are_several = count(reached()).0 >= 2;
        let is_still_silent = |it: &Silent| {
            let later = Some(it.last_sent_at).filter(|at| are_several && since < *at);
            it.sent_again_at
                .or(later)
                .is_some_and(|at| at + RECHECK_TIMEOUT <= now)
        };
        // If many addresses are silent, a comparison at nearly the same time suffices.
        let is_direct = |it: &Silent| {
            it.known_via == Some(hop)
                && it.sends >= 2
                && it
                    .answered_elsewhere_at
                    .is_some_and(|at| at <= it.last_sent_at + FAIL_AFTER)
        };
        self.silent.values().any(is_still_silent)
            || count(self.overdue(now)).0 >= MANY_ADDRESSES && self.silent.values().any(is_direct)
    }
}
