//! The queue and the counters of one IPFIX or syslog collector.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use config::valid::{RecordCollector, RecordFormat, RecordTransport};
use forwarding::stats::flow_records::FlowRecord;
use forwarding::stats::ipfix::{self, Header};
use runtime::Clock;
use types::Instant;

use super::connection::CollectorConnection;
use super::text::{self, RecordOrigin};

/// The maximum size of a collector's send queue. Beyond it, new records are counted as lost.
const MAX_QUEUE_BYTES: usize = 8 << 20;
const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of messages sent in one call of [`Collector::send`], which spreads a backlog over time.
const MAX_MESSAGES_PER_SEND: usize = 1_024;
/// The maximum size of an IPFIX message over UDP.
const MAX_IPFIX_UDP_BYTES: usize = 1_400;
const MAX_IPFIX_TCP_BYTES: usize = 60_000;

struct QueuedMessage {
    bytes: Vec<u8>,
    record_count: u64,
    /// The IPFIX sequence number: the number of records before this message.
    sequence: u64,
}

fn ipfix_header(origin: &RecordOrigin, sequence: u64, clock: Clock) -> Header {
    Header {
        unix_ms: clock.unix_millis(),
        sequence,
        observation_domain: origin.observation_domain,
    }
}

pub(super) struct Collector {
    pub(super) settings: RecordCollector,
    connection: Option<CollectorConnection>,
    retry_at: Instant,
    next_templates_at: Instant,
    queue: VecDeque<QueuedMessage>,
    queue_bytes: usize,
    sent: u64,
    queued: u64,
    lost: u64,
    error: Option<String>,
}

impl Collector {
    pub(super) const fn new(settings: RecordCollector) -> Self {
        Self {
            settings,
            connection: None,
            retry_at: Instant::START,
            next_templates_at: Instant::START,
            queue: VecDeque::new(),
            queue_bytes: 0,
            sent: 0,
            queued: 0,
            lost: 0,
            error: None,
        }
    }

    pub(super) fn enqueue(
        &mut self,
        mut records: &[FlowRecord],
        origin: &RecordOrigin,
        clock: Clock,
    ) {
        while let Some(first) = records.first()
            && self.queue_bytes < MAX_QUEUE_BYTES
        {
            let sequence = self.total_records();
            let (mut bytes, count) = match self.settings.format {
                RecordFormat::Ipfix(_) => {
                    let limit = if self.uses_tcp() {
                        MAX_IPFIX_TCP_BYTES
                    } else {
                        MAX_IPFIX_UDP_BYTES
                    };
                    ipfix::encode_records(ipfix_header(origin, sequence, clock), records, limit)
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
            self.queue.push_back(QueuedMessage {
                bytes,
                record_count: count as u64,
                sequence,
            });
        }
        self.lost += records.len() as u64;
    }

    /// Sends as many queued messages to the collector as the socket accepts without blocking. After an error, it
    /// reconnects later.
    pub(super) fn send(&mut self, origin: &RecordOrigin, clock: Clock) {
        if clock.now() < self.retry_at {
            return;
        }
        if let Err(error) = self.try_send(origin, clock) {
            let connection = self.connection.take();
            let unconfirmed = connection.map_or(0, |it| it.unconfirmed_record_count());
            self.sent -= unconfirmed;
            self.lost += unconfirmed;
            (self.retry_at, self.next_templates_at) =
                (clock.now() + RECONNECT_INTERVAL, Instant::START);
            if self.error.replace(error.to_string()).is_none() {
                tracing::warn!(collector = %self.settings.name, %error, "cannot export session records");
            }
        }
    }

    /// The earliest time to call [`Self::send`] again if there is a backlog or a connection to reopen; otherwise
    /// `None`.
    pub(super) fn resume_at(&self) -> Option<Instant> {
        (self.connection.is_none() || !self.queue.is_empty()).then_some(self.retry_at)
    }

    fn try_send(&mut self, origin: &RecordOrigin, clock: Clock) -> io::Result<()> {
        let (now, is_stream) = (clock.now(), self.uses_tcp());
        let oldest = self.queue.front();
        let sequence = oldest.map_or(self.total_records(), |it| it.sequence);
        let connection = self.connection.take().map_or_else(
            || CollectorConnection::open(self.settings.address, self.settings.transport),
            Ok,
        )?;
        let connection = self.connection.insert(connection);
        connection.check_for_errors(now)?;
        if connection.is_working {
            self.error = None;
        }
        if let RecordFormat::Ipfix(refresh) = self.settings.format
            && now >= self.next_templates_at
        {
            let templates = ipfix::encode_templates(ipfix_header(origin, sequence, clock));
            if !connection.send(&templates, 0, now)? {
                return Ok(());
            }
            self.next_templates_at = if is_stream {
                Instant::FAR_FUTURE
            } else {
                now + refresh
            };
        }
        for _ in 0..MAX_MESSAGES_PER_SEND {
            let Some(message) = self.queue.front() else {
                break;
            };
            if !connection.send(&message.bytes, message.record_count, now)? {
                break;
            }
            self.queue_bytes -= message.bytes.len();
            self.queued -= message.record_count;
            self.sent += message.record_count;
            self.queue.pop_front();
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
                (self.queue_bytes >= MAX_QUEUE_BYTES).then(|| "the queue is full".to_owned())
            }),
        }
    }

    /// The number of records sent, queued or lost. Lost ones are included, so that an IPFIX collector sees a gap in the
    /// sequence numbers.
    const fn total_records(&self) -> u64 {
        self.sent + self.queued + self.lost
    }

    fn uses_tcp(&self) -> bool {
        self.settings.transport == RecordTransport::Tcp
    }
}
