//! The keys of a session on both sides of NAT.

use types::{Direction, Endpoint, FlowKey, SessionRecord};

use super::Session;

/// A session's untranslated endpoints, and the source and destination NAT that apply to it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Translation {
    /// The real endpoints of initiator and responder. This key selects the session processor and the source NAT mapping.
    pub inside: FlowKey,
    /// The translated source that the responder sees; `None` without source NAT.
    pub source: Option<Endpoint>,
    /// The public destination that the initiator addressed; `None` without destination NAT.
    pub destination: Option<Endpoint>,
}

impl Translation {
    /// Derives the translation of a session without an SVR peer from the ingress keys of its two directions.
    pub fn from_keys(forward: FlowKey, reverse: FlowKey) -> Self {
        Self {
            inside: FlowKey {
                dst: reverse.src,
                ..forward
            },
            source: (reverse.dst != forward.src).then_some(reverse.dst),
            destination: (reverse.src != forward.dst).then_some(forward.dst),
        }
    }

    /// Derives the translation of a session from its replicated record.
    pub fn of(record: &SessionRecord) -> Self {
        match record.peering {
            None => Self::from_keys(record.forward, record.reverse),
            Some(_) => Self {
                inside: record.original_key(),
                source: record.source_nat(),
                destination: None,
            },
        }
    }

    /// The ingress key of the initiator's packets; `None` unless destination NAT makes it differ from the inside key.
    pub fn request_key(&self) -> Option<FlowKey> {
        Some(FlowKey {
            dst: self.destination?,
            ..self.inside
        })
    }

    /// The ingress flow key of the responder's packets; `None` without source NAT.
    pub fn reply_key(&self) -> Option<FlowKey> {
        Some(FlowKey {
            dst: self.source?,
            ..self.inside.reversed()
        })
    }
}

impl Session {
    /// The session's untranslated endpoints, and the NAT that applies to it.
    pub fn translation(&self) -> Translation {
        match self.svr_state {
            None => {
                Translation::from_keys(self.key(Direction::Forward), self.key(Direction::Reverse))
            }
            Some(_) => Translation {
                inside: self.original_key(),
                source: self.source_nat_mapping().map(|(_, outside)| outside),
                destination: None,
            },
        }
    }
}
