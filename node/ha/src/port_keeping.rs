//! Decides which source ports a node may keep, so that two nodes never give the same NAT port to two hosts.
//!
//! A kept port can be any port, so only a node that knows all sessions may keep every one. Of two nodes without contact, at
//! most one keeps ports: the one with a quorum or, if there is no witness, the one that was active before.

use core::time::Duration;

use types::Instant;

use crate::sync_state::PeerReachability;

/// The time in which the last sessions of a node arrive after it has handed a role over.
const HANDOVER_DELAY: Duration = Duration::from_millis(200);
/// The time in which an isolated node learns that it has no quorum, and in which a reunited pair exchanges its sessions.
const PARTITION_DELAY: Duration = Duration::from_secs(2);
/// How long a node that has contact with its peer waits for the state group.
const MAX_WAIT_FOR_LOG: Duration = Duration::from_secs(5);

/// The source ports that a node's new sessions may keep.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum KeptPorts {
    /// Every free port.
    All,
    /// Those that the peer does not allocate.
    NotThePeers,
    /// None, because the peer may be keeping them.
    #[default]
    None,
}

/// The roles of both nodes, as far as this node knows them.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Roles {
    /// Whether the peer's heartbeats arrive.
    pub peer: PeerReachability,
    /// A bit for each redundancy group in which this node is active.
    pub own_groups: u8,
    /// The same for the peer; 0 while it is unreachable.
    pub peer_groups: u8,
}

/// The inputs of the decision.
#[derive(Clone, Copy, Debug)]
pub struct PortKeepingFacts {
    /// The roles of both nodes.
    pub roles: Roles,
    /// Whether the cluster has a witness.
    pub has_witness: bool,
    /// Whether the state group has a leader that this node reaches.
    pub has_quorum: bool,
    /// Whether this node has applied the state group's log.
    pub is_log_applied: bool,
}

/// Follows the roles and the quorum.
#[derive(Clone, Copy, Debug, Default)]
pub struct PortKeeping {
    kept: KeptPorts,
    roles: Option<(Roles, Instant)>,
    quorum_since: Option<Instant>,
    /// How long the peer's latest sessions may need to arrive.
    delay: Duration,
}

impl PortKeeping {
    /// Returns the ports that may be kept at `now`.
    pub fn update(&mut self, facts: PortKeepingFacts, now: Instant) -> KeptPorts {
        let roles = facts.roles;
        let changed_at = self.record_roles(roles, now);
        self.quorum_since = facts.has_quorum.then(|| self.quorum_since.unwrap_or(now));
        let has_waited = |delay| {
            let since = self.quorum_since;
            since.is_some_and(|it| now >= it.max(changed_at) + delay)
        };
        self.kept = match roles.peer {
            PeerReachability::NoPeer => KeptPorts::All,
            _ if roles.own_groups == 0 || roles.own_groups & roles.peer_groups != 0 => {
                KeptPorts::None
            }
            PeerReachability::Unreachable => {
                let is_incumbent = !facts.has_witness && self.kept != KeptPorts::None;
                if is_incumbent || has_waited(PARTITION_DELAY) {
                    KeptPorts::NotThePeers
                } else {
                    KeptPorts::None
                }
            }
            PeerReachability::Reachable => {
                let has_sessions = self.delay.is_zero()
                    || facts.is_log_applied && has_waited(self.delay)
                    || now >= changed_at + MAX_WAIT_FOR_LOG;
                if has_sessions {
                    self.delay = Duration::ZERO;
                    KeptPorts::All
                } else {
                    self.kept
                }
            }
        };
        self.kept
    }

    /// Whether the result can change without a change of the facts.
    pub fn is_settling(&self, now: Instant) -> bool {
        self.kept != KeptPorts::All
            && self.roles.is_some_and(|(roles, changed_at)| {
                let since = self.quorum_since.unwrap_or(changed_at).max(changed_at);
                roles.own_groups != 0 && now < since + MAX_WAIT_FOR_LOG
            })
    }

