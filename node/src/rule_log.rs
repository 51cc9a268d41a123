//! Writes the decisions of firewall rules with `log true` to the node's log.

use std::time::Duration;

use forwarding::stats::rule_log::RuleLog;
use runtime::{Shutdown, watch};
use types::{DropReason, Name};

use crate::configuration::running::RunningConfig;
use crate::process::format;

const INTERVAL: Duration = Duration::from_secs(1);

/// Empties the session processors' logs while a rule has `log true`. Otherwise it waits for a commit.
pub(crate) async fn run(
    data_plane: forwarding::Handle,
    mut running: watch::Receiver<RunningConfig>,
    mut shutdown: Shutdown,
) {
    while !shutdown.is_requested() {
        let is_logging = has_logging_rule(&running.get_and_update());
        // Cancel safe: all branches only wait.
        tokio::select! {
            () = tokio::time::sleep(INTERVAL), if is_logging => {}
            Ok(()) = running.changed(), if !is_logging => {}
            () = shutdown.requested() => {}
        }
        if is_logging {
            write(&data_plane, &data_plane.flows().take_rule_log());
        }
    }
}

fn has_logging_rule(running: &RunningConfig) -> bool {
    running
        .valid
        .authority()
        .firewall
        .rules
        .iter()
        .any(|it| it.log)
}

fn write(data_plane: &forwarding::Handle, log: &RuleLog) {
    for event in &log.events {
        let action = match event.refusal {
            None => "allow",
            Some(DropReason::FirewallRejected) => "reject",
            Some(DropReason::FirewallRateLimited) => "rate-limit",
            Some(_) => "drop",
        };
        tracing::info!(
            rule = event.rule,
            %action,
            interface = %format::interface(data_plane, event.ingress),
            tenant = %event.tenant.as_ref().map_or("<global>", Name::as_str),
            protocol = %event.key.protocol,
            source = %event.key.src,
            destination = %event.key.dst,
            unix_ms = event.unix_ms,
            "firewall"
        );
    }
    if log.suppressed > 0 {
        tracing::info!(suppressed = log.suppressed, "firewall log limit exceeded");
    }
}
