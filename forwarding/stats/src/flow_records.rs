//! Session records for export, and each worker's bounded queue of them.

use session::Translation;
use types::{DropReason, FlowKey, Giid, Name, Protocol, SessionId, SessionRecord, TrafficCounts};

use super::recent_drops::RecentDrop;
use super::sessions::Ending;

/// The maximum number of flow records queued for export, per worker. Further ones are counted as lost.
const MAX_QUEUED_RECORDS: usize = 32_768;
/// The capacity, in records, to which a queue's buffer shrinks after a burst.
const RETAINED_BUFFER_RECORDS: usize = 256;
/// The rate limit for denial records, per worker. Any sender can cause denials, which must not displace session
/// records.
const MAX_DENIAL_RECORDS_PER_SECOND: u32 = 1_000;

/// Selects which kinds of session records the workers produce.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct EnabledFlowRecords {
    /// Whether session starts and takeovers are recorded.
    pub session_starts: bool,
    /// Whether session ends are recorded.
    pub session_ends: bool,
    /// Whether the first packets of denied flows are recorded.
    pub denied_flows: bool,
}

/// The event that a session record reports.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum FlowEvent {
    /// This node opened the session.
    Start,
    /// This node took the session over from its peer, on becoming active.
    Takeover,
    /// The session ended, with the traffic that this node forwarded from and to its initiator.
    End(Ending, [TrafficCounts; 2]),
    /// A first packet was refused, with the name of the access rule if one matched.
    Denial(DropReason, Option<Name>),
}

/// An exportable record of one event of a flow. It is self-contained, because a failed node may have lost the flow's
/// earlier records.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct FlowRecord {
    /// The reported event.
    pub event: FlowEvent,
    /// When the event occurred.
    pub unix_ms: u64,
    /// When the session was opened, on either node.
    pub opened_unix_ms: u64,
    /// When this node saw the last packet of an ended session; for other events, their own time.
    pub last_packet_unix_ms: u64,
    /// The session's ID; `None` for a denial.
    pub session: Option<SessionId>,
    /// The flow as its initiator sends it.
    pub key: FlowKey,
    /// The flow key after NAT.
    pub key_after_nat: FlowKey,
    /// The ICMP type and code of the flow's first packet; zero for other protocols.
    pub icmp_type_code: [u8; 2],
    /// The ingress interface.
    pub ingress: Giid,
    /// The egress interface; `None` for a denial.
    pub egress: Option<Giid>,
    /// The flow's tenant; `None` is the global tenant.
    pub tenant: Option<Name>,
    /// The configured service that the flow's destination matched.
    pub service: Option<Name>,
}

impl FlowRecord {
    /// The record of `event` in `session`, at the time `unix_ms`.
    pub fn of_session(event: FlowEvent, session: SessionRecord, unix_ms: u64) -> Self {
        let Translation {
            real_endpoints_key,
            translated_source,
            ..
        } = Translation::of(&session);
        // The source port that a redirect chooses never leaves the router.
        let translated_source =
            translated_source.filter(|_| !session::policy::is_redirect_service(&session.service));
        Self {
            event,
            unix_ms,
            opened_unix_ms: session.opened_unix_ms,
            last_packet_unix_ms: unix_ms,
            icmp_type_code: echo_request_type_and_code(real_endpoints_key.protocol),
            session: Some(session.id),
            key: session.original_flow_key(),
            key_after_nat: FlowKey {
                src: translated_source.unwrap_or(real_endpoints_key.src),
                ..real_endpoints_key
            },
            ingress: session.ingress,
            egress: Some(session.forward_hop.interface),
            tenant: session.tenant,
            service: Some(session.service),
        }
    }
}

/// The ICMP type and code of the echo request that opens a session of `protocol`; zero for other protocols.
#[inline]
pub const fn echo_request_type_and_code(protocol: Protocol) -> [u8; 2] {
    match protocol {
        Protocol::ICMP => [8, 0],
        Protocol::ICMPV6 => [128, 0],
        _ => [0, 0],
    }
}

/// Counts of flow records that were discarded before export.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct RecordLosses {
    /// Records dropped because a worker's queue was full.
    pub dropped_queue_full: u64,
    /// Denial records discarded by the rate limit.
    pub rate_limited_denials: u64,
}

