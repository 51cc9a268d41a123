//! Obtains the running configuration from the control group, and proposes the initial one if there is none.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use cli::configuration_text;
use config::text_file::ReadError;
use config::{Problem, Valid};
use context::identity::NodeIdentity;
use context::running::{RunningConfig, last_forced_quorum_generation, previous_config};
use plan::Operational;
use raft::{ControlGroupHandle, Health, ProposeError};
use raft_state::{ConfigRecord, ControlCommand, ControlOutcome, ControlState};
use runtime::{Clock, watch};
use types::Revision;

use super::cache::ConfigCache;
use super::deadline::ConfirmationDeadline;
use super::devices;
use super::rollback::rollback_text;

/// Delay between attempts to propose the initial configuration while the cluster forms.
const PROPOSE_RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Time limit at startup for replaying the log after the last snapshot. Without a leader the last entries may never be
/// committed, so the node then starts with the state it has.
const RAFT_LOG_REPLAY_TIMEOUT: Duration = Duration::from_millis(500);
/// The interval at which the Raft status is polled at startup, since the applied index and the group's health have no
/// change notification.
const STATUS_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// How long startup waits for a first message from any other member. VRRP's settings are fixed when it starts, so
/// commits that this node missed must be applied first.
const STARTUP_RAFT_CONTACT_TIMEOUT: Duration = Duration::from_millis(250);
const RAFT_CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
/// The node counts as caught up once there is a leader and the log has not grown for this long.
const LOG_IDLE_TIME_TO_ASSUME_CAUGHT_UP: Duration = Duration::from_millis(200);

/// Why there is no configuration to run.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConfigurationError {
    #[error("cannot read the first configuration {path}")]
    Unreadable {
        path: PathBuf,
        #[source]
        source: ReadError,
    },
    #[error("{origin} is not valid:\n{list}")]
    Invalid {
        /// The file name or committed revision that is invalid.
        origin: String,
        /// All validation problems, one per line.
        list: String,
    },
    #[error("{} cannot be applied on this machine: {device_errors}", path.display())]
    UnusableDevices {
        path: PathBuf,
        device_errors: String,
    },
    #[error("the first configuration cannot be committed")]
    Propose(#[source] ProposeError),
    #[error("the first configuration was refused: {0}")]
    Refused(ControlOutcome),
    #[error("the control group stopped before a configuration was committed")]
    ControlGroupStopped,
}

/// Loads the committed configuration; `None` without one. Reuses the validation of the commit if `cache` has it.
pub(crate) fn load_committed(
    state: &ControlState,
    cache: &ConfigCache,
) -> Option<Result<RunningConfig, ConfigurationError>> {
    load_config(state, false, cache)
}

/// Loads the newest committed configuration, or its rollback if its confirmation `is_overdue`. Returns `None` if there is
/// none.
pub(super) fn load_config(
    state: &ControlState,
    is_overdue: bool,
    cache: &ConfigCache,
) -> Option<Result<RunningConfig, ConfigurationError>> {
    let fallback = previous_config(state).filter(|_| is_overdue);
    let record = match fallback {
        Some(previous) => ConfigRecord {
            text: rollback_text(state, state.revision(), previous).text,
            author: previous.author.clone(),
            ..*previous
        },
        None => state.config()?.clone(),
    };
    let origin = format!("committed configuration {}", record.revision);
    let loaded = match cache.get(&record.text) {
        Some(known) => Ok(Arc::clone(&known.config)),
        None => config::load_committed(&record.text).map(Arc::new),
    };
    let loaded = loaded.map_err(|problems| invalid_config_error(origin, &problems));
    Some(loaded.map(|valid| RunningConfig {
        revision: record.revision,
        commit_record: Arc::new(record),
        last_forced_quorum_generation: last_forced_quorum_generation(state),
        locally_rolled_back_revision: fallback.map(|_| state.revision()),
        leases: config::valid::UplinkLeases::default(),
        fetched_addresses: Arc::default(),
        valid: Arc::new(Operational::without_leases(valid)),
    }))
}

