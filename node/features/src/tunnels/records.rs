//! What both nodes know about the peers of each tunnel. It contains no keys.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use config::valid::{Tunnel, TunnelHost, TunnelProtocol};
use serde::{Deserialize, Serialize};
use tunnel::{DownReason, PeerStatus};
use types::{Giid, Name};

pub(super) type Records = BTreeMap<Giid, Record>;

/// The checksum of a record that lasts only as long as the active node reports it.
const REPORTED: u32 = 0;

/// The node that runs a tunnel, as seen from the node that holds the record.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub(crate) enum ActiveNode {
    #[default]
    Unknown,
    Local,
    Peer,
}

#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct Record {
    pub(crate) active_node: ActiveNode,
    pub peers: BTreeMap<Name, PeerRecord>,
}

#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct PeerRecord {
    /// A checksum of the peer's identity and configured address. The record is void when they change.
    /// It is [`REPORTED`] for a subnet pair or an unlisted user.
    settings_checksum: u32,
    /// Whether the peer should always be connected.
    is_site: bool,
    /// Where the peer last had a working session.
    pub(crate) last_endpoint: Option<SocketAddr>,
    /// Why a site is down. A new attempt to connect does not clear it, so routes and alarms stay stable at a takeover.
    pub failure: Option<DownReason>,
    /// The active node's last measurement.
    pub status: Option<PeerStatus>,
}

impl PeerRecord {
    const fn is_reported(&self) -> bool {
        self.settings_checksum == REPORTED
    }
}

impl Record {
    /// Keeps exactly the configured peers of `tunnel`, and the reported ones.
    pub(super) fn configure(&mut self, tunnel: &Tunnel) {
        let mut old: BTreeMap<_, _> = self
            .peers
            .extract_if(.., |_, it| !it.is_reported() || !tunnel.is_enabled)
            .collect();
        let mut add = |name: &Name, identity: String, host: Option<&TunnelHost>, is_site| {
            let host = host.map_or_default(ToString::to_string);
            let settings_checksum = crc32fast::hash(format!("{identity} {host}").as_bytes());
            let kept = old
                .remove(name)
                .filter(|it| it.settings_checksum == settings_checksum);
            let record = PeerRecord {
                settings_checksum,
                is_site,
                ..kept.unwrap_or_default()
            };
            self.peers.insert(name.clone(), record);
        };
        match &tunnel.protocol {
            _ if !tunnel.is_enabled => {}
            TunnelProtocol::WireGuard(wireguard) => {
                for peer in &wireguard.peers {
                    let identity = format!("{} {}", peer.public_key, peer.endpoint_port);
                    add(
                        &peer.name,
                        identity,
                        peer.endpoint.as_ref(),
                        peer.endpoint.is_some(),
                    );
                }
            }
            TunnelProtocol::Ipsec(ipsec) => {
                add(
                    &tunnel.name,
                    ipsec.remote_id.clone().unwrap_or_default(),
                    ipsec.remote_address.as_ref(),
                    true,
                );
            }
            TunnelProtocol::OpenVpnClient(client) => add(
                &tunnel.name,
                String::new(),
                client.remote_addresses.first(),
                true,
            ),
            TunnelProtocol::Ikev2Server(_) | TunnelProtocol::OpenVpnServer(_) => {
                tunnel
                    .remote_ends()
                    .for_each(|user| add(user.name, String::new(), None, false));
            }
        }
    }

    /// Records this node's own measurements. An idle IPsec site cannot connect on demand, unlike any other peer.
    pub(super) fn record_statuses(&mut self, statuses: &[PeerStatus], tunnel: &Tunnel) {
        let connects_on_demand = tunnel.ipsec().is_none();
        let names: BTreeSet<_> = statuses.iter().map(|it| &it.name).collect();
        self.peers
            .retain(|name, it| !it.is_reported() || names.contains(name));
        for status in statuses {
            if tunnel.wireguard().is_none() {
                let reported = || PeerRecord {
                    settings_checksum: REPORTED,
                    is_site: !connects_on_demand,
                    ..PeerRecord::default()
                };
                self.peers
                    .entry(status.name.clone())
                    .or_insert_with(reported);
            }
            let Some(peer) = self.peers.get_mut(&status.name) else {
                continue;
            };
            match status.down {
                None => {
                    peer.failure = None;
                    peer.last_endpoint = status.endpoint.or(peer.last_endpoint);
                }
                Some(DownReason::Connecting) => {}
                Some(DownReason::Idle) if connects_on_demand => peer.failure = None,
                Some(reason) => peer.failure = peer.is_site.then_some(reason),
            }
            peer.status = Some(status.clone());
        }
    }

    pub(super) fn clear_statuses(&mut self) {
        self.peers.retain(|_, it| !it.is_reported() || it.is_site);
        for peer in self.peers.values_mut() {
            peer.status = None;
        }
    }

