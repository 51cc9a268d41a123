//! Upgrades, rolls back or reboots all members, one at a time.
//!
//! ```text
//! driver (active node) ──call──► agent (each member) ──files──► tandem-rollout.service ──► apt, systemctl
//! ```
//! Both nodes store the steps, and each step can be repeated. The driver therefore moves with the active role.

pub mod agent;
mod driver;
mod steps;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use context::shared_state::{Shared, SharedState};
use context::{Feature, NodeContext, ObjectState, Setup};
pub use driver::{Driver, PairControl};
use ops::{ApiError, CallContext, Handler};
use proto::ops::{RolloutReply, RolloutStep, ShowRolloutRequest, StartRolloutRequest};
use raft::{Member, MemberKind};
use runtime::files::{self, ReadAccess};

use self::agent::Action;
use self::steps::{Run, StepKind};

const BACKUP_FILE: &str = "before-upgrade.backup";

#[derive(Clone)]
pub struct Rollout {
    node: NodeContext,
    node_toml: Arc<Path>,
    last_run: SharedState<Self>,
}

impl Shared for Rollout {
    type Value = Option<Run>;

    const CALL_NUMBER: u8 = 28;
    const FILE: &'static str = "rollout.json";
    const ACTOR_NAME: &'static str = "rollout replication";
    const METRIC_LABEL: &'static str = "rollout";
}

impl Feature for Rollout {
    fn states(&self) -> Vec<ObjectState> {
        let state = |run: Run| {
            let reason = run.error.as_ref().map_or_default(|it| format!(": {it}"));
            let object = format!("the {} of the cluster", run.action.as_str());
            ObjectState::new(
                alarms::Topic::System,
                object,
                format!("is {}{reason}", run.state()),
            )
        };
        Vec::from_iter(self.run().map(state))
    }
}

impl Rollout {
    pub(crate) fn start(setup: &mut Setup<'_>, node_toml: PathBuf) -> Self {
        agent::serve(setup.peer_handlers, &setup.node.bootstrap.data_directory);
        Self {
            node: setup.node.clone(),
            node_toml: node_toml.into(),
            last_run: SharedState::start(setup),
        }
    }

    fn run(&self) -> Option<Run> {
        self.last_run.get().value.clone()
    }

    fn members(&self) -> Vec<Member> {
        self.node
            .cluster
            .control
            .watch_members()
            .get()
            .members()
            .to_vec()
    }

    async fn begin(&self, action: Action) -> Result<()> {
        let (node, before) = (&self.node, self.run());
        let cluster_version = node.cluster.control.state().cluster_version();
        let before = before.filter(|it| it.cluster_version == cluster_version);
        let mut members = self.members();
        if action == Action::Rollback {
            members.retain(|it| {
                before
                    .as_ref()
                    .is_some_and(|run| run.upgraded.contains(it.name.as_str()))
            });
            ensure!(
                !members.is_empty(),
                "there is no upgrade to roll back: no member was upgraded by this command, or the upgrade has been finalized"
            );
        }
        let is_active =
            |it: &Member| (it.id == node.identity.id) == node.roles.is_active_for_first_group();
        members.sort_by_key(|it| (it.kind == MemberKind::Witness, is_active(it)));
        let mut steps = Vec::new();
        if action == Action::Upgrade {
            let is_continued = before
                .as_ref()
                .is_some_and(|it| !it.is_upgrade_complete && !it.upgraded.is_empty());
            steps.push(StepKind::Backup(
                self.save_backup(is_continued)
                    .await
                    .context("cannot take a backup")?,
            ));
        }
        for member in members {
            if member.kind == MemberKind::Node
                && is_active(&member)
                && node.identity.peer().is_some()
            {
                steps.push(StepKind::Switchover(member.name.to_string()));
            }
            steps.push(StepKind::Member(member.name.to_string()));
        }
        let mut run = Some(Run::new(
            action,
            steps,
            before,
            (cluster_version, node.clock.unix_millis()),
        ));
        self.last_run.update(|last| {
            if !last.as_ref().is_some_and(Run::is_running) {
                *last = run.take();
            }
        });
        ensure!(
            run.is_none(),
            "another run is in progress; see 'tandem cluster upgrade progress'"
        );
        Ok(())
    }

