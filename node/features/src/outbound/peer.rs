//! Carries the packets of the standby's link to the active node and back, in calls to the peer.

use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use context::NodeContext;
use context::peer::PeerCall;
use forwarding::io::port::{Offload, VnetHeader};
use runtime::Mailbox;
use runtime::actor::{Actor, Event};
use serde::{Deserialize, Serialize};
use types::{DropReason, Instant};

pub(super) const PACKETS: PeerCall<Vec<Packet>, ()> = PeerCall::new(22);
pub(super) const QUEUE_CAPACITY: usize = 256;
/// Only one call is open at a time, so this bounds the delay of heartbeats and Raft on the same link.
const MAX_BATCH_BYTES: usize = 64 << 10;
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Deserialize, Serialize)]
pub(super) struct Packet {
    pub(super) frame: Bytes,
    offload: [u8; VnetHeader::LEN],
    /// The internal address for which a reply is meant; `None` for a packet on its way out.
    pub(super) reply_to: Option<IpAddr>,
}

impl Packet {
    pub(super) fn new(frame: Vec<u8>, offload: Offload, reply_to: Option<IpAddr>) -> Self {
        Self {
            frame: frame.into(),
            offload: VnetHeader::encode_for_peer(offload),
            reply_to,
        }
    }

    pub(super) const fn offload(&self) -> Offload {
        VnetHeader::decode_from_peer(self.offload).offload()
    }
}

pub(super) struct PacketSender {
    pub(super) node: NodeContext,
    pub(super) queue: Mailbox<Packet>,
}

impl Actor for PacketSender {
    type Message = Packet;

    async fn receive(&mut self) -> Option<Packet> {
        match self.queue.next().await {
            Some(packet) => Some(packet),
            None => std::future::pending().await,
        }
    }

    async fn handle(&mut self, event: Event<Packet>, _: Instant) {
        let Event::Message(first) = event else {
            return;
        };
        let mut bytes = first.frame.len();
        let mut batch = vec![first];
        while bytes < MAX_BATCH_BYTES
            && let Some(next) = self.queue.try_next()
        {
            bytes += batch.push_mut(next).frame.len();
        }
        let count = batch.len();
        if self
            .node
            .peer
            .call(PACKETS, batch, CALL_TIMEOUT)
            .await
            .is_err()
        {
            let punt = self.node.data_plane.punt();
            (0..count).for_each(|_| punt.count_drop(DropReason::Standby));
        }
    }
}
