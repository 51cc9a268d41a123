//! During resharding, fetches a packet's session from its previous shard, so that the packet does
//! not wait for the whole table to move.

use types::{DropReason, FlowKey};

use super::{Outcome, Packet, Pipeline};
use crate::model::plan::Interface;
use crate::state::outbox::{Outbox, Stage};

impl<O: Outbox> Pipeline<'_, O> {
    /// Sends a packet of this shard's flow `key` to the flow's former shard, which may still have the session. `None`
    /// when the session is here, or nowhere else.
    pub(super) fn fetch(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Result<Option<Outcome>, DropReason> {
        let steering = &self.env.shared.steering;
        let Some(former) = steering.former(key, self.arrival(interface, key)) else {
            return Ok(None);
        };
        if self.state.table.lookup(key).is_some() {
            return Ok(None);
        }
        if former == self.env.index {
            if let Some(session) = self.state.migration.take(key) {
                self.state.take_over(vec![session], self.env, self.out);
            }
            return Ok(None);
        }
        self.give(former, packet, Stage::Fetching(*key))
    }

    /// A packet whose flow's owner asks for the session: it goes back there, the session before it.
    pub(super) fn let_go(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Result<Outcome, DropReason> {
        let steering = &self.env.shared.steering;
        let owner = steering.shard(key, self.arrival(interface, key));
        if let Some(session) = self.state.migration.take(key)
            && let Err(refused) = self.state.send(owner, vec![session], self.env, self.out)
        {
            self.state
                .migration
                .restore(refused, self.env.now, &mut self.state.gone);
            return Err(DropReason::QueueFull);
        }
        match self.give(owner, packet, Stage::Home(*key))? {
            Some(elsewhere) => Ok(elsewhere),
            None => self.flow(interface, packet, key),
        }
    }
}
