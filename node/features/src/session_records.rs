//! Exports session records as IPFIX, syslog and OTLP logs.
//!
//! One thread takes the records from the session processors' queues. Its sockets never block, and each collector has its own
//! bounded queue, so a dead collector delays neither packets nor the other collectors.

mod actor;
mod collector;
mod connection;
mod faults;
mod send_buffer;
mod text;
mod undelivered;

use anyhow::Context as _;
use context::faults::FaultCheck;
use context::{Feature, Setup};
use proto::ops::RecordCollector;
use runtime::watch;

#[derive(Clone)]
pub struct SessionRecords {
    collectors: watch::Receiver<Vec<RecordCollector>>,
}

impl SessionRecords {
    pub(crate) fn start(
        setup: &mut Setup<'_>,
        exporter: telemetry::Exporter,
    ) -> anyhow::Result<Self> {
        let (statuses, collectors) = watch::channel(Vec::new());
        actor::start(setup, exporter, statuses)
            .context("cannot start the export of session records")?;
        Ok(Self { collectors })
    }

    pub fn collectors(&self) -> Vec<RecordCollector> {
        self.collectors.cloned()
    }
}

impl Feature for SessionRecords {
    fn fault_check(&self) -> Option<FaultCheck> {
        Some(faults::check(self))
    }
}
