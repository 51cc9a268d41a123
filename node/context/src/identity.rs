//! This node's identity and the current cluster members.
//!
//! Members come from the committed membership, or from `node.toml` until there is one. The peer can change,
//! so callers look it up on each use or wait for a change.

use config::bootstrap::Bootstrap;
use config::valid::{Node, Router};
use plan::{NotConfigured, find_router_and_node};
use raft::{GroupStatus, Member, MemberKind, MemberListSnapshot, MemberRole};
use runtime::watch;
use types::{Name, NodeId};

use super::maintenance_clock::MaintenanceWindowClock;

/// This node's identity (router, name and member ID), with a live view of the cluster's members.
#[derive(Clone, Debug)]
pub struct NodeIdentity {
    pub router: String,
    pub node: String,
    pub id: NodeId,
    /// The clock for maintenance windows, shared by all tasks so that they agree on when a window ends.
    pub maintenance_clock: MaintenanceWindowClock,
    members: watch::Receiver<MemberListSnapshot>,
}

/// The other node of the pair. A replacement machine keeps the member ID; a node that joins again gets a new one.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Peer {
    pub id: NodeId,
    pub name: Name,
}

impl NodeIdentity {
    /// Builds the identity from a validated `node.toml`. `members` follows the running cluster's membership.
    pub fn of(bootstrap: &Bootstrap, members: watch::Receiver<MemberListSnapshot>) -> Self {
        let node = bootstrap.local_member().map(|it| it.name.to_string());
        Self {
            router: bootstrap.router.to_string(),
            node: node.unwrap_or_default(),
            id: bootstrap.local_id,
            maintenance_clock: MaintenanceWindowClock::default(),
            members,
        }
    }

    pub fn find_router_and_node<'a>(
        &self,
        valid: &'a impl plan::Routers,
    ) -> Result<(&'a Router, &'a Node), NotConfigured> {
        find_router_and_node(valid, &self.router, &self.node)
    }

    pub fn peer(&self) -> Option<Peer> {
        find_peer(self.members.get().members(), self.id)
    }

    /// The IDs of all router nodes, including this one and excluding the witness.
    pub fn node_ids(&self) -> Vec<NodeId> {
        let view = self.members.get();
        router_nodes(view.members()).map(|it| it.id).collect()
    }

    pub fn name(&self, id: NodeId) -> String {
        let view = self.members.get();
        let found = view.get(id);
        found.map_or_else(|| format!("member {id}"), |member| member.name.to_string())
    }

    /// Waits until the peer differs from `known`. Cancel safe.
    pub async fn wait_for_peer_change(&self, known: Option<&Peer>) {
        let mut members = self.members.clone();
        let has_changed =
            |view: &MemberListSnapshot| find_peer(view.members(), self.id).as_ref() != known;
        if members.wait_for(has_changed).await.is_err() {
            // The Raft groups have stopped, so the membership can no longer change.
            std::future::pending::<()>().await;
        }
    }
}

pub fn is_voter(group: &GroupStatus, id: NodeId) -> bool {
    let member = group.member(id);
    member.is_some_and(|it| it.role == MemberRole::Voter)
}

fn router_nodes(members: &[Member]) -> impl Iterator<Item = &Member> {
    members.iter().filter(|it| it.kind == MemberKind::Node)
}

fn find_peer(members: &[Member], local_id: NodeId) -> Option<Peer> {
    let peer = router_nodes(members).find(|member| member.id != local_id)?;
    Some(Peer {
        id: peer.id,
        name: peer.name.clone(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u8, name: &str, kind: MemberKind) -> Member {
        Member {
            id: NodeId(id),
            name: Name::from(name),
            kind,
            addresses: Vec::new(),
        }
    }

    #[test]
    fn peer_lookup_skips_the_witness_and_the_local_node() {
        let a = member(1, "a", MemberKind::Node);
        let w = member(3, "w", MemberKind::Witness);
        let local_id = NodeId(1);
        assert_eq!(find_peer(&[a.clone(), w.clone()], local_id), None);

        // A member with the same name but another ID is a different peer.
        let with = |id| [a.clone(), w.clone(), member(id, "b", MemberKind::Node)];
        let [second, fourth] = [2, 4].map(|id| find_peer(&with(id), local_id).unwrap());
        assert_eq!((second.id, second.name.as_str()), (NodeId(2), "b"));
        assert_eq!((fourth.id, fourth.name.as_str()), (NodeId(4), "b"));
        assert_ne!(second, fourth);
    }
}
