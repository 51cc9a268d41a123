//! A running WireGuard device: its configuration, its samples and their schedule.

use std::io;
use std::time::Duration;

use types::Instant;
use xdp::IpPacketSocket;

use super::dump::Dump;
use super::handshakes::HandshakeListener;
use super::peers::PeerTable;
use super::tool::{self, DEVICE};
use crate::Desired;
use crate::links::Links;

/// The time between samples while no encrypted packet passes.
const IDLE_SAMPLE_INTERVAL: Duration = Duration::from_secs(4);
/// The time that a handshake gets to complete before it is sampled. It also limits the samples that strangers can cause.
const HANDSHAKE_SAMPLE_DELAY: Duration = Duration::from_millis(200);

pub(super) struct Device {
    pub(super) peers: PeerTable,
    handshakes: HandshakeListener,
    probe_socket: IpPacketSocket,
    handshake_sample_at: Option<Instant>,
    sampled_at: Instant,
    sampled_packet_count: u64,
}

impl Device {
    /// Joins a new device to the data plane.
    pub(super) async fn open(links: &mut Links) -> io::Result<Self> {
        links.join(DEVICE).await?;
        let open = || Ok((HandshakeListener::open()?, IpPacketSocket::open(DEVICE)?));
        let (handshakes, probe_socket) = links.namespace().run(open).await?;
        Ok(Self {
            peers: PeerTable::default(),
            handshakes,
            probe_socket,
            handshake_sample_at: None,
            sampled_at: Instant::START,
            sampled_packet_count: 0,
        })
    }

    pub(super) async fn configure(
        &mut self,
        links: &Links,
        desired: &Desired,
        now: Instant,
    ) -> io::Result<()> {
        let config = desired
            .tunnel
            .wireguard()
            .ok_or(io::ErrorKind::InvalidInput)?;
        tool::set(links.namespace(), &self.peers.update(desired, config, now)).await
    }

    /// Waits for a handshake message that no scheduled sample covers. Cancel safe.
    pub(super) async fn wait_for_handshake(&self) {
        match self.handshake_sample_at {
            Some(_) => std::future::pending().await,
            None => self.handshakes.wait_for_message().await,
        }
    }

    pub(super) fn schedule_handshake_sample(&mut self, now: Instant) {
        self.handshake_sample_at = Some(now + HANDSHAKE_SAMPLE_DELAY);
    }

    /// When a sample is needed apart from the regular ones.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.peers
            .next_deadline()
            .into_iter()
            .chain(self.handshake_sample_at)
            .min()
    }

    /// Whether to take a sample now. It costs a process, so the counters of the outer link are checked first.
    pub(super) async fn take_due_sample(&mut self, links: &Links, now: Instant) -> bool {
        let count = links.outer_packet_count().await.ok();
        let is_due = count != Some(self.sampled_packet_count)
            || now - self.sampled_at >= IDLE_SAMPLE_INTERVAL
            || self.next_deadline().is_some_and(|it| it <= now);
        if is_due {
            (self.sampled_at, self.sampled_packet_count) = (now, count.unwrap_or_default());
        }
        is_due
    }

    /// Acts on a sample.
    pub(super) async fn observe(
        &mut self,
        links: &Links,
        dump: Dump,
        now: Instant,
    ) -> io::Result<()> {
        self.handshake_sample_at.take_if(|at| *at <= now);
        let changes = self
            .peers
            .observe(dump, &self.handshakes.take_sources(), now);
        for probe in self.peers.take_due_probes(now) {
            let _repeated_if_not_sent = self.probe_socket.send(&probe);
        }
        tool::set(links.namespace(), &changes).await
    }
}
