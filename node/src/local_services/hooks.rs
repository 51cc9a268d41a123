//! Runs the hooks of `node.toml` after role changes, one at a time.
//!
//! Changes are not queued. After a group's hooks have run, they run again if its role then differs.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use config::bootstrap::{Hook, HookRole};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::{Pid, User};
use runtime::actor::{Actor, Event};
use runtime::watch;
use tokio::process::{Child, Command};
use tokio::task::JoinSet;
use types::Instant;

use super::context::{LocalServicesContext, LocalServicesStatus};
use crate::roles::switchover::GroupRole;

/// The time limit for all remaining hooks when the node stops, which is shorter than the limit for its tasks.
const HOOKS_STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// The program that runs a hook as another user. Doing that in this process would need `fork`, which copies the node's
/// page tables and delays its threads during a takeover.
const SETPRIV_PATH: &str = "/usr/bin/setpriv";
/// The `PATH` of a hook that runs as its own user.
const HOOK_SEARCH_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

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
    ];
    for hook in hooks.iter().filter(applies) {
        let program = hook.program.display();
        tracing::info!(%program, role, group, "running hook");
        if let Err(error) = execute_hook(hook, environment).await {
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

async fn execute_hook(hook: &Hook, environment: [(&str, &str); 3]) -> anyhow::Result<()> {
    let mut command = match &hook.user {
        Some(name) => command_as_user(&find_user(name).await?, &hook.program),
        None => Command::new(&hook.program),
    };
    command
        .args(&hook.arguments)
        .envs(environment)
        .stdin(Stdio::null())
        .stdout(std::io::stderr())
        .process_group(0);
    let mut group = ProcessGroup(command.spawn().context("cannot start it")?);
    let exit = tokio::time::timeout(hook.timeout, group.0.wait()).await;
    let exit = exit.map_err(|_| anyhow!("killed after {} ms", hook.timeout.as_millis()))??;
    ensure!(exit.success(), "{exit}");
    Ok(())
}

async fn find_user(name: &str) -> anyhow::Result<User> {
    let owned = name.to_owned();
    // The password database may be on the network.
    let found = tokio::task::spawn_blocking(move || User::from_name(&owned)).await?;
    found
        .with_context(|| format!("cannot look up the user {name}"))?
        .with_context(|| format!("there is no user {name}"))
}

/// Builds a command that runs `program` with the IDs and groups of `user`, and without the node's capabilities and
/// environment.
fn command_as_user(user: &User, program: &Path) -> Command {
    let mut command = Command::new(SETPRIV_PATH);
    command
        .arg(format!("--reuid={}", user.uid))
        .arg(format!("--regid={}", user.gid))
        .args(["--init-groups", "--inh-caps=-all", "--no-new-privs", "--"])
        .arg(program)
        .current_dir("/")
        .env_clear()
        .env("PATH", HOOK_SEARCH_PATH)
        .env("HOME", &user.dir)
        .env("USER", &user.name)
        .env("LOGNAME", &user.name);
    command
}

/// A hook's process group, which is killed on drop if the hook has not finished. The children of a finished hook keep
/// running.
struct ProcessGroup(Child);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(id) = self.0.id() {
            let _may_have_exited = killpg(Pid::from_raw(id.cast_signed()), Signal::SIGKILL);
        }
    }
}
