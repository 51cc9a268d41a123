//! Probes tracked neighbours and hosts behind them from this node's own address, and runs BFD where
//! configured.

mod prober;

use std::net::IpAddr;
use std::num::NonZeroU32;
use std::os::fd::BorrowedFd;
use std::time::Duration;

use types::{Instant, MacAddr};
use vrrp_machine::tracking::SHORTEST;
use vrrp_machine::{PriorityPenalty, Standing, Tracked, Tracker};
use wire::bfd::Hops;

use crate::bfd::{Bfd, Verdict};
use crate::plan::NeighborPlan;
use crate::socket::close_elsewhere;
use crate::status::NeighborStatus;
use prober::Prober;

/// A host behind a neighbour, or a service, is not asked more often: its network is somebody else's.
const PING_INTERVAL: Duration = Duration::from_secs(1);

/// Sessions of BFD come up within this time of each other: packets go out once a second until then (RFC 5880 §6.8.3).
const BRING_UP: Duration = Duration::from_secs(3);

/// A neighbour of which something else is known now.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Change {
    pub(crate) address: IpAddr,
    pub(crate) standing: Standing,
    /// The device on which it was the other router, if its BFD has fallen silent, and for how long.
    pub(crate) deserted: Option<(String, Duration)>,
}

/// All that are tracked.
#[derive(Debug)]
pub(crate) struct Neighbors {
    interval: Duration,
    tracked: Vec<Neighbor>,
    /// The number of the next BFD session.
    number: NonZeroU32,
    frame: Vec<u8>,
}

#[derive(Debug)]
struct Neighbor {
    plan: NeighborPlan,
    tracker: Tracker,
    /// `None` while there is no device, or the kernel refuses.
    way: Option<Prober>,
    /// From where it answered last.
    mac: Option<MacAddr>,
    /// The last question by ARP or Neighbor Discovery is open.
    is_asked: bool,
    /// The one before it never got an answer.
    is_silent: bool,
    /// Begins once it is known where the neighbour is.
    bfd: Option<Bfd>,
    asked: u64,
    answered: u64,
    answered_at: Option<Instant>,
    /// What has been told.
    told: Standing,
}

impl Neighbors {
    /// Nobody yet; each will be asked once in an `interval`. `number` differs from one run of the process to the next.
    pub(crate) const fn new(interval: Duration, number: NonZeroU32) -> Self {
        Self {
            interval,
            tracked: Vec::new(),
            number,
            frame: Vec::new(),
        }
    }

    /// Sets the probe interval for the next call of [`Neighbors::follow`].
    pub(crate) const fn set_interval(&mut self, interval: Duration) {
        self.interval = interval;
    }

    /// Tracks those of `plans` from now on. What is known of one that was tracked the same way is kept.
    pub(crate) fn follow(&mut self, plans: &[NeighborPlan], now: Instant) {
        let mut before = std::mem::take(&mut self.tracked);
        let interval = self.interval;
        let neighbor = |plan: &NeighborPlan| {
            let known = before.iter().position(|known| known.plan.asks_like(plan));
            let known = known.map(|place| before.swap_remove(place));
            known.map_or_else(
                || Neighbor::new(plan.clone(), interval, now),
                |known| known.following(plan),
            )
        };
        self.tracked = plans.iter().map(neighbor).collect();
        for tracked in &mut self.tracked {
            let beside = plans
                .iter()
                .filter(|plan| plan.device == tracked.plan.device);
            let beside = u32::try_from(beside.count()).unwrap_or(u32::MAX);
            // Together no more often than one alone: there are switches that close a port at which too much ARP comes in.
            let polite = if tracked.plan.asks_a_host() {
                PING_INTERVAL
            } else {
                Duration::ZERO
            };
            let interval = interval.max(SHORTEST * beside).max(polite);
            tracked.tracker.set_interval(interval);
        }
        for left in &mut before {
            left.leave(now);
        }
        if !before.is_empty() {
            close_elsewhere(before);
        }
    }

