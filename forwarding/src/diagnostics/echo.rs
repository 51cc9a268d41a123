//! Matches replies and ICMP errors to the echo requests of ping and traceroute.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::IpAddr;

use tokio::sync::oneshot;
use types::{FlowKey, Instant};
use wire::icmp::ReceivedErrorKind;

/// The ICMP identifier of all echo requests that the router sends. Source NAT allocates none below 1024, so it cannot
/// collide.
pub(crate) const PING_ID: u16 = 0x0275;
const MAX_PENDING_ECHOES: usize = 1024;

/// A reply to an echo request, or an ICMP error about it.
#[derive(Clone, Copy, Debug)]
pub struct EchoResponse {
    /// The source address of the reply or ICMP error.
    pub from: IpAddr,
    /// The TTL or hop limit with which the response arrived.
    pub ttl: u8,
    /// The kind of ICMP error; `None` for an echo reply.
    pub error: Option<ReceivedErrorKind>,
    pub(crate) received_at: Instant,
}

/// The echo requests that await a response, by source, destination and sequence number.
#[derive(Default)]
pub(crate) struct PendingEchoes(BTreeMap<(IpAddr, IpAddr, u16), oneshot::Sender<EchoResponse>>);

impl PendingEchoes {
    /// Registers an echo request under a random sequence number, and returns that with the receiver of its response;
    /// `None` if too many are pending. Dropping the receiver frees the number.
    pub(crate) fn register(
        &mut self,
        source: IpAddr,
        destination: IpAddr,
    ) -> Option<(u16, oneshot::Receiver<EchoResponse>)> {
        self.0.retain(|_, waiting| !waiting.is_closed());
        while self.0.len() < MAX_PENDING_ECHOES {
            let sequence = rand::random();
            if let Entry::Vacant(entry) = self.0.entry((source, destination, sequence)) {
                let (sender, receiver) = oneshot::channel();
                entry.insert(sender);
                return Some((sequence, receiver));
            }
        }
        None
    }

    /// Delivers `response` to its pending echo request; `false` if there is none. `reply` is the flow towards the
    /// request's source.
    pub(crate) fn deliver(
        &mut self,
        reply: &FlowKey,
        sequence: u16,
        response: EchoResponse,
    ) -> bool {
        let waiting = self.0.remove(&(reply.dst.ip, reply.src.ip, sequence));
        waiting.map(|it| it.send(response)).is_some()
    }
}
