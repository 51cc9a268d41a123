//! The RIB of the node that runs FRR, with route retention during a restart.
//!
//! A route is *stale* from the loss of its source (the other node, zebra or its protocol daemon)
//! until it is advertised again. Stale routes still forward. They are removed only when their
//! protocol converges or the hold time expires.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fib::{Fib, Origin, Path};
use ipnet::IpNet;
use types::{Giid, Instant};
use wire::fpm::Message;

use crate::convergence::{Convergence, Progress, Sweep, SweepCause};
use crate::selected::{RouteAttributes, Selected, origin};

/// An input to the RIB.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Event {
    /// These protocols are spoken from now on, and stale routes held for so long at most.
    Configured(BTreeSet<Origin>, Duration),
    /// The other node had learnt these; those that are not known better are stale.
    Inherited(Fib),
    /// Zebra has connected and will say everything anew; its devices are these interfaces.
    Connected(BTreeMap<u32, Giid>),
    /// It is gone.
    Disconnected,
    /// What it said, and in which second of Unix time.
    Told(Vec<Message>, u32),
    /// A daemon of this protocol has ended.
    Ended(Origin),
    /// What those that run say of themselves.
    Observed(Origin, Progress),
    /// Time has passed.
    Tick,
}

/// The routing information base, with stale-route retention.
#[derive(Debug, Default)]
pub struct Rib {
    /// `None` without a connection.
    selected: Option<Selected>,
    learnt: Fib,
    /// A part of `learnt`.
    stale: Fib,
    protocols: BTreeMap<Origin, Convergence>,
    /// How often a daemon of each has ended.
    lives: BTreeMap<Origin, u32>,
    hold: Duration,
}

impl Rib {
    /// What packets follow, stale or not.
    pub const fn learnt(&self) -> &Fib {
        &self.learnt
    }

    /// Those of them that are stale.
    pub const fn stale(&self) -> &Fib {
        &self.stale
    }

    /// How far each protocol is.
    pub const fn protocols(&self) -> &BTreeMap<Origin, Convergence> {
        &self.protocols
    }

    /// Routes of `origin` that zebra has selected, whether they can be used or not.
    pub fn len_of(&self, origin: Origin) -> usize {
        self.selected.as_ref().map_or(0, |it| it.len_of(origin))
    }

    /// Whether zebra is there.
    pub const fn is_connected(&self) -> bool {
        self.selected.is_some()
    }

    /// When a hold time is over.
    pub fn next_deadline(&self) -> Option<Instant> {
        let holds = self.protocols.values().filter_map(Convergence::holds_since);
        holds.min().map(|since| since + self.hold)
    }

    /// One step; gives the holds that it ends.
    pub fn handle(&mut self, event: Event, now: Instant) -> Vec<Sweep> {
        match event {
            Event::Configured(spoken, hold) => {
                self.hold = hold;
                self.protocols.retain(|origin, _| spoken.contains(origin));
                for origin in spoken {
                    let protocol = self.protocols.entry(origin);
                    protocol.or_insert_with(|| Convergence::begun(now));
                }
                let all = Origin::ALL.into_iter();
                let given_up: Vec<_> = all.filter(|it| !self.protocols.contains_key(it)).collect();
                for origin in given_up {
                    self.forget(origin);
                }
            }
            Event::Inherited(routes) => self.inherit(&routes),
            Event::Connected(devices) => self.begin_anew(Some(Selected::new(devices)), now),
            Event::Disconnected => self.begin_anew(None, now),
            Event::Told(messages, unix_s) => self.hear(messages, unix_s, now),
            Event::Ended(origin) => {
                *self.lives.entry(origin).or_default() += 1;
                if let Some(protocol) = self.protocols.get_mut(&origin) {
                    protocol.restart(now);
                }
            }
            Event::Observed(origin, progress) => {
                let arrived = self.selected.as_ref().map(|it| it.len_of(origin));
                if let Some((protocol, arrived)) = self.protocols.get_mut(&origin).zip(arrived)
                    && protocol.hear((origin, progress), arrived, now)
                {
                    return vec![self.sweep(origin, SweepCause::Converged, now)];
                }
            }
            Event::Tick => {}
        }
        self.sweep_overdue(now)
    }

    fn begin_anew(&mut self, selected: Option<Selected>, now: Instant) {
        self.selected = selected;
        self.stale = self.learnt.clone();
        for protocol in self.protocols.values_mut() {
            protocol.restart(now);
        }
    }

    fn holds(&self, origin: Origin) -> bool {
        let protocol = self.protocols.get(&origin);
        protocol.is_some_and(|protocol| protocol.holds_since().is_some())
    }

    fn inherit(&mut self, routes: &Fib) {
        if routes.checksum() == self.learnt.checksum() {
            return;
        }
        let is_held = |origin| routes.len_of(origin) == 0 || self.holds(origin);
        if self.learnt.is_empty() && Origin::ALL.into_iter().all(is_held) {
            // A takeover, which copies nothing.
            (self.learnt, self.stale) = (routes.clone(), routes.clone());
            return;
        }
        for route in routes.iter() {
            if self.holds(route.path.origin()) && self.learnt.get(route.prefix).is_none() {
                self.learnt.set(route.prefix, Some(Arc::clone(route.path)));
                self.stale.set(route.prefix, Some(Arc::clone(route.path)));
            }
        }
    }

