//! The peers of one device, and the changes that bring the device to the desired state.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use config::key_pair::{PrivateKey, PublicKey};
use config::valid::WireGuard;
use types::Instant;

use super::dump::Dump;
use super::peer::{Change, Peer};
use super::probe::probe_packet;
use super::settings::PeerSettings;
use crate::{Desired, PeerStatus};

/// Changes to a device, in the order in which they apply.
#[derive(Debug, Default, Eq, PartialEq)]
pub(super) struct DeviceChanges {
    pub(super) private_key: Option<PrivateKey>,
    pub(super) listen_port: Option<u16>,
    pub(super) peers: Vec<(PublicKey, Change)>,
}

/// The configuration that a device has received. The default is that of a new device.
#[derive(Default)]
pub(super) struct PeerTable {
    private_key: Option<PrivateKey>,
    listen_port: u16,
    activation: Option<u64>,
    peers: BTreeMap<PublicKey, Peer>,
}

impl PeerTable {
    /// Adopts `desired`. The changes do not mention a peer whose settings are the same.
    pub(super) fn update(
        &mut self,
        desired: &Desired,
        config: &WireGuard,
        now: Instant,
    ) -> DeviceChanges {
        let has_new_key = self.private_key.as_ref() != Some(&config.private_key);
        let has_new_port = self.listen_port != config.listen_port;
        let activation = desired.activation.filter(|_| desired.tunnel.is_enabled);
        let has_activation_ended = self.activation.is_some() && self.activation != activation;
        let mut previous = std::mem::take(&mut self.peers);
        for peer in config.peers.iter().filter(|_| desired.tunnel.is_enabled) {
            let settings = PeerSettings::new(peer, desired);
            let mut peer = match previous.remove(&peer.public_key) {
                Some(mut peer) if !has_new_key && !has_activation_ended => {
                    peer.update(settings, now);
                    peer
                }
                _ => Peer::new(settings),
            };
            if has_new_port {
                peer.announce(now);
            }
            if activation.is_some() {
                peer.activate();
            }
            self.peers.insert(peer.settings.public_key, peer);
        }
        self.private_key = Some(config.private_key.clone());
        (self.listen_port, self.activation) = (config.listen_port, activation);
        let removals = previous.into_keys().map(|key| (key, Change::Remove));
        DeviceChanges {
            private_key: has_new_key.then(|| config.private_key.clone()),
            listen_port: has_new_port.then_some(config.listen_port),
            peers: removals.chain(self.take_changes()).collect(),
        }
    }

    /// Passes the device's report to each peer, and repairs a list of peers or a port that differs.
    pub(super) fn observe(
        &mut self,
        mut dump: Dump,
        handshake_sources: &[SocketAddr],
        now: Instant,
    ) -> DeviceChanges {
        for (key, peer) in &mut self.peers {
            match dump.peers.remove(key) {
                Some(sample) => peer.observe(sample, handshake_sources, now),
                None => peer.deactivate(),
            }
            if self.activation.is_some() {
                peer.activate();
            }
        }
        let removals = dump.peers.into_keys().map(|key| (key, Change::Remove));
        DeviceChanges {
            private_key: None,
            listen_port: Some(self.listen_port).filter(|it| *it != dump.listen_port),
            peers: removals.chain(self.take_changes()).collect(),
        }
    }

    fn take_changes(&mut self) -> impl Iterator<Item = (PublicKey, Change)> {
        (self.peers.iter_mut()).flat_map(|(key, peer)| peer.changes.drain(..).map(|it| (*key, it)))
    }

    /// The probes to send through the device now.
    pub(super) fn take_due_probes(&mut self, now: Instant) -> Vec<Vec<u8>> {
        let allowed = self.peers.values().flat_map(|it| &it.settings.allowed_ips);
        let all: Vec<_> = allowed.copied().collect();
        let probe = |peer: &mut Peer| {
            (peer.take_due_probe(now)).then(|| probe_packet(&peer.settings.allowed_ips, &all))?
        };
        self.peers.values_mut().filter_map(probe).collect()
    }

    pub(super) const fn is_active(&self) -> bool {
        self.activation.is_some()
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.peers.values().filter_map(Peer::next_deadline).min()
    }

    /// The state of each peer, ordered by name. The standby has none.
    pub(super) fn status(&self) -> Vec<PeerStatus> {
        let peers = self.peers.values().filter(|_| self.is_active());
        let mut all: Vec<_> = peers.map(Peer::status).collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all
    }
}
