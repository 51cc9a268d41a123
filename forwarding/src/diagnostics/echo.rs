//! Matches replies and ICMP errors to the echo requests of ping and traceroute.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::IpAddr;

use tokio::sync::oneshot;
use types::{FlowKey, Instant};
use wire::icmp::ErrorKind;

/// The identifier of all requests. Source NAT allocates none below 1024.
pub(crate) const PING_ID: u16 = 0x0275;
const MAX_PENDING: usize = 1024;

/// A reply to an echo request, or an ICMP error about it.
#[derive(Clone, Copy, Debug)]
pub struct EchoResponse {
    /// Its sender.
    pub from: IpAddr,
    /// Its TTL on arrival.
    pub ttl: u8,
    /// `None` for a reply.
    pub error: Option<ErrorKind>,
    pub(crate) at: Instant,
}

/// Unanswered requests, by source, destination and sequence number.
#[derive(Default)]
pub(crate) struct PendingEchoes(BTreeMap<(IpAddr, IpAddr, u16), oneshot::Sender<EchoResponse>>);

impl PendingEchoes {
    /// Reserves a random sequence number until the receiver is dropped; `None` if too many are pending.
    pub(crate) fn add(
        &mut self,
        source: IpAddr,
        destination: IpAddr,
    ) -> Option<(u16, oneshot::Receiver<EchoResponse>)> {
        self.0.retain(|_, waiting| !waiting.is_closed());
        while self.0.len() < MAX_PENDING {
            let sequence = rand::random();
            if let Entry::Vacant(entry) = self.0.entry((source, destination, sequence)) {
                let (sender, receiver) = oneshot::channel();
                entry.insert(sender);
                return Some((sequence, receiver));
            }
        }
        None
    }

    /// Delivers `response`; `false` if no such request was sent. `reply` is the flow towards the request's source.
    pub(crate) fn answer(
        &mut self,
        reply: &FlowKey,
        sequence: u16,
        response: EchoResponse,
    ) -> bool {
        let waiting = self.0.remove(&(reply.dst.ip, reply.src.ip, sequence));
        waiting.map(|it| it.send(response)).is_some()
    }
}
