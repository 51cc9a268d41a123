//! The queue and the counters of one IPFIX or syslog collector.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use config::valid::{RecordCollector, RecordFormat, RecordTransport};
use forwarding::stats::flow_records::FlowRecord;
use forwarding::stats::ipfix::{self, Header};
use types::Instant;

use super::connection::{CollectorConnection, Message, Undelivered};
use super::text::{self, RecordOrigin};

/// The maximum size of a collector's send queue. Beyond it, new records are counted as lost.
const MAX_QUEUE_BYTES: usize = 8 << 20;
const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of messages sent in one call of [`Collector::send`], which spreads a backlog over time.
const MAX_MESSAGES_PER_SEND: usize = 1_024;
/// The same limit for UDP, which has no flow control. A receive buffer of the default size holds about 90 full
/// datagrams.
const UDP_BURST: usize = 32;
/// Above this size of the queue, UDP sends at the full rate, because pacing would soon lose records for certain.
const MAX_PACED_BYTES: usize = MAX_QUEUE_BYTES / 4 * 3;
/// The maximum size of an IPFIX message over UDP.
const MAX_IPFIX_UDP_BYTES: usize = 1_400;
const MAX_IPFIX_TCP_BYTES: usize = 60_000;

const fn ipfix_header(origin: &RecordOrigin, unix_ms: u64) -> Header {
    Header {
        unix_ms,
        observation_domain: origin.observation_domain,
    }
}

pub(super) struct Collector {
    pub(super) settings: RecordCollector,
    connection: Option<CollectorConnection>,
    retry_at: Instant,
    next_templates_at: Instant,
    /// The number of records before the connection's first. IPFIX counts for each connection (RFC 7011 §3.1).
    first_sequence: u64,
    queue: VecDeque<Message>,
    queue_bytes: usize,
    sent: u64,
    queued: u64,
    lost: u64,
    error: Option<String>,
    is_stalled: bool,
    is_paced: bool,
}

impl Collector {
    pub(super) const fn new(settings: RecordCollector) -> Self {
        Self {
            settings,
            connection: None,
            retry_at: Instant::START,
            next_templates_at: Instant::START,
            first_sequence: 0,
            queue: VecDeque::new(),
            queue_bytes: 0,
            sent: 0,
            queued: 0,
            lost: 0,
            error: None,
            is_stalled: false,
            is_paced: true,
        }
    }

    pub(super) fn enqueue(
        &mut self,
        mut records: &[FlowRecord],
        origin: &RecordOrigin,
        unix_ms: u64,
    ) {
        while let Some(first) = records.first()
            && !self.is_full()
        {
            let sequence = self.total_records();
            let (mut bytes, count) = match self.settings.format {
                RecordFormat::Ipfix(_) => {
                    let limit = if self.uses_tcp() {
                        MAX_IPFIX_TCP_BYTES
                    } else {
                        MAX_IPFIX_UDP_BYTES
                    };
                    ipfix::encode_records(ipfix_header(origin, unix_ms), records, limit)
                }
                RecordFormat::Syslog(facility) => {
                    let mut line = text::syslog_line(first, origin, facility);
                    // RFC 6587 §3.4.2. No field can contain a line feed.
                    line.extend(self.uses_tcp().then_some('\n'));
                    (line.into_bytes(), 1)
                }
            };
            records = records.get(count..).unwrap_or_default();
            bytes.shrink_to_fit();
            self.queue_bytes += bytes.len();
            self.queued += count as u64;
            self.queue.push_back(Message {
                bytes,
                record_count: count as u64,
                sequence,
            });
        }
        self.lost += records.len() as u64;
    }

    /// Sends as many queued messages to the collector as the socket accepts without blocking. After an error, it
    /// reconnects later.
    pub(super) fn send(&mut self, origin: &RecordOrigin, now: Instant, unix_ms: u64) {
        if now < self.retry_at {
            return;
        }
        if let Err(error) = self.try_send(ipfix_header(origin, unix_ms), now) {
            if let Some(connection) = self.connection.take() {
                self.requeue(connection.abort(&error, self.error.is_some()));
            }
            (self.retry_at, self.next_templates_at) = (now + RECONNECT_INTERVAL, Instant::START);
            if self.error.replace(error.to_string()).is_none() {
                tracing::warn!(collector = %self.settings.name, %error, "cannot export session records");
            }
        }
    }

    /// Sends at the full rate from now on, because the node is about to stop.
    pub(super) const fn stop_pacing(&mut self) {
        self.is_paced = false;
    }

