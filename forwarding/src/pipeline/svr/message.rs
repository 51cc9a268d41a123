//! Authenticated metadata from a peer.

use svr::dialogue::{Event, Stamp};
use types::peering::{Far, PathId, View};
use types::{End, Endpoint, FlowKey, Protocol};
use wire::svr::{Attributes, Control, Header, PORT};

use crate::peers::KnownPath;
use crate::peers::inventory::short_id;
use crate::peers::replay::ContextId;

/// Metadata with a valid signature of a peer.
pub(super) struct VerifiedMetadata<'w> {
    pub(super) header: Header<'w>,
    pub(super) attributes: Attributes<'w>,
    pub(super) path: &'w KnownPath,
    /// The key of its packet.
    pub(super) key: FlowKey,
}

impl VerifiedMetadata<'_> {
    /// Whether it has come beside its session.
    pub(super) const fn is_beside(&self) -> bool {
        self.key.dst.port == PORT
    }

    /// Whether its packet is a datagram that comes two ways.
    pub(super) fn is_numbered(&self) -> bool {
        let is_datagram = |(_, it): (End, FlowKey)| it.protocol != Protocol::TCP;
        self.header.sequence.is_some() && self.context().is_some_and(is_datagram)
    }

    /// Whether it says all that opens a session.
    pub(super) const fn is_context(&self) -> bool {
        self.attributes.service.is_some()
    }

    /// Whether the sender says that both routers have known the session before.
    pub(super) const fn vouches(&self) -> bool {
        self.attributes.remaining_s.is_some()
    }

    /// Which end of the session this router is, and the opener's key.
    pub(super) fn context(&self) -> Option<(End, FlowKey)> {
        match (self.attributes.forward, self.attributes.reverse) {
            (Some(forward), None) => Some((End::Responder, forward)),
            (None, Some(reverse)) => Some((End::Initiator, reverse.reversed())),
            (None, None) | (Some(_), Some(_)) => None,
        }
    }

    /// The session's waypoints as this router sees them.
    pub(super) fn view(&self) -> Option<View> {
        if !self.is_beside() {
            return Some(View::of(&self.key));
        }
        let theirs = self.attributes.my_view?;
        let mirrored = View {
            own: Endpoint::new(self.path.plan.local, theirs.peer.port),
            peer: Endpoint::new(self.key.src.ip, theirs.own.port),
        };
        Some(self.remembered().unwrap_or(mirrored))
    }

    /// Whether [`VerifiedMetadata::view`] is a guess, which a NAT on the way would make wrong.
    pub(super) fn is_guessed(&self) -> bool {
        self.is_beside() && self.remembered().is_none()
    }

    /// What this router has once said of the waypoints, unless the session has gone to another path since.
    fn remembered(&self) -> Option<View> {
        let is_here =
            |it: &View| it.own.ip == self.path.plan.local && self.path.leads_to(it.peer.ip);
        self.attributes.your_view.filter(is_here)
    }

    /// Identifies the message among the peer's contexts, if it is one.
    pub(super) fn context_id(&self) -> Option<ContextId> {
        let uuid = self.attributes.uuid.filter(|_| self.is_context())?;
        Some((self.stamp().sent_us, short_id(uuid)))
    }

    pub(super) fn stamp(&self) -> Stamp {
        Stamp {
            met_at: self.path.state.met_at,
            sent_us: self.header.sent_us.unwrap_or_default(),
        }
    }

    /// The sender's side of the session, for this `end`.
    pub(super) fn far(&self, end: End) -> Option<Far> {
        Some(Far {
            view: self.attributes.my_view?,
            translated: self.attributes.translated.filter(|_| end == End::Initiator),
        })
    }

    /// The path for copies that a context names. TCP has none, whatever a peer says.
    pub(super) fn second(&self) -> Option<PathId> {
        let (_, context) = self.context()?;
        self.attributes
            .second
            .filter(|_| context.protocol != Protocol::TCP)
    }

    /// What it means for the dialogue.
    pub(super) fn event(&self) -> Option<Event> {
        let says_stop = self
            .header
            .disable_forward
            .or(self.attributes.disable_forward);
        match (self.header.control, self.header.health_check) {
            // Beside the session an initiator says so of waypoints that it has left.
            (Some(Control::EnableMetadata), _)
                if self.is_beside() && self.attributes.forward.is_some() =>
            {
                Some(Event::Left)
            }
            (Some(Control::EnableMetadata), _) => Some(Event::Enable),
            (Some(Control::DisableMetadata), _) => Some(Event::Acknowledged),
            (Some(Control::SessionExists), _) => Some(Event::Exists),
            (Some(Control::Other(_)), _) => None,
            (Some(Control::KeepAlive) | None, Some(_)) => Some(Event::Check),
            (made, None) if self.is_context() && (made.is_some() || self.vouches()) => {
                Some(Event::Insisted)
            }
            (_, None) if self.is_context() => Some(Event::Context),
            (None, None) if self.is_numbered() => Some(Event::Plain),
            (_, None) => says_stop.map(|()| Event::Acknowledged),
        }
    }
}
