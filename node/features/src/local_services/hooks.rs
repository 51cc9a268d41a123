//! Runs the hooks of `node.toml` after role changes, one at a time.
//!
//! Changes are not queued. After a group's hooks have run, they run again if its role then differs.

use std::time::Duration;

use config::bootstrap::{Hook, HookRole};
use context::roles::switchover::GroupRole;
use runtime::actor::{Actor, Event};
use runtime::watch;
use tokio::task::JoinSet;
use types::Instant;

use super::hook_process::execute_hook;
use super::inputs::{LocalServicesContext, LocalServicesStatus};

/// The time limit for all remaining hooks when the node stops, which is shorter than the limit for its tasks.
const HOOKS_STOP_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct HookRunner {
    hooks: Vec<Hook>,
    node: String,
    status: watch::Sender<LocalServicesStatus>,
    role_changes: watch::Receiver<()>,
    /// Each redundancy group, with the role for which its hooks last ran. A node without groups has one entry, `None`.
    groups: Vec<(Option<GroupRole>, Option<HookRole>)>,
    /// The task that runs the hooks of one role change. Dropping it kills the current hook.
    current_task: JoinSet<()>,
}

impl Actor for HookRunner {
    /// A wake-up: a role may have changed, or the hooks of one role change have finished.
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        let is_finished = self.current_task.join_next().await.is_some();
        if !is_finished && (self.hooks.is_empty() || self.role_changes.changed().await.is_err()) {
            return std::future::pending().await;
        }
        Some(())
    }

    async fn handle(&mut self, _: Event<()>, _: Instant) {
        self.start_next_hooks(false);
    }

    async fn stop(mut self) {
        let standby_hooks = async {
            while self.current_task.join_next().await.is_some() || self.start_next_hooks(true) {}
        };
        let finished = tokio::time::timeout(HOOKS_STOP_TIMEOUT, standby_hooks).await;
        if finished.is_err() {
            tracing::warn!("hooks did not finish before the node stopped");
            self.current_task.shutdown().await;
        }
    }
}

impl HookRunner {
    pub(super) fn new(
        context: &LocalServicesContext,
        hooks: Vec<Hook>,
        status: watch::Sender<LocalServicesStatus>,
    ) -> Self {
        let roles = &context.roles;
        for name in hooks.iter().filter_map(|it| it.group.as_ref()) {
            if roles.iter().all(|it| it.name.as_str() != name.as_str()) {
                let error =
                    format!("a hook in node.toml names the unknown redundancy group {name}");
                publish_hook_errors(&status, name.as_str(), &[error]);
            }
        }
        let mut groups: Vec<_> = roles.iter().map(|it| (Some(it.clone()), None)).collect();
        if groups.is_empty() {
            groups.push((None, None));
        }
        Self {
            hooks,
            node: context.site.node.clone(),
            status,
            role_changes: roles.subscribe_to_changes(),
            groups,
            current_task: JoinSet::new(),
        }
    }

    /// Starts the hooks of the first redundancy group whose role has changed. Returns whether there was one.
    fn start_next_hooks(&mut self, is_stopping: bool) -> bool {
        for (state, last_role) in &mut self.groups {
            let role = if is_stopping || state.as_ref().is_some_and(|it| !it.is_active()) {
                HookRole::Standby
            } else {
                HookRole::Active
            };
            if last_role.replace(role) != Some(role) {
                let group = state.as_ref().map(|it| it.name.to_string());
                let group = group.unwrap_or_default();
                let (hooks, node, status) =
                    (self.hooks.clone(), self.node.clone(), self.status.clone());
                self.current_task.spawn(async move {
                    let errors = run_hooks(&hooks, role, &group, &node).await;
                    publish_hook_errors(&status, &group, &errors);
                });
                return true;
            }
        }
        false
    }
}

/// Runs the hooks that apply to `role` and `group`, and returns their failures.
async fn run_hooks(hooks: &[Hook], role: HookRole, group: &str, node: &str) -> Vec<String> {
    let applies = |hook: &&Hook| {
        hook.trigger_role.is_none_or(|it| it == role)
            && hook.group.as_ref().is_none_or(|it| it.as_str() == group)
    };
    let (role, mut errors) = (role.as_str(), Vec::new());
    let environment = [
        ("TANDEM_ROLE", role),
        ("TANDEM_GROUP", group),
        ("TANDEM_NODE", node),
    ]
    .map(|(name, value)| (name, value.to_owned()));
    for hook in hooks.iter().filter(applies) {
        let program = hook.program.display();
        tracing::info!(%program, role, group, "running hook");
        if let Err(error) = execute_hook(hook, &environment, None).await {
            errors.push(format!("{role} hook {program} failed: {error:#}"));
        }
    }
    errors
}

fn publish_hook_errors(
    status: &watch::Sender<LocalServicesStatus>,
    group: &str,
    errors: &[String],
) {
    for error in errors {
        tracing::error!(group, "{error}");
    }
    status.send_if_modified(|status| {
        let had_errors = status.hook_errors.remove(group).is_some();
        if !errors.is_empty() {
            let joined = errors.join("; ");
            status.hook_errors.insert(group.to_owned(), joined);
        }
        had_errors || !errors.is_empty()
    });
}