    /// Puts the messages of a failed connection back at the front of the queue. Doubtful IPFIX messages count as lost
    /// instead, because a collector would add the traffic of repeated records twice.
    fn requeue(
        &mut self,
        Undelivered {
            mut doubtful,
            missing,
        }: Undelivered,
    ) {
        if matches!(self.settings.format, RecordFormat::Ipfix(_)) {
            let lost: u64 = doubtful.drain(..).map(|it| it.record_count).sum();
            self.sent -= lost;
            self.lost += lost;
        }
        let messages = doubtful.into_iter().chain(missing);
        for message in messages.rev().filter(|it| it.record_count > 0) {
            self.sent -= message.record_count;
            self.queued += message.record_count;
            self.queue_bytes += message.bytes.len();
            self.queue.push_front(message);
        }
    }

    /// Whether the queue has no room. After an error, sent messages still take room, because they will probably return.
    fn is_full(&self) -> bool {
        let on_trial = self.connection.as_ref().filter(|_| self.error.is_some());
        self.queue_bytes + on_trial.map_or(0, |it| it.kept_bytes) >= MAX_QUEUE_BYTES
    }

    const fn burst_limit(&self) -> usize {
        let is_urgent = self.queue_bytes > MAX_PACED_BYTES && self.error.is_none();
        if self.uses_tcp() || is_urgent || !self.is_paced {
            MAX_MESSAGES_PER_SEND
        } else {
            UDP_BURST
        }
    }

    /// The earliest time to call [`Self::send`] again if there is a backlog or a connection to reopen; otherwise
    /// `None`.
    pub(super) fn resume_at(&self) -> Option<Instant> {
        (self.connection.is_none() || !self.queue.is_empty()).then_some(self.retry_at)
    }

    fn try_send(&mut self, header: Header, now: Instant) -> io::Result<()> {
        let (is_stream, limit) = (self.uses_tcp(), self.burst_limit());
        let oldest = self.queue.front();
        let sequence = oldest.map_or(self.total_records(), |it| it.sequence);
        let connection = if let Some(open) = self.connection.take() {
            open
        } else {
            self.first_sequence = sequence;
            CollectorConnection::open(self.settings.address, self.settings.transport, now)?
        };
        let connection = self.connection.insert(connection);
        connection.check_for_errors(now)?;
        self.is_stalled = connection.is_stalled(now);
        if connection.is_working {
            self.error = None;
        }
        if let RecordFormat::Ipfix(refresh) = self.settings.format
            && now >= self.next_templates_at
        {
            let mut bytes = ipfix::encode_templates(header);
            ipfix::set_sequence(&mut bytes, sequence - self.first_sequence);
            if !connection.write(&bytes)? {
                return Ok(());
            }
            let templates = Message {
                bytes,
                record_count: 0,
                sequence,
            };
            connection.keep(templates, now);
            self.next_templates_at = if is_stream {
                Instant::FAR_FUTURE
            } else {
                now + refresh
            };
        }
        for _ in 0..limit {
            let Some(next) = self.queue.front_mut() else {
                break;
            };
            if matches!(self.settings.format, RecordFormat::Ipfix(_)) {
                ipfix::set_sequence(&mut next.bytes, next.sequence - self.first_sequence);
            }
            let is_written = connection.write(&next.bytes)?;
            let Some(message) = is_written.then(|| self.queue.pop_front()).flatten() else {
                break;
            };
            self.queue_bytes -= message.bytes.len();
            self.queued -= message.record_count;
            self.sent += message.record_count;
            connection.keep(message, now);
        }
        Ok(())
    }

    pub(super) fn status(&self) -> proto::ops::RecordCollector {
        let format = match self.settings.format {
            RecordFormat::Ipfix(_) => "ipfix",
            RecordFormat::Syslog(_) => "syslog",
        };
        let transport = if self.uses_tcp() { "tcp" } else { "udp" };
        proto::ops::RecordCollector {
            name: self.settings.name.to_string(),
            format: format.to_owned(),
            target: format!("{transport} {}", self.settings.address),
            sent: self.sent,
            queued: self.queued,
            lost: self.lost,
            error: self.error.clone().or_else(|| {
                let full = self.is_full().then_some("the queue is full");
                let stalled = self.is_stalled.then_some("the collector does not read");
                full.or(stalled).map(str::to_owned)
            }),
        }
    }

    /// The number of records sent, queued or lost. Lost ones are included, so that an IPFIX collector sees a gap in the
    /// sequence numbers.
    const fn total_records(&self) -> u64 {
        self.sent + self.queued + self.lost
    }

    const fn uses_tcp(&self) -> bool {
        matches!(self.settings.transport, RecordTransport::Tcp)
    }
}

#[cfg(test)]
mod tests;
