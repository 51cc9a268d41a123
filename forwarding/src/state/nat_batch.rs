//! Keeps source NAT mappings and steering aliases in step with the session tables.

use nat::{Nat, ReserveOutcome};
use parking_lot::MutexGuard;
use session::Translation;
use types::{Instant, SessionRecord};

use super::shared::SharedState;

/// The start or end of a replicated session's translation.
pub(crate) enum NatUpdate {
    Reserve(Translation),
    Release(Translation),
}

/// A batch of updates to NAT mappings and steering aliases. It takes the NAT lock on first use, and holds it until
/// dropped.
pub(crate) struct NatUpdateBatch<'a> {
    shared: &'a SharedState,
    nat: Option<MutexGuard<'a, Nat>>,
    now: Instant,
}

impl<'a> NatUpdateBatch<'a> {
    pub(crate) const fn new(shared: &'a SharedState, now: Instant) -> Self {
        Self {
            shared,
            nat: None,
            now,
        }
    }

    /// Applies `updates` in order, and releases the NAT lock.
    pub(crate) fn apply(mut self, updates: &[NatUpdate]) {
        for update in updates {
            match update {
                NatUpdate::Reserve(session) => self.reserve(session),
                NatUpdate::Release(session) => self.release(session),
            }
        }
    }

    /// Reserves the NAT port and adds the steering aliases of a replicated session.
    pub(crate) fn reserve(&mut self, session: &Translation) {
        let (aliases, inside, now) = (
            &self.shared.steering.flow_key_aliases,
            session.real_endpoints_key,
            self.now,
        );
        if let Some(request) = session.request_key_before_dnat() {
            aliases.insert(request, inside);
        }
        let Some(reply) = session.reply_key_to_snat_endpoint() else {
            return;
        };
        let reserved = self.lock_nat().record_flow_mapping(&inside, reply.dst, now);
        if let ReserveOutcome::Conflict { holder } = reserved {
            tracing::warn!(inside = %inside.src, outside = %reply.dst, %holder, "NAT port conflict: two inside endpoints map to one port");
        }
        if reserved == ReserveOutcome::Unmanaged || session.destination_before_dnat.is_some() {
            aliases.insert(reply, inside);
        }
    }

    /// Releases the translation of a session that has ended or was not opened.
    pub(crate) fn release(&mut self, session: &Translation) {
        let now = self.now;
        self.shared.steering.flow_key_aliases.remove(session);
        if let Some(outside) = session.translated_source {
            self.lock_nat()
                .release_flow(&session.real_endpoints_key, outside, now);
        }
    }

    /// Releases the NAT ports and steering aliases of the ended sessions in `gone`, and empties that list.
    pub(crate) fn release_all(&mut self, gone: &mut Vec<SessionRecord>) {
        for record in gone.drain(..) {
            self.release(&Translation::of(&record));
        }
    }

    pub(crate) fn lock_nat(&mut self) -> &mut Nat {
        self.nat.get_or_insert_with(|| self.shared.nat.lock())
    }
}
