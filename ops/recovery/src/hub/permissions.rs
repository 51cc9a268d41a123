//! Applies key revocations and permission changes to open sessions.

use serde_json::json;

use super::Hub;
use crate::session::Session;
use crate::{CloseReason, Principal};

impl Hub {
    /// Applies a principal's new role, or its revocation if `updated` is `None`. A detached session loses forbidden
    /// subscriptions only on recovery, whose response lists them.
    pub(super) fn update_principal(&mut self, principal: &str, updated: Option<&Principal>) {
        let affected = self.session_ids(|it| it.record.belongs_to(principal));
        let Some(updated) = updated else {
            self.replicas.remove_for_principal(principal);
            for id in affected {
                let attachment = self
                    .sessions
                    .get(&id)
                    .and_then(Session::attached_connection);
                let expiry = attachment
                    .and_then(|it| self.connections.get(&it.connection)?.credential_expiry);
                let close = match expiry {
                    Some((_, true)) => CloseReason::CREDENTIAL_EXPIRED,
                    Some(_) | None => CloseReason::KEY_REVOKED,
                };
                self.detach_session(&id, close);
                self.end_session(&id);
            }
            return;
        };
        for id in affected {
            if let Some(session) = self.sessions.get_mut(&id)
                && session.record.role() != updated.role
                && session.attached_connection().is_some()
            {
                session.record.principal = Some(updated.clone());
                let dropped = session.drop_forbidden_topics();
                let data = json!({ "role": updated.role, "dropped_subscriptions": dropped });
                self.send_session_event(&id, "session.role", &data);
            }
        }
    }
}
