//! Gives the configured time servers to the machine's chrony, and lets it serve the router's hosts.
//!
//! chronyd is a service of the system, because the node may not set the clock. It forgets its runtime settings when it
//! restarts, so each check repeats them.

use std::time::Duration;

use alarms::AlarmKind;
use anyhow::{Context as _, Result};
use context::faults::FaultCheck;
use context::{Alarm, Feature, NodeContext, Setup};
use ha::measured::FaultImpact;
use ops::{ApiError, CallContext, Handler};
use plan::network_interfaces;
use proto::ops::{RemoteServer, RemoteServersReply, ShowTimeRequest};
use runtime::actor::{Actor, Event};
use runtime::files::{self, ReadAccess};
use runtime::watch;
use tokio::process::Command;
use types::Instant;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, Default, PartialEq)]
struct Settings {
    servers: Vec<String>,
    serves_hosts: bool,
}

#[derive(Clone, Default, PartialEq)]
struct Status {
    serves_hosts: bool,
    error: Option<String>,
    is_unsynchronized: bool,
}

#[derive(Clone)]
pub struct Time {
    node: NodeContext,
    status: watch::Sender<Status>,
}

impl Time {
    pub(crate) fn start(setup: &mut Setup<'_>) -> Self {
        let feature = Self {
            node: setup.node.clone(),
            status: watch::Sender::default(),
        };
        let actor = ChronyActor {
            time: feature.clone(),
            applied: Settings::default(),
            check_at: None,
        };
        setup.spawn("chrony", actor);
        feature
    }

    /// Runs `commands`, and returns their output as comma-separated values.
    async fn chronyc(&self, commands: &[&str]) -> Result<String> {
        let mut chronyc = Command::new("chronyc");
        chronyc
            .args(["-c", "-N", "-m", "-h"])
            .arg(&self.node.bootstrap.chrony_socket)
            .args(commands);
        let output =
            tokio::time::timeout(COMMAND_TIMEOUT, remote::program::run(&mut chronyc, b"")).await;
        output.ok().context("chronyd does not answer")?
    }
}

impl Feature for Time {
    fn fault_check(&self) -> Option<FaultCheck> {
        let status = self.status.subscribe();
        let check = FaultCheck::new(move |report, _| {
            let status = status.get();
            if let Some(error) = &status.error {
                let impact = if status.serves_hosts {
                    FaultImpact::Auxiliary
                } else {
                    FaultImpact::Warning
                };
                report.add(
                    impact,
                    AlarmKind::ChronyDown,
                    "",
                    format!("cannot use chrony: {error}"),
                );
            }
        });
        Some(check.on(self.status.subscribe()))
    }

    fn alarms(&self) -> Vec<Alarm> {
        Vec::from_iter(self.status.get().is_unsynchronized.then(|| Alarm {
            kind: AlarmKind::TimeUnsynchronized,
            subject: String::new(),
            message: format!(
                "the clock of node {} is not synchronized",
                self.node.identity.node
            ),
        }))
    }
}

struct ChronyActor {
    time: Time,
    applied: Settings,
    check_at: Option<Instant>,
}

impl Actor for ChronyActor {
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        self.time.node.running_config.changed().await.ok()
    }

    fn deadline(&self) -> Option<Instant> {
        self.check_at
    }

    async fn handle(&mut self, event: Event<()>, _: Instant) {
        let context = self.time.node.clone();
        let valid = context.valid_config();
        let settings = context
            .identity
            .find_router_and_node(&valid)
            .map_or_default(|(router, node)| Settings {
                servers: router.time.servers.clone(),
                serves_hosts: network_interfaces(node).any(|it| it.serves_ntp),
            });
        let has_stale_file = event == Event::Started && context.bootstrap.chrony_sources.exists();
        if settings == self.applied && event != Event::Deadline && !has_stale_file {
            return;
        }
        let is_used = settings != Settings::default();
        let result = self.apply(&settings).await;
        self.time.status.send_if_changed(Status {
            serves_hosts: settings.serves_hosts,
            is_unsynchronized: is_used && result.as_ref().is_ok_and(|it| !has_selected_source(it)),
            error: result
                .err()
                .filter(|_| is_used)
                .map(|it| remote::describe(&it)),
        });
        self.check_at = is_used.then(|| context.clock.next_tick(CHECK_INTERVAL));
        self.applied = settings;
    }
}

