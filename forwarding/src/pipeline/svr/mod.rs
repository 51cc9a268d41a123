//! Secure vector routing (SVR): sessions between this router and a peer.
//!
//! ```text
//!  to a peer:    classify ─► select_path ─► egress ─► encapsulate ─► send
//!                                                      └─► duplicate (on a second path)
//!  from a peer:  session_lookup ─► receive ─► accept ─► encapsulate
//!                                    ├─► enable_metadata (packets without a session)
//!                                    └─► paths (hellos and probes)
//!  background:   revalidate ─► select_path      monitor (silence, peer restart) ─► send
//! ```
//!
//! A packet of a known session without metadata skips these stages and is translated like any
//! other. Packets of encrypted sessions pass `encrypt` and `decrypt` instead of `encapsulate`.

mod accept;
mod decrypt;
mod duplicate;
mod enable_metadata;
mod encapsulate;
mod encrypt;
mod inventory;
mod message;
mod monitor;
mod paths;
mod receive;
mod select_path;
mod send;

use core::time::Duration;

use session::table::{Session, Slot};
use svr::dialogue::{Event, Say, State};
use svr::waypoint::{Lane, Wayport};
use types::{FlowKey, Hop, Peering};
use wire::svr::Header;

use super::Pipeline;
use crate::model::plan::Interface;
use crate::peers::{KnownPath, Peers};
use crate::state::outbox::Outbox;

/// For so long after it has got the role a router expects its peers to tell it of sessions that it does not know.
const AWAITED: Duration = Duration::from_secs(5);

/// The tenant's name in metadata of those who have none.
const GLOBAL: &str = "<global>";

impl<'a, O: Outbox> Pipeline<'a, O> {
    /// The lane that a packet names, if it is to be taken for one between waypoints.
    pub(super) fn lane_of(&self, interface: &Interface, key: &FlowKey) -> Option<Lane> {
        let mut paths = self
            .env
            .peers
            .at(interface.plan.giid, key.dst.ip)
            .peekable();
        paths.peek()?;
        let lane = Wayport::of_arriving(key)?.lane();
        // Source NAT has the same address and the same ports.
        let is_free = || self.env.shared.steering.inside_of(key).is_none();
        (paths.any(|path| path.leads_to(key.src.ip)) || is_free()).then_some(lane)
    }

    /// Whether a connection without a session may yet turn out to be a peer's.
    pub(super) fn awaits_peers(&self) -> bool {
        let peers = &self.env.peers;
        let is_new = peers
            .spoken_since
            .is_none_or(|since| self.env.now < since + AWAITED);
        is_new && peers.recovers() && !peers.paths.is_empty()
    }

    fn peers(&self) -> &'a Peers {
        &self.env.peers
    }

    /// Messages that the peer of `path` sent before this time on its clock may be replays.
    fn horizon_us(&self, path: &KnownPath) -> u64 {
        // Just after a takeover, the first shard has not replaced the guard yet.
        if self.peers().spoken_since.is_none() && self.env.parts[types::GroupId::First].has_role() {
            return path.plan.security.first_horizon_us(self.env.unix_ms);
        }
        path.replay.horizon_us()
    }

    /// Who says that he has sent metadata, if that is for this router.
    fn sender<'h>(&self, header: &Header<'h>) -> Option<&'h str> {
        let name = self.env.topology.plan.peers.name.as_str();
        header.router.filter(|_| header.receiver == Some(name))
    }

    fn peered(&self, slot: Slot) -> Option<(&Session, &Peering)> {
        let session = self.state.table.get(slot)?;
        Some((session, &session.peered()?.peering))
    }

    /// The path that a session is on, if the configuration still has it.
    fn path_of(&self, slot: Slot) -> Option<&'a KnownPath> {
        let (session, peering) = self.peered(slot)?;
        let view = session.view(peering.end);
        let interface = session.arrives_at(peering.end.from_peer());
        let far = (peering.peer.as_str(), view.peer.ip);
        self.peers().between((interface, view.own.ip), far)
    }

    /// The way to the address `remote` at the end of a path.
    fn hop_on(&self, path: &KnownPath, key: &FlowKey) -> Option<Hop> {
        let (giid, remote) = (path.plan.interface, key.dst.ip);
        let interface = self.env.topology.by_giid(giid)?;
        let subnet = interface.source_for(remote).and_then(|it| it.subnet());
        let on_link = subnet.filter(|it| it.contains(&remote)).map(|_| remote);
        let by = |neighbor| Hop {
            interface: giid,
            neighbor,
        };
        let routed = || self.env.route(remote, key, |it| it == giid);
        on_link.or(path.plan.gateway).map(by).or_else(routed)
    }

    /// One step of a session's dialogue, counted; what the peer is to be told.
    fn converse(&mut self, slot: Slot, event: Event) -> Option<Say> {
        let before = self.state.table.dialogue(slot).map(|it| it.state());
        let step = self.state.table.converse(slot, event, self.env.now);
        if let Some(note) = step.note
            && let Some(path) = self.path_of(slot)
        {
            path.tally.note(note);
        }
        let state = self.state.table.dialogue(slot).map(|it| it.state());
        if matches!(
            (event, state),
            (Event::Enable, Some(State::Resync(_))) | (Event::Announced, _)
        ) {
            self.state.svr.keep_watch(self.env.now);
        }
        match [before, state].map(|it| matches!(it, Some(State::Moving(_)))) {
            [false, true] => self.state.svr.moves.sent(self.env.now),
            [true, false] => self.state.svr.moves.answered(),
            [false, false] | [true, true] => {}
        }
        step.say
    }
}
