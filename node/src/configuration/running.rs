//! Obtains the running configuration from the control group, and proposes the initial one if there is none.

pub(crate) mod copy;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use cli::configuration_text;
use config::text_file::ReadError;
use config::{Problem, Valid};
use raft::{Control, Health, ProposeError};
use raft_state::{ConfigRecord, ControlCommand, ControlLineage, ControlOutcome, ControlState};
use runtime::Clock;
use tokio::sync::watch;
use types::Revision;

use super::cache::ConfigCache;
use super::deadline::{Deadline, previous};
use super::devices;
use crate::plan::firewall::Fetched;
use crate::process::site::Site;

/// Between two attempts to propose the first configuration while the cluster forms.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// For reading the log behind the last snapshot, and for a leader to say how much of its end counts. Without
/// a leader the end may never count, and a node must not wait for that: it starts with what it knows.
const REPLAY: Duration = Duration::from_millis(500);
/// Between two looks at it. How far the log is read can be looked at and not waited for: it is a figure of the
/// consensus library's, beside what a leader's silence means now.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// For the others to say something, if they are there; and for one of them to lead and to tell what is new. What VRRP
/// runs with is fixed when it starts, so what was agreed on meanwhile has to be known before.
const GREETING: Duration = Duration::from_millis(250);
const NEWS: Duration = Duration::from_secs(3);
/// Nothing new for so long, while somebody leads: this node knows what the others know.
const CALM: Duration = Duration::from_millis(200);

/// A committed and validated configuration.
#[derive(Clone, Debug)]
pub(crate) struct Running {
    /// Its number.
    pub(crate) revision: Revision,
    /// As it was committed, and by whom.
    pub(crate) record: Arc<ConfigRecord>,
    /// The survivor's foundation that it was agreed on in; `None` before there was one. Numbers are
    /// compared within one foundation only: two survivors count on from the same.
    pub(crate) foundation: Option<ControlLineage>,
    /// The unconfirmed revision that this node has stopped applying, until the cluster commits its rollback.
    pub(crate) reverted: Option<Revision>,
    /// The validated form of `record`.
    pub(crate) committed: Arc<Valid>,
    /// The leases of the DHCP clients.
    pub(crate) leases: dhcp::Leases,
    /// The addresses from the host names and URLs of address-sets.
    pub(crate) fetched: Arc<Fetched>,
    /// `committed` with `leases` added; the tasks read this.
    pub(crate) valid: Arc<Valid>,
}

/// Why there is no configuration to run.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConfigurationError {
    /// The first configuration's file cannot be read.
    #[error("cannot read the first configuration {path}")]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// What the operating system says, or what the file is not.
        #[source]
        source: ReadError,
    },
    /// Every problem at once; nothing of it is applied.
    #[error("{origin} is not valid:\n{list}")]
    Invalid {
        /// The file, or the committed revision.
        origin: String,
        /// The problems, one a line.
        list: String,
    },
    /// Interfaces of the file would be out of service from the beginning.
    #[error("{} cannot be applied on this machine: {obstacles}", path.display())]
    Devices {
        /// The file.
        path: PathBuf,
        /// Why.
        obstacles: String,
    },
    /// The control group cannot take it.
    #[error("the first configuration cannot be committed")]
    Propose(#[source] ProposeError),
    /// The control group refused it.
    #[error("the first configuration was refused: {0}")]
    Refused(ControlOutcome),
    /// The control group has ended.
    #[error("the control group stopped before a configuration was committed")]
    Gone,
}

/// Loads the committed configuration; `None` without one. Reuses the validation of the commit if `cache` has it.
pub(crate) fn check_cached(
    state: &ControlState,
    cache: &ConfigCache,
) -> Option<Result<Running, ConfigurationError>> {
    load(state, false, cache)
}