/// Returns the committed configuration, proposing the file `first` if the cluster has none. Waits for a quorum only if
/// this node's disk holds no committed configuration.
pub(crate) async fn obtain_startup_config(
    control: &ControlGroupHandle,
    first: Option<&Path>,
    site: &NodeIdentity,
    sysctl_file: &Path,
    clock: Clock,
) -> Result<RunningConfig, ConfigurationError> {
    let mut control_state = control.watch_committed_state();
    let proposal = match first {
        Some(path) if control_state.get().config().is_none() => {
            Some(checked_initial_config(path, site, sysctl_file)?)
        }
        Some(_) | None => None,
    };
    // Cancel safe: waiting consumes nothing, and the proposal can be repeated because it is accepted only while there
    // is no configuration.
    let running = tokio::select! {
        found = wait_for_committed(control, &mut control_state, clock) => found?,
        failed = propose_initial_config(control, proposal, clock) => return Err(failed),
    };
    if let Some(path) = first {
        warn_if_initial_file_differs(path, &running);
    }
    close_ports(sysctl_file, running.valid.committed(), site);
    Ok(running)
}

/// Warns if the initial configuration file differs from the running configuration. The file is used only by a cluster
/// that has none, so later edits have no effect.
fn warn_if_initial_file_differs(path: &Path, running: &RunningConfig) {
    // The file is no longer needed, so its absence is not an error.
    let Ok(text) = configuration_text(path) else {
        return;
    };
    if configs_are_equivalent(&text, &running.commit_record.text) {
        return;
    }
    tracing::warn!(
        file = %path.display(),
        revision = %running.revision,
        "the 'configuration' file in node.toml differs from the running configuration, and is used only by a \
         cluster that has none. Compare it with 'tandem show config', then update the file or remove the line \
         from node.toml"
    );
}

/// Compares two configurations, ignoring layout and comments. If either fails to parse, compares the raw text.
fn configs_are_equivalent(text: &str, committed: &str) -> bool {
    match (config::parse(text), config::parse(committed)) {
        (Ok(text), Ok(committed)) => text == committed,
        (Err(_), _) | (_, Err(_)) => text == committed,
    }
}

async fn wait_for_committed(
    control: &ControlGroupHandle,
    control_state: &mut watch::Receiver<ControlState>,
    clock: Clock,
) -> Result<RunningConfig, ConfigurationError> {
    let has_config = |state: &ControlState| state.config().is_some();
    let committed = control_state.wait_for(has_config).await;
    committed.map_err(|_| ConfigurationError::ControlGroupStopped)?;
    wait_for_log_replay(control, clock).await;
    wait_for_catch_up(control, clock).await;
    let state = control_state.get();
    let now = clock.now();
    let ends_at =
        ConfirmationDeadline::resume(&state, clock.unix_millis(), now).update(&state, now);
    let is_overdue = ends_at.is_some_and(|at| at <= now);
    let loaded = load_config(&state, is_overdue, &ConfigCache::default());
    loaded.unwrap_or(Err(ConfigurationError::ControlGroupStopped))
}

/// Waits until this node has applied its stored log. Until then the state is that of the last snapshot, whose
/// configuration may be long outdated.
async fn wait_for_log_replay(control: &ControlGroupHandle, clock: Clock) {
    let deadline = clock.now() + RAFT_LOG_REPLAY_TIMEOUT;
    while clock.now() < deadline {
        let status = control.status();
        let is_replayed = match status.health {
            Health::Starting => false,
            Health::Ok | Health::NoQuorum => status.applied_index >= status.last_log_index,
            Health::Stopped(_) => true,
        };
        if is_replayed {
            return;
        }
        let poll_at = clock.now() + STATUS_POLL_INTERVAL;
        clock.wait_until(Some(poll_at)).await;
    }
}

