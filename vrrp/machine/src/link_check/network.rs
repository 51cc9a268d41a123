//! The hellos and host probes of one shared network-interface. Times are in ticks.

use std::net::IpAddr;

use types::Giid;

use super::Observed;

/// Between two probes of a host that answers, and between two hellos to a peer that has long been silent.
const SLOW_PERIOD: u32 = 5;
/// For how long an answer counts.
const ANSWER_LIFETIME: u32 = 10;
/// The time after an answer in which this node is not isolated. If the host has failed, the peer stops reporting it meanwhile.
const ANSWER_HOLD: u32 = 20;
/// Unanswered probes of the peer's host that prove isolation, or a partition if other hosts answer.
const ISOLATED_AFTER: u32 = 2;
const PARTITIONED_AFTER: u32 = 6;
/// For the peer to apply the commit that added a network.
const COMMIT_GRACE: u32 = 25;
/// The unanswered probes after which a search for a live host slows down.
const FAST_PROBES: usize = 600;
/// The time without hellos before that is reported.
const REPORT_AFTER: u32 = 8;

/// The silent hosts that are reported at a time, and the most that are kept from the reports of the peer.
const REPORTED_HOSTS: usize = 4;
const MAX_SUGGESTED: usize = 32;

/// What this node has measured on a shared network.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Connectivity {
    /// The device has no carrier.
    NoCarrier,
    /// Hellos pass both ways.
    Peer,
    /// Hellos have just stopped, or the network is new.
    Checking,
    /// Hellos do not pass, but a host answers.
    Hosts,
    /// A host answers, but the one that answers the peer does not.
    Partitioned,
    /// Hellos do not pass, and no known host answers.
    Silent,
    /// Hellos do not pass, and no host is known.
    Untested,
    /// A host answers the peer, and none answers this node.
    Isolated,
}

impl Connectivity {
    /// Whether this node can both send and receive on the network.
    pub const fn passes_frames(self) -> bool {
        matches!(self, Self::Peer | Self::Hosts | Self::Partitioned)
    }
}

#[derive(Debug, Default)]
pub(super) struct Network {
    hosts: Vec<IpAddr>,
    /// The host that last answered either node. It is probed first.
    preferred: Option<IpAddr>,
    grace: u32,
    has_carrier: bool,
    /// The age of the peer's last hello.
    hello_age: Option<u32>,
    /// `None` while hellos pass both ways.
    probing: Option<Probing>,
}

#[derive(Debug, Default)]
struct Probing {
    age: u32,
    since_probe: u32,
    /// Probes of known hosts since the last answer.
    unanswered: usize,
    /// The last host that answered, and the age of its answer.
    answer: Option<(IpAddr, u32)>,
    /// The host that answers the peer, and the probes that it has not answered here.
    peer_host: Option<(IpAddr, u32)>,
    /// Hosts that only the peer knows.
    suggested: Vec<IpAddr>,
    is_isolated: bool,
}

impl Network {
    pub(super) fn new(is_startup: bool) -> Self {
        Self {
            grace: if is_startup { 0 } else { COMMIT_GRACE },
            probing: Some(Probing::default()),
            ..Self::default()
        }
    }

    /// An empty list changes nothing, because neighbour entries and leases expire during an outage.
    pub(super) fn set_hosts(&mut self, hosts: &[IpAddr]) {
        if !hosts.is_empty() {
            hosts.clone_into(&mut self.hosts);
        }
    }

    /// Returns whether this hello ends a silence.
    pub(super) fn hello(&mut self, hears_us: bool) -> bool {
        if hears_us {
            (self.probing, self.grace) = (None, 0);
        } else {
            self.probing.get_or_insert_default();
        }
        self.hello_age.replace(0).is_none()
    }

    pub(super) fn answered(&mut self, host: IpAddr) {
        let Some(probing) = &mut self.probing else {
            return;
        };
        match &mut probing.peer_host {
            Some((reported, misses)) if *reported == host => *misses = 0,
            _ if self.preferred == Some(host)
                || self.hosts.contains(&host)
                || probing.suggested.contains(&host) => {}
            Some(_) | None => return,
        }
        (probing.answer, probing.unanswered) = (Some((host, 0)), 0);
        probing.is_isolated = false;
        self.preferred = Some(host);
    }

    /// `timeout` is the age at which the peer's last hello expires.
    pub(super) fn tick(&mut self, interface: Giid, seen: Observed<'_>, timeout: u32) {
        self.has_carrier = seen.has_carrier;
        self.grace = self.grace.saturating_sub(1);
        self.hello_age = self.hello_age.map(|it| it + 1).filter(|it| *it < timeout);
        if !seen.has_carrier || (self.hello_age.is_none() && self.probing.is_none()) {
            self.probing = Some(Probing::default());
        }
        let Some(probing) = &mut self.probing else {
            return;
        };
        probing.age = probing.age.saturating_add(1);
        probing.since_probe = probing.since_probe.saturating_add(1);
        let aged = probing.answer.map(|(host, age)| (host, age + 1));
        probing.answer = aged.filter(|(_, age)| *age < ANSWER_HOLD);
        let reached = seen.peer_reaches.unwrap_or_default();
        let reported = reached.iter().find(|it| it.0 == interface);
        probing.peer_host = reported.map(|&(_, host)| {
            let known = probing.peer_host.filter(|it| it.0 == host);
            known.unwrap_or((host, 0))
        });
        if let Some((host, ISOLATED_AFTER..)) = probing.peer_host
            && probing.answer.is_none()
            && self.grace == 0
        {
            probing.is_isolated = true;
            self.preferred = Some(host);
        }
        // A node without a peer uses every link that has a carrier.
        probing.is_isolated &= seen.peer_reaches.is_some();
    }

