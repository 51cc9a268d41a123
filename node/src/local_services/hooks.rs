//! Runs the hooks of `node.toml` after role changes, one at a time.
//!
//! Changes are not queued. After a group's hooks have run, they run again if its role then differs.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use config::bootstrap::{Hook, HookRole};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::{Pid, User};
use runtime::{Shutdown, watch};
use tokio::process::{Child, Command};

use super::context::{Context, Status, ticker};

/// For all remaining hooks of a stopping node; less than the time that its tasks get.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// Changes the user of a hook. Doing that in this process would need `fork`, which copies the node's page tables
/// and delays its threads during a takeover.
const SETPRIV: &str = "/usr/bin/setpriv";
/// The search path of a hook that has its own user.
const MINIMAL_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Returns at shutdown, after the standby hooks.
pub(super) async fn run(
    context: &Context,
    hooks: &[Hook],
    status: &watch::Sender<Status>,
    shutdown: Shutdown,
) {
    let mut stop = shutdown.clone();
    if hooks.is_empty() {
        return stop.requested().await;
    }
    let deadline = async {
        stop.requested().await;
        tokio::time::sleep(STOP_TIMEOUT).await;
    };
    // Cancel safe: a cancelled hook is killed.
    tokio::select! {
        () = follow_roles(context, hooks, status, &shutdown) => {}
        () = deadline => tracing::warn!("hooks did not finish before the node stopped"),
    }
}

async fn follow_roles(
    context: &Context,
    hooks: &[Hook],
    status: &watch::Sender<Status>,
    shutdown: &Shutdown,
) {
    let mut groups: Vec<_> = context
        .roles
        .iter()
        .map(|role| (role.name.as_str(), Some(role)))
        .collect();
    if groups.is_empty() {
        groups.push(("", None));
    }
    for name in hooks.iter().filter_map(|it| it.group.as_ref()) {
        if groups.iter().all(|(group, _)| *group != name.as_str()) {
            report(
                status,
                name.as_str(),
                &[format!(
                    "a hook in node.toml names the unknown redundancy group {name}"
                )],
            );
        }
    }
    let (mut announced, mut ticker, mut is_stopping) = (BTreeMap::new(), ticker(), false);
    while !is_stopping {
        ticker.tick().await;
        is_stopping = shutdown.is_requested();
        for &(group, state) in &groups {
            let is_standby = is_stopping || state.is_some_and(|it| !it.is_active());
            let role = if is_standby {
                HookRole::Standby
            } else {
                HookRole::Active
            };
            if announced.insert(group, role) == Some(role) {
                continue;
            }
            let applies = |hook: &&Hook| {
                hook.role.is_none_or(|it| it == role)
                    && hook.group.as_ref().is_none_or(|it| it.as_str() == group)
            };
            let environment = [
                ("TANDEM_ROLE", role.as_str()),
                ("TANDEM_GROUP", group),
                ("TANDEM_NODE", &context.site.node),
            ];
            let mut errors = Vec::new();
            for hook in hooks.iter().filter(applies) {
                tracing::info!(program = %hook.program.display(), role = role.as_str(), group, "running hook");
                if let Err(error) = execute(hook, environment).await {
                    errors.push(format!(
                        "{} hook {} failed: {error:#}",
                        role.as_str(),
                        hook.program.display()
                    ));
                }
            }
            report(status, group, &errors);
        }
    }
}

fn report(status: &watch::Sender<Status>, group: &str, errors: &[String]) {
    for error in errors {
        tracing::error!(group, "{error}");
    }
    status.send_modify(|status| {
        status.hook_errors.remove(group);
        if !errors.is_empty() {
            status
                .hook_errors
                .insert(group.to_owned(), errors.join("; "));
        }
    });
}

async fn execute(hook: &Hook, environment: [(&str, &str); 3]) -> anyhow::Result<()> {
    let mut command = match &hook.user {
        Some(name) => command_as(&find_user(name).await?, &hook.program),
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

/// Runs `program` with the IDs and groups of `user`, and without the node's capabilities and environment.
fn command_as(user: &User, program: &Path) -> Command {
    let mut command = Command::new(SETPRIV);
    command
        .arg(format!("--reuid={}", user.uid))
        .arg(format!("--regid={}", user.gid))
        .args(["--init-groups", "--inh-caps=-all", "--no-new-privs", "--"])
        .arg(program)
        .current_dir("/")
        .env_clear()
        .env("PATH", MINIMAL_PATH)
        .env("HOME", &user.dir)
        .env("USER", &user.name)
        .env("LOGNAME", &user.name);
    command
}

/// Kills an unfinished hook and its children. The children of a finished hook keep running.
struct ProcessGroup(Child);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(id) = self.0.id() {
            let _may_have_exited = killpg(Pid::from_raw(id.cast_signed()), Signal::SIGKILL);
        }
    }
}