    /// Returns when this node's roles or its contact with the peer last changed.
    fn record_roles(&mut self, roles: Roles, now: Instant) -> Instant {
        let (before, mut changed_at) = self.roles.unwrap_or((roles, now));
        if roles.own_groups & !before.own_groups != 0 {
            (self.kept, changed_at) = (KeptPorts::None, now);
            if before.peer_groups != 0 {
                self.delay = self.delay.max(HANDOVER_DELAY);
            }
        }
        if before.peer_groups & !roles.peer_groups != 0 {
            self.delay = self.delay.max(HANDOVER_DELAY);
        }
        let is_cut_off = (before.peer, roles.peer)
            == (PeerReachability::Reachable, PeerReachability::Unreachable);
        let is_dual_active = roles.own_groups & roles.peer_groups != 0;
        if is_cut_off {
            self.delay = PARTITION_DELAY;
        } else if roles.own_groups == 0 && now >= changed_at + MAX_WAIT_FOR_LOG {
            self.delay = self.delay.min(HANDOVER_DELAY);
        }
        if before.peer != roles.peer || is_dual_active {
            changed_at = now;
        }
        self.roles = Some((roles, changed_at));
        changed_at
    }
}

#[cfg(test)]
mod tests {
    use PeerReachability::{Reachable, Unreachable};

    use super::*;

    /// Returns the result of each step: the time in milliseconds, the contact, whether this node and its peer are active,
    /// and whether this node has a quorum.
    fn run<const N: usize>(
        has_witness: bool,
        steps: [(u64, PeerReachability, [u8; 2], bool); N],
    ) -> [KeptPorts; N] {
        let mut keeping = PortKeeping::default();
        steps.map(|(ms, peer, [own_groups, peer_groups], has_quorum)| {
            let facts = PortKeepingFacts {
                roles: Roles {
                    peer,
                    own_groups,
                    peer_groups,
                },
                has_witness,
                has_quorum,
                is_log_applied: has_quorum,
            };
            keeping.update(facts, Instant::START + Duration::from_millis(ms))
        })
    }

    #[test]
    fn at_most_one_side_of_a_partition_keeps_ports() {
        for (has_witness, quorums) in [
            (true, [true, false]),
            (true, [false, true]),
            (true, [false, false]),
            (false, [false, false]),
        ] {
            let [old, new] =
                [([1, 0], quorums[0]), ([0, 1], quorums[1])].map(|(roles, has_quorum)| {
                    run(
                        has_witness,
                        [
                            (0, Reachable, roles, true),
                            (10_000, Unreachable, [1, 0], true),
                            (11_500, Unreachable, [1, 0], has_quorum),
                            (12_000, Unreachable, [1, 0], has_quorum),
                            (60_000, Unreachable, [1, 0], has_quorum),
                        ],
                    )
                });
            assert_eq!([old[0], new[0]], [KeptPorts::All, KeptPorts::None]);
            assert!(
                old.iter()
                    .zip(new)
                    .all(|(a, b)| [*a, b].contains(&KeptPorts::None))
            );
            let keeps = [old[4], new[4]].map(|it| it == KeptPorts::NotThePeers);
            assert_eq!(keeps, [quorums[0] || !has_witness, quorums[1]]);
        }
    }

    #[test]
    fn a_new_active_node_keeps_ports_once_it_has_the_last_sessions_of_its_peer() {
        let switchover = [
            (0, Reachable, [0, 1], true),
            (9_000, Reachable, [0, 0], true),
            (9_001, Reachable, [1, 0], true),
            (9_150, Reachable, [1, 0], true),
            (9_250, Reachable, [1, 0], true),
        ];
        let [.., waiting, settled] = run(true, switchover);
        assert_eq!([waiting, settled], [KeptPorts::None, KeptPorts::All]);
        let reunion = [
            (0, Reachable, [0, 1], true),
            (1_000, Unreachable, [1, 0], false),
            (9_000, Reachable, [1, 1], false),
            (9_500, Reachable, [1, 0], true),
            (11_000, Reachable, [1, 0], true),
            (11_500, Reachable, [1, 0], true),
        ];
        let [.., waiting, settled] = run(true, reunion);
        assert_eq!([waiting, settled], [KeptPorts::None, KeptPorts::All]);
    }
}
