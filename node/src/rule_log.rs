//! Writes the decisions of firewall rules with `log true` to the node's log.

use std::time::Duration;

use context::format;
use context::running::RunningConfig;
use forwarding::stats::rule_log::RuleLog;
use runtime::actor::{Actor, Event};
use runtime::{Clock, watch};
use types::{DropReason, Instant, Name};

const LOG_FLUSH_INTERVAL: Duration = Duration::from_secs(1);

/// The actor that periodically moves firewall decisions from the session processors to the node's log, while any rule
/// has `log true`.
pub(crate) struct RuleLogWriter {
    pub(crate) clock: Clock,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) running: watch::Receiver<RunningConfig>,
    pub(crate) write_at: Option<Instant>,
}

impl Actor for RuleLogWriter {
    /// A wake-up after the configuration has changed.
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        self.running.changed().await.ok()
    }

    fn deadline(&self) -> Option<Instant> {
        self.write_at
    }

    async fn handle(&mut self, event: Event<()>, _: Instant) {
        if event == Event::Deadline {
            write_rule_log(&self.data_plane, &self.data_plane.flows().take_rule_log());
            self.write_at = None;
        }
        let running = self.running.get();
        let rules = &running.valid.authority().firewall.rules;
        if rules.iter().any(|it| it.log) {
            self.write_at
                .get_or_insert(self.clock.next_tick(LOG_FLUSH_INTERVAL));
        }
    }

    async fn stop(self) {
        write_rule_log(&self.data_plane, &self.data_plane.flows().take_rule_log());
    }
}

fn write_rule_log(data_plane: &forwarding::Handle, log: &RuleLog) {
    for event in &log.events {
        let action = match event.drop_reason {
            None => "allow",
            Some(DropReason::FirewallRejected) => "reject",
            Some(DropReason::FirewallRateLimited) => "rate-limit",
            Some(_) => "drop",
        };
        tracing::info!(
            rule = event.rule_number,
            %action,
            interface = %format::interface_display_name(data_plane, event.ingress),
            tenant = %event.tenant.as_ref().map_or("<global>", Name::as_str),
            protocol = %event.key.protocol,
            source = %event.key.src,
            destination = %event.key.dst,
            unix_ms = event.unix_ms,
            "firewall"
        );
    }
    if log.suppressed_events > 0 {
        tracing::info!(
            suppressed = log.suppressed_events,
            "firewall log limit exceeded"
        );
    }
}
