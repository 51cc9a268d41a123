//! Starts the process of a hook, and ends it at its timeout.

use std::io;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, anyhow, ensure};
use config::bootstrap::Hook;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::{Pid, User};
use runtime::daemon::Namespace;
use tokio::process::{Child, Command};

/// The program that runs a hook as another user. Doing that in this process would need `fork`, which copies the node's
/// page tables and delays its threads during a takeover.
const SETPRIV_PATH: &str = "/usr/bin/setpriv";
/// The `PATH` of a hook that runs as its own user.
const HOOK_SEARCH_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Runs `hook` in `namespace`, or else in the node's namespaces. Dropping the future kills the hook.
pub(super) async fn execute_hook(
    hook: &Hook,
    environment: &[(&str, String)],
    namespace: Option<&Namespace>,
) -> anyhow::Result<()> {
    let mut command = match &hook.user {
        Some(name) => command_as_user(&find_user(name).await?, &hook.program),
        None => Command::new(&hook.program),
    };
    command
        .args(&hook.arguments)
        .envs(environment.iter().cloned())
        .stdin(Stdio::null())
        .stdout(io::stderr())
        .process_group(0);
    let child = match namespace {
        Some(namespace) => namespace.run(move || command.spawn()).await,
        None => command.spawn(),
    };
    let mut group = ProcessGroup(child.context("cannot start it")?);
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
