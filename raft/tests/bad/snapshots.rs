//! Builds invalid snapshots, and a valid but obsolete one.

#![expect(
    clippy::too_many_lines,
    clippy::zero_sized_map_values,
    reason = "a table; maps as the consensus library has them"
)]

use std::collections::{BTreeMap, BTreeSet};

use futures::StreamExt;
use proto::raft::{Request, SnapshotChunk};
use raft::test_support::RpcFailure;
use raft_state::{Checksum, ClusterState, ControlState, VersionedEncoding};
use types::NodeId;

use super::{LEADER, RpcFixture};
use crate::memory::W;
use crate::memory::mirror::{
    LeaderId, Membership, SnapshotMetadata, checksummed_first_chunk, encode_payload,
};

impl RpcFixture {
    /// Sends a snapshot to `target`: the message `first`, followed by `chunks`.
    pub(crate) fn send_snapshot(
        &self,
        target: NodeId,
        first: &SnapshotChunk,
        chunks: &[SnapshotChunk],
    ) -> Result<(), RpcFailure> {
        let rest = futures::stream::iter(chunks.to_vec()).map(Ok).boxed();
        let server = self.server(target);
        let sent = self
            .runtime
            .block_on(server.handle_snapshot(first.clone(), rest));
        sent.map(drop)
    }

    /// Sends a snapshot with the unary `request` between its first message and its chunks. Returns the results of the
    /// snapshot and of the request.
    pub(crate) fn interleave_snapshot_and_request(
        &self,
        target: NodeId,
        (first, chunks): (&SnapshotChunk, &[SnapshotChunk]),
        request: &Request,
    ) -> [Result<(), RpcFailure>; 2] {
        let server = self.server(target);
        let (mut sender, receiver) = futures::channel::mpsc::channel(chunks.len());
        let sending = server.handle_snapshot(first.clone(), receiver.map(Ok).boxed());
        let meanwhile = async {
            let answer = server.handle_request(request.clone()).await;
            for chunk in chunks {
                sender.try_send(chunk.clone()).unwrap();
            }
            drop(sender);
            answer
        };
        let (sent, asked) = self
            .runtime
            .block_on(async { futures::join!(sending, meanwhile) });
        [sent.map(drop), asked.map(drop)]
    }

    /// Builds a snapshot whose metadata `modify` has changed. Returns its first message and its content.
    pub(crate) fn modified_snapshot(
        &self,
        target: NodeId,
        group: u32,
        modify: impl FnOnce(&mut SnapshotMetadata),
    ) -> (SnapshotChunk, Vec<u8>) {
        let (mut description, data) = self.snapshot_metadata_and_data(target, group);
        modify(&mut description);
        (self.first_chunk(target, group, &description, &data), data)
    }

    /// Builds a valid snapshot that ends at the target's last log entry. Returns its first message and its content.
    pub(crate) fn snapshot_at_last_log_entry(
        &self,
        target: NodeId,
        group: u32,
    ) -> (SnapshotChunk, Vec<u8>) {
        let (description, data) = self.snapshot_metadata_and_data(target, group);
        (self.first_chunk(target, group, &description, &data), data)
    }

    fn snapshot_metadata_and_data(
        &self,
        target: NodeId,
        group: u32,
    ) -> (SnapshotMetadata, Vec<u8>) {
        let observed = &self.states_after_setup[&target];
        let (observed, data) = match group {
            1 => (&observed.control, ControlState::default().encode().unwrap()),
            _ => (&observed.state, ClusterState::default().encode().unwrap()),
        };
        let leader_id = self.raft_member_id(LEADER, group);
        let description = SnapshotMetadata {
            vote: observed.vote,
            last_log_id: observed.last_log_id,
            membership_log_id: observed.last_log_id,
            membership: Membership {
                configs: vec![BTreeSet::from([leader_id])],
                nodes: BTreeMap::from([(leader_id, ())]),
            },
            reserved: String::new(),
        };
        (description, data)
    }

    fn first_chunk(
        &self,
        target: NodeId,
        group: u32,
        description: &SnapshotMetadata,
        data: &[u8],
    ) -> SnapshotChunk {
        checksummed_first_chunk(SnapshotChunk {
            header: Some(self.header_between(LEADER, target, group)),
            description: encode_payload(description).into(),
            total_bytes: Some(u64::try_from(data.len()).unwrap()),
            content: Some(Checksum::of_bytes(0, data).0),
            stripped: target == W,
            ..SnapshotChunk::default()
        })
    }

    /// Builds opening messages of a snapshot transfer with one defect each, paired with the expected error text.
    pub(crate) fn invalid_snapshots(
        &self,
        target: NodeId,
        group: u32,
    ) -> Vec<(SnapshotChunk, &'static str)> {
        let (honest, data) = self.snapshot_metadata_and_data(target, group);
        let wrong = |change: &dyn Fn(&mut SnapshotMetadata)| {
            let mut description = honest.clone();
            change(&mut description);
            self.first_chunk(target, group, &description, &data)
        };
        let label = |change: &dyn Fn(&mut SnapshotChunk)| {
            let mut first = self.first_chunk(target, group, &honest, &data);
            change(&mut first);
            checksummed_first_chunk(first)
        };
        let elsewhere = LeaderId { term: 0, node: 0 };
        let mut damaged = label(&|_| {});
        damaged.digest = damaged.digest.map(|digest| digest ^ 1);
        let mut bare = damaged.clone();
        bare.digest = None;
        vec![
            (wrong(&|d| d.vote.leader.term = u64::MAX), "too far ahead"),
            (label(&|first| first.content = None), "has no checksum"),
            (wrong(&|d| d.vote.leader.node += 1), "not the sender's"),
            (
                wrong(&|d| d.vote.committed = false),
                "vote is not committed",
            ),
            (wrong(&|d| d.last_log_id = None), "not consecutive"),
            (
                wrong(&|d| d.last_log_id.as_mut().unwrap().index = 1 << 60),
                "is out of range",
            ),
            (
                wrong(&|d| d.last_log_id.as_mut().unwrap().leader.term += 9),
                "from a later leader",
            ),
            (
                wrong(&|d| d.last_log_id.as_mut().unwrap().leader = elsewhere),
                "conflict with the committed entry",
            ),
            (
                wrong(&|d| d.membership_log_id.as_mut().unwrap().index += 1),
                "not consecutive",
            ),
            (wrong(&|d| d.membership.configs.clear()), "no valid quorum"),
            (
                wrong(&|d| d.membership.configs[0].clear()),
                "no valid quorum",
            ),
            (wrong(&|d| d.membership.nodes.clear()), "cannot be decoded"),
            (
                wrong(&|d| d.membership.nodes.extend([(u64::MAX, ())])),
                "invalid member ID",
            ),
            (
                label(&|first| first.total_bytes = None),
                "no announced size",
            ),
            (
                label(&|first| first.total_bytes = Some(1 << 40)),
                "exceeds the limit",
            ),
            (
                label(&|first| first.total_bytes = Some(u64::MAX)),
                "exceeds the limit",
            ),
            (
                label(&|first| first.stripped = !first.stripped),
                "of another kind",
            ),
            (label(&|first| first.description = vec![1; 5].into()), ""),
            (label(&|first| first.description = Vec::new().into()), ""),
            (damaged, "was damaged"),
            (bare, "was damaged"),
        ]
    }
}
