//! During resharding, fetches a packet's session from its previous shard, so that the packet does
//! not wait for the whole table to move.

use types::{DropReason, FlowKey};

use super::packet::Packet;
use super::{Outcome, Pipeline};
use crate::model::plan::Interface;
use crate::state::outbox::{Outbox, PipelineStage};

impl<O: Outbox> Pipeline<'_, O> {
    /// Sends a packet of this shard's flow `key` to the flow's previous shard, which may still have the session.
    /// Returns `None` if the packet stays here.
    pub(super) fn fetch_session_from_old_shard(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Result<Option<Outcome>, DropReason> {
        let mode = self.env.steering_mode_for(interface, key);
        let Some(former) = self.env.shared.steering.previous_shard(key, mode) else {
            return Ok(None);
        };
        if self.sessions.table.lookup(key).is_some() {
            return Ok(None);
        }
        if former == self.env.shard_index {
            if let Some(session) = self.sessions.resharding_migration.take_session(key) {
                self.sessions
                    .accept_migrated(vec![session], self.env, self.output.out);
            }
            return Ok(None);
        }
        self.output
            .hand_to_shard(former, packet, PipelineStage::FetchingSession(*key))
    }

    /// Runs on a flow's previous shard: sends the session to its new owner, followed by the packet that requested it.
    pub(super) fn release_session_to_owner(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Result<Outcome, DropReason> {
        let steering = &self.env.shared.steering;
        let owner = steering.owner_shard(key, self.env.steering_mode_for(interface, key));
        if let Some(session) = self.sessions.resharding_migration.take_session(key)
            && !self
                .sessions
                .send_sessions(owner, vec![session], self.env, self.output.out)
        {
            return Err(DropReason::QueueFull);
        }
        match self
            .output
            .hand_to_shard(owner, packet, PipelineStage::AtOwner(*key))?
        {
            Some(elsewhere) => Ok(elsewhere),
            None => self.process_flow(interface, packet, key),
        }
    }
}
