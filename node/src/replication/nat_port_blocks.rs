//! Claims source NAT port blocks from the control group, and takes them provisionally when it does not
//! answer.
//!
//! Packets never wait for a quorum, and an isolated node must keep opening sessions. It takes the blocks that
//! the peer would be granted last, and returns them once it has granted blocks with free ports. Existing
//! sessions keep their ports.
//!
//! Grants are permanent, so one node may hold them all. When no block is free, a node also uses the peer's: a
//! standby opens no sessions, and the ports of its earlier sessions are known to be in use. Both nodes can
//! allocate the same port only during a role change or while both are active; the later epoch then keeps it.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use raft::Cluster;
use raft_state::{ControlCommand, ControlOutcome, ControlState, port_block};
use runtime::{Clock, Mailbox};
use types::{Instant, NodeId};

use crate::process::site::Site;

/// Blocks that are asked for at once: 4 096 ports.
const BLOCKS_A_CLAIM: u16 = 8;
/// For the group to answer, while new sessions use up what is left. What comes later is found in the agreed state.
const CLAIM_TIMEOUT: Duration = Duration::from_millis(50);
/// Until it is asked again for what was taken without its word: longer than a claim is under way.
const AGAIN: Duration = Duration::from_secs(10);

/// Provides the data plane with port blocks.
pub(crate) struct PortBlocks {
    pub(crate) site: Site,
    pub(crate) clock: Clock,
    pub(crate) cluster: Cluster,
    pub(crate) data_plane: forwarding::Handle,
    /// Addresses whose ports run out.
    pub(crate) short: Mailbox<IpAddr>,
    /// Blocks that this node has taken without a grant.
    pub(crate) ahead: BTreeMap<IpAddr, Vec<u16>>,
}

impl PortBlocks {
    /// Runs until the data plane ends.
    pub(crate) async fn run(mut self) {
        let mut again = Instant::START;
        loop {
            let owes = !self.ahead.is_empty();
            // Cancel safe: both only wait.
            let short = tokio::select! {
                biased;
                short = self.short.next() => match short {
                    Some(address) => Some(address),
                    None => return,
                },
                () = self.clock.wait_until(owes.then_some(again)) => None,
            };
            if let Some(address) = short {
                self.provide(address).await;
            } else {
                let all: Vec<_> = self.ahead.keys().copied().collect();
                for address in all {
                    self.catch_up(address);
                    if self.ahead.contains_key(&address) {
                        self.claim(address).await;
                    }
                }
            }
            if short.is_none() || !owes {
                again = self.clock.now() + AGAIN;
            }
        }
    }

    /// Tries one source after the other, until an address is short of ports no more.
    async fn provide(&mut self, address: IpAddr) {
        self.catch_up(address);
        if self.data_plane.nat_ports().is_short(address) {
            self.claim(address).await;
        }
        if self.data_plane.nat_ports().is_short(address) {
            self.take(address);
        }
    }

    /// Asks for more, unless every block has somebody.
    async fn claim(&mut self, address: IpAddr) {
        let control = &self.cluster.control;
        let state = control.state();
        let held = state.granted(self.site.id, address);
        if free(&state, self.pair(), address).next().is_none() {
            return;
        }
        let claim = ControlCommand::ClaimPortBlocks {
            node: self.site.id,
            address,
            held: u16::try_from(held.len()).unwrap_or(u16::MAX),
            count: BLOCKS_A_CLAIM,
        };
        let answer = tokio::time::timeout(CLAIM_TIMEOUT, control.propose(claim));
        match answer.await {
            Ok(Ok(ControlOutcome::PortBlocks { blocks, .. })) => {
                let fresh = blocks.iter().filter(|block| !held.contains(block));
                tracing::info!(%address, blocks = fresh.count(), "port blocks granted");
                self.settle(address, &blocks);
            }
            Ok(Ok(other)) => tracing::warn!(%address, %other, "no port blocks were granted"),
            Ok(Err(error)) => tracing::debug!(%address, %error, "port blocks could not be claimed"),
            Err(_late) => {}
        }
    }

