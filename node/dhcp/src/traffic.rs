//! Inspects the packets between the data plane and dnsmasq, and shares dnsmasq among the hosts.
//!
//! dnsmasq limits only its totals. A host that has used up its share of the queries in progress still gets answers from
//! the cache: its queries reach dnsmasq, but if dnsmasq forwards one, the forwarder refuses it in the resolver's place.
//!
//! While dnsmasq restarts or reloads, new queries wait in the punt queue. It then gets the unanswered ones again.

mod connections;
mod queries;
mod recent_answers;
#[cfg(test)]
mod tests;
mod window;

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use hickory_proto::op::{MessageType, ResponseCode};
use runtime::watch;
use types::{DropReason, FlowKey, Giid, Instant, LimitHits, PacketSender, Protocol, Resource};
use wire::build::{FrameParts, TcpHeaderSource, rebuild_frame, tcp_reset};
use wire::{Frame, IpPacket, Payload};

use self::connections::Connections;
pub(crate) use self::queries::MAX_PENDING_QUERIES;
use self::queries::{AnsweredQuery, ForwardDecision, PendingQueries};
use self::recent_answers::RecentAnswers;
use self::window::DnsmasqFlowControl;
use crate::dns_message::{DNS_PORT, Summary};
use crate::plan::Plan;
use crate::resolvers::{AnswerLog, SilenceTimers};
use crate::screen::{Refusal, Screen};

const DEFAULT_TTL: u8 = 64;
/// The number of TCP SYNs that wait for a restart of dnsmasq. Further ones are dropped, and their senders repeat them.
const MAX_HELD_SYNS: usize = 150;
/// How long the port pauses at a time while the input is held. The end of the hold interrupts the pause.
const HELD_INPUT_PAUSE: Duration = Duration::from_secs(1);

/// The counters of the DNS forwarder since the node started. Those of queries and answers cover UDP.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct DnsCounters {
    /// Well-formed queries from clients.
    pub queries: u64,
    /// Queries to other servers.
    pub forwarded_queries: u64,
    /// Queries that now wait for an answer.
    pub pending_queries: u64,
    /// Answers to clients.
    pub answers: u64,
    /// Answers that needed no other server.
    pub local_answers: u64,
    /// Queries that a block list has refused.
    pub blocked_queries: u64,
    /// Answers from which private addresses were removed.
    pub rebinding_answers: u64,
    /// Answers with an error other than NXDOMAIN.
    pub failed_answers: u64,
    /// TCP connections accepted from clients.
    pub accepted_tcp_connections: u64,
    /// TCP connections that are open now.
    pub open_connections: u64,
    /// Exits, hangs and failed starts of dnsmasq.
    pub daemon_failures: u64,
}

/// A frame that the DNS forwarder has generated itself.
#[derive(Debug, Eq, PartialEq)]
pub enum GeneratedFrame {
    /// A frame that the data plane must route to a client.
    ToClient(Vec<u8>),
    /// A frame for dnsmasq's namespace.
    ToDnsmasq(Vec<u8>),
}

/// Decides on each frame between the data plane and dnsmasq.
pub struct DnsTrafficFilter {
    queries: PendingQueries,
    recent_answers: RecentAnswers,
    accepted_tcp_connections: Connections,
    window: DnsmasqFlowControl,
    /// Whether dnsmasq is starting or reloading, and must get no frame yet.
    is_input_held: bool,
    /// The clients' SYNs for the next dnsmasq process, with their interfaces; `None` unless a restart is near.
    held_syns: Option<Vec<(Giid, Vec<u8>)>>,
    silence_timers: SilenceTimers,
    /// The host names of the DHCP clients, limited to names that no other DNS server can resolve.
    client_names: BTreeSet<String>,
    /// The frames that the forwarder has generated and not yet sent. The
    /// [`DnsmasqPacketPort`](crate::DnsmasqPacketPort) empties this queue after each batch of frames.
    generated: VecDeque<GeneratedFrame>,
    pub(crate) host_limit_violations: LimitHits,
    pub(crate) resolver_answers: AnswerLog,
    has_replied: bool,
    pub(crate) screen: watch::Sender<Screen>,
    counters: DnsCounters,
}