    /// Hears who has answered, then asks whose time has come; gives back of whom something else is known.
    pub(crate) fn turn(&mut self, buffer: &mut [u8], now: Instant) -> Vec<Change> {
        let mut changes = Vec::new();
        for neighbor in &mut self.tracked {
            neighbor.hear(buffer, &mut self.frame, now);
            let had_deserted = neighbor.desertion().is_some();
            neighbor.speak_bfd(buffer, &mut self.number, now);
            // A session that has just come back may end again before anybody relies on it.
            let deserted = neighbor.desertion().filter(|_| !had_deserted);
            if neighbor.tracker.ask_at() <= now {
                neighbor.ask(&mut self.frame, now);
            }
            let standing = neighbor.tracker.standing();
            if standing != neighbor.told || deserted.is_some() {
                neighbor.told = standing;
                changes.push(Change {
                    address: neighbor.plan.address,
                    standing,
                    deserted,
                });
            }
        }
        changes
    }

    /// While the node plays dead the other one hears no BFD either.
    pub(crate) fn play_dead(&mut self, is_silent: bool) {
        let others = self.tracked.iter_mut().filter(|it| it.plan.is_other_router);
        for bfd in others.filter_map(|it| it.bfd.as_mut()) {
            bfd.is_mute = is_silent;
        }
    }

    /// The process ends: whoever speaks BFD with it need not count that as a failure.
    pub(crate) fn leave(&mut self, now: Instant) {
        for neighbor in &mut self.tracked {
            neighbor.leave(now);
        }
    }

    /// What those that are out of reach take from this node's priority. Behind a link that is down nobody can be reached, and
    /// that link has a weight of its own.
    pub(crate) fn handicap(&self, has_link: impl Fn(&str) -> bool) -> PriorityPenalty {
        let tracked = self.tracked.iter();
        let tracked = tracked.filter(|neighbor| has_link(&neighbor.plan.device));
        PriorityPenalty::of(tracked.map(|neighbor| Tracked {
            standing: neighbor.tracker.standing(),
            is_doubtful: neighbor.is_doubtful(),
            weight: neighbor.plan.weight,
        }))
    }

    /// How long after a loss it is sure that the other node would have said so if it had the same. Questions are doubted
    /// there before they are given up here, so that is only the way of a word; a session of BFD ends there a packet later.
    pub(crate) fn doubt(&self) -> Duration {
        let tracked = self.tracked.iter().filter(|it| !it.plan.is_other_router);
        let lost = tracked.filter(|neighbor| neighbor.tracker.standing() == Standing::Lost);
        let doubts = lost.map(|lost| {
            lost.spoken()
                .map_or(lost.tracker.interval() / 4, Bfd::doubt)
        });
        doubts.max().unwrap_or_default()
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let tracked = self.tracked.iter();
        let deadlines = tracked.flat_map(|neighbor| {
            let session = neighbor.bfd.as_ref().and_then(Bfd::next_deadline);
            [Some(neighbor.tracker.ask_at()), session]
        });
        deadlines.flatten().min()
    }

    /// What to poll.
    pub(crate) fn readable(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.tracked.iter().flat_map(|neighbor| {
            let way = neighbor.way.iter().flat_map(Prober::readable);
            way.chain(neighbor.bfd.as_ref().map(Bfd::readable))
        })
    }

    pub(crate) fn status(&self) -> Vec<NeighborStatus> {
        self.tracked.iter().map(Neighbor::status).collect()
    }
}

impl Neighbor {
    fn new(plan: NeighborPlan, interval: Duration, now: Instant) -> Self {
        let apart = plan.bfd.map_or(Duration::ZERO, |_| BRING_UP);
        let tracker = Tracker::new(interval, apart, now);
        let told = tracker.standing();
        Self {
            plan,
            tracker,
            way: None,
            mac: None,
            is_asked: false,
            is_silent: false,
            bfd: None,
            asked: 0,
            answered: 0,
            answered_at: None,
            told,
        }
    }

    /// The same neighbour, perhaps with another weight or behind a device that was made again.
    fn following(mut self, plan: &NeighborPlan) -> Self {
        if self.plan.found != plan.found {
            close_elsewhere((self.way.take(), self.bfd.take()));
        }
        self.plan = plan.clone();
        self
    }

    /// The session, while it says something about the neighbour: then only that counts.
    fn spoken(&self) -> Option<&Bfd> {
        let bfd = self.bfd.as_ref();
        bfd.filter(|bfd| matches!(bfd.verdict(), Verdict::Up | Verdict::Down))
    }