    pub(super) const fn hears_peer(&self) -> bool {
        self.hello_age.is_some()
    }

    /// Hellos to an absent peer are flooded, so they slow down.
    pub(super) fn hello_period(&self) -> u32 {
        let probing = self.probing.as_ref();
        let is_absent = self.hello_age.is_none() && probing.is_some_and(|it| it.age > REPORT_AFTER);
        if is_absent { SLOW_PERIOD } else { 1 }
    }

    /// The urgency and waiting time of the next probe; `None` if none is due.
    pub(super) fn probe_priority(&self, may_search: bool) -> Option<(u8, u32)> {
        let probing = self.probing.as_ref().filter(|_| self.has_carrier)?;
        let is_due = probing.since_probe >= SLOW_PERIOD;
        let known = self.candidates().count();
        // The slow rate would take too long for more than a few hosts.
        let is_searching = probing.unanswered < known
            || (known > REPORTED_HOSTS && probing.unanswered < FAST_PROBES && !probing.is_isolated);
        let urgency = match probing.peer_host {
            // Finish one network's test first: that suffices for a dead trunk.
            Some((_, misses @ ..ISOLATED_AFTER)) if probing.answer.is_none() => {
                return Some((2, misses));
            }
            Some(_) if is_due => 1,
            _ if self.answering_host().is_some() && is_due => 1,
            _ if probing.answer.is_some() && probing.unanswered == 0 => return None,
            _ if may_search && (is_searching || is_due && known > 0) => 0,
            Some(_) | None => return None,
        };
        Some((urgency, probing.since_probe))
    }

    /// Returns the one or two hosts to probe now.
    pub(super) fn probe(&mut self) -> Vec<IpAddr> {
        let candidates: Vec<_> = self.candidates().collect();
        let Some(probing) = &mut self.probing else {
            return Vec::new();
        };
        let is_refresh = probing.answer.is_some() && probing.unanswered == 0;
        // Each round includes the host that is most likely to answer.
        let mut hosts = Vec::from_iter(probing.peer_host.map(|it| it.0).or(self.preferred));
        let count = if is_refresh { 1 } else { 2 - hosts.len() };
        let next = probing.unanswered.checked_rem(candidates.len());
        let others = candidates.into_iter().skip(next.unwrap_or(0)).take(count);
        probing.unanswered += others.len();
        hosts.extend(others);
        probing.since_probe = 0;
        if let Some((_, misses)) = &mut probing.peer_host {
            *misses = misses.saturating_add(1);
        }
        hosts.dedup();
        hosts
    }

    fn candidates(&self) -> impl Iterator<Item = IpAddr> {
        let hosts = self.hosts.iter().copied();
        let others = hosts.filter(|it| Some(*it) != self.preferred);
        let suggested = self.probing.iter().flat_map(|it| &it.suggested).copied();
        self.preferred.into_iter().chain(others).chain(suggested)
    }

    /// The next hosts to be probed, while none answers.
    pub(super) fn unanswered(&self) -> impl Iterator<Item = IpAddr> {
        let probing = self.probing.as_ref().filter(|_| self.has_carrier);
        let probing = probing.filter(|it| it.answer.is_none() && !it.is_isolated);
        let next = probing.and_then(|it| it.unanswered.checked_rem(self.hosts.len()));
        let count = next.map_or(0, |_| self.hosts.len().min(REPORTED_HOSTS));
        let hosts = self.hosts.iter().copied().cycle();
        hosts.skip(next.unwrap_or(0)).take(count)
    }

    pub(super) fn suggest(&mut self, host: IpAddr) {
        if let Some(probing) = &mut self.probing {
            // No host answers the peer either, so the fault is now shared.
            probing.is_isolated &= probing.peer_host.is_some();
        }
        if self.candidates().all(|it| it != host)
            && let Some(probing) = &mut self.probing
            && probing.suggested.len() < MAX_SUGGESTED
        {
            probing.suggested.push(host);
        }
    }

    pub(super) fn answering_host(&self) -> Option<IpAddr> {
        let (host, age) = self.probing.as_ref()?.answer?;
        (age < ANSWER_LIFETIME).then_some(host)
    }

    pub(super) fn state(&self) -> Connectivity {
        let Some(probing) = &self.probing else {
            return Connectivity::Peer;
        };
        match (probing.answer, probing.peer_host) {
            _ if !self.has_carrier => Connectivity::NoCarrier,
            _ if probing.is_isolated => Connectivity::Isolated,
            (Some(_), Some((_, PARTITIONED_AFTER..))) => Connectivity::Partitioned,
            (Some(_), _) => Connectivity::Hosts,
            _ if self.grace > 0 || probing.age < REPORT_AFTER => Connectivity::Checking,
            _ if self.candidates().next().is_some() => Connectivity::Silent,
            (None, _) => Connectivity::Untested,
        }
    }
}
