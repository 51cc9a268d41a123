//! The hellos and host probes of one shared network-interface. Times are in ticks.

use std::net::IpAddr;

use types::Giid;

use super::{NetworkKind, TickInputs};

/// The ticks between two probes of a host that replies, and between two hellos to a peer that has long been silent.
const SLOW_PROBE_AND_HELLO_PERIOD_TICKS: u32 = 5;
/// The ticks for which a host counts as reachable after its reply to a probe.
const HOST_REACHABLE_AFTER_REPLY_TICKS: u32 = 10;
/// For this many ticks after a host's reply, this node does not count as isolated. If the host itself has failed, that
/// gives the peer time to stop reporting it as reachable.
const MIN_TICKS_FROM_REPLY_TO_ISOLATION: u32 = 20;
/// This node counts as isolated after this many unanswered probes to a host that the peer reaches, unless another host
/// replies.
const MISSED_PROBES_UNTIL_ISOLATED: u32 = 2;
const MISSED_PROBES_UNTIL_PARTITIONED: u32 = 6;
const NEW_NETWORK_GRACE_TICKS: u32 = 25;
/// The number of unanswered probes after which the search for a live host slows down.
const MAX_PROBES_BEFORE_BACKOFF: usize = 600;
/// The ticks without two-way hellos after which a network is reported as silent or untested.
const TICKS_UNTIL_REPORTED_SILENT: u32 = 8;

/// The maximum number of unresponsive hosts per network that are reported to the peer at a time.
const MAX_REPORTED_HOSTS_PER_NETWORK: usize = 4;
const MAX_PROBE_TARGETS_FROM_PEER: usize = 32;

/// This node's connectivity on a shared network, as measured by the link check.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Connectivity {
    /// The device has no carrier.
    NoCarrier,
    /// Hellos between this node and its peer pass both ways.
    PeerReachable,
    /// The result is pending, because hellos have just stopped or the network is new.
    Checking,
    /// Hellos do not pass between the nodes, but a host replies to probes.
    HostsReachable,
    /// A host replies to this node's probes, but the host that replies to the peer does not.
    Partitioned,
    /// Hellos do not pass between the nodes, and no known host replies to probes.
    Silent,
    /// Hellos do not pass between the nodes, and there is no known host to probe.
    Untested,
    /// A host replies to the peer's probes, but no host replies to this node's.
    Isolated,
}

impl Connectivity {
    /// Whether this node can both send and receive on the network.
    pub const fn can_send_and_receive(self) -> bool {
        matches!(
            self,
            Self::PeerReachable | Self::HostsReachable | Self::Partitioned
        )
    }
}

#[derive(Debug, Default)]
pub(super) struct NetworkConnectivityCheck {
    pub(super) kind: NetworkKind,
    hosts: Vec<IpAddr>,
    /// The host that last replied to a probe of either node. It is probed first.
    preferred_host: Option<IpAddr>,
    grace_ticks: u32,
    has_carrier: bool,
    hello_age_ticks: Option<u32>,
    /// The state of host probing; `None` while hellos pass both ways.
    probing: Option<HostProbeState>,
}

#[derive(Debug, Default)]
struct HostProbeState {
    age_ticks: u32,
    ticks_since_probe: u32,
    /// The number of probes sent to known hosts since the last reply.
    unanswered_probes: usize,
    /// The last host that replied, and the age of its reply in ticks.
    last_reply: Option<(IpAddr, u32)>,
    /// The host that replies to the peer, and the number of this node's probes that it has not answered.
    peer_host: Option<(IpAddr, u32)>,
    /// Additional hosts to probe, which the peer has reported.
    suggested_hosts: Vec<IpAddr>,
    is_isolated: bool,
}

impl NetworkConnectivityCheck {
    pub(super) fn new(kind: NetworkKind, is_startup: bool) -> Self {
        Self {
            kind,
            // On a provider's line, hellos start only when the active node knows of its peer.
            grace_ticks: if is_startup && !kind.is_line() {
                0
            } else {
                NEW_NETWORK_GRACE_TICKS
            },
            probing: Some(HostProbeState::default()),
            ..Self::default()
        }
    }

    /// Replaces the known hosts. An empty list is ignored, because neighbour entries and leases expire during an
    /// outage.
    pub(super) fn set_hosts(&mut self, hosts: &[IpAddr]) {
        if !hosts.is_empty() {
            hosts.clone_into(&mut self.hosts);
        }
    }

