//! Answers `show tunnels`, and derives the metrics, events and faults of tunnels.

use config::valid::{self, Router};
use ops::ApiError;
use proto::ops::{ShowTunnelsRequest, Stat, Tunnel, TunnelPeer, TunnelsReply};
use tunnel::DownReason;
use types::Name;

use super::stats::{bool_value, count_value, labeled_stats};
use super::{NodeView, Query};
use crate::tunnels::records::{ActiveNode, PeerRecord};

/// The most failed peers that the message of one fault names.
const MAX_NAMED_PEERS: usize = 3;

impl Query for ShowTunnelsRequest {
    async fn answer(self, ctx: &NodeView) -> Result<TunnelsReply, ApiError> {
        let with_key = |router: &Router, tunnel: &valid::Tunnel| {
            let public_key = tunnel
                .wireguard()
                .map(|it| it.private_key.public_key().to_string());
            Some(Tunnel {
                public_key,
                ..describe_tunnel(ctx, router, tunnel)
            })
        };
        Ok(TunnelsReply {
            tunnels: map_tunnels(ctx, with_key),
            ..TunnelsReply::default()
        })
    }
}

fn map_tunnels<T>(ctx: &NodeView, map: impl Fn(&Router, &valid::Tunnel) -> Option<T>) -> Vec<T> {
    let valid = ctx.valid_config();
    let all = |router: &Router| {
        router
            .tunnels
            .iter()
            .filter_map(|it| map(router, it))
            .collect()
    };
    valid.router(&ctx.identity.router).map_or_default(all)
}

/// The state of each tunnel, without its public key.
pub(crate) fn tunnel_states(ctx: &NodeView) -> Vec<Tunnel> {
    map_tunnels(ctx, |router, tunnel| {
        Some(describe_tunnel(ctx, router, tunnel))
    })
}

fn describe_tunnel(ctx: &NodeView, router: &Router, tunnel: &valid::Tunnel) -> Tunnel {
    let (records, readiness) = (ctx.tunnels.records(), ctx.tunnels.watch_readiness().get());
    let (record, readiness) = (records.get(&tunnel.giid), readiness.get(&tunnel.giid));
    let node_fault = readiness.and_then(|it| it.fault.clone());
    let active_node = record.map_or_default(|it| it.active_node);
    let is_running =
        active_node == ActiveNode::Peer || active_node == ActiveNode::Local && node_fault.is_none();
    let records = || record.into_iter().flat_map(|it| &it.peers);
    let peers: Vec<_> = records()
        .map(|(name, it)| describe_peer(name, it, is_running))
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
        protocol: tunnel.ipsec().map_or("wireguard", |_| "ipsec").to_owned(),
        state: state.to_owned(),
        active_node: match active_node {
            ActiveNode::Unknown => None,
            ActiveNode::Local => Some(ctx.identity.node.clone()),
            ActiveNode::Peer => ctx.identity.peer().map(|it| it.name.to_string()),
        },
        addresses: addresses
            .map(|it| format!("{}/{}", it.interface.ip, it.interface.prefix_len))
            .collect(),
        mtu: tunnel.mtu.into(),
        implementation: readiness.map_or("", |it| it.implementation).to_owned(),
        public_key: None,
        listen_port: tunnel.wireguard().map(|it| it.listen_port.into()),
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
    }
}

const fn reason_text(reason: DownReason) -> &'static str {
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

/// The name of each tunnel that this node cannot run, with a message.
pub(crate) fn node_faults(ctx: &NodeView) -> Vec<(Name, String)> {
    let readiness = ctx.tunnels.watch_readiness().get();
    map_tunnels(ctx, |_, tunnel| {
        let fault = match readiness.get(&tunnel.giid) {
            Some(state) => state.fault.as_deref()?,
            None if tunnel.is_enabled && !ctx.roles.is_active() => crate::tunnels::NOT_STARTED,
            None => return None,
        };
        Some((
            tunnel.name.clone(),
            format!("tunnel {}: {fault}", tunnel.name),
        ))
    })
}

/// The name of each tunnel that has a site which is down, with a message.
pub(crate) fn site_faults(ctx: &NodeView) -> Vec<(Name, String)> {
    let records = ctx.tunnels.records();
    map_tunnels(ctx, |_, tunnel| {
        let peers = &records.get(&tunnel.giid)?.peers;
        let mut failed = peers
            .iter()
            .filter_map(|(name, it)| Some((name, reason_text(it.failure?))))
            .peekable();
        let (name, reason) = (&tunnel.name, failed.peek()?.1);
        if peers.len() == 1 {
            return Some((name.clone(), format!("tunnel {name} is down: {reason}")));
        }
        let named = failed.by_ref().take(MAX_NAMED_PEERS);
        let mut parts: Vec<_> = named
            .map(|(peer, reason)| format!("{peer} ({reason})"))
            .collect();
        parts.extend(
            Some(failed.count())
                .filter(|it| *it > 0)
                .map(|more| format!("and {more} more")),
        );
        Some((
            name.clone(),
            format!("tunnel {name} does not reach {}", parts.join(", ")),
        ))
    })
}

pub(super) fn tunnel_stats(ctx: &NodeView) -> Vec<Stat> {
    let stats_of = |tunnel: Tunnel| {
        let count =
            |state| count_value(tunnel.peers.iter().filter(|it| it.state == state).count() as u64);
        let ready = bool_value(tunnel.node_fault.is_none());
        labeled_stats(
            &[&tunnel.name],
            [
                ("peers-down", count("down")),
                ("peers-up", count("up")),
                ("ready", ready),
            ],
        )
    };
    tunnel_states(ctx).into_iter().flat_map(stats_of).collect()
}