impl Default for DnsTrafficFilter {
    fn default() -> Self {
        Self {
            queries: PendingQueries::new(),
            recent_answers: RecentAnswers::default(),
            accepted_tcp_connections: Connections::new(0),
            window: DnsmasqFlowControl::default(),
            is_input_held: false,
            held_syns: None,
            silence_timers: SilenceTimers::default(),
            client_names: BTreeSet::new(),
            generated: VecDeque::new(),
            host_limit_violations: LimitHits::default(),
            resolver_answers: AnswerLog::default(),
            has_replied: false,
            screen: watch::Sender::default(),
            counters: DnsCounters::default(),
        }
    }
}

impl DnsTrafficFilter {
    /// Forgets all but the counters. The queries are not kept, because one of them may have made dnsmasq fail.
    pub(crate) fn reset(&mut self) {
        *self = Self {
            host_limit_violations: self.host_limit_violations.clone(),
            counters: self.counters,
            ..Self::default()
        };
    }

    /// Takes the servers of `plan`, and the names of the DHCP clients in `hosts`, which has the format of hosts(5).
    pub fn apply_plan(&mut self, plan: &Plan, hosts: &str) {
        let names = hosts.lines().flat_map(|line| line.split(' ').skip(1));
        self.client_names = names
            .map(str::to_ascii_lowercase)
            .filter(|it| plan.dns_zones.must_be_answered_locally(it))
            .collect();
        self.silence_timers.apply_plan(plan);
        self.screen.send(Screen::new(plan, hosts));
        self.recent_answers.suspend();
    }

    /// Tells the filter the time of the system clock. Call it before each batch of frames from the data plane.
    pub fn set_system_time(&mut self, unix_ms: u64) {
        self.recent_answers.set_system_time(unix_ms);
    }

    /// Keeps new TCP connections for the next dnsmasq process, until [`Self::resume_input`].
    pub(crate) fn hold_new_connections(&mut self) {
        self.held_syns.get_or_insert_default();
    }

    /// Whether the end of the dnsmasq process would probably lose a query over TCP.
    pub(crate) fn is_any_connection_in_use(&self, now: Instant) -> bool {
        self.accepted_tcp_connections.is_any_in_use(now)
    }

    /// Forgets the TCP connections of the last dnsmasq process, and holds the input for the next one, which serves
    /// `connection_limit` connections.
    pub fn hold_input_for_start(&mut self, connection_limit: usize) {
        self.accepted_tcp_connections = Connections::new(connection_limit);
        self.hold_input();
    }

    /// Passes nothing to dnsmasq until [`Self::resume_input`].
    pub(crate) fn hold_input(&mut self) {
        self.is_input_held = true;
        self.recent_answers.suspend();
    }

    pub(crate) const fn is_input_held(&self) -> bool {
        self.is_input_held
    }

    /// Ends a hold of the input, if there is one. dnsmasq first gets all unanswered queries again: a new process has
    /// none of them, and a reload discards those that wait for a removed server.
    pub fn resume_input(&mut self, now: Instant) {
        if !std::mem::take(&mut self.is_input_held) {
            return;
        }
        self.window.record_all_read();
        self.queries.schedule_repeat_of_all();
        for (interface, syn) in self.held_syns.take().into_iter().flatten() {
            if self.admit_frame_to_dnsmasq(interface, &syn, now) == Ok(true) {
                self.generated.push_back(GeneratedFrame::ToDnsmasq(syn));
            }
        }
    }