/// Like [`check_cached`], but loads the previous configuration if the confirmation of the newest one `is_overdue`.
pub(super) fn load(
    state: &ControlState,
    is_overdue: bool,
    cache: &ConfigCache,
) -> Option<Result<Running, ConfigurationError>> {
    let fallback = previous(state).filter(|_| is_overdue);
    let record = fallback.or(state.config())?;
    let origin = format!("committed configuration {}", record.revision);
    let loaded = match cache.get(&record.text) {
        Some(known) => Ok(Arc::clone(&known.valid)),
        None => described(config::load(&record.text), origin).map(Arc::new),
    };
    Some(loaded.map(|valid| Running {
        revision: record.revision,
        record: Arc::new(record.clone()),
        foundation: foundation(state),
        reverted: fallback.map(|_| state.revision()),
        committed: Arc::clone(&valid),
        leases: dhcp::Leases::new(),
        fetched: Arc::default(),
        valid,
    }))
}

/// The last survivor's foundation of the control group.
fn foundation(state: &ControlState) -> Option<ControlLineage> {
    let survivals = state.survivals().iter();
    survivals.map(|survival| survival.lineage).max()
}

impl Running {
    /// Whether something else is agreed on than what runs. A node that has caught up takes over whatever the others
    /// agree on: it may have agreed with itself alone on something of the same number, or of a higher one. Before,
    /// `state` may be as old as the beginning of somebody's log.
    pub(crate) fn is_replaced_by(&self, state: &ControlState, has_caught_up: bool) -> bool {
        let Some(record) = state.config() else {
            return false;
        };
        if has_caught_up {
            *record != *self.record
        } else {
            self.shares_foundation(state) && record.revision > self.revision
        }
    }

    /// Like [`Self::is_replaced_by`], for a `state` whose newest commit was not confirmed in time.
    pub(super) fn must_revert(&self, state: &ControlState, has_caught_up: bool) -> bool {
        let is_done = self.reverted.is_some() && previous(state) == Some(&*self.record);
        !is_done
            && (state.config() == Some(&*self.record) || self.is_replaced_by(state, has_caught_up))
    }

    /// Whether what runs is `revision` in the history of `state`, or something later in it.
    pub(crate) fn has_come_to(&self, revision: Revision, state: &ControlState) -> bool {
        self.revision >= revision && state.history().get(self.revision) == Some(&*self.record)
    }

    /// Whether what runs was agreed on in the same foundation as `state`.
    pub(crate) fn shares_foundation(&self, state: &ControlState) -> bool {
        foundation(state) == self.foundation
    }
}

/// The committed configuration; on a cluster that has none yet, `first` is proposed. Waits for a
/// quorum only when there is nothing committed on this node's disk.
pub(crate) async fn obtain(
    control: &Control,
    first: Option<&Path>,
    site: &Site,
    clock: Clock,
) -> Result<Running, ConfigurationError> {
    let mut agreed = control.watch();
    let proposal = match first {
        Some(path) if agreed.borrow().config().is_none() => Some(first_to_run(path, site)?),
        Some(_) | None => None,
    };
    // Cancel safe: waiting takes nothing, and a proposal that was cancelled may be made again,
    // because it says that it is based on no configuration at all.
    let running = tokio::select! {
        found = committed(control, &mut agreed, clock) => found?,
        failed = propose(control, proposal, clock) => return Err(failed),
    };
    if let Some(path) = first {
        warn_of_another(path, &running);
    }
    Ok(running)
}

