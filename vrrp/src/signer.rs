//! Signs this node's advertisements and conflict probes, and verifies the peer's.

use std::net::IpAddr;

use types::{ConflictProbe, Instant, MacAddr, NodeId};
use vrrp_machine::replay::ReplayWindow;
use wire::signed_vrrp::{Codec, SignedAdvert, Stamps};
use wire::vrrp::Header;

use crate::plan::GroupPlan;

#[derive(Debug)]
pub(crate) struct Signer {
    node: NodeId,
    /// The Unix time of [`Instant::START`], in nanoseconds.
    boot: u64,
    codec: Codec,
    window: ReplayWindow,
    /// Whether a signed message of the peer has arrived, which shows that it runs cluster version 18 or later.
    pub(crate) has_peer_signed: bool,
}

impl Signer {
    pub(crate) fn new(plan: &GroupPlan, boot: u64) -> Self {
        let key = plan.heartbeat_key.clone();
        Self {
            node: plan.node,
            boot,
            codec: Codec::new(&plan.cluster_name, plan.group.as_str(), key),
            window: ReplayWindow::default(),
            has_peer_signed: false,
        }
    }

    pub(crate) fn write_advert(
        &mut self,
        out: &mut Vec<u8>,
        (mac, source): (MacAddr, IpAddr),
        header: Header,
        now: Instant,
    ) -> Option<()> {
        let advert = SignedAdvert {
            node: self.node,
            source,
            header,
            stamps: self.next_stamps(now),
        };
        self.codec.write_advert(out, mac, &advert)
    }

    pub(crate) fn write_probe(
        &mut self,
        out: &mut Vec<u8>,
        mac: MacAddr,
        probe: (IpAddr, ConflictProbe),
        now: Instant,
    ) {
        let stamps = self.next_stamps(now);
        self.codec.write_probe(out, mac, probe, stamps);
    }

    /// Parses a copy of an advertisement with a valid signature. The caller must check [`Signer::is_new_from_peer`].
    pub(crate) fn parse_advert(&self, frame: &[u8]) -> Option<SignedAdvert> {
        self.codec.parse_advert(frame)
    }

    /// Parses a conflict probe for `address`, and also returns whether it is signed by the peer and no replay.
    pub(crate) fn parse_probe(
        &mut self,
        frame: &[u8],
        address: IpAddr,
        now: Instant,
    ) -> Option<(ConflictProbe, bool)> {
        let (_, probe, stamps) = self.codec.parse_probe(frame).filter(|it| it.0 == address)?;
        let signed = probe.sender().zip(stamps);
        let is_new = signed.is_some_and(|(node, stamps)| self.is_new_from_peer(node, stamps, now));
        Some((probe, is_new))
    }

    /// Whether a signed message of `node` is neither a replay nor a reflection of this node's own.
    pub(crate) fn is_new_from_peer(&mut self, node: NodeId, stamps: Stamps, now: Instant) -> bool {
        let now_ns = self.unix_nanos(now);
        let is_new = node != self.node && self.window.accept(stamps.sent, stamps.echo, now_ns);
        self.has_peer_signed |= is_new;
        is_new
    }

    /// Records the peer's time `sent` from a current heartbeat, so that older messages are refused.
    pub(crate) fn on_heartbeat(&mut self, sent: u64, now: Instant) {
        self.window.advance_to(sent, self.unix_nanos(now));
    }

    fn next_stamps(&mut self, now: Instant) -> Stamps {
        let (sent, echo) = self.window.next_stamps(self.unix_nanos(now));
        Stamps { sent, echo }
    }

    const fn unix_nanos(&self, now: Instant) -> u64 {
        self.boot.saturating_add(now.as_nanos())
    }
}
