//! Selects sessions and converts them into API replies.

use std::collections::BTreeMap;

use proto::ops::{Flow, Session, SessionPeer, SessionsReply};
use types::{
    Direction, Endpoint, FlowKey, Giid, Name, SessionId, SessionRecord, SvrRole, SvrSessionInfo,
    TcpState, TrafficCounts,
};

use super::filter::SessionFilter;

/// Collects the oldest or the busiest sessions that match a filter, while the session table is read in chunks.
#[derive(Debug)]
pub struct SessionCollector {
    filter: SessionFilter,
    /// The selected sessions, oldest or busiest first, each with its bandwidth in bits per second.
    selected: BTreeMap<(u64, SessionId), (SessionRecord, u64)>,
    total: u64,
    matched: u64,
}

impl SessionCollector {
    /// Creates an empty selection for `filter`.
    pub const fn new(filter: SessionFilter) -> Self {
        Self {
            filter,
            selected: BTreeMap::new(),
            total: 0,
            matched: 0,
        }
    }

    /// Considers one more session of the table, with its `bandwidth` in bits per second.
    pub fn add_if_matching(&mut self, record: SessionRecord, bandwidth: u64) {
        self.total += 1;
        if !self.filter.matches(&record) || (self.filter.sort_by_bandwidth && bandwidth == 0) {
            return;
        }
        self.matched += 1;
        let rank = if self.filter.sort_by_bandwidth {
            (u64::MAX - bandwidth, record.id)
        } else {
            (record.opened_unix_ms, record.id)
        };
        let is_full = self.selected.len() >= self.filter.limit;
        let last = || self.selected.last_key_value();
        if is_full && last().is_none_or(|(last, _)| rank > *last) {
            return;
        }
        self.selected.insert(rank, (record, bandwidth));
        if self.selected.len() > self.filter.limit {
            self.selected.pop_last();
        }
    }

    /// The IDs of the selected sessions, oldest or busiest first.
    pub fn selected_session_ids(&self) -> Vec<SessionId> {
        self.selected.keys().map(|(_, id)| *id).collect()
    }

    /// Builds the reply. `name` returns an interface's configured name, and `volume` the packet and byte counts of a
    /// direction, if known.
    pub fn into_reply(
        self,
        now_unix_ms: u64,
        name: impl Fn(Giid) -> String,
        volume: impl Fn(SessionId, Direction) -> Option<TrafficCounts>,
    ) -> SessionsReply {
        let records = self.selected.values();
        let sessions = records.map(|(record, bandwidth)| Session {
            bits_per_second: *bandwidth,
            ..session_to_proto(record, now_unix_ms, &name, &volume)
        });
        SessionsReply {
            total: self.total,
            matched: self.matched,
            sessions: sessions.collect(),
            ..SessionsReply::default()
        }
    }
}

fn session_to_proto(
    record: &SessionRecord,
    now_unix_ms: u64,
    name: &impl Fn(Giid) -> String,
    volume: &impl Fn(SessionId, Direction) -> Option<TrafficCounts>,
) -> Session {
    let volume = |direction| {
        volume(record.id, direction).map(|volume| proto::ops::Volume {
            packets: volume.packets,
            bytes: volume.bytes.to_string(),
        })
    };
    let forward = Flow {
        volume: volume(Direction::Forward),
        ..flow_to_proto(
            &record.forward,
            name(record.ingress),
            record.translated_source(),
        )
    };
    let is_redirected = record.peering.is_none() && record.reverse.src != record.forward.dst;
    let nat = is_redirected.then_some(record.forward.dst);
    let reverse = Flow {
        volume: volume(Direction::Reverse),
        ..flow_to_proto(&record.reverse, name(record.forward_hop.interface), nat)
    };
    let peering = record.peering.as_deref();
    Session {
        id: record.id.to_string(),
        service: record.service.to_string(),
        tenant: record.tenant.as_ref().map(Name::to_string),
        protocol: record.original_flow_key().protocol.to_string(),
        state: session_state_name(record).to_owned(),
        owner: u32::from(record.owner.0),
        epoch: record.epoch.to_string(),
        version: record.version,
        timeout_ms: u32::try_from(record.idle_timeout().as_millis()).unwrap_or(u32::MAX),
        uptime_ms: now_unix_ms.saturating_sub(record.opened_unix_ms),
        forward: Some(forward),
        reverse: Some(reverse),
        peer: peering.map(|it| svr_info_to_proto(record, it)),
        ..Session::default()
    }
}

fn svr_info_to_proto(record: &SessionRecord, peering: &SvrSessionInfo) -> SessionPeer {
    let arriving = match peering.end {
        SvrRole::Initiator => record.reverse,
        SvrRole::Responder => record.forward,
    };
    SessionPeer {
        name: peering.peer.to_string(),
        end: peering.end.as_str().to_owned(),
        uuid: SessionId(peering.uuid).to_string(),
        source: peering.context.src.to_string(),
        destination: peering.context.dst.to_string(),
        waypoint: arriving.dst.to_string(),
        peer_waypoint: arriving.src.to_string(),
        moves: peering.moves,
        encryption: if peering.encrypted {
            "aes-256-gcm"
        } else {
            "none"
        }
        .to_owned(),
        state: String::new(),
    }
}

fn flow_to_proto(key: &FlowKey, interface: String, nat: Option<Endpoint>) -> Flow {
    Flow {
        interface,
        src_ip: key.src.ip.to_string(),
        src_port: u32::from(key.src.port),
        dst_ip: key.dst.ip.to_string(),
        dst_port: u32::from(key.dst.port),
        nat_ip: nat.map(|end| end.ip.to_string()),
        nat_port: nat.map(|end| u32::from(end.port)),
        volume: None,
    }
}

