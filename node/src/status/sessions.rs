//! `show sessions`, which reads the table in chunks and adds traffic counters, and the aggregate session
//! metrics.

use std::collections::HashMap;

use context::format::{data_plane_stopped_error, millis};
use context::stats::{count_value, labeled_stats};
use forwarding::SessionTraffic;
use ops::view::SessionCollector;
use ops::{ApiError, SessionFilter};
use proto::ops::{SessionsReply, ShowSessionsRequest, Stat};
use types::stat::SessionMetric;
use types::{Direction, Giid};

use super::{NodeView, Query};

impl Query for ShowSessionsRequest {
    async fn answer(self, ctx: &NodeView) -> Result<SessionsReply, ApiError> {
        let filter = SessionFilter::try_from(self).map_err(ApiError::invalid)?;
        let mut selection = SessionCollector::new(filter);
        let sessions = ctx.data_plane.sessions();
        let listed = sessions.list(|it| selection.add_if_matching(it.record, it.bandwidth_bps));
        listed.await.map_err(data_plane_stopped_error)?;
        let volumes = sessions.traffic(&selection.selected_session_ids()).await;
        let volumes: HashMap<_, _> = volumes
            .map_err(data_plane_stopped_error)?
            .into_iter()
            .collect();
        let volume = |id, direction| {
            let volumes: &SessionTraffic = volumes.get(&id)?;
            Some(match direction {
                Direction::Forward => volumes.forward,
                Direction::Reverse => volumes.reverse,
            })
        };
        let interfaces = ctx.data_plane.interfaces().list();
        let topology = ctx.data_plane.punt().topology();
        let name = |giid: Giid| {
            if giid == Giid::LOCALLY_ORIGINATED || topology.is_outer_link(giid) {
                return "router".to_owned();
            }
            let found = interfaces.iter().find(|interface| interface.giid == giid);
            found.map_or_else(|| format!("giid {giid}"), |it| it.name.to_string())
        };
        let nodes = ctx.identity.node_ids().into_iter();
        let nodes: Vec<_> = nodes
            .map(|id| (u32::from(id.0), ctx.identity.name(id)))
            .collect();
        let (ids, now) = (selection.selected_session_ids(), ctx.clock.now());
        let mut reply = selection.into_reply(ctx.clock.unix_millis(), name, volume);
        for (session, id) in reply.sessions.iter_mut().zip(ids) {
            let expiry = volumes.get(&id).and_then(|it| it.expires_at);
            session.expires_in_ms = expiry.map(|at| millis(at.saturating_since(now)));
            if let Some((_, name)) = nodes.iter().find(|(id, _)| *id == session.owner) {
                session.owner_name.clone_from(name);
            }
            let state = volumes.get(&id).and_then(|it| it.svr_handshake_state);
            if let Some((peer, state)) = session.peer.as_mut().zip(state) {
                state.as_str().clone_into(&mut peer.state);
            }
        }
        Ok(reply)
    }
}

pub(crate) fn session_stats(ctx: &NodeView) -> Vec<Stat> {
    let counts = ctx.data_plane.status().counters();
    let (revalidating, nat_ports) = (counts.sessions_to_revalidate, counts.nat_ports_in_use);
    let all = ctx.features.traffic.get().total;
    let (received, transmitted) = (all.received, all.transmitted);
    let arrivals = ctx.thread_stats.get().new_sessions_per_s;
    let utilization = ctx.thread_stats.get().load.average_percent;
    let figures = [
        (
            SessionMetric::Bandwidth,
            Some(received.total + transmitted.total),
        ),
        (
            SessionMetric::BandwidthTcp,
            Some(received.tcp + transmitted.tcp),
        ),
        (
            SessionMetric::BandwidthUdp,
            Some(received.udp + transmitted.udp),
        ),
        (
            SessionMetric::FabricPacketsCrossed,
            count_value(counts.packets_relayed_to_peer_node),
        ),
        (
            SessionMetric::FabricSessionsTaken,
            count_value(counts.sessions_transferred_from_peer),
        ),
        (SessionMetric::ModifyQueueDepth, count_value(revalidating)),
        (SessionMetric::Packets, Some(all.packets_per_s)),
        (SessionMetric::SessionArrivalRate, Some(arrivals)),
        (SessionMetric::SessionCount, count_value(counts.sessions)),
        (SessionMetric::SessionDepartureRate, Some(all.ended_per_s)),
        (
            SessionMetric::SessionModified,
            count_value(counts.sessions_changed_by_reconfig),
        ),
        (
            SessionMetric::SessionProcessorUtilization,
            Some(utilization),
        ),
        (
            SessionMetric::SourceNatPortCount,
            count_value(nat_ports.into()),
        ),
    ];
    labeled_stats(&[], figures)
}
