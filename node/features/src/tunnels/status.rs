//! `show tunnels`, and the state of each tunnel for events.

use std::collections::BTreeMap;

use alarms::Topic;
use config::valid::{self, Router};
use context::ObjectState;
use ops::{ApiError, CallContext, Handler};
use proto::ops::{ShowTunnelsRequest, Tunnel, TunnelPeer, TunnelsReply};
use tunnel::DownReason;
use types::Name;

use super::Tunnels;
use super::records::{ActiveNode, PeerRecord};

impl Handler<ShowTunnelsRequest> for Tunnels {
    async fn handle(
        &self,
        _: ShowTunnelsRequest,
        _: &CallContext,
    ) -> Result<TunnelsReply, ApiError> {
        let with_key = |router: &Router, tunnel: &valid::Tunnel| {
            let public_key = tunnel
                .wireguard()
                .map(|it| it.private_key.public_key().to_string());
            Some(Tunnel {
                public_key,
                ..describe_tunnel(self, router, tunnel)
            })
        };
        Ok(TunnelsReply {
            tunnels: map_tunnels(self, with_key),
            ..TunnelsReply::default()
        })
    }
}

fn map_tunnels<T>(tunnels: &Tunnels, map: impl Fn(&Router, &valid::Tunnel) -> Option<T>) -> Vec<T> {
    let valid = tunnels.node.valid_config();
    let all = |router: &Router| {
        router
            .tunnels
            .iter()
            .filter_map(|it| map(router, it))
            .collect()
    };
    valid
        .router(&tunnels.node.identity.router)
        .map_or_default(all)
}

/// The state of each tunnel, without its public key.
pub(crate) fn tunnel_states(tunnels: &Tunnels) -> Vec<Tunnel> {
    map_tunnels(tunnels, |router, tunnel| {
        Some(describe_tunnel(tunnels, router, tunnel))
    })
}

fn describe_tunnel(tunnels: &Tunnels, router: &Router, tunnel: &valid::Tunnel) -> Tunnel {
    let (records, readiness) = (tunnels.records.get(), tunnels.readiness.get());
    let (record, readiness) = (records.get(&tunnel.giid), readiness.get(&tunnel.giid));
    let node_fault = readiness.and_then(|it| it.fault.clone());
    let active_node = record.map_or_default(|it| it.active_node);
    let is_running =
        active_node == ActiveNode::Peer || active_node == ActiveNode::Local && node_fault.is_none();
    let records = || record.into_iter().flat_map(|it| &it.peers);
    let addresses_of = user_addresses(tunnels, tunnel);
    let peers: Vec<_> = records()
        .map(|(name, it)| TunnelPeer {
            addresses: addresses_of(name),
            ..describe_peer(name, it, is_running)
        })
        .collect();
    let has_peer = |state| peers.iter().any(|it| it.state == state);
    let has_failure = !is_running || records().any(|(_, it)| it.failure.is_some());
    let state = match (has_peer("up"), has_failure) {
        _ if !tunnel.is_enabled => "disabled",
        (true, false) => "up",
        (true, true) => "partial",
        (false, true) => "down",
        (false, false) if has_peer("connecting") => "connecting",
        (false, false) => "idle",
    };
    let interface = router.all_interfaces().find(|it| it.giid == tunnel.giid);
    let addresses = interface.into_iter().flat_map(|it| &it.addresses);
    Tunnel {
        name: tunnel.name.to_string(),
        protocol: tunnel.protocol_name().to_owned(),
        state: state.to_owned(),
        active_node: match active_node {
            ActiveNode::Unknown => None,
            ActiveNode::Local => Some(tunnels.node.identity.node.clone()),
            ActiveNode::Peer => tunnels.node.identity.peer().map(|it| it.name.to_string()),
        },
        addresses: addresses
            .map(|it| format!("{}/{}", it.interface.ip, it.interface.prefix_len))
            .collect(),
        mtu: tunnel.mtu.into(),
        implementation: readiness.map_or("", |it| it.implementation).to_owned(),
        public_key: None,
        listen_port: tunnel.listen_port().map(|it| it.1.into()),
        node_fault,
        peers,
    }
}

fn describe_peer(name: &Name, record: &PeerRecord, is_running: bool) -> TunnelPeer {
    let status = record.status.as_ref();
    let measured = status.map_or(Some(DownReason::Connecting), |it| it.down);
    let (state, reason) = match (record.failure, measured) {
        _ if !is_running => ("down", Some("not running")),
        (None, None) => ("up", None),
        (None, Some(DownReason::Connecting)) => ("connecting", None),
        (None, Some(DownReason::Idle)) => ("idle", None),
        (Some(reason), _) | (None, Some(reason)) => ("down", Some(reason_text(reason))),
    };
    TunnelPeer {
        name: name.to_string(),
        state: state.to_owned(),
        reason: reason.map(str::to_owned),
        detail: status
            .map(|it| it.detail.clone())
            .filter(|it| !it.is_empty()),
        endpoint: status
            .and_then(|it| it.endpoint)
            .or(record.last_endpoint)
            .map(|it| it.to_string()),
        last_handshake_unix_ms: status.and_then(|it| it.last_handshake_unix_ms),
        received_bytes: status.map_or(0, |it| it.received_bytes),
        sent_bytes: status.map_or(0, |it| it.sent_bytes),
        addresses: Vec::new(),
    }
}

pub(super) const fn reason_text(reason: DownReason) -> &'static str {
    match reason {
        DownReason::Connecting | DownReason::Idle => "not connected",
        DownReason::NoReply => "no reply",
        DownReason::WrongKey => "wrong key",
        DownReason::NoCommonProposal => "no common proposal",
        DownReason::SelectorsRefused => "traffic selectors refused",
        DownReason::Unresolved => "host name not resolved",
        DownReason::NoUplink => "no uplink",
    }
}

pub(super) fn states(tunnels: &Tunnels) -> Vec<ObjectState> {
    // During a takeover, the state is unknown.
    let known = tunnel_states(tunnels)
        .into_iter()
        .filter(|it| it.active_node.is_some());
    known
        .map(|it| {
            ObjectState::new(
                Topic::Routing,
                format!("tunnel {}", it.name),
                format!("is {}", it.state),
            )
        })
        .collect()
}

/// Returns a function that gives the addresses of a user of `tunnel`.
fn user_addresses(tunnels: &Tunnels, tunnel: &valid::Tunnel) -> impl Fn(&Name) -> Vec<String> {
    let assigned = tunnels.addresses.get();
    let fixed: BTreeMap<_, _> = tunnel
        .remote_access()
        .iter()
        .flat_map(|it| &it.users)
        .map(|it| (&it.name, &it.addresses))
        .collect();
    move |name: &Name| {
        let assigned = assigned
            .value
            .get(tunnel.name.as_str())
            .and_then(|it| it.get(&name.as_str().to_ascii_lowercase()));
        assigned
            .or_else(|| fixed.get(name).copied())
            .into_iter()
            .flatten()
            .map(ToString::to_string)
            .collect()
    }
}