/// The name of the TCP state, as in RFC 9293. Other protocols are `established` once both sides have sent a packet.
const fn session_state_name(record: &SessionRecord) -> &'static str {
    match record.tcp {
        Some(TcpState::SynSent) => "syn-sent",
        Some(TcpState::SynReceived) => "syn-received",
        Some(TcpState::Established) => "established",
        Some(TcpState::FinWait(_)) => "fin-wait",
        Some(TcpState::Closing) => "closing",
        Some(TcpState::TimeWait) => "time-wait",
        Some(TcpState::Reset) => "reset",
        None if record.established => "established",
        None => "opening",
    }
}

#[cfg(test)]
pub(super) mod tests {
    use proto::ops::ShowSessionsRequest;
    use types::{Epoch, Hop, NodeId, Protocol};

    use super::*;

    pub(in crate::query::view) fn test_session_record(id: u128, src_port: u16) -> SessionRecord {
        let end = |ip: &str, port| Endpoint::new(ip.parse().unwrap(), port);
        let server = end("203.0.113.80", 443);
        let outside = end("198.51.100.1", 20_000 + src_port);
        SessionRecord {
            id: SessionId(id),
            owner: NodeId(1),
            epoch: Epoch(0x701),
            version: 3,
            forward: FlowKey {
                src: end("192.0.2.10", src_port),
                dst: server,
                protocol: Protocol::TCP,
            },
            reverse: FlowKey {
                src: server,
                dst: outside,
                protocol: Protocol::TCP,
            },
            ingress: Giid(1),
            forward_hop: Hop {
                interface: Giid(2),
                neighbor: "198.51.100.254".parse().unwrap(),
            },
            reverse_hop: Hop {
                interface: Giid(1),
                neighbor: "192.0.2.10".parse().unwrap(),
            },
            service: Name::from("web"),
            tenant: Some(Name::from("staff")),
            tcp: Some(TcpState::Established),
            established: true,
            initial_timeout_ms: 10_000,
            timeout_ms: 1_900_000,
            opened_unix_ms: 1_000 + u64::from(src_port),
            peering: None,
        }
    }

    fn session_filter(request: ShowSessionsRequest) -> SessionFilter {
        SessionFilter::try_from(request).unwrap()
    }

    fn sessions_reply(
        records: impl IntoIterator<Item = SessionRecord>,
        filter: SessionFilter,
        now: u64,
    ) -> SessionsReply {
        let mut selection = SessionCollector::new(filter);
        records
            .into_iter()
            .for_each(|it| selection.add_if_matching(it, 0));
        let volume = |id: SessionId, direction| {
            (id == SessionId(1) && direction == Direction::Forward).then_some(TrafficCounts {
                packets: 3,
                bytes: 180,
            })
        };
        selection.into_reply(now, interface_name, volume)
    }

    fn interface_name(giid: Giid) -> String {
        if giid == Giid(1) { "lan" } else { "wan" }.to_owned()
    }

    #[test]
    fn session_reply_shows_both_ingress_flows_and_nat_only_on_the_forward_flow() {
        let everything = session_filter(ShowSessionsRequest::default());
        let reply = sessions_reply([test_session_record(1, 5000)], everything, 66_000);
        let [session] = reply.sessions.as_slice() else {
            panic!("{reply:?}")
        };
        assert_eq!(session.uptime_ms, 60_000);
        assert_eq!(
            (session.epoch.as_str(), session.state.as_str()),
            ("7.1", "established")
        );
        let (forward, reverse) = (
            session.forward.as_ref().unwrap(),
            session.reverse.as_ref().unwrap(),
        );
        assert_eq!(
            (forward.interface.as_str(), reverse.interface.as_str()),
            ("lan", "wan")
        );
        assert_eq!(forward.nat_ip.as_deref(), Some("198.51.100.1"));
        assert_eq!((forward.nat_port, reverse.nat_port), (Some(25_000), None));
        assert_eq!(reverse.dst_port, 25_000);
        let counted = forward.volume.as_ref().unwrap();
        assert_eq!((counted.packets, counted.bytes.as_str()), (3, "180"));
        assert_eq!(reverse.volume, None, "the reverse volume is unknown");
    }

    #[test]
    fn oldest_sessions_are_listed_first_and_counts_ignore_the_limit() {
        let asked = session_filter(ShowSessionsRequest {
            limit: 2,
            service: Some("web".to_owned()),
            ..ShowSessionsRequest::default()
        });
        let mut other = test_session_record(4, 5);
        other.service = Name::from("dns");
        let table = [
            test_session_record(1, 30),
            test_session_record(2, 10),
            other,
            test_session_record(3, 20),
        ];
        let reply = sessions_reply(table, asked, 5_000);
        let ports: Vec<_> = reply
            .sessions
            .iter()
            .map(|line| line.forward.as_ref().unwrap().src_port)
            .collect();
        assert_eq!(ports, [10, 20]);
        assert_eq!((reply.total, reply.matched), (4, 3));
    }

    #[test]
    fn top_bandwidth_lists_busiest_sessions_first_and_omits_idle_ones() {
        let mut selection = SessionCollector::new(session_filter(ShowSessionsRequest {
            limit: 2,
            top_bandwidth: true,
            ..ShowSessionsRequest::default()
        }));
        for (id, bandwidth) in [(1, 80), (2, 0), (3, 8), (4, 800)] {
            selection.add_if_matching(test_session_record(id, 5000), bandwidth);
        }
        assert_eq!(
            selection.selected_session_ids(),
            [SessionId(4), SessionId(1)]
        );
        let reply = selection.into_reply(0, interface_name, |_, _| None);
        assert_eq!((reply.matched, reply.sessions[0].bits_per_second), (3, 800));
    }
}
