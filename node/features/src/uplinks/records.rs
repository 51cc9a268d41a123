//! The state of each uplink that both nodes keep, and the rule by which they merge it.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use config::valid::{Ipv6Lease, LeasedAddress, NetworkInterface, PppoeSession, UplinkLeases};
use serde::{Deserialize, Serialize};
use types::{Giid, Instant, NodeId};

use super::PrefixLifetimes;
use super::reports::ClientReports;

/// The version's step for a state that the provider has confirmed. Any other change counts 1, so that a node which
/// starts with an outdated file does not overtake its peer's newer session.
const CONFIRMED_VERSION_STEP: u64 = 1 << 16;

pub(super) type Records = BTreeMap<Giid, Record>;

/// Orders the states of one uplink. The node's ID keeps those of two active nodes apart.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(super) struct Version {
    counter: u64,
    node: u64,
}

impl Version {
    pub(super) fn next(self, node: NodeId, is_confirmed: bool) -> Self {
        let step = if is_confirmed {
            CONFIRMED_VERSION_STEP
        } else {
            1
        };
        Self {
            counter: self.counter.saturating_add(step),
            node: node.0.into(),
        }
    }

    /// Whether the provider has confirmed a change between `other` and this version.
    const fn is_confirmed_after(self, other: Self) -> bool {
        self.counter.saturating_sub(other.counter) > CONFIRMED_VERSION_STEP / 2
    }
}

/// What a node needs to continue the clients of one uplink. The file and the peer's messages contain it.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub(super) struct StoredState {
    pub(super) version: Version,
    pub(super) pppoe: Option<pppoe::Checkpoint>,
    pub(super) last_pppoe_resolvers: Vec<Ipv4Addr>,
    pub(super) ipv6: Option<ipv6_client::Checkpoint>,
}

impl StoredState {
    /// Returns the state with `elapsed` subtracted from its lifetimes.
    pub(super) fn aged(mut self, elapsed: Duration) -> Self {
        self.ipv6 = self.ipv6.map(|it| it.aged(elapsed));
        self
    }
}

/// A node's copy of the state of one uplink.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub struct Record {
    pub(super) state: StoredState,
    /// Whether the node that holds this copy runs the uplink's clients.
    pub(super) is_active: bool,
    pub(super) reports: ClientReports,
    /// The ended or renegotiated session whose addresses the uplink still keeps.
    pub(super) ended_session: Option<pppoe::Checkpoint>,
    /// When the active node clears `ended_session`.
    #[serde(skip)]
    pub(super) hold_ends_at: Instant,
    /// The time from which the lifetimes in `state` count.
    #[serde(skip)]
    pub(super) stored_at: Instant,
}

impl Record {
    /// The state with the lifetimes that remain at `now`.
    pub(super) fn state_at(&self, now: Instant) -> StoredState {
        self.state
            .clone()
            .aged(now.saturating_since(self.stored_at))
    }

    /// Holds the stored session's addresses for `hold_time`, if there is one, and releases those whose time is over.
    pub(super) fn update_address_hold(&mut self, hold_time: Option<Duration>, now: Instant) {
        if let Some(hold_time) = hold_time
            && let Some(mut session) = self.state.pppoe.clone()
        {
            // A provider may end one address family after the other.
            if let Some(held) = self.ended_session.take() {
                session.ipv4 = session.ipv4.or(held.ipv4);
                session.ipv6 = session.ipv6.or(held.ipv6);
            }
            self.ended_session = Some(session);
            self.hold_ends_at = now + hold_time;
        } else if now >= self.hold_ends_at {
            self.ended_session = None;
        }
    }

    /// Merges the peer's copy into that of `node`. Returns whether the state was replaced.
    ///
    /// A standby takes the active node's confirmed state whatever its version, so after two active nodes the winner's session
    /// stays. An active node takes a standby's state only if the provider has confirmed it later than its own, as after
    /// a start with an outdated file. What a node gave up while its port was blocked is thus never taken.
    pub(super) fn merge(&mut self, theirs: Self, node: NodeId, now: Instant) -> bool {
        let (own_version, their_version) = (self.state.version, theirs.state.version);
        let is_replaced = match (self.is_active, theirs.is_active) {
            (true, true) => false,
            (true, false) => {
                their_version.is_confirmed_after(own_version) && !self.reports.is_confirmed()
            }
            (false, true) if theirs.reports.is_confirmed() => their_version != own_version,
            (false, _) => their_version > own_version,
        };
        if is_replaced {
            (self.state, self.stored_at) = (theirs.state, now);
        } else if !theirs.is_active && their_version > own_version {
            // This state must also win if both nodes restart before the next exchange.
            self.state.version = their_version.next(node, true);
        }
        if !self.is_active && theirs.is_active {
            (self.reports, self.ended_session) = (theirs.reports, theirs.ended_session);
        }
        is_replaced
    }

    /// Adds what the provider has assigned to `interface` to `leases`.
    pub(super) fn add_leases(&self, interface: &NetworkInterface, leases: &mut UplinkLeases) {
        let (giid, state) = (interface.giid, &self.state);
        leases
            .pppoe
            .extend(state.pppoe.as_ref().map(|it| (giid, pppoe_session(it))));
        let held = self
            .ended_session
            .as_ref()
            .and_then(|it| pppoe_session(it).ipv4);
        leases
            .held_pppoe_addresses
            .extend(held.map(|it| (giid, it)));
        if !state.last_pppoe_resolvers.is_empty() {
            leases
                .last_pppoe_resolvers
                .insert(giid, state.last_pppoe_resolvers.clone());
        }
        // The LANs keep their subnets while PPPoE is down, but the uplink has no route.
        let has_link = interface.pppoe.is_none()
            || state
                .pppoe
                .iter()
                .chain(&self.ended_session)
                .any(|it| it.ipv6.is_some());
        if let Some(checkpoint) = &state.ipv6
            && let Some(link_local) = checkpoint.link_local()
        {
            let lease = Ipv6Lease {
                link_local,
                router: checkpoint.router().filter(|_| has_link),
                addresses: checkpoint.addresses(),
                prefix: checkpoint.prefix(),
                stale_prefixes: checkpoint.stale_prefixes(),
                resolvers: checkpoint.resolvers(),
                mtu: checkpoint.mtu(),
            };
            leases.ipv6.insert(giid, lease);
        }
    }

