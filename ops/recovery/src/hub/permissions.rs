//! Applies key revocations and permission changes to open sessions.

use serde_json::json;

use super::Hub;
use crate::session::Session;
use crate::{Close, Principal};

impl Hub {
    /// Applies a principal's new role, or its revocation if `now` is `None`. A detached session loses forbidden
    /// subscriptions only on recovery, whose response lists them.
    pub(super) fn update_principal(&mut self, principal: &str, now: Option<&Principal>) {
        let is_affected = |session: &&Session| {
            session
                .record
                .principal
                .as_ref()
                .is_some_and(|it| it.id == principal)
        };
        let affected: Vec<_> = self
            .sessions
            .values()
            .filter(is_affected)
            .map(|it| it.record.id.clone())
            .collect();
        let Some(now) = now else {
            self.replicas.remove_for_principal(principal);
            for id in affected {
                let connection = self
                    .sessions
                    .get(&id)
                    .and_then(Session::attachment)
                    .and_then(|it| self.connections.get(&it.connection));
                let was_warned = connection
                    .and_then(|it| it.expiry)
                    .is_some_and(|(_, was_warned)| was_warned);
                self.detach(
                    &id,
                    if was_warned {
                        Close::EXPIRED
                    } else {
                        Close::REVOKED
                    },
                );
                self.end_session(&id);
            }
            return;
        };
        for id in affected {
            if let Some(session) = self
                .sessions
                .get_mut(&id)
                .filter(|it| it.record.role() != now.role && it.attachment().is_some())
            {
                session.record.principal = Some(now.clone());
                let dropped = session.drop_forbidden();
                self.send_session_event(
                    &id,
                    "session.role",
                    &json!({ "role": now.role, "dropped_subscriptions": dropped }),
                );
            }
        }
    }
}
