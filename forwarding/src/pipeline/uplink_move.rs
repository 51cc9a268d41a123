//! Moves an outbound flow to another uplink if the remote host could also open it from outside.
//!
//! Other translated flows move by ending their session. With a port forward or a 1:1 mapping, the remote host's next
//! packet would then open an inbound session on the old uplink, and the inside host's packets would be its replies. So
//! the new outbound session opens at once, and receives the packets that still arrive on the old uplink.

use session::table::SessionMatch;
use types::{Direction, DropReason, FlowKey, Protocol, SessionRecord, TrafficCounts};

use super::Pipeline;
use super::output::Output;
use super::sessions::Sessions;
use crate::decision::{CurrentPath, SessionPath};
use crate::model::plan::Interface;
use crate::state::outbox::Outbox;

/// Whether a packet in either direction can open a session of `protocol`.
fn can_either_end_open_session(protocol: Protocol) -> bool {
    protocol != Protocol::TCP && !protocol.is_icmp()
}

impl Sessions {
    /// Opens the flow of the `ended` session on its best path, if policy would accept its replies as a new inbound flow.
    /// Returns `None` if it opened no session.
    pub(super) fn reopen_on_best_uplink(
        &mut self,
        output: &Output<'_, impl Outbox>,
        ended: &SessionRecord,
    ) -> Option<()> {
        let (env, key) = (output.env, &ended.forward);
        if !can_either_end_open_session(key.protocol)
            || ended.reverse.src != key.dst
            || env.topology.is_outer_link(ended.ingress)
        {
            return None;
        }
        let old_uplink = env.topology.by_giid(ended.forward_hop.interface)?;
        let inbound = env.decider().decide(old_uplink, &ended.reverse).ok()?;
        inbound.path.ok().filter(|it| it.destination == key.src)?;
        let ingress = env.topology.by_giid(ended.ingress)?;
        let decision = env.decider().decide(ingress, key).ok()?;
        let path = decision.path.ok().filter(|it| it.destination == key.dst)?;
        decision.group.filter(|it| env.roles[*it].is_forwarding())?;
        let setup = self
            .setup_non_svr_session(output, ingress, key, path)
            .ok()?;
        let slot = self
            .insert_session(env, setup, &decision.verdict, None)
            .ok()?;
        // The session starts as answered, so that it outlasts the pause until the inside host's next packet.
        let direction = Direction::Reverse;
        let (reply, nothing) = (SessionMatch { slot, direction }, TrafficCounts::default());
        let table = &mut self.table;
        let _established = table.record_packets(reply, None, nothing, env.now);
        Some(())
    }
}

impl<O: Outbox> Pipeline<'_, O> {
    /// Finds the outbound session that receives the inbound flow `key` as replies: an answered one between the same
    /// ports, which avoids `interface` because of a failure or a failback. `path` is that of the inbound flow.
    pub(super) fn find_session_that_left_uplink(
        &mut self,
        interface: &Interface,
        key: &FlowKey,
        path: &SessionPath,
    ) -> Result<Option<SessionMatch>, DropReason> {
        if path.destination == key.dst || !can_either_end_open_session(key.protocol) {
            return Ok(None);
        }
        let outbound = FlowKey {
            src: path.destination,
            ..key.reversed()
        };
        let avoided = CurrentPath {
            hop: path.hops.reverse,
            destination: key.src,
        };
        let (env, known) = (self.env, self.lookup_revalidated_session(&outbound));
        let has_left = |hit: &SessionMatch| {
            let session = self.sessions.table.get(hit.slot)?;
            let (decider, hop) = (env.decider(), session.hop(Direction::Forward));
            let is_elsewhere = hit.direction == Direction::Forward
                && session.is_established()
                && session.svr_state().is_none()
                && session.key(Direction::Reverse).src == key.src
                && hop.interface != interface.plan.giid;
            let ingress = is_elsewhere.then(|| session.ingress_interface(Direction::Forward))?;
            let decision = decider.decide(env.topology.by_giid(ingress)?, &outbound);
            let verdict = decision.ok()?.verdict;
            let must_avoid = decider.has_hop_failed(&verdict, avoided.hop)
                || decider.must_fail_back(&verdict, avoided);
            Some(must_avoid && !decider.has_hop_failed(&verdict, hop))
        };
        let Some(hit) = known.filter(|it| has_left(it) == Some(true)) else {
            return Ok(None);
        };
        if self.sessions.is_owned_by_peer(env, hit) {
            return Err(DropReason::Standby);
        }
        let direction = Direction::Reverse;
        Ok(Some(SessionMatch { direction, ..hit }))
    }
}