    /// Whether anything speaks against it, for a node that might get the role. A session of BFD that has not been up yet may be
    /// one that cannot come up, because nobody forwards there.
    fn is_doubtful(&self) -> bool {
        let is_silent = self.is_silent && self.spoken().is_none();
        self.tracker.is_doubtful() || is_silent || self.lacks_bfd()
    }

    /// One that ends the session itself is alive, and may have missed this node.
    fn desertion(&self) -> Option<(String, Duration)> {
        let bfd = self.bfd.as_ref().filter(|_| self.plan.is_other_router)?;
        Some((self.plan.device.clone(), bfd.silence()?))
    }

    fn lacks_bfd(&self) -> bool {
        let is_up = |bfd: &Bfd| bfd.verdict() != Verdict::Unknown;
        self.plan.bfd.is_some() && !self.bfd.as_ref().is_some_and(is_up)
    }

    fn hear(&mut self, buffer: &mut [u8], frame: &mut Vec<u8>, now: Instant) {
        let by_answers = self.spoken().is_none();
        let Some(way) = &mut self.way else { return };
        let heard = way.hear(&self.plan, buffer, frame);
        if let Some(mac) = heard.mac {
            if self.mac != Some(mac) {
                // The question to whoever is behind it has been waiting for that, or went nowhere.
                way.call(&self.plan, mac, self.asked, frame);
            }
            self.mac = Some(mac);
        }
        if heard.is_answered {
            self.answered += u64::from(std::mem::take(&mut self.is_asked));
            self.is_silent = false;
            self.answered_at = Some(now);
            if by_answers {
                self.tracker.answered();
            }
        }
    }

    fn speak_bfd(&mut self, buffer: &mut [u8], number: &mut NonZeroU32, now: Instant) {
        let (Some(timers), Some(mac), Some(way)) = (self.plan.bfd, self.mac, &self.way) else {
            return;
        };
        // Once for each question: a socket that cannot be had now would be tried at every step.
        if self.bfd.is_none() && self.tracker.ask_at() <= now {
            *number = number.checked_add(1).unwrap_or(NonZeroU32::MIN);
            let hops = match self.plan.gateway {
                None => Hops::One,
                Some(_) => Hops::Many,
            };
            self.bfd = Bfd::open(
                way.device,
                ((way.source, self.plan.address), hops),
                timers,
                *number,
                now,
            )
            .ok();
        }
        let Some(bfd) = &mut self.bfd else { return };
        let before = bfd.verdict();
        bfd.turn(buffer, mac, now);
        match (before, bfd.verdict()) {
            (Verdict::Up, Verdict::Down) => self.tracker.lose(),
            // Steadily: once for each question.
            (_, Verdict::Up) if self.tracker.ask_at() <= now => self.tracker.answered(),
            (Verdict::Unknown | Verdict::SwitchedOff | Verdict::Up | Verdict::Down, _) => {}
        }
    }

    /// Asks, whether or not that is possible: a device that is gone reaches nobody.
    fn ask(&mut self, frame: &mut Vec<u8>, now: Instant) {
        // Everybody is asked when one has not answered: another machine may have its address now, as that of a gateway
        // that has a standby as well.
        let known = self.mac.filter(|_| !self.is_asked);
        self.tracker.ask(now);
        self.is_silent = self.is_asked;
        self.is_asked = true;
        self.asked += 1;
        if self.way.is_none() {
            self.way = Prober::open(&self.plan);
        }
        let Some(way) = &mut self.way else { return };
        way.ask(&self.plan, known, frame);
        if let Some(mac) = self.mac {
            way.call(&self.plan, mac, self.asked, frame);
        }
    }

    fn leave(&mut self, now: Instant) {
        if let (Some(bfd), Some(mac)) = (&mut self.bfd, self.mac) {
            bfd.leave(mac, now);
        }
    }

    fn status(&self) -> NeighborStatus {
        NeighborStatus {
            address: self.plan.address,
            gateway: self.plan.gateway,
            tcp_port: self.plan.tcp_port,
            http_path: self.plan.http_path.clone(),
            http_status: self.way.as_ref().and_then(|way| way.http_status),
            device: self.plan.device.clone(),
            weight: self.plan.weight,
            is_other_router: self.plan.is_other_router,
            standing: self.tracker.standing(),
            asked: self.asked,
            answered: self.answered,
            answered_at: self.answered_at,
            lacks_bfd: self.lacks_bfd(),
            bfd: self.bfd.as_ref().map(Bfd::status),
        }
    }
}
