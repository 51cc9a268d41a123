//! Secure vector routing (SVR): sessions between this router and a peer.
//!
//! ```text
//!  to a peer:    first_packet ─► select_path ─► forward ─► encapsulate ─► send
//!                                                           └─► duplicate (on a second path)
//!  from a peer:  receive ─► accept ─► encapsulate
//!                  ├─► enable_metadata (packets without a session)
//!                  └─► path_messages (hellos and probes) ─► paths
//!  background:   revalidate ─► select_path      monitor (silence, peer restart) ─► send
//! ```
//!
//! A packet of a known session without metadata passes only `forward`, and is translated like any
//! other. Packets of encrypted sessions pass `encrypt` and `decrypt` instead of `encapsulate`.
//! `relay` joins two sessions with different peers.
//! `carriage` decides which sessions are encrypted, and which of those `multiplex` carries.

mod accept;
mod carriage;
mod claims;
mod decrypt;
mod duplicate;
mod enable_metadata;
mod encapsulate;
mod encrypt;
mod forward;
mod inventory;
mod key_exchange;
mod message;
mod monitor;
mod multiplex;
mod origin;
mod path_messages;
mod path_mtu;
mod paths;
mod receive;
mod relay;
mod restore;
mod router_ping;
mod select_path;
mod send;
mod silence;

use session::table::Slot;
use svr::session_handshake::{Event, MetadataMessage, State};
use svr::waypoint::is_virtual;
use types::{FlowKey, Hop, Name, SvrSessionInfo};
use wire::svr::Header;

use super::output::Output;
use super::sessions::Sessions;
use crate::peers::{PathSnapshot, SvrPeersSnapshot};
use crate::state::env::BatchEnv;
use crate::state::outbox::Outbox;
use crate::state::svr::SvrState;

/// The tenant name in the metadata of sessions without a tenant.
const GLOBAL_TENANT: &str = "<global>";

/// Runs the paths to peers, and carries the packets of peer sessions.
pub(crate) struct Peering<'a, 'o, O> {
    env: &'a BatchEnv,
    svr: &'a mut SvrState,
    sessions: &'a mut Sessions,
    output: &'a mut Output<'o, O>,
}

impl<'a, 'o, O: Outbox> Peering<'a, 'o, O> {
    pub(super) const fn new(
        svr: &'a mut SvrState,
        sessions: &'a mut Sessions,
        output: &'a mut Output<'o, O>,
    ) -> Self {
        Self {
            env: output.env,
            svr,
            sessions,
            output,
        }
    }

    fn peers(&self) -> &'a SvrPeersSnapshot {
        &self.env.svr_peers
    }

    /// The oldest timestamp that is accepted in messages from the peer of `path`, in microseconds on the peer's clock.
    /// Older messages may be replays.
    fn oldest_accepted_timestamp_us(&self, path: &PathSnapshot) -> u64 {
        // Just after a takeover, the first shard has not replaced the guard yet.
        if self.peers().node_active_since.is_none()
            && self.env.roles[types::GroupId::First].is_active()
        {
            let security = &path.plan.security;
            return security.initial_replay_cutoff_us(self.env.unix_ms);
        }
        path.replay_guard.oldest_accepted_timestamp_us()
    }

    /// The sending router's name in `header`, if the metadata is addressed to this router.
    fn sender_name<'h>(&self, header: &Header<'h>) -> Option<&'h str> {
        let name = self.env.topology.plan.svr_peers.peering_name.as_str();
        header
            .sender_name
            .filter(|_| header.receiver_name == Some(name))
    }

    /// Whether `peer` is authenticated by its public key, and not by a shared key.
    fn is_key_pair_peer(&self, peer: &Name) -> bool {
        let trusted = self.env.topology.plan.svr_peers.trust.peers.get(peer);
        trusted.is_some_and(|it| !it.keys.is_empty())
    }

    fn svr_session_info(&self, slot: Slot) -> Option<&SvrSessionInfo> {
        self.sessions.peer_session(slot).map(|(_, peering)| peering)
    }

    /// Whether the rate limits allow sending a metadata request about the flow `key` to `peer` now.
    fn may_request_metadata(&mut self, peer: &Name, key: &FlowKey) -> bool {
        self.svr.may_request_metadata(peer, key, self.env.now)
    }

    /// The path that a session is on, if the configuration still has it.
    fn path_of_session(&self, slot: Slot) -> Option<&'a PathSnapshot> {
        let (session, peering) = self.sessions.peer_session(slot)?;
        let view = session.svr_waypoints(peering.end);
        if is_virtual(view.own.ip) {
            let path = self.multiplexed_path(view.peer.ip);
            return path.filter(|it| it.plan.peer == peering.peer);
        }
        let interface = session.ingress_interface(peering.end.direction_from_peer());
        let remote = (peering.peer.as_str(), view.peer.ip);
        self.peers().path_between((interface, view.own.ip), remote)
    }

    fn next_hop_on_path(&self, path: &PathSnapshot, key: &FlowKey) -> Option<Hop> {
        if is_virtual(key.dst.ip) && !is_virtual(path.state.peer_endpoint.ip) {
            return self.next_hop_on_path(path, &path.control_flow_key());
        }
        let (giid, remote) = (path.plan.interface, key.dst.ip);
        let interface = self.env.topology.by_giid(giid)?;
        let subnet = interface.source_for(remote).and_then(|it| it.subnet());
        let on_link = subnet.filter(|it| it.contains(&remote)).map(|_| remote);
        let via = |neighbor| Hop {
            interface: giid,
            neighbor,
        };
        let routed = || self.env.decider().route(remote, key, |it| it == giid);
        on_link.or(path.plan.gateway).map(via).or_else(routed)
    }

    /// Feeds `event` to a session's handshake state machine, and updates the counters. Returns the metadata to send to
    /// the peer, if any.
    fn step_handshake(&mut self, slot: Slot, event: Event) -> Option<MetadataMessage> {
        let before = self.sessions.table.handshake_mut(slot).map(|it| it.state());
        let step = self
            .sessions
            .table
            .step_handshake(slot, event, self.env.now);
        if let Some(health) = step.health_event
            && let Some(path) = self.path_of_session(slot)
        {
            path.counters.count_session_health_event(health);
        }
        let state = self.sessions.table.handshake_mut(slot).map(|it| it.state());
        if matches!(
            (event, state),
            (
                Event::EnableMetadata | Event::PathUp,
                Some(State::Resync(_))
            ) | (Event::DatagramSessionMoved, _)
        ) {
            self.svr.extend_session_monitoring(self.env.now);
        }
        match [before, state].map(|it| matches!(it, Some(State::Moving(_)))) {
            [false, true] => self.svr.move_window.on_sent(self.env.now),
            [true, false] => self.svr.move_window.on_ack(),
            [false, false] | [true, true] => {}
        }
        step.message
    }
}