    /// Handles a hello from the peer, and returns whether it is the first one after a silence.
    pub(super) fn on_hello(&mut self, is_two_way: bool) -> bool {
        if is_two_way {
            (self.probing, self.grace_ticks) = (None, 0);
        } else {
            self.probing.get_or_insert_default();
        }
        self.hello_age_ticks.replace(0).is_none()
    }

    pub(super) fn on_probe_reply(&mut self, host: IpAddr) {
        let Some(probing) = &mut self.probing else {
            return;
        };
        match &mut probing.peer_host {
            Some((reported, misses)) if *reported == host => *misses = 0,
            _ if self.preferred_host == Some(host)
                || self.hosts.contains(&host)
                || probing.suggested_hosts.contains(&host) => {}
            Some(_) | None => return,
        }
        (probing.last_reply, probing.unanswered_probes) = (Some((host, 0)), 0);
        probing.is_isolated = false;
        self.preferred_host = Some(host);
    }

    /// Advances the network's timers by one tick, and detects isolation. `timeout` is the age in ticks at which the
    /// peer's last hello expires.
    pub(super) fn tick(&mut self, interface: Giid, inputs: TickInputs<'_>, timeout: u32) {
        self.has_carrier = inputs.has_carrier;
        self.grace_ticks = self.grace_ticks.saturating_sub(1);
        let hello_age = self.hello_age_ticks.map(|it| it + 1);
        self.hello_age_ticks = hello_age.filter(|it| *it < timeout);
        if !inputs.has_carrier || (self.hello_age_ticks.is_none() && self.probing.is_none()) {
            self.probing = Some(HostProbeState::default());
        }
        let Some(probing) = &mut self.probing else {
            return;
        };
        probing.age_ticks = probing.age_ticks.saturating_add(1);
        probing.ticks_since_probe = probing.ticks_since_probe.saturating_add(1);
        let aged = probing.last_reply.map(|(host, age)| (host, age + 1));
        probing.last_reply = aged.filter(|(_, age)| *age < MIN_TICKS_FROM_REPLY_TO_ISOLATION);
        let reached = inputs.peer_reachable_hosts.unwrap_or_default();
        let reported = reached.iter().find(|it| it.0 == interface);
        probing.peer_host = reported.map(|&(_, host)| {
            let known = probing.peer_host.filter(|it| it.0 == host);
            known.unwrap_or((host, 0))
        });
        if let Some((host, MISSED_PROBES_UNTIL_ISOLATED..)) = probing.peer_host
            && probing.last_reply.is_none()
            && self.grace_ticks == 0
        {
            probing.is_isolated = true;
            self.preferred_host = Some(host);
        }
        // A node without a peer uses every link that has a carrier.
        probing.is_isolated &= inputs.peer_reachable_hosts.is_some();
        // A standby cannot probe a provider's line, so its isolation lasts only while its peer reaches the provider.
        probing.is_isolated &= !self.kind.is_line() || probing.peer_host.is_some();
    }

    pub(super) const fn receives_peer_hellos(&self) -> bool {
        self.hello_age_ticks.is_some()
    }

    /// The ticks between two hellos. Hellos to an absent peer are flooded, so they are sent less often, except
    /// on a provider's line, where the standby depends on them.
    pub(super) fn hello_interval_ticks(&self) -> u32 {
        let probing = self.probing.as_ref();
        let is_absent = self.hello_age_ticks.is_none()
            && probing.is_some_and(|it| it.age_ticks > TICKS_UNTIL_REPORTED_SILENT);
        if is_absent && !self.kind.is_line() {
            SLOW_PROBE_AND_HELLO_PERIOD_TICKS
        } else {
            1
        }
    }

    /// The urgency of this network's next host probe, and the ticks that it has waited; `None` if no probe is due.
    pub(super) fn probe_urgency_and_ticks_waited(&self, may_search: bool) -> Option<(u8, u32)> {
        let probing = self.probing.as_ref().filter(|_| self.has_carrier)?;
        let is_due = probing.ticks_since_probe >= SLOW_PROBE_AND_HELLO_PERIOD_TICKS;
        let known = self.hosts_in_probe_order().count();
        // The slow rate would take too long for more than a few hosts.
        let is_searching = probing.unanswered_probes < known
            || (known > MAX_REPORTED_HOSTS_PER_NETWORK
                && probing.unanswered_probes < MAX_PROBES_BEFORE_BACKOFF
                && !probing.is_isolated);
        let urgency = match probing.peer_host {
            // Finish one network's test first: that suffices for a dead trunk.
            Some((_, misses @ ..MISSED_PROBES_UNTIL_ISOLATED)) if probing.last_reply.is_none() => {
                return Some((2, misses));
            }
            Some(_) if is_due => 1,
            _ if self.answering_host().is_some() && is_due => 1,
            _ if probing.last_reply.is_some() && probing.unanswered_probes == 0 => return None,
            _ if may_search && (is_searching || is_due && known > 0) => 0,
            Some(_) | None => return None,
        };
        Some((urgency, probing.ticks_since_probe))
    }

