//! Makes room for a new session when a limit is reached. [`session::SessionTable::find_victim`] chooses what to evict.

use session::Shortage;
use session::table::InitiatorSide;
use types::{DropReason, FlowKey, SessionRecord};

use super::Pipeline;
use crate::state::outbox::Outbox;
use crate::stats::sessions::Ending;

impl<O: Outbox> Pipeline<'_, O> {
    /// Checks that the session table and the per-host limit of the source of `key` allow another session, evicting one
    /// if necessary.
    pub(super) fn check_limits(&mut self, key: &FlowKey) -> Result<(), DropReason> {
        let Some(shortage) = self.state.table.exceeded_limit(key.src.ip) else {
            return Ok(());
        };
        match (self.evict(key, shortage), shortage) {
            (Some(record), _) => {
                self.state.ended_sessions.push(record);
                self.env
                    .shared
                    .release_nat_state(&mut self.state.ended_sessions, self.env.now);
                Ok(())
            }
            (None, Shortage::HostLimit) => Err(DropReason::HostLimit),
            (None, Shortage::TableFull | Shortage::NatPorts(_)) => {
                Err(DropReason::SessionTableFull)
            }
        }
    }

    /// Evicts one session to make space for the flow `key`, and returns its record. The caller releases its NAT
    /// mapping.
    pub(super) fn evict(&mut self, key: &FlowKey, shortage: Shortage) -> Option<SessionRecord> {
        let (opener, now) = (self.initiator_kind(key), self.env.now);
        let slot = self.state.table.find_victim(key, opener, shortage, now)?;
        let session = self.state.table.get(slot)?;
        let is_closed = session.is_closed();
        self.env
            .log_session_end(session, (!is_closed).then_some(Ending::Evicted), &*self.out);
        let record = self.state.table.remove(slot)?;
        let why = if is_closed {
            Ending::of_expired(&record)
        } else {
            Ending::Evicted
        };
        self.env.count_session_end(&record, why);
        Some(record)
    }

    /// Whether [`Pipeline::evict`] would find a session.
    pub(super) fn can_evict(&mut self, key: &FlowKey, shortage: Shortage) -> bool {
        let (opener, now) = (self.initiator_kind(key), self.env.now);
        self.state.table.has_victim(key, opener, shortage, now)
    }

    /// Classifies the source of `key` as internal or external by its route. The reverse path check has refused an
    /// internal source on an uplink.
    fn initiator_kind(&self, key: &FlowKey) -> InitiatorSide {
        if self.env.decider().is_external(key.src.ip) {
            InitiatorSide::External
        } else {
            InitiatorSide::Internal
        }
    }
}
