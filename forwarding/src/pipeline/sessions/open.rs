//! Inserts new sessions, and decides about TCP segments that have none.

use session::SegmentKind;
use session::policy::AllowVerdict;
use session::policy::MidFlowTcpHandling::{Allow, Block, Reset};
use session::table::{Hops, NewSession, Slot};
use types::{DropReason, FlowKey, GroupId, Protocol, SessionSyncState, SvrRole, SvrSessionInfo};

use super::Sessions;
use crate::decision::SessionPath;
use crate::model::plan::Interface;
use crate::pipeline::output::Output;
use crate::pipeline::packet::Packet;
use crate::state::env::BatchEnv;
use crate::state::outbox::Outbox;
use crate::stats::flow_records::{FlowEvent, FlowRecord};
use crate::stats::sessions::{PendingSetupTiming, Transport};

/// The ingress interface, flow keys and next hops of a new session.
pub(in crate::pipeline) struct SessionSetup {
    pub(in crate::pipeline) ingress: types::Giid,
    pub(in crate::pipeline) forward: FlowKey,
    pub(in crate::pipeline) reverse: FlowKey,
    pub(in crate::pipeline) hops: Hops,
    pub(in crate::pipeline) svr_info: Option<Box<SvrSessionInfo>>,
}

impl Sessions {
    pub(in crate::pipeline) fn setup_non_svr_session(
        &mut self,
        output: &Output<'_, impl Outbox>,
        interface: &Interface,
        key: &FlowKey,
        path: SessionPath,
    ) -> Result<SessionSetup, DropReason> {
        self.check_session_limits(output, key)?;
        let target = path.destination;
        let reverse = if target != key.dst && output.env.topology.is_router_address(target.ip) {
            output.env.allocate_redirect_reply_key(key, target)?
        } else {
            self.allocate_translation(output, key, path)?
        };
        Ok(SessionSetup {
            ingress: interface.plan.giid,
            forward: *key,
            reverse,
            hops: path.hops,
            svr_info: None,
        })
    }

    /// Inserts a session into the table. On failure, releases its NAT mapping.
    pub(in crate::pipeline) fn insert_session(
        &mut self,
        env: &BatchEnv,
        setup: SessionSetup,
        verdict: &AllowVerdict<'_>,
        first_tcp_segment: Option<SegmentKind>,
    ) -> Result<Slot, DropReason> {
        let original = match setup.svr_info.as_deref() {
            None => Some(setup.forward),
            Some(peering) => (peering.end == SvrRole::Responder).then_some(peering.context),
        };
        let context = setup.svr_info.as_deref().map(|it| it.context);
        let protocol = context.unwrap_or(setup.forward).protocol;
        let group = env.decider().group_of(setup.hops.forward);
        let new = NewSession {
            id: self.session_id_generator.generate(group),
            forward: setup.forward,
            reverse: setup.reverse,
            ingress: setup.ingress,
            forward_hop: setup.hops.forward,
            reverse_hop: setup.hops.reverse,
            service: self.names.copy_of(verdict.service),
            tenant: verdict.tenant.map(|it| self.names.copy_of(it)),
            first_tcp_segment,
            timeouts: verdict.timeouts,
            opened_unix_ms: env.unix_ms,
            svr_info: setup.svr_info,
        };
        let opened = self.table.open(new, env.now);
        match (opened, original) {
            (Ok(slot), _) => {
                let session = self.table.get(slot);
                env.log_session_start(session, verdict);
                env.counters.sessions_opened.add(1);
                self.record_session_setup_outcome(env, protocol, true);
            }
            (Err(_), Some(key)) => env.release_translation(key, setup.reverse),
            (Err(_), None) => {}
        }
        opened
    }

    /// Records the outcome of a session setup. The worker measures its duration at the end of the loop iteration.
    #[inline]
    pub(in crate::pipeline) fn record_session_setup_outcome(
        &mut self,
        env: &BatchEnv,
        protocol: Protocol,
        is_opened: bool,
    ) {
        self.pending_setup_timings.push(PendingSetupTiming {
            transport: Transport::of(protocol),
            is_opened,
            started_at: env.now,
        });
    }

    /// Applies `transport-state-enforcement` to a TCP packet that has no session and is not a SYN.
    pub(in crate::pipeline) fn check_tcp_without_session(
        &mut self,
        output: &mut Output<'_, impl Outbox>,
        interface: &Interface,
        (packet, key): (&Packet<'_>, &FlowKey),
        segment: Option<SegmentKind>,
        (verdict, group): (&AllowVerdict<'_>, Option<GroupId>),
    ) -> Result<(), DropReason> {
        if matches!(segment, None | Some(SegmentKind::Syn)) {
            return Ok(());
        }
        if output.env.shared.aborted_connections.contains(key) {
            output.errors().send_tcp_reset(interface, packet);
            return Err(DropReason::MidFlowTcp);
        }
        // A node that has released the active role does not have the new active node's sessions.
        let group = group.unwrap_or(interface.plan.group);
        let sync_state =
            if output.env.roles[group].is_active() && !output.env.may_peers_resend_sessions() {
                output.env.shared.sync_state(group)
            } else {
                SessionSyncState::CatchingUp
            };
        if sync_state != SessionSyncState::CatchingUp
            && self.sessionless_tcp_connections.insert(key)
        {
            output.env.counters.sessionless_tcp_connections.add(1);
        }
        match (verdict.mid_flow_tcp_handling, sync_state) {
            // The session may still arrive by replication. A new one would get another NAT port, and a reset would end
            // the connection.
            (Allow | Reset, SessionSyncState::CatchingUp) | (Reset, SessionSyncState::Severed) => {
                Err(DropReason::SessionAwaited)
            }
            // An isolated node cannot expect the session, so it opens a new one if policy allows.
            (Allow, SessionSyncState::Complete | SessionSyncState::Severed) => Ok(()),
            (Block, _) => Err(DropReason::MidFlowTcp),
            (Reset, SessionSyncState::Complete) if output.env.may_peer_restore_flow(key) => {
                Err(DropReason::SessionAwaited)
            }
            (Reset, SessionSyncState::Complete) => {
                output.errors().send_tcp_reset(interface, packet);
                Err(DropReason::MidFlowTcp)
            }
        }
    }

    /// Inserts a session that no policy has decided. On failure, releases its translation.
    pub(in crate::pipeline) fn insert_router_session(
        &mut self,
        env: &BatchEnv,
        new: NewSession,
    ) -> Result<Slot, DropReason> {
        let (forward, reverse) = (new.forward, new.reverse);
        let opened = self.table.open(new, env.now);
        let slot = opened.inspect_err(|_| env.release_translation(forward, reverse))?;
        env.counters.sessions_opened.add(1);
        if let Some(session) = self
            .table
            .get(slot)
            .filter(|_| env.enabled_flow_records.session_starts)
        {
            let record = FlowRecord::of_session(FlowEvent::Start, session.to_record(), env.unix_ms);
            env.counters.flow_log.lock().record_queue.push(record);
        }
        Ok(slot)
    }
}
