//! The queue and the counters of one IPFIX or syslog collector.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use config::valid::{RecordCollector, RecordFormat, RecordTransport};
use forwarding::stats::flow_records::FlowRecord;
use forwarding::stats::ipfix::{self, Header};
use types::Instant;

use super::connection::{CollectorConnection, Message, UnconfirmedMessages};
use super::text::{self, ExportingNode};

/// The maximum size of a collector's send queue. Beyond it, new records are counted as lost.
const MAX_QUEUE_BYTES: usize = 8 << 20;
const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of messages sent in one call of [`Collector::send`], which spreads a backlog over time.
const MAX_MESSAGES_PER_SEND: usize = 1_024;
/// The maximum number of UDP datagrams sent in one call of [`Collector::send`]. It is low because UDP has no flow
/// control, and a receive buffer of the default size holds about 90 full datagrams.
const MAX_UDP_DATAGRAMS_PER_BURST: usize = 32;
/// Above this size of the queue, UDP sends at the full rate, because pacing would soon lose records for certain.
const STOP_UDP_PACING_AT_QUEUE_BYTES: usize = MAX_QUEUE_BYTES / 4 * 3;
const MAX_IPFIX_UDP_BYTES: usize = 1_400;
const MAX_IPFIX_TCP_BYTES: usize = 60_000;

const fn ipfix_header(origin: &ExportingNode, unix_ms: u64) -> Header {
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
    /// The number of records that precede the first record of the current connection. It is subtracted from IPFIX
    /// sequence numbers, which start again with each connection (RFC 7011 §3.1).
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
        origin: &ExportingNode,
        unix_ms: u64,
    ) {
        while let Some(first) = records.first()
            && !self.is_full()
        {
            let preceding_record_count = self.sent_queued_and_lost_records();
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
                preceding_record_count,
            });
        }
        self.lost += records.len() as u64;
    }

    /// Sends as many queued messages to the collector as the socket accepts without blocking. After an error, it
    /// reconnects later.
    pub(super) fn send(&mut self, origin: &ExportingNode, now: Instant, unix_ms: u64) {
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

    /// Counts `records` that an earlier process or earlier settings left undelivered.
    pub(super) const fn add_lost(&mut self, records: u64) {
        self.lost += records;
    }

    /// The number of records that would be lost if the export ended now.
    pub(super) fn undelivered(&self) -> u64 {
        let connection = self.connection.as_ref();
        self.queued + connection.map_or(0, |it| it.unconfirmed_record_count(self.error.is_some()))
    }

    /// Identifies the collector across restarts and changes of its other settings.
    pub(super) fn key(&self) -> String {
        format!("{} {}", self.format_name(), self.settings.name)
    }

    const fn format_name(&self) -> &'static str {
        match self.settings.format {
            RecordFormat::Ipfix(_) => "ipfix",
            RecordFormat::Syslog(_) => "syslog",
        }
    }

    /// Sends at the full rate from now on, because the node is about to stop.
    pub(super) const fn stop_pacing(&mut self) {
        self.is_paced = false;
        self.retry_at = Instant::START;
    }

    /// Puts the messages of a failed connection back at the front of the queue.
    ///
    /// IPFIX messages that the collector may already have read count as lost instead, because it would count the
    /// traffic of a repeated record twice.
    fn requeue(
        &mut self,
        UnconfirmedMessages {
            mut arrived_but_maybe_unread,
            possibly_lost,
        }: UnconfirmedMessages,
    ) {
        if matches!(self.settings.format, RecordFormat::Ipfix(_)) {
            let lost: u64 = arrived_but_maybe_unread
                .drain(..)
                .map(|it| it.record_count)
                .sum();
            self.sent -= lost;
            self.lost += lost;
        }
        let messages = arrived_but_maybe_unread.into_iter().chain(possibly_lost);
        for message in messages.rev().filter(|it| it.record_count > 0) {
            self.sent -= message.record_count;
            self.queued += message.record_count;
            self.queue_bytes += message.bytes.len();
            self.queue.push_front(message);
        }
    }

    /// Whether the send queue has no room. After an error, the sent but unconfirmed messages also count towards its
    /// size, because they will probably be queued again.
    fn is_full(&self) -> bool {
        let on_trial = self.connection.as_ref().filter(|_| self.error.is_some());
        self.queue_bytes + on_trial.map_or(0, |it| it.resend_buffer_bytes) >= MAX_QUEUE_BYTES
    }

    const fn max_messages_per_burst(&self) -> usize {
        let is_urgent = self.queue_bytes > STOP_UDP_PACING_AT_QUEUE_BYTES && self.error.is_none();
        if self.uses_tcp() || is_urgent || !self.is_paced {
            MAX_MESSAGES_PER_SEND
        } else {
            MAX_UDP_DATAGRAMS_PER_BURST
        }
    }

    /// The earliest time to call [`Self::send`] again if there is a backlog or a connection to reopen; otherwise
    /// `None`.
    pub(super) fn next_send_at(&self) -> Option<Instant> {
        (self.connection.is_none() || !self.queue.is_empty()).then_some(self.retry_at)
    }

    fn try_send(&mut self, header: Header, now: Instant) -> io::Result<()> {
        let (is_stream, limit) = (self.uses_tcp(), self.max_messages_per_burst());
        let oldest = self.queue.front();
        let preceding_record_count = oldest.map_or(self.sent_queued_and_lost_records(), |it| {
            it.preceding_record_count
        });
        let connection = if let Some(open) = self.connection.take() {
            open
        } else {
            self.first_sequence = preceding_record_count;
            CollectorConnection::open(self.settings.address, self.settings.transport, now)?
        };
        let connection = self.connection.insert(connection);
        connection.check_for_errors(now)?;
        self.is_stalled = connection.is_stalled(now);
        // A standby has no records with which it could find out that a syslog collector is back.
        if connection.has_delivered_a_message
            || (self.queue.is_empty() && connection.is_established_but_unused(now))
        {
            self.error = None;
        }
        if let RecordFormat::Ipfix(refresh) = self.settings.format
            && now >= self.next_templates_at
        {
            let mut bytes = ipfix::encode_templates(header);
            ipfix::set_sequence(&mut bytes, preceding_record_count - self.first_sequence);
            if !connection.write(&bytes)? {
                return Ok(());
            }
            let templates = Message {
                bytes,
                record_count: 0,
                preceding_record_count,
            };
            connection.keep_for_resend(templates, now);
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
                ipfix::set_sequence(
                    &mut next.bytes,
                    next.preceding_record_count - self.first_sequence,
                );
            }
            let is_written = connection.write(&next.bytes)?;
            let Some(message) = is_written.then(|| self.queue.pop_front()).flatten() else {
                break;
            };
            self.queue_bytes -= message.bytes.len();
            self.queued -= message.record_count;
            self.sent += message.record_count;
            connection.keep_for_resend(message, now);
        }
        Ok(())
    }

    pub(super) fn status(&self) -> proto::ops::RecordCollector {
        let transport = if self.uses_tcp() { "tcp" } else { "udp" };
        proto::ops::RecordCollector {
            name: self.settings.name.to_string(),
            format: self.format_name().to_owned(),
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
    const fn sent_queued_and_lost_records(&self) -> u64 {
        self.sent + self.queued + self.lost
    }

    const fn uses_tcp(&self) -> bool {
        matches!(self.settings.transport, RecordTransport::Tcp)
    }
}

#[cfg(test)]
mod tests;
