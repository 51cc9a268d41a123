//! The keys of a session on both sides of NAT.

use types::{Direction, Endpoint, FlowKey, SessionRecord};

use super::Session;

/// How a session is translated.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Translation {
    /// The real endpoints of initiator and responder. This key selects the session processor and the source NAT mapping.
    pub inside: FlowKey,
    /// The source that the responder sees, if that differs.
    pub source: Option<Endpoint>,
    /// The destination that the initiator addressed, if that differs.
    pub destination: Option<Endpoint>,
}

impl Translation {
    /// Of a session without a peer, from the keys with which its two directions arrive.
    pub fn between(forward: FlowKey, reverse: FlowKey) -> Self {
        Self {
            inside: FlowKey {
                dst: reverse.src,
                ..forward
            },
            source: (reverse.dst != forward.src).then_some(reverse.dst),
            destination: (reverse.src != forward.dst).then_some(forward.dst),
        }
    }

    /// Of a replicated or ended session.
    pub fn of(record: &SessionRecord) -> Self {
        match record.peering {
            None => Self::between(record.forward, record.reverse),
            Some(_) => Self {
                inside: record.context(),
                source: record.source_nat(),
                destination: None,
            },
        }
    }

    /// The key of the initiator's packets, if destination NAT makes it differ from `inside`.
    pub fn request_key(&self) -> Option<FlowKey> {
        Some(FlowKey {
            dst: self.destination?,
            ..self.inside
        })
    }

    /// The key of the responder's packets, if source NAT makes it differ from `inside` reversed.
    pub fn reply_key(&self) -> Option<FlowKey> {
        Some(FlowKey {
            dst: self.source?,
            ..self.inside.reversed()
        })
    }
}

impl Session {
    /// How it is translated.
    pub fn translation(&self) -> Translation {
        match self.peered {
            None => {
                Translation::between(self.key(Direction::Forward), self.key(Direction::Reverse))
            }
            Some(_) => Translation {
                inside: self.context(),
                source: self.mapping().map(|(_, outside)| outside),
                destination: None,
            },
        }
    }
}
