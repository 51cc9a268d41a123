//! Applies key revocations and permission changes to open sessions.

use serde_json::json;

use super::Hub;
use crate::session::Session;
use crate::{Close, Principal};

impl Hub {
    /// A detached session loses its subscriptions when it is recovered, where the response says so.
    pub(super) fn rights(&mut self, principal: &str, now: Option<&Principal>) {
        let is_theirs = |session: &&Session| {
            session
                .record
                .principal
                .as_ref()
                .is_some_and(|it| it.id == principal)
        };
        let theirs: Vec<_> = self
            .sessions
            .values()
            .filter(is_theirs)
            .map(|it| it.record.id.clone())
            .collect();
        let Some(now) = now else {
            self.mirror.forget(principal);
            for id in theirs {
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
                self.end(&id);
            }
            return;
        };
        for id in theirs {
            if let Some(session) = self
                .sessions
                .get_mut(&id)
                .filter(|it| it.record.role() != now.role && it.attachment().is_some())
            {
                session.record.principal = Some(now.clone());
                let dropped = session.drop_forbidden();
                self.announce(
                    &id,
                    "session.role",
                    &json!({ "role": now.role, "dropped_subscriptions": dropped }),
                );
            }
        }
    }
}