    /// Saves a backup in the data directory, and returns its place.
    async fn save_backup(&self, keeps_former: bool) -> Result<String> {
        let (bootstrap, node_toml) = (
            Arc::clone(&self.node.bootstrap),
            Arc::clone(&self.node_toml),
        );
        let (file, text) = (
            bootstrap.data_directory.join(BACKUP_FILE),
            self.node.running_config.get().commit_record.text.clone(),
        );
        let place = format!("{} on node {}", file.display(), self.node.identity.node);
        let save = move || -> Result<()> {
            if !keeps_former || !file.exists() {
                files::replace(
                    &file,
                    &context::backup::collect(&bootstrap, &node_toml, text)?,
                    ReadAccess::Owner,
                )?;
            }
            Ok(())
        };
        tokio::task::spawn_blocking(save).await??;
        Ok(place)
    }

    async fn carry_out(&self, action: &str, caller: String) -> Result<()> {
        let is_running = self.run().is_some_and(|it| it.is_running());
        if action == "stop" {
            ensure!(is_running, "nothing is in progress");
            self.last_run.update(|run| {
                if let Some(run) = run {
                    run.stop(format!("{caller} has stopped it"));
                }
            });
            return Ok(());
        }
        let all = [Action::Upgrade, Action::Rollback, Action::Reboot];
        let Some(action) = all.into_iter().find(|it| it.as_str() == action) else {
            bail!("the action must be upgrade, rollback, reboot or stop");
        };
        ensure!(
            !is_running,
            "another run is in progress; see 'tandem cluster upgrade progress'"
        );
        for member in self.members() {
            let answer = agent::ask(&self.node, member.id, None).await;
            answer.with_context(|| {
                format!(
                    "{} is down, or its build is too old for this command",
                    member.name
                )
            })?;
        }
        self.begin(action).await
    }

    fn reply(&self) -> RolloutReply {
        let Some(run) = self.run() else {
            return RolloutReply {
                state: "none".to_owned(),
                ..RolloutReply::default()
            };
        };
        let row = |step: &steps::Step| RolloutStep {
            name: match &step.kind {
                StepKind::Backup(_) => "backup".to_owned(),
                StepKind::Switchover(_) => "switchover".to_owned(),
                StepKind::Member(name) => format!("member {name}"),
            },
            state: step.state.as_str().to_owned(),
            detail: step.detail.clone(),
        };
        let is_reversible =
            run.cluster_version == self.node.cluster.control.state().cluster_version();
        RolloutReply {
            action: run.action.as_str().to_owned(),
            state: run.state().to_owned(),
            started_unix_ms: Some(run.started_unix_ms),
            steps: run.steps.iter().map(row).collect(),
            can_roll_back: is_reversible && !run.is_running() && !run.upgraded.is_empty(),
            error: run.error,
            ..RolloutReply::default()
        }
    }
}

impl Handler<ShowRolloutRequest> for Rollout {
    async fn handle(
        &self,
        _: ShowRolloutRequest,
        _: &CallContext,
    ) -> Result<RolloutReply, ApiError> {
        Ok(self.reply())
    }
}

impl Handler<StartRolloutRequest> for Rollout {
    async fn handle(
        &self,
        request: StartRolloutRequest,
        call: &CallContext,
    ) -> Result<RolloutReply, ApiError> {
        let result = self
            .carry_out(&request.action, call.caller.to_string())
            .await;
        result
            .map(|()| self.reply())
            .map_err(|it| ApiError::refused(format!("{it:#}")))
    }
}