    /// Inspects a frame from `interface`. Returns `true` if it must be passed to dnsmasq, and `false` if the forwarder
    /// has answered it itself or keeps it for later.
    pub fn admit_frame_to_dnsmasq(
        &mut self,
        interface: Giid,
        frame: &[u8],
        now: Instant,
    ) -> Result<bool, DropReason> {
        let (ip, key) = parse_flow(frame).ok_or(DropReason::Malformed)?;
        let sender = PacketSender {
            interface,
            mac: ip.src_mac,
            ip: ip.src,
        };
        match (key.protocol == Protocol::UDP, key.dst.port == DNS_PORT) {
            (true, true) if self.repeat_recent_answer(interface, frame, &ip, key) => Ok(false),
            (true, true) => {
                let query = Summary::of_request(udp_data(frame, &ip));
                let query = query.ok_or(DropReason::DnsMalformed)?;
                self.admit_query((&query, frame), &ip, sender, now)
            }
            (true, false) => {
                let answer = Summary::read(udp_data(frame, &ip), MessageType::Response);
                let answer = answer.ok_or(DropReason::DnsMalformed)?;
                self.resolver_answers.record(ip.src, &answer);
                self.silence_timers.record_answer(ip.src);
                Ok(true)
            }
            (false, true) => self.admit_segment(frame, &ip, sender, now),
            (false, false) => Ok(true),
        }
    }

    /// Answers the query in `frame` as dnsmasq has just answered an equal one. Returns whether that was possible.
    fn repeat_recent_answer(
        &mut self,
        interface: Giid,
        frame: &[u8],
        ip: &IpPacket,
        key: FlowKey,
    ) -> bool {
        let answer = self
            .recent_answers
            .answer_to(interface, udp_data(frame, ip));
        let answer = answer.filter(|_| would_reach_dnsmasq(frame, ip));
        let Some(reply) = answer.and_then(|it| datagram(ip, key.reversed(), &it)) else {
            return false;
        };
        self.generated.push_back(GeneratedFrame::ToClient(reply));
        self.counters.queries += 1;
        self.counters.answers += 1;
        self.counters.local_answers += 1;
        true
    }

    fn admit_query(
        &mut self,
        (query, frame): (&Summary, &[u8]),
        ip: &IpPacket,
        sender: PacketSender,
        now: Instant,
    ) -> Result<bool, DropReason> {
        self.counters.queries += 1;
        // dnsmasq would forward these types, and the client would wait for an uplink to learn that no record exists.
        let name = query.name_if_aaaa_or_https_query();
        let is_blocked = self.screen.get().blocks(sender.interface, query);
        if is_blocked || name.is_some_and(|it| self.client_names.contains(&it)) {
            self.counters.blocked_queries += u64::from(is_blocked);
            let reply = empty_reply(
                query,
                ip,
                if is_blocked {
                    ResponseCode::NXDomain
                } else {
                    ResponseCode::NoError
                },
            );
            self.generated.extend(reply.map(GeneratedFrame::ToClient));
            self.counters.answers += 1;
            self.counters.local_answers += 1;
            return Ok(false);
        }
        let client = ip.flow_key().ok_or(DropReason::Malformed)?.src;
        let (origin, position) = ((sender, client), self.window.next_query_number());
        let asked_in = self
            .recent_answers
            .version()
            .filter(|_| would_reach_dnsmasq(frame, ip));
        if let Err(host) = self
            .queries
            .admit((query, frame), origin, (position, asked_in), now)
        {
            self.host_limit_violations
                .record(Resource::DnsQueries, host, now);
            return Err(DropReason::DnsHostLimit);
        }
        self.window.record_sent(now);
        Ok(true)
    }

    fn admit_segment(
        &mut self,
        frame: &[u8],
        ip: &IpPacket,
        sender: PacketSender,
        now: Instant,
    ) -> Result<bool, DropReason> {
        if let Some(held) = &mut self.held_syns
            && matches!(ip.payload, Payload::Tcp { flags, .. } if flags.syn())
        {
            if held.len() == MAX_HELD_SYNS {
                return Err(DropReason::QueueFull);
            }
            held.push((sender.interface, frame.to_vec()));
            return Ok(false);
        }
        match self.accepted_tcp_connections.admit_client_segment(
            ip,
            sender,
            now,
            &mut self.generated,
        ) {
            Ok(is_new) => {
                self.counters.accepted_tcp_connections += u64::from(is_new);
                Ok(true)
            }
            Err(host) => {
                self.host_limit_violations
                    .record(Resource::DnsConnections, host, now);
                let reset = tcp_reset_for(ip).map(GeneratedFrame::ToClient);
                self.generated.extend(reset);
                Err(DropReason::DnsHostLimit)
            }
        }
    }

