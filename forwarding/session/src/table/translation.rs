//! The keys of a session on both sides of NAT.

use types::{Direction, Endpoint, FlowKey, SessionRecord};

use super::Session;

/// A session's untranslated endpoints, and the source and destination NAT that apply to it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Translation {
    /// The real endpoints of initiator and responder. This key selects the session processor and the source NAT mapping.
    pub real_endpoints_key: FlowKey,
    /// The translated source that the responder sees; `None` without source NAT.
    pub translated_source: Option<Endpoint>,
    /// The public destination that the initiator addressed; `None` without destination NAT.
    pub destination_before_dnat: Option<Endpoint>,
}

impl Translation {
    /// Derives the translation of a session without an SVR peer from the ingress keys of its two directions.
    pub fn from_keys(forward: FlowKey, reverse: FlowKey) -> Self {
        Self {
            real_endpoints_key: FlowKey {
                dst: reverse.src,
                ..forward
            },
            translated_source: (reverse.dst != forward.src).then_some(reverse.dst),
            destination_before_dnat: (reverse.src != forward.dst).then_some(forward.dst),
        }
    }

    /// Derives the translation of a session from its replicated record.
    pub fn of(record: &SessionRecord) -> Self {
        match record.peering {
            None => Self::from_keys(record.forward, record.reverse),
            Some(_) => Self {
                real_endpoints_key: record.original_flow_key(),
                translated_source: record.translated_source(),
                destination_before_dnat: None,
            },
        }
    }

    /// The ingress key of the initiator's packets; `None` unless destination NAT makes it differ from the inside key.
    pub fn request_key_before_dnat(&self) -> Option<FlowKey> {
        Some(FlowKey {
            dst: self.destination_before_dnat?,
            ..self.real_endpoints_key
        })
    }

    /// The ingress flow key of the responder's packets; `None` without source NAT.
    pub fn reply_key_to_snat_endpoint(&self) -> Option<FlowKey> {
        Some(FlowKey {
            dst: self.translated_source?,
            ..self.real_endpoints_key.reversed()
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
                real_endpoints_key: self.original_key(),
                translated_source: self.source_nat_mapping().map(|(_, outside)| outside),
                destination_before_dnat: None,
            },
        }
    }
}