    /// Takes some more without being asked.
    fn take(&mut self, address: IpAddr) {
        let taken = self.ahead.get(&address).map_or(&[][..], Vec::as_slice);
        // In a new lineage of the group all were revoked that were not granted in it.
        let taken = self.data_plane.nat_ports().granted(address, taken);
        let more = next(&self.cluster.control.state(), self.pair(), address, &taken);
        if more.is_empty() {
            // They are all in use: `nat-exhausted` counts what finds none.
            return;
        }
        if taken.is_empty() {
            tracing::warn!(
                %address,
                "using NAT port blocks that were not granted to this node: the control group does not answer, or has \
                 none left"
            );
        }
        self.data_plane.nat_ports().grant(address, &more);
        self.ahead.insert(address, [taken, more].concat());
    }

    /// Settles with the agreed state, which also has the answers that nobody waited for.
    fn catch_up(&mut self, address: IpAddr) {
        let granted = self.cluster.control.state().granted(self.site.id, address);
        self.settle(address, &granted);
    }

    /// These blocks are granted now. Others are given back, unless the ports that are left are in those.
    fn settle(&mut self, address: IpAddr, granted: &[u16]) {
        // A grant makes the data plane tell of its shortage anew, which would never end when there is nothing more to get.
        let known = self.data_plane.nat_ports().granted(address, granted);
        if known.len() < granted.len() {
            self.data_plane.nat_ports().grant(address, granted);
        }
        let Some(mut taken) = self.ahead.remove(&address) else {
            return;
        };
        taken.retain(|block| !granted.contains(block));
        if !taken.is_empty() && !self.data_plane.nat_ports().give_back(address, &taken) {
            self.ahead.insert(address, taken);
        }
    }

    /// This node and the other one. Where there is none nobody can be met.
    fn pair(&self) -> (NodeId, NodeId) {
        let me = self.site.id;
        let other = self.site.peer().map_or(NodeId(me.0 ^ 1), |peer| peer.id);
        (me, other)
    }
}

/// Blocks of an address that nobody was granted.
fn free(
    state: &ControlState,
    (me, other): (NodeId, NodeId),
    address: IpAddr,
) -> impl Iterator<Item = u16> {
    let granted = state.port_blocks().get(&address);
    port_block::ahead(me, other)
        .filter(move |block| granted.is_none_or(|granted| !granted.contains_key(block)))
}

/// The next blocks beside those that were `taken`: some free ones, and when there are none all that others have.
fn next(
    state: &ControlState,
    (me, other): (NodeId, NodeId),
    address: IpAddr,
    taken: &[u16],
) -> Vec<u16> {
    let is_news = |block: &u16| !taken.contains(block);
    let free = free(state, (me, other), address).filter(is_news);
    let free: Vec<_> = free.take(usize::from(BLOCKS_A_CLAIM)).collect();
    if !free.is_empty() {
        return free;
    }
    let granted = state.port_blocks().get(&address).into_iter();
    // Also those of a node that was removed, until they are free again.
    let theirs = granted.flat_map(|blocks| blocks.iter());
    let theirs = theirs.filter(|(_, owner)| **owner != me);
    theirs.map(|(block, _)| *block).filter(is_news).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(198, 51, 100, 1));
    const A: NodeId = NodeId(1);
    const B: NodeId = NodeId(2);

    fn claims(state: &mut ControlState, node: NodeId, count: u16) {
        let held = state.granted(node, ADDRESS).len();
        let outcome = state.apply(&ControlCommand::ClaimPortBlocks {
            node,
            address: ADDRESS,
            held: u16::try_from(held).unwrap(),
            count,
        });
        assert!(matches!(outcome, ControlOutcome::PortBlocks { .. }));
    }

    #[test]
    fn free_blocks_are_taken_before_those_of_the_other_node_and_never_twice() {
        let mut state = ControlState::default();
        claims(&mut state, A, 10);
        claims(&mut state, B, 80);
        let theirs = state.granted(B, ADDRESS);
        let mut taken = Vec::new();
        loop {
            let more = next(&state, (A, B), ADDRESS, &taken);
            if more.is_empty() {
                break;
            }
            assert!(more.iter().all(|block| !taken.contains(block)));
            taken.extend(more);
        }
        let all = usize::from(port_block::COUNT - port_block::PREASSIGNED);
        let (free, others) = taken.split_at(all - 10 - 80);
        assert!(free.iter().all(|block| !theirs.contains(block)));
        assert_eq!(others, theirs);
        claims(&mut state, B, 110);
        assert_eq!(super::free(&state, (A, B), ADDRESS).next(), None);
    }
}
