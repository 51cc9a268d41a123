//! Makes room for a new session when a limit is reached. [`session::SessionTable::find_victim`] chooses what to evict.

use session::Shortage;
use session::table::InitiatorNetwork;
use types::{DropReason, FlowKey, SessionRecord};

use super::Pipeline;
use crate::state::outbox::Outbox;
use crate::stats::sessions::Ending;

pub(super) const fn drop_reason_of(shortage: Shortage) -> DropReason {
    match shortage {
        Shortage::HostLimit => DropReason::HostLimit,
        Shortage::TableFull | Shortage::NatPorts(_) => DropReason::SessionTableFull,
    }
}

impl<O: Outbox> Pipeline<'_, O> {
    /// Checks that the session table and the per-host limit of the source of `key` allow another session, evicting one
    /// if necessary.
    pub(super) fn check_session_limits(&mut self, key: &FlowKey) -> Result<(), DropReason> {
        let Some(shortage) = self.state.table.exceeded_limit(key.src.ip) else {
            return Ok(());
        };
        let evicted = self.evict(key, shortage).ok_or(drop_reason_of(shortage))?;
        self.state.ended_sessions.push(evicted);
        self.state.release_nat_of_ended_sessions(self.env);
        Ok(())
    }

    /// Evicts one session to make space for the flow `key`, and returns its record. The caller releases its NAT
    /// mapping.
    pub(super) fn evict(&mut self, key: &FlowKey, shortage: Shortage) -> Option<SessionRecord> {
        let (side, now) = (self.initiator_network(key), self.env.now);
        let Some(slot) = self.state.table.find_victim(key, side, shortage, now) else {
            self.report_host_causing_shortage(key, shortage);
            return None;
        };
        let session = self.state.table.get(slot)?;
        let is_closed = session.is_closed();
        self.env
            .log_session_end(session, (!is_closed).then_some(Ending::Evicted), &*self.out);
        let record = self.state.table.remove(slot)?;
        let why = if is_closed {
            Ending::of_expired_session(&record)
        } else {
            Ending::Evicted
        };
        self.env.count_session_end(&record, why);
        Some(record)
    }

    pub(super) fn can_evict_session_for(&mut self, key: &FlowKey, shortage: Shortage) -> bool {
        let (side, now) = (self.initiator_network(key), self.env.now);
        self.state.table.has_victim(key, side, shortage, now)
    }

    /// Classifies the source of `key` as internal or external by its route. An internal source cannot be spoofed from
    /// an uplink, because the reverse path check has already dropped such packets.
    fn initiator_network(&self, key: &FlowKey) -> InitiatorNetwork {
        if self.env.decider().is_outside_internal_networks(key.src.ip) {
            InitiatorNetwork::External
        } else {
            InitiatorNetwork::Internal
        }
    }
}