    /// Inspects a frame from dnsmasq's namespace, and returns whether the data plane gets it.
    pub fn admit_frame_from_dnsmasq(&mut self, frame: &[u8], now: Instant) -> bool {
        let Some((ip, key)) = parse_flow(frame) else {
            return true;
        };
        match (key.protocol, key.src.port == DNS_PORT) {
            (Protocol::UDP, true) => self.admit_answer(udp_data(frame, &ip), &ip, key, now),
            (Protocol::UDP, false) => Summary::read(udp_data(frame, &ip), MessageType::Query)
                .is_none_or(|query| self.may_forward(&query, &ip, now)),
            (Protocol::TCP, true) => {
                // The process that serves the connection adds its answers to dnsmasq's cache.
                self.recent_answers.suspend();
                self.accepted_tcp_connections
                    .admit_dnsmasq_segment(&ip, now, &mut self.generated)
            }
            _ => true,
        }
    }

    fn admit_answer(&mut self, data: &[u8], ip: &IpPacket, key: FlowKey, now: Instant) -> bool {
        let answer = Summary::read(data, MessageType::Response);
        let query = answer.and_then(|it| self.record_answer(&it, &key, now));
        let interface = query.as_ref().map(|it| it.interface);
        let cached = query.filter(|it| !it.is_forwarded);
        if cached.is_none() {
            self.recent_answers.record_forwarded_answer(data);
        }
        let Some((refusal, data)) = self.screen.get().replace_answer(interface, data) else {
            if let Some(query) = cached
                && let Some(asked_in) = query.asked_in
                && let Some((ip, _)) = parse_flow(&query.frame)
            {
                let asked = udp_data(&query.frame, &ip);
                self.recent_answers
                    .store((asked_in, query.interface), asked, data);
            }
            return true;
        };
        self.counters.blocked_queries += u64::from(refusal == Refusal::Blocked);
        self.counters.rebinding_answers += u64::from(refusal == Refusal::PrivateAddress);
        self.generated
            .extend(datagram(ip, key, &data).map(GeneratedFrame::ToClient));
        false
    }

    /// Returns the query that `answer` belongs to.
    fn record_answer(
        &mut self,
        answer: &Summary,
        key: &FlowKey,
        now: Instant,
    ) -> Option<AnsweredQuery> {
        self.has_replied = true;
        self.counters.answers += 1;
        self.counters.failed_answers += u64::from(answer.has_error_rcode());
        let query = self.queries.remove_answered_query(answer, key.dst)?;
        self.window.record_read_by_dnsmasq(query.position, now);
        self.counters.local_answers += u64::from(!query.is_forwarded && !answer.has_error_rcode());
        Some(query)
    }

    /// The interface of the client's TCP connection `key`.
    pub(crate) fn interface_of_connection(&self, key: &FlowKey) -> Option<Giid> {
        self.accepted_tcp_connections.interface_of(key)
    }

    fn may_forward(&mut self, query: &Summary, ip: &IpPacket, now: Instant) -> bool {
        match self.queries.decide_forwarding(query, ip.dst) {
            ForwardDecision::Allowed(position) => {
                self.window.record_read_by_dnsmasq(position, now);
                self.counters.forwarded_queries += 1;
                self.silence_timers.record_query(ip.dst, now);
                true
            }
            ForwardDecision::Refused(hosts) => {
                for host in hosts {
                    self.host_limit_violations
                        .record(Resource::DnsQueries, host, now);
                }
                let reply = empty_reply(query, ip, ResponseCode::Refused);
                self.generated.extend(reply.map(GeneratedFrame::ToDnsmasq));
                false
            }
        }
    }

    /// The time until which no further frame should be passed to dnsmasq, because it is not ready or has too many
    /// unread queries; `None` if frames may pass.
    pub fn input_paused_until(&mut self, now: Instant) -> Option<Instant> {
        if self.is_input_held {
            return Some(now + HELD_INPUT_PAUSE);
        }
        self.window.input_paused_until(now)
    }