    pub(super) fn prefix_lifetimes(&self) -> Option<PrefixLifetimes> {
        let lifetimes = self.state.ipv6.as_ref()?.prefix_lifetimes()?;
        Some(PrefixLifetimes {
            preferred_until: self.stored_at + lifetimes.preferred,
            valid_until: self.stored_at + lifetimes.valid,
        })
    }
}

fn pppoe_session(checkpoint: &pppoe::Checkpoint) -> PppoeSession {
    PppoeSession {
        id: checkpoint.session_id,
        concentrator: checkpoint.concentrator,
        magic_number: checkpoint.magic_number,
        mtu: checkpoint.mtu,
        ipv4: checkpoint.ipv4.as_ref().map(|it| LeasedAddress {
            address: it.local.into(),
            gateway: it.peer,
            resolvers: it.resolvers.clone(),
            ..LeasedAddress::default()
        }),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::reports::ClientReport;
    use super::*;

    const NODE_A: NodeId = NodeId(1);
    const NODE_B: NodeId = NodeId(2);

    /// A standby's record that `node` wrote. Its resolver tells the writers apart.
    pub(in crate::uplinks) fn standby_record(node: NodeId, counter: u64) -> Record {
        let state = StoredState {
            version: Version {
                counter,
                node: node.0.into(),
            },
            last_pppoe_resolvers: vec![Ipv4Addr::new(
                192,
                0,
                2,
                if node == NODE_A { 1 } else { 2 },
            )],
            ..StoredState::default()
        };
        Record {
            state,
            ..Record::default()
        }
    }

    fn active_record(node: NodeId, counter: u64, is_confirmed: bool) -> Record {
        let mut record = standby_record(node, counter);
        record.is_active = true;
        record.reports.pppoe = Some(ClientReport {
            is_up: true,
            is_confirmed,
            ..ClientReport::default()
        });
        record
    }

    #[test]
    fn winner_of_two_active_nodes_keeps_its_session_despite_a_lower_version() {
        let (mut winner, mut loser) = (
            active_record(NODE_A, 3, true),
            active_record(NODE_B, 9, true),
        );
        assert!(!winner.merge(loser.clone(), NODE_A, Instant::START));
        assert!(!loser.merge(winner.clone(), NODE_B, Instant::START));
        loser.is_active = false;
        assert!(loser.clone().merge(winner.clone(), NODE_B, Instant::START));
        assert!(!winner.merge(loser.clone(), NODE_A, Instant::START));
        // Both nodes restart, so neither is active.
        winner.is_active = false;
        assert!(loser.merge(winner.clone(), NODE_B, Instant::START));
        assert_eq!(loser.state, winner.state);
        assert_eq!(
            loser.state.last_pppoe_resolvers,
            [Ipv4Addr::new(192, 0, 2, 1)]
        );
    }

    #[test]
    fn restored_session_yields_to_the_one_that_the_peer_dialled_later() {
        let (mut restored, mut peer) = (active_record(NODE_A, 3, false), standby_record(NODE_B, 3));
        peer.state.version = peer.state.version.next(NODE_B, true);
        for _ in 0..5 {
            restored.state.version = restored.state.version.next(NODE_A, false);
        }
        assert!(!peer.merge(restored.clone(), NODE_B, Instant::START));
        assert!(restored.merge(peer.clone(), NODE_A, Instant::START));
        assert_eq!(restored.state, peer.state);
    }

    #[test]
    fn unconfirmed_active_node_takes_only_a_state_that_the_provider_confirmed_later() {
        let mut active = active_record(NODE_A, 3, false);
        assert!(!active.merge(standby_record(NODE_B, 2), NODE_A, Instant::START));
        let dialled = standby_record(NODE_B, 3 + CONFIRMED_VERSION_STEP);
        assert!(active.merge(dialled.clone(), NODE_A, Instant::START));
        assert_eq!(active.state, dialled.state);
    }

    #[test]
    fn what_a_node_gave_up_behind_a_blocked_port_is_replaced_on_both_nodes() {
        let (mut active, mut blocked) =
            (active_record(NODE_A, 3, false), standby_record(NODE_B, 9));
        assert!(!active.merge(blocked.clone(), NODE_A, Instant::START));
        assert!(blocked.merge(active.clone(), NODE_B, Instant::START));
        assert_eq!(
            blocked.state.last_pppoe_resolvers,
            [Ipv4Addr::new(192, 0, 2, 1)]
        );
    }

    #[test]
    fn repeated_message_updates_the_reports_but_not_the_lifetimes() {
        let (mut standby, later) = (
            standby_record(NODE_A, 3),
            Instant::START + Duration::from_secs(5),
        );
        assert!(!standby.merge(active_record(NODE_A, 3, true), NODE_B, later));
        assert!(standby.reports.is_confirmed() && !standby.is_active);
        assert_eq!(standby.stored_at, Instant::START);
    }
}
