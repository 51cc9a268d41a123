//! Makes room for a new session when a limit is reached. [`session::SessionTable::find_victim`] chooses what to evict.

use session::Shortage;
use session::table::InitiatorNetwork;
use types::{DropReason, FlowKey, Name, Resource, SessionRecord};

use super::Sessions;
use crate::pipeline::output::Output;
use crate::pipeline::packet::Packet;
use crate::state::env::BatchEnv;
use crate::state::outbox::{Outbox, PipelineStage, QueuedFrame};
use crate::stats::sessions::Ending;

impl Sessions {
    /// Checks that the session table and the per-host limit of the source of `key` allow another session, evicting one
    /// if necessary.
    pub(in crate::pipeline) fn check_session_limits(
        &mut self,
        output: &Output<'_, impl Outbox>,
        key: &FlowKey,
    ) -> Result<(), DropReason> {
        let Some(shortage) = self.table.exceeded_limit(key.src.ip) else {
            return Ok(());
        };
        let evicted = self
            .evict(output, key, shortage)
            .ok_or(drop_reason_of(shortage))?;
        self.ended.push(evicted);
        self.release_nat_of_ended_sessions(output.env);
        Ok(())
    }

    /// Evicts one session to make space for the flow `key`, and returns its record. The caller releases its NAT
    /// mapping.
    pub(super) fn evict(
        &mut self,
        output: &Output<'_, impl Outbox>,
        key: &FlowKey,
        shortage: Shortage,
    ) -> Option<SessionRecord> {
        let (side, now) = (output.env.initiator_network(key), output.env.now);
        let Some(slot) = self.table.find_victim(key, side, shortage, now) else {
            self.report_host_causing_shortage(output.env, key, shortage);
            return None;
        };
        let session = self.table.get(slot)?;
        let is_closed = session.is_closed();
        output.env.log_session_end(
            session,
            (!is_closed).then_some(Ending::Evicted),
            &*output.out,
        );
        let record = self.table.remove(slot)?;
        let why = if is_closed {
            Ending::of_expired_session(&record)
        } else {
            Ending::Evicted
        };
        output.env.count_session_end(&record, why);
        Some(record)
    }

    pub(in crate::pipeline) fn can_evict_session_for(
        &mut self,
        env: &BatchEnv,
        key: &FlowKey,
        shortage: Shortage,
    ) -> bool {
        let (side, now) = (env.initiator_network(key), env.now);
        self.table.has_victim(key, side, shortage, now)
    }

    /// Queues a first packet in its tenant's queue, under overload.
    pub(in crate::pipeline) fn queue_first_packet_under_overload(
        &mut self,
        env: &BatchEnv,
        packet: &Packet<'_>,
        key: &FlowKey,
        tenant: Option<&Name>,
    ) -> Result<(), DropReason> {
        let is_heavy = self.table.is_host_with_many_sessions(key.src.ip);
        if !self.first_packet_queue.has_capacity(tenant, is_heavy) {
            return Err(DropReason::QueueFull);
        }
        let input = env.copy_for_queue(packet, key);
        self.first_packet_queue.push(tenant, is_heavy, input);
        Ok(())
    }

    /// Reports the source of the refused flow `key`, if its own sessions are a cause of `shortage`.
    fn report_host_causing_shortage(&self, env: &BatchEnv, key: &FlowKey, shortage: Shortage) {
        let resource = match shortage {
            Shortage::HostLimit | Shortage::TableFull => Resource::Sessions,
            Shortage::NatPorts(_) => Resource::NatPorts,
        };
        if shortage == Shortage::HostLimit || self.table.is_host_with_many_sessions(key.src.ip) {
            env.record_limit_hit(resource, Some(key.src.ip.into()));
        }
    }

    /// Evicts a session if the table is full. The limit per host does not apply, because the router serves all hosts.
    pub(in crate::pipeline) fn evict_session_if_table_full(
        &mut self,
        output: &Output<'_, impl Outbox>,
        key: &FlowKey,
    ) -> Result<(), DropReason> {
        let (table, now) = (&mut self.table, output.env.now);
        // Above a lowered limit, one eviction would not free a slot.
        if table.len() == table.max_sessions() {
            let victim = table.find_victim(key, InitiatorNetwork::Router, Shortage::TableFull, now);
            self.end_session(
                output,
                victim.ok_or(DropReason::SessionTableFull)?,
                Ending::Evicted,
            );
        }
        Ok(())
    }

    /// Evicts a session if the table is full. The responder leg has already passed the limit per host.
    pub(in crate::pipeline) fn make_room_for_onward_leg(
        &mut self,
        output: &Output<'_, impl Outbox>,
        context: &FlowKey,
    ) -> Result<(), DropReason> {
        if self.table.len() >= self.table.max_sessions() {
            let evicted = self.evict(output, context, Shortage::TableFull);
            let evicted = evicted.ok_or(DropReason::SessionTableFull)?;
            self.ended.push(evicted);
            self.release_nat_of_ended_sessions(output.env);
        }
        Ok(())
    }
}

impl BatchEnv {
    /// Classifies the source of `key` as internal or external by its route. An internal source cannot be spoofed from
    /// an uplink, because the reverse path check has already dropped such packets.
    fn initiator_network(&self, key: &FlowKey) -> InitiatorNetwork {
        if self.decider().is_outside_internal_networks(key.src.ip) {
            InitiatorNetwork::External
        } else {
            InitiatorNetwork::Internal
        }
    }

    /// Copies a packet for later processing in this shard.
    pub(in crate::pipeline) fn copy_for_queue(
        &self,
        packet: &Packet<'_>,
        key: &FlowKey,
    ) -> QueuedFrame {
        QueuedFrame {
            ingress: packet.ingress,
            frame: self
                .shared
                .buffer_pool
                .copy_into_pooled_buffer(packet.frame),
            offload: packet.offload,
            stage: PipelineStage::AtOwner(*key),
            queued_at: self.now,
        }
    }
}

pub(in crate::pipeline) const fn drop_reason_of(shortage: Shortage) -> DropReason {
    match shortage {
        Shortage::HostLimit => DropReason::HostLimit,
        Shortage::TableFull | Shortage::NatPorts(_) => DropReason::SessionTableFull,
    }
}
