//! Makes room for a new session when a limit is reached. [`session::Table::victim`] chooses what to evict.

use session::Shortage;
use session::table::Opener;
use types::{DropReason, FlowKey, SessionRecord};

use super::Pipeline;
use crate::state::outbox::Outbox;
use crate::stats::sessions::Ending;

impl<O: Outbox> Pipeline<'_, O> {
    /// Checks the size of the table and the limit of the source address.
    pub(super) fn check_limits(&mut self, key: &FlowKey) -> Result<(), DropReason> {
        let Some(shortage) = self.state.table.shortage(key.src.ip) else {
            return Ok(());
        };
        match (self.evict(key, shortage), shortage) {
            (Some(record), _) => {
                self.state.ended.push(record);
                self.env.shared.release(&mut self.state.ended, self.env.now);
                Ok(())
            }
            (None, Shortage::Host) => Err(DropReason::HostLimit),
            (None, Shortage::Table | Shortage::Ports(_)) => Err(DropReason::SessionTableFull),
        }
    }

    /// Ends one session in favour of `key`, and returns its record. The caller releases its mapping.
    pub(super) fn evict(&mut self, key: &FlowKey, shortage: Shortage) -> Option<SessionRecord> {
        let (opener, now) = (self.opener(key), self.env.now);
        let slot = self.state.table.victim(key, opener, shortage, now)?;
        let session = self.state.table.get(slot)?;
        let is_closed = session.is_closed();
        self.env
            .log_end(session, (!is_closed).then_some(Ending::Evicted), &*self.out);
        let record = self.state.table.remove(slot)?;
        let why = if is_closed {
            Ending::of_expired(&record)
        } else {
            Ending::Evicted
        };
        self.env.count_end(&record, why);
        Some(record)
    }

    /// Whether [`Pipeline::evict`] would find a session.
    pub(super) fn can_evict(&mut self, key: &FlowKey, shortage: Shortage) -> bool {
        let (opener, now) = (self.opener(key), self.env.now);
        self.state.table.has_victim(key, opener, shortage, now)
    }

    /// Classifies the source of `key` by its route. The reverse path check has refused an internal source on an uplink.
    fn opener(&self, key: &FlowKey) -> Opener {
        if self.env.decider().is_external(key.src.ip) {
            Opener::External
        } else {
            Opener::Internal
        }
    }
}