/// The file is proposed once, to a cluster that has no configuration. Whoever edits it later and starts
/// the node again must hear that nothing came of it.
fn warn_of_another(path: &Path, running: &Running) {
    // The node needs the file no more: that it has gone is nobody's mistake.
    let Ok(text) = configuration_text(path) else {
        return;
    };
    if means_the_same(&text, &running.record.text) {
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

/// Layout and comments do not count, and of two texts that cannot be read neither is the other.
fn means_the_same(text: &str, committed: &str) -> bool {
    match (config::parse(text), config::parse(committed)) {
        (Ok(text), Ok(committed)) => text == committed,
        (Err(_), _) | (_, Err(_)) => text == committed,
    }
}

async fn committed(
    control: &Control,
    agreed: &mut watch::Receiver<Arc<ControlState>>,
    clock: Clock,
) -> Result<Running, ConfigurationError> {
    agreed
        .wait_for(|state| state.config().is_some())
        .await
        .map_err(|_| ConfigurationError::Gone)?;
    replayed(control, clock).await;
    caught_up(control, clock).await;
    let state = Arc::clone(&agreed.borrow());
    let now = clock.now();
    let ends_at = Deadline::resume(&state, clock.unix_millis(), now).follow(&state, now);
    load(
        &state,
        ends_at.is_some_and(|at| at <= now),
        &ConfigCache::default(),
    )
    .unwrap_or(Err(ConfigurationError::Gone))
}

/// Waits until this node has applied what is on its disk. What it finds first is as old as its last snapshot:
/// a node that began with that would run a configuration that was replaced long ago, if only for a moment.
async fn replayed(control: &Control, clock: Clock) {
    let deadline = clock.now() + REPLAY;
    while clock.now() < deadline {
        let status = control.status();
        let through = match status.health {
            Health::Starting => false,
            Health::Ok | Health::NoQuorum => status.applied >= status.last_log,
            Health::Stopped(_) => true,
        };
        if through {
            return;
        }
        clock.wait_until(Some(clock.now() + POLL_INTERVAL)).await;
    }
}

/// Waits until this node has learnt what the others agreed on without it, if there is anybody to learn it from.
async fn caught_up(control: &Control, clock: Clock) {
    let begun = clock.now();
    let mut calm = (begun, 0);
    loop {
        let (now, status) = (clock.now(), control.status());
        let heard = status
            .members
            .iter()
            .any(|member| member.heard_ago.is_some());
        let timeout = if heard { NEWS } else { GREETING };
        if status.members.len() <= 1 || now - begun >= timeout {
            return;
        }
        let knows_all = status.health == Health::Ok && status.applied >= status.last_log;
        if !knows_all || status.last_log != calm.1 {
            calm = (now, status.last_log);
        } else if now - calm.0 >= CALM {
            return;
        }
        clock.wait_until(Some(now + POLL_INTERVAL)).await;
    }
}

/// The text of the first configuration, if this machine has what it names: whoever begins hears of a slip at once.
fn first_to_run(path: &Path, site: &Site) -> Result<String, ConfigurationError> {
    let (text, valid) = read_first(path)?;
    match devices::obstacles(&valid, site).as_slice() {
        [] => Ok(text),
        obstacles => Err(ConfigurationError::Devices {
            path: path.to_owned(),
            obstacles: devices::sentence(obstacles),
        }),
    }
}

fn read_first(path: &Path) -> Result<(String, Valid), ConfigurationError> {
    let read = configuration_text(path);
    let text = read.map_err(|source| ConfigurationError::Unreadable {
        path: path.to_owned(),
        source,
    })?;
    let valid = described(config::check(&text), path.display().to_string())?;
    for warning in valid.warnings() {
        tracing::warn!(%warning, file = %path.display(), "configuration");
    }
    Ok((text, valid))
}

fn described(
    result: Result<Valid, Vec<Problem>>,
    origin: String,
) -> Result<Valid, ConfigurationError> {
    let invalid = |problems: Vec<Problem>| {
        let list: Vec<_> = problems.iter().map(ToString::to_string).collect();
        ConfigurationError::Invalid {
            origin,
            list: list.join("\n"),
        }
    };
    result.map_err(invalid)
}

/// Ends only when it is hopeless; success shows in the committed state.
async fn propose(control: &Control, text: Option<String>, clock: Clock) -> ConfigurationError {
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
            // Ours, or the peer's that was quicker: either is committed.
            Ok(ControlOutcome::ConfigSet { .. } | ControlOutcome::ConfigStale { .. }) => {
                return std::future::pending().await;
            }
            Ok(refused) => return ConfigurationError::Refused(refused),
            Err(error) if error.is_retryable() => {
                tracing::info!(%error, "the first configuration waits for a quorum");
                clock.wait_until(Some(clock.now() + RETRY_INTERVAL)).await;
            }
            Err(error) => return ConfigurationError::Propose(error),
        }
    }
}

#[cfg(test)]
mod tests;
