//! The queue and the counters of one IPFIX or syslog collector.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use config::valid::{RecordCollector, RecordFormat, RecordTransport};
use forwarding::stats::flow_records::FlowRecord;
use forwarding::stats::ipfix::{self, Header};
use runtime::Clock;
use types::Instant;

use super::connection::Connection;
use super::text::{self, Origin};

/// When the queue has this size, new records are counted as lost.
const QUEUE_BYTES: usize = 8 << 20;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Messages in one call of [`Collector::send`], which spreads a backlog over time.
const BURST: usize = 1_024;
/// The size of an IPFIX message over UDP and over TCP.
const DATAGRAM_BYTES: usize = 1_400;
const SEGMENT_BYTES: usize = 60_000;

struct Message {
    bytes: Vec<u8>,
    records: u64,
    /// The number of records before it.
    sequence: u64,
}

fn header(origin: &Origin, sequence: u64, clock: Clock) -> Header {
    Header {
        unix_ms: clock.unix_millis(),
        sequence,
        domain: origin.domain,
    }
}

pub(super) struct Collector {
    pub(super) settings: RecordCollector,
    connection: Option<Connection>,
    retry_at: Instant,
    templates_at: Instant,
    queue: VecDeque<Message>,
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
            templates_at: Instant::START,
            queue: VecDeque::new(),
            queue_bytes: 0,
            sent: 0,
            queued: 0,
            lost: 0,
            error: None,
        }
    }

    pub(super) fn enqueue(&mut self, mut records: &[FlowRecord], origin: &Origin, clock: Clock) {
        while let Some(first) = records.first().filter(|_| self.queue_bytes < QUEUE_BYTES) {
            let sequence = self.total();
            let (mut bytes, count) = match self.settings.format {
                RecordFormat::Ipfix(_) => {
                    let limit = if self.is_stream() {
                        SEGMENT_BYTES
                    } else {
                        DATAGRAM_BYTES
                    };
                    ipfix::data(header(origin, sequence, clock), records, limit)
                }
                RecordFormat::Syslog(facility) => {
                    let mut line = text::syslog(first, origin, facility);
                    // RFC 6587 §3.4.2. No field can contain a line feed.
                    line.extend(self.is_stream().then_some('\n'));
                    (line.into_bytes(), 1)
                }
            };
            records = records.get(count..).unwrap_or_default();
            bytes.shrink_to_fit();
            self.queue_bytes += bytes.len();
            self.queued += count as u64;
            self.queue.push_back(Message {
                bytes,
                records: count as u64,
                sequence,
            });
        }
        self.lost += records.len() as u64;
    }

    /// Sends what the socket takes without blocking.
    pub(super) fn send(&mut self, origin: &Origin, clock: Clock) {
        if clock.now() < self.retry_at {
            return;
        }
        if let Err(error) = self.try_send(origin, clock) {
            let unconfirmed = self.connection.take().map_or(0, |it| it.unconfirmed());
            self.sent -= unconfirmed;
            self.lost += unconfirmed;
            (self.retry_at, self.templates_at) = (clock.now() + RETRY_INTERVAL, Instant::START);
            if self.error.replace(error.to_string()).is_none() {
                tracing::warn!(collector = %self.settings.name, %error, "cannot export session records");
            }
        }
    }

    /// From when [`Self::send`] has a backlog to send or a connection to reopen; `None` if it has neither.
    pub(super) fn resume_at(&self) -> Option<Instant> {
        (self.connection.is_none() || !self.queue.is_empty()).then_some(self.retry_at)
    }

    fn try_send(&mut self, origin: &Origin, clock: Clock) -> io::Result<()> {
        let (now, is_stream) = (clock.now(), self.is_stream());
        let sequence = self.queue.front().map_or(self.total(), |it| it.sequence);
        let connection = self.connection.take().map_or_else(
            || Connection::open(self.settings.address, self.settings.transport),
            Ok,
        )?;
        let connection = self.connection.insert(connection);
        connection.check(now)?;
        if connection.is_working {
            self.error = None;
        }
        if let RecordFormat::Ipfix(refresh) = self.settings.format
            && now >= self.templates_at
        {
            let templates = ipfix::templates(header(origin, sequence, clock));
            if !connection.send(&templates, 0, now)? {
                return Ok(());
            }
            self.templates_at = if is_stream {
                Instant::FAR_FUTURE
            } else {
                now + refresh
            };
        }
        for _ in 0..BURST {
            let Some(message) = self.queue.front() else {
                break;
            };
            if !connection.send(&message.bytes, message.records, now)? {
                break;
            }
            self.queue_bytes -= message.bytes.len();
            self.queued -= message.records;
            self.sent += message.records;
            self.queue.pop_front();
        }
        Ok(())
    }

    pub(super) fn status(&self) -> proto::ops::RecordCollector {
        let format = match self.settings.format {
            RecordFormat::Ipfix(_) => "ipfix",
            RecordFormat::Syslog(_) => "syslog",
        };
        let transport = if self.is_stream() { "tcp" } else { "udp" };
        proto::ops::RecordCollector {
            name: self.settings.name.to_string(),
            format: format.to_owned(),
            target: format!("{transport} {}", self.settings.address),
            sent: self.sent,
            queued: self.queued,
            lost: self.lost,
            error: self.error.clone().or_else(|| {
                (self.queue_bytes >= QUEUE_BYTES).then(|| "the queue is full".to_owned())
            }),
        }
    }

    /// Lost records count too, so that an IPFIX collector sees the gap in the sequence numbers.
    const fn total(&self) -> u64 {
        self.sent + self.queued + self.lost
    }

    fn is_stream(&self) -> bool {
        self.settings.transport == RecordTransport::Tcp
    }
}