/// A bounded queue of session records, from one worker to the exporter.
#[derive(Debug, Default)]
pub struct RecordQueue {
    /// The records, oldest first.
    pub records: Vec<FlowRecord>,
    /// The records that were lost to a limit.
    pub discard_counts: RecordLosses,
    /// Wakes the exporter task that waits for the next record.
    pub waker: Option<std::task::Waker>,
    /// The current second of Unix time, and the number of denials recorded in it.
    denials_this_second: (u64, u32),
}

impl RecordQueue {
    /// Queues `record`, or counts it as lost if the queue is full.
    pub fn push(&mut self, record: FlowRecord) {
        if self.records.len() < MAX_QUEUED_RECORDS {
            self.records.push(record);
            if let Some(waker) = self.waker.take() {
                waker.wake();
            }
        } else {
            self.discard_counts.dropped_queue_full += 1;
        }
    }

    /// Queues the record of a denied flow, within a rate limit.
    pub fn push_denial(&mut self, drop: &RecentDrop, icmp_type_code: [u8; 2]) {
        if self.denials_this_second.0 != drop.unix_ms / 1_000 {
            self.denials_this_second = (drop.unix_ms / 1_000, 0);
        }
        if self.denials_this_second.1 >= MAX_DENIAL_RECORDS_PER_SECOND {
            self.discard_counts.rate_limited_denials += 1;
            return;
        }
        self.denials_this_second.1 += 1;
        self.push(FlowRecord {
            event: FlowEvent::Denial(drop.reason, drop.rule.clone()),
            unix_ms: drop.unix_ms,
            opened_unix_ms: drop.unix_ms,
            last_packet_unix_ms: drop.unix_ms,
            icmp_type_code,
            session: None,
            key: drop.key,
            key_after_nat: drop.key,
            ingress: drop.ingress,
            egress: None,
            tenant: drop.tenant.clone(),
            service: drop.service.clone(),
        });
    }

    /// Whether the queue is at least a quarter full, so that deferrable records should wait.
    pub const fn is_quarter_full(&self) -> bool {
        self.records.len() >= MAX_QUEUED_RECORDS / 4
    }
}

/// Empties a buffer of exported records for reuse. It keeps a large capacity only while the batches are large.
pub fn clear_record_buffer<T>(records: &mut Vec<T>) {
    if records.len() <= RETAINED_BUFFER_RECORDS {
        records.shrink_to(RETAINED_BUFFER_RECORDS);
    }
    records.clear();
}

#[cfg(test)]
mod tests {
    use types::{Endpoint, Epoch, Hop, NodeId};

    use super::*;

    #[test]
    fn record_buffer_shrinks_once_a_burst_has_ended() {
        let mut buffer = vec![0_u8; MAX_QUEUED_RECORDS];
        clear_record_buffer(&mut buffer);
        assert_eq!((buffer.len(), buffer.capacity()), (0, MAX_QUEUED_RECORDS));
        buffer.push(0);
        clear_record_buffer(&mut buffer);
        assert_eq!(
            (buffer.len(), buffer.capacity()),
            (0, RETAINED_BUFFER_RECORDS)
        );
    }

    #[test]
    fn record_of_a_redirected_session_has_no_translated_source() {
        let end = |host, port| Endpoint::new([192, 0, 2, host].into(), port);
        let key = |src, dst| FlowKey {
            src,
            dst,
            protocol: Protocol::UDP,
        };
        let hop = Hop {
            interface: Giid(1),
            neighbor: end(9, 0).ip,
        };
        for (service, source_port) in [("<redirect>", 40_000), ("dns", 2_000)] {
            let session = SessionRecord {
                id: SessionId(1),
                owner: NodeId(1),
                epoch: Epoch::NONE,
                version: 1,
                forward: key(end(9, 40_000), end(53, 53)),
                reverse: key(end(1, 53), end(9, 2_000)),
                ingress: Giid(1),
                forward_hop: hop,
                reverse_hop: hop,
                service: service.into(),
                tenant: None,
                tcp: None,
                established: true,
                initial_timeout_ms: 1,
                timeout_ms: 1,
                opened_unix_ms: 0,
                peering: None,
            };
            assert_eq!(
                FlowRecord::of_session(FlowEvent::Start, session, 0).key_after_nat,
                key(end(9, source_port), end(1, 53))
            );
        }
    }
}