impl ChronyActor {
    /// Applies `settings`, and returns chrony's list of sources.
    async fn apply(&self, settings: &Settings) -> Result<String> {
        let file = self.time.node.bootstrap.chrony_sources.clone();
        let text: String = settings
            .servers
            .iter()
            .flat_map(|it| ["server ", it, " iburst prefer\n"])
            .collect();
        let write = move || -> Result<bool> {
            let is_changed = std::fs::read_to_string(&file).unwrap_or_default() != text;
            if is_changed && text.is_empty() {
                std::fs::remove_file(&file)?;
            } else if is_changed {
                file.parent().map_or(Ok(()), std::fs::create_dir_all)?;
                files::replace(&file, &text, ReadAccess::Everybody)?;
            }
            Ok(is_changed)
        };
        let must_reload =
            tokio::task::spawn_blocking(write).await?? || self.time.status.get().error.is_some();
        // The host service decides which hosts reach chronyd.
        let access = match (self.applied.serves_hosts, settings.serves_hosts) {
            (_, true) => Some("allow"),
            (true, false) => Some("deny"),
            (false, false) => None,
        };
        let commands = [
            must_reload.then_some("reload sources"),
            access,
            Some("sources"),
        ];
        self.time
            .chronyc(&Vec::from_iter(commands.into_iter().flatten()))
            .await
    }
}

fn has_selected_source(sources: &str) -> bool {
    sources.lines().any(|it| it.split(',').nth(1) == Some("*"))
}

/// Reads a line of `chronyc -c sources`.
fn source_row(line: &str, unix_ms: u64) -> Option<RemoteServer> {
    let [
        _mode,
        state,
        name,
        stratum,
        _poll,
        _reach,
        age_s,
        seconds_ahead,
        ..,
    ] = line.split(',').collect::<Vec<_>>()[..]
    else {
        return None;
    };
    // The age of a source that has never answered is the largest 32-bit number.
    let age_s = age_s.parse::<u32>().ok().filter(|it| *it != u32::MAX);
    let offset_ms = seconds_ahead.parse::<f64>().ok()? * 1e3;
    let state = match state {
        "*" => "selected",
        "+" | "-" => "usable",
        _ => "unusable",
    };
    Some(RemoteServer {
        name: name.to_owned(),
        state: state.to_owned(),
        last_success_unix_ms: age_s.map(|it| unix_ms.saturating_sub(u64::from(it) * 1_000)),
        detail: age_s.map_or_default(|_| format!("stratum {stratum}, offset {offset_ms:+.3} ms")),
        error: None,
    })
}

impl Handler<ShowTimeRequest> for Time {
    async fn handle(
        &self,
        _: ShowTimeRequest,
        _: &CallContext,
    ) -> Result<RemoteServersReply, ApiError> {
        let (sources, unix_ms) = (
            self.chronyc(&["sources"]).await,
            self.node.clock.unix_millis(),
        );
        let note = match &sources {
            Ok(sources) if has_selected_source(sources) => "The clock is synchronized.".to_owned(),
            Ok(_) => "The clock is not synchronized.".to_owned(),
            Err(error) => format!("Cannot ask chrony: {}", remote::describe(error)),
        };
        Ok(RemoteServersReply {
            servers: sources
                .unwrap_or_default()
                .lines()
                .filter_map(|it| source_row(it, unix_ms))
                .collect(),
            notes: vec![note],
            ..RemoteServersReply::default()
        })
    }
}
