//! Decides which identity association the client leaves out of its messages.
//!
//! A server that follows RFC 3315 §17.2.2 refuses a whole message if it lacks one of the two kinds of lease.

use wire::dhcpv6::{IaKind, Message};

use super::replies::is_required;
use crate::{Checkpoint, Settings};

#[derive(Debug, Default)]
pub(super) struct Omission {
    kind: Option<IaKind>,
    /// Whether a server has answered the last message without any lease, and none has offered one.
    is_refused: bool,
}

impl Omission {
    pub(super) const fn kind(&self) -> Option<IaKind> {
        self.kind
    }

    /// The kinds to request. A client that wants only one always requests it.
    pub(super) fn apply(&self, mut wanted: Vec<IaKind>) -> Vec<IaKind> {
        if wanted.len() > 1 {
            wanted.retain(|it| Some(*it) != self.kind);
        }
        wanted
    }

    pub(super) const fn record_refusal(&mut self) {
        self.is_refused = true;
    }

    /// Requests only what the chosen server has offered.
    pub(super) fn follow_offer(&mut self, offer: &Message, wanted: &[IaKind]) {
        let kind = wanted.iter().copied().find(|it| !names_lease(offer, *it));
        *self = Self {
            kind,
            is_refused: false,
        };
    }

    /// After a refusal, moves on from both kinds to the prefix alone, the address alone, and both again. A client that
    /// has only an address skips the prefix. Returns whether there was a refusal.
    pub(super) fn change_after_refusal(&mut self, known: &Checkpoint) -> bool {
        let has_only_address = known.binding.address.is_some() && known.prefix().is_none();
        if self.is_refused {
            self.kind = match self.kind {
                None if !has_only_address => Some(IaKind::Address),
                None | Some(IaKind::Address) => Some(IaKind::Prefix),
                Some(IaKind::Prefix) => None,
            };
        }
        core::mem::take(&mut self.is_refused)
    }

    /// Asks again for a lease whose lack is an error.
    pub(super) fn end_if_required(&mut self, settings: &Settings) {
        self.kind.take_if(|it| is_required(*it, settings));
    }
}

/// Whether `message` names an address or prefix of `kind`, usable or not.
pub(super) fn names_lease(message: &Message, kind: IaKind) -> bool {
    let mut all = message.associations.iter();
    all.any(|it| it.kind == kind && !it.leases.is_empty())
}