/// Waits until this node has received the entries committed in its absence, if any other member is reachable.
async fn wait_for_catch_up(control: &ControlGroupHandle, clock: Clock) {
    let started_at = clock.now();
    let mut last_change = (started_at, 0);
    loop {
        let (now, status) = (clock.now(), control.status());
        let has_contact = status.members.iter().any(|it| it.last_seen_ago.is_some());
        let timeout = if has_contact {
            RAFT_CATCH_UP_TIMEOUT
        } else {
            STARTUP_RAFT_CONTACT_TIMEOUT
        };
        if status.members.len() <= 1 || now - started_at >= timeout {
            return;
        }
        let is_applied =
            status.health == Health::Ok && status.applied_index >= status.last_log_index;
        if !is_applied || status.last_log_index != last_change.1 {
            last_change = (now, status.last_log_index);
        } else if now - last_change.0 >= LOG_IDLE_TIME_TO_ASSUME_CAUGHT_UP {
            return;
        }
        clock.wait_until(Some(now + STATUS_POLL_INTERVAL)).await;
    }
}

/// Reads the initial configuration and checks that its devices are usable on this machine, so that mistakes are
/// reported at the first start.
fn checked_initial_config(
    path: &Path,
    site: &NodeIdentity,
    sysctl_file: &Path,
) -> Result<String, ConfigurationError> {
    let (text, valid) = read_initial_config(path)?;
    close_ports(sysctl_file, &valid, site);
    match devices::device_errors(&valid, site).as_slice() {
        [] => Ok(text),
        errors => Err(ConfigurationError::UnusableDevices {
            path: path.to_owned(),
            device_errors: devices::join_device_errors(errors),
        }),
    }
}

fn close_ports(sysctl_file: &Path, valid: &Valid, site: &NodeIdentity) {
    let node = site.find_router_and_node(valid).ok().map(|(_, node)| node);
    admin::boot_sysctls::close_at_startup(sysctl_file, node);
}

fn read_initial_config(path: &Path) -> Result<(String, Valid), ConfigurationError> {
    let read = configuration_text(path);
    let text = read.map_err(|source| ConfigurationError::Unreadable {
        path: path.to_owned(),
        source,
    })?;
    let valid =
        config::check(&text).map_err(|it| invalid_config_error(path.display().to_string(), &it))?;
    for warning in valid.warnings() {
        tracing::warn!(%warning, file = %path.display(), "configuration");
    }
    Ok((text, valid))
}

fn invalid_config_error(origin: String, problems: &[Problem]) -> ConfigurationError {
    let list = review::problem_lines(problems);
    ConfigurationError::Invalid { origin, list }
}

/// Proposes the initial configuration, with retries. Returns only on a permanent failure; success appears in the
/// committed state.
async fn propose_initial_config(
    control: &ControlGroupHandle,
    text: Option<String>,
    clock: Clock,
) -> ConfigurationError {
    let Some(text) = text else {
        return std::future::pending().await;
    };
    let command = ControlCommand::SetConfig {
        base: Revision::default(),
        text,
        author: "first start".to_owned(),
        at_unix_ms: clock.unix_millis(),
    };
    loop {
        match control.propose(command.clone()).await {
            // Either this proposal or an earlier one from the peer is committed.
            Ok(ControlOutcome::ConfigSet { .. } | ControlOutcome::ConfigStale { .. }) => {
                return std::future::pending().await;
            }
            Ok(refused) => return ConfigurationError::Refused(refused),
            Err(error) if error.is_retryable() => {
                tracing::info!(%error, "the first configuration waits for a quorum");
                let retry_at = clock.now() + PROPOSE_RETRY_INTERVAL;
                clock.wait_until(Some(retry_at)).await;
            }
            Err(error) => return ConfigurationError::Propose(error),
        }
    }
}

#[cfg(test)]
mod tests;