    /// Returns the one or two hosts to probe now.
    pub(super) fn next_probe_targets(&mut self) -> Vec<IpAddr> {
        let candidates: Vec<_> = self.hosts_in_probe_order().collect();
        let Some(probing) = &mut self.probing else {
            return Vec::new();
        };
        let is_refresh = probing.last_reply.is_some() && probing.unanswered_probes == 0;
        // Each round includes the host that is most likely to answer.
        let mut hosts = Vec::from_iter(probing.peer_host.map(|it| it.0).or(self.preferred_host));
        let count = if is_refresh { 1 } else { 2 - hosts.len() };
        let next = probing.unanswered_probes.checked_rem(candidates.len());
        let others = candidates.into_iter().skip(next.unwrap_or(0)).take(count);
        probing.unanswered_probes += others.len();
        hosts.extend(others);
        probing.ticks_since_probe = 0;
        if let Some((_, misses)) = &mut probing.peer_host {
            *misses = misses.saturating_add(1);
        }
        hosts.dedup();
        hosts
    }

    fn hosts_in_probe_order(&self) -> impl Iterator<Item = IpAddr> {
        let hosts = self.hosts.iter().copied();
        let others = hosts.filter(|it| Some(*it) != self.preferred_host);
        let suggested = self.probing.iter().flat_map(|it| &it.suggested_hosts);
        let preferred = self.preferred_host.into_iter();
        preferred.chain(others).chain(suggested.copied())
    }

    /// The next hosts to be probed, for reporting to the peer; empty while a host replies or this node is isolated.
    pub(super) fn unanswered_hosts(&self) -> impl Iterator<Item = IpAddr> {
        let probing = self.probing.as_ref().filter(|_| self.has_carrier);
        let probing = probing.filter(|it| it.last_reply.is_none() && !it.is_isolated);
        let next = probing.and_then(|it| it.unanswered_probes.checked_rem(self.hosts.len()));
        let count = next.map_or(0, |_| self.hosts.len().min(MAX_REPORTED_HOSTS_PER_NETWORK));
        let hosts = self.hosts.iter().copied().cycle();
        hosts.skip(next.unwrap_or(0)).take(count)
    }

    pub(super) fn add_probe_target_from_peer(&mut self, host: IpAddr) {
        if let Some(probing) = &mut self.probing {
            // No host answers the peer either, so the fault is now shared.
            probing.is_isolated &= probing.peer_host.is_some();
        }
        if self.hosts_in_probe_order().all(|it| it != host)
            && let Some(probing) = &mut self.probing
            && probing.suggested_hosts.len() < MAX_PROBE_TARGETS_FROM_PEER
        {
            probing.suggested_hosts.push(host);
        }
    }

    pub(super) fn answering_host(&self) -> Option<IpAddr> {
        let (host, age) = self.probing.as_ref()?.last_reply?;
        (age < HOST_REACHABLE_AFTER_REPLY_TICKS).then_some(host)
    }

    pub(super) fn state(&self) -> Connectivity {
        let Some(probing) = &self.probing else {
            return Connectivity::PeerReachable;
        };
        match (probing.last_reply, probing.peer_host) {
            _ if !self.has_carrier => Connectivity::NoCarrier,
            _ if probing.is_isolated => Connectivity::Isolated,
            (Some(_), Some((_, MISSED_PROBES_UNTIL_PARTITIONED..))) => Connectivity::Partitioned,
            (Some(_), _) => Connectivity::HostsReachable,
            _ if self.grace_ticks > 0 || probing.age_ticks < TICKS_UNTIL_REPORTED_SILENT => {
                Connectivity::Checking
            }
            _ if self.hosts_in_probe_order().next().is_some() => Connectivity::Silent,
            (None, _) => Connectivity::Untested,
        }
    }
}