    /// Nobody will speak of these routes again.
    fn forget(&mut self, origin: Origin) {
        if self.learnt.len_of(origin) == 0 {
            return;
        }
        for route in self.learnt.iter().filter(|it| it.path.origin() == origin) {
            self.stale.set(route.prefix, Some(Arc::clone(route.path)));
        }
    }

    fn hear(&mut self, messages: Vec<Message>, unix_s: u32, now: Instant) {
        let Some(mut selected) = self.selected.take() else {
            return;
        };
        selected.begin(unix_s);
        for message in messages {
            match message {
                Message::Object(id, object) => selected.set_object(id, object),
                Message::Withdrawal(prefix) => self.withdraw(&mut selected, prefix),
                Message::Route {
                    prefix,
                    protocol,
                    via,
                } => match origin(protocol) {
                    None => self.withdraw(&mut selected, prefix),
                    Some(origin) => {
                        let advice = RouteAttributes {
                            origin,
                            life: self.life(origin),
                            is_v6: prefix.addr().is_ipv6(),
                            via,
                        };
                        // It may stand in for the route of a daemon that has ended.
                        let before = selected.get(prefix);
                        if before.is_some_and(|it| it.origin != origin && self.is_orphan(it)) {
                            self.withdraw(&mut selected, prefix);
                        }
                        self.install(prefix, selected.insert(prefix, advice), now);
                    }
                },
            }
        }
        for (prefix, path) in selected.resolve_again() {
            self.install(prefix, path, now);
        }
        self.selected = Some(selected);
    }

    fn life(&self, origin: Origin) -> u32 {
        self.lives.get(&origin).map_or(0, |life| *life)
    }

    /// Whether a daemon has said this that has ended since, and whose successor has not converged.
    fn is_orphan(&self, advice: &RouteAttributes) -> bool {
        advice.life < self.life(advice.origin) && self.holds(advice.origin)
    }

    fn install(&mut self, prefix: IpNet, path: Option<Arc<Path>>, now: Instant) {
        let Some(path) = path else {
            // Its next hops may still come.
            if self.stale.get(prefix).is_none() {
                self.learnt.set(prefix, None);
            }
            return;
        };
        // BGP's route is not given up for OSPF's, only because that one is back first.
        let stale = self.stale.get(prefix);
        if stale.is_some_and(|stale| stale.distance() < path.distance()) {
            return;
        }
        if self.stale.set(prefix, None).is_some()
            && let Some(protocol) = self.protocols.get_mut(&path.origin())
        {
            protocol.confirmed(now);
        }
        // What is only confirmed keeps its age, and nobody hears of it.
        let known = self.learnt.get(prefix);
        if !known.is_some_and(|known| known.says_the_same(&path)) {
            self.learnt.set(prefix, Some(path));
        }
    }

    fn withdraw(&mut self, selected: &mut Selected, prefix: IpNet) {
        let Some(advice) = selected.remove(prefix) else {
            return;
        };
        if self.is_orphan(&advice) {
            // Zebra tidies up behind a daemon that has ended: no neighbour has withdrawn anything.
            self.stale.set(prefix, self.learnt.get(prefix).cloned());
        } else if self.stale.get(prefix).is_none() {
            self.learnt.set(prefix, None);
        }
    }

    fn sweep_overdue(&mut self, now: Instant) -> Vec<Sweep> {
        let mut sweeps = Vec::new();
        for origin in Origin::ALL {
            let cause = match self.protocols.get(&origin) {
                None => (self.stale.len_of(origin) > 0).then_some(SweepCause::NotConfigured),
                Some(protocol) => protocol
                    .holds_since()
                    .filter(|since| now >= *since + self.hold)
                    .map(|_| SweepCause::HoldTime(protocol.awaited())),
            };
            sweeps.extend(cause.map(|cause| self.sweep(origin, cause, now)));
        }
        sweeps
    }

    fn sweep(&mut self, origin: Origin, cause: SweepCause, now: Instant) -> Sweep {
        let stale = self.stale.clone();
        for route in stale.iter().filter(|route| route.path.origin() == origin) {
            let next_best = self
                .selected
                .as_mut()
                .and_then(|it| it.path_of(route.prefix));
            self.stale.set(route.prefix, None);
            let next_best = next_best.filter(|path| path.origin() != origin);
            self.learnt.set(route.prefix, next_best);
        }
        let protocol = self.protocols.get_mut(&origin);
        let before =
            protocol.map(|it| core::mem::replace(it, Convergence::Converged { since: now }));
        let since = before.and_then(|before| before.holds_since());
        Sweep {
            origin,
            cause,
            held_for: now.saturating_since(since.unwrap_or(now)),
            swept: stale.len_of(origin),
            kept: self.learnt.len_of(origin),
        }
    }
}