    /// Sets the active node, and merges the record of the other node. A standby copies that of an active node. In any
    /// other case, a node only adds the endpoints that it lacks.
    pub(super) fn merge(&mut self, is_active: bool, other: Option<&Self>) {
        let active_node = match other {
            _ if is_active => ActiveNode::Local,
            Some(other) if other.active_node == ActiveNode::Local => ActiveNode::Peer,
            Some(_) | None => ActiveNode::Unknown,
        };
        if std::mem::replace(&mut self.active_node, active_node) != active_node {
            self.clear_statuses();
        }
        if active_node == ActiveNode::Peer {
            self.peers.retain(|_, it| !it.is_reported());
        }
        for (name, theirs) in other.into_iter().flat_map(|it| &it.peers) {
            if active_node == ActiveNode::Peer && theirs.is_reported() {
                self.peers.entry(name.clone()).or_default();
            }
            let ours = self.peers.get_mut(name);
            if let Some(ours) = ours.filter(|it| it.settings_checksum == theirs.settings_checksum) {
                let known = ours.last_endpoint.or(theirs.last_endpoint);
                if active_node == ActiveNode::Peer {
                    ours.clone_from(theirs);
                }
                ours.last_endpoint = ours.last_endpoint.or(known);
            }
        }
    }

    pub(super) fn last_endpoints(&self) -> BTreeMap<Name, SocketAddr> {
        let peers = self.peers.iter();
        peers
            .filter_map(|(name, it)| Some((name.clone(), it.last_endpoint?)))
            .collect()
    }

    /// Whether the tunnel has no peer that could receive a packet.
    pub(super) fn is_down(&self) -> bool {
        self.peers.values().all(|it| it.failure.is_some())
    }

    /// Whether the records differ in more than counters and times.
    pub(super) fn differs_in_state(&self, other: &Self) -> bool {
        let state = |it: &PeerRecord| {
            (
                it.settings_checksum,
                it.last_endpoint,
                it.failure,
                it.status.as_ref().map(|status| status.down),
            )
        };
        self.active_node != other.active_node
            || self
                .peers
                .values()
                .map(state)
                .ne(other.peers.values().map(state))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tunnel(remote: &str) -> Tunnel {
        let text = format!(
            "{}config authority router pair tunnel t\naddress 198.19.7.1 prefix-length 30\n\
             ipsec remote-address {remote}\nipsec pre-shared-key secret\nexit\n",
            include_str!("../../../../proto/config/examples/pair.conf")
        );
        config::check(&text).unwrap().routers()[0].tunnels[0].clone()
    }

    fn record(is_active: bool) -> Record {
        let mut record = Record::default();
        record.configure(&tunnel("198.51.100.7"));
        record.merge(is_active, None);
        record
    }

    fn measure(record: &mut Record, down: Option<DownReason>, port: u16) {
        let status = PeerStatus {
            name: "t".into(),
            down,
            endpoint: Some(([198, 51, 100, 7], port).into()),
            last_handshake_unix_ms: None,
            received_bytes: 0,
            sent_bytes: 0,
            detail: String::new(),
        };
        record.record_statuses(&[status], &tunnel("198.51.100.7"));
    }

    fn port(record: &Record) -> Option<u16> {
        record
            .last_endpoints()
            .values()
            .next()
            .map(SocketAddr::port)
    }

    #[test]
    fn takeover_keeps_the_last_working_endpoint_and_the_failure() {
        let (mut active, mut standby) = (record(true), record(false));
        measure(&mut active, None, 1);
        measure(&mut active, Some(DownReason::WrongKey), 2);
        standby.merge(false, Some(&active));
        standby.merge(true, None);
        measure(&mut standby, Some(DownReason::Connecting), 3);
        assert_eq!((port(&standby), standby.is_down()), (Some(1), true));
        measure(&mut standby, None, 4);
        standby.merge(true, Some(&active));
        assert_eq!((port(&standby), standby.is_down()), (Some(4), false));
    }

    #[test]
    fn restarted_active_node_gets_the_endpoints_from_the_standby() {
        let (mut restarted, mut standby) = (record(true), record(true));
        measure(&mut standby, None, 1);
        standby.merge(false, Some(&restarted));
        restarted.merge(true, Some(&standby));
        assert_eq!([port(&restarted), port(&standby)], [Some(1); 2]);
    }

    #[test]
    fn new_remote_address_voids_the_endpoint_on_both_nodes() {
        let mut active = record(true);
        measure(&mut active, None, 1);
        let outdated = active.clone();
        active.configure(&tunnel("198.51.100.8"));
        active.merge(true, Some(&outdated));
        assert_eq!(port(&active), None);
    }
}