    /// Takes the next frame that the forwarder has generated, or the next query that it repeats.
    pub fn next_generated_frame(&mut self, now: Instant) -> Option<GeneratedFrame> {
        let generated = self.generated.pop_front();
        generated.or_else(|| self.next_repeated_query(now).map(GeneratedFrame::ToDnsmasq))
    }

    fn next_repeated_query(&mut self, now: Instant) -> Option<Vec<u8>> {
        // dnsmasq stays with a silent server until a client repeats its query. It then asks all servers.
        while let Some(server) = self.silence_timers.take_silent_server(now) {
            self.queries.schedule_repeat_of_queries_to(server);
        }
        if !self.queries.has_scheduled_repeat() || self.input_paused_until(now).is_some() {
            return None;
        }
        let position = self.window.next_query_number();
        let frame = self.queries.take_scheduled_repeat(position)?;
        self.window.record_sent(now);
        Some(frame)
    }

    /// When [`Self::next_generated_frame`] must be called, even if no frame has arrived.
    pub fn next_repeat_at(&self) -> Option<Instant> {
        self.silence_timers.next_deadline()
    }

    /// Forgets the queries that dnsmasq has given up, and resets idle connections.
    pub(crate) fn expire(&mut self, now: Instant) {
        self.queries.expire(now);
        self.accepted_tcp_connections
            .expire(now, &mut self.generated);
    }

    /// Whether dnsmasq has answered a client since the last call.
    pub(crate) fn take_client_answered_flag(&mut self) -> bool {
        std::mem::take(&mut self.has_replied)
    }

    pub(crate) fn counters(&self) -> DnsCounters {
        DnsCounters {
            pending_queries: self.queries.len() as u64,
            open_connections: self.accepted_tcp_connections.len() as u64,
            ..self.counters
        }
    }
}

fn parse_flow(frame: &[u8]) -> Option<(IpPacket, FlowKey)> {
    let Ok(Frame::Ip(ip)) = wire::packet::parse(frame) else {
        return None;
    };
    Some((ip, ip.flow_key()?))
}

/// Whether neither Linux nor dnsmasq would discard the UDP datagram `ip` unread.
fn would_reach_dnsmasq(frame: &[u8], ip: &IpPacket) -> bool {
    matches!(ip.payload, Payload::Udp { src_port: 1.., .. }) && ip.has_valid_checksum(frame)
}

/// The data of the UDP datagram `ip`; empty if `frame` lacks some of it.
fn udp_data<'a>(frame: &'a [u8], ip: &IpPacket) -> &'a [u8] {
    let Payload::Udp { payload_len, .. } = ip.payload else {
        return &[];
    };
    let start = ip.layout.l4_offset + wire::udp::HEADER_LEN;
    let data = frame.get(start..start + usize::from(payload_len));
    data.unwrap_or_default()
}

/// Builds the frame that answers `query`, which arrived in `ip`, with `code` and no records.
fn empty_reply(query: &Summary, ip: &IpPacket, code: ResponseCode) -> Option<Vec<u8>> {
    datagram(ip, ip.flow_key()?.reversed(), &query.empty_response(code)?)
}

/// Builds a frame of the flow `key`, with the MAC addresses of an answer to `ip`.
fn datagram(ip: &IpPacket, key: FlowKey, data: &[u8]) -> Option<Vec<u8>> {
    let mut frame = Vec::new();
    let parts = FrameParts {
        dst_mac: ip.src_mac,
        src_mac: ip.dst_mac,
        key,
        tos: 0,
        ttl: DEFAULT_TTL,
        tcp_header: NO_TCP_HEADER,
        data,
    };
    rebuild_frame(&mut frame, &parts).map(|()| frame)
}

const NO_TCP_HEADER: TcpHeaderSource<'static> = TcpHeaderSource::Original {
    header: &[],
    data_offset: 0,
    is_last: true,
};

/// Builds the reset that ends the connection at the sender of `segment`.
fn tcp_reset_for(segment: &IpPacket) -> Option<Vec<u8>> {
    let mut frame = Vec::new();
    tcp_reset(&mut frame, segment).then_some(frame)
}
