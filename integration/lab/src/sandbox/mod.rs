//! Runs a command as root in private namespaces, without gaining privileges on the host.
//!
//! ```text
//! outer (this process)          unshares (user,) net, mount, pid; forwards signals; removes files
//!   └─ init (pid 1 inside)      mounts /proc, reaps orphans, dies with outer (PDEATHSIG)
//!        └─ inside              runs the command; its exit code is the outer one's
//! ```
//! Each stage is this program started again with its own arguments. The kernel kills everything in
//! a pid namespace when its pid 1 exits, and a network namespace ends with its last process: so there
//! is nothing to clean up even after SIGKILL.

mod error;
mod logs;
mod scratch;
mod supervise;

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use nix::errno::Errno;
use nix::mount::MsFlags;
use nix::sched::CloneFlags;
use nix::sys::resource::{Resource, getrlimit, setrlimit};

use crate::failure::OutputFormat;
use crate::sys;
pub use error::SandboxError;
use scratch::RunDirectory;
use supervise::supervise;

/// Exit code of a command that failed with an error.
const EXIT_FAILED: u8 = 1;

/// The environment variable that names the `tandem` binary under test.
pub const PROGRAM_ENV_VAR: &str = "TANDEM_PROGRAM";
const SANDBOX_STAGE_ENV_VAR: &str = "TANDEM_LAB_STAGE";
const RUN_DIRECTORY_ENV_VAR: &str = "TANDEM_LAB_DIRECTORY";
const LAUNCHER_PID_ENV_VAR: &str = "TANDEM_LAB_OUTER";
const USER_NAMESPACE_MODE_ENV_VAR: &str = "TANDEM_LAB_USERS";

/// Subdirectory of the run's directory for namespace mounts, which are unmounted at the end.
pub(crate) const NETNS_DIRECTORY: &str = "netns";

/// Whether the process is inside or outside the sandbox after [`enter`].
#[derive(Debug)]
pub enum EnterOutcome {
    /// This is the process inside the sandbox, which does the work.
    Inside(Sandbox),
    /// This is a process outside the sandbox. The inner one has finished with this exit code.
    Outside(ExitCode),
}

/// Handle to the sandbox for the process inside it.
#[derive(Debug)]
pub struct Sandbox {
    directory: PathBuf,
    current_executable: PathBuf,
    program: PathBuf,
    outer_pid: String,
    user_namespace: UserNamespaceMode,
}

/// Whether the sandbox has its own user namespace.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum UserNamespaceMode {
    /// The sandbox shares the host's user namespace.
    Shared,
    /// The sandbox has its own user namespace, in which root maps to the calling user.
    Own,
}

impl Sandbox {
    /// A directory for this run's files, removed when the run ends however it ends.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The path of the running executable, for starting more instances of it.
    pub fn current_executable(&self) -> &Path {
        &self.current_executable
    }

    /// The `tandem` binary under test: `TANDEM_PROGRAM`, or else the running executable.
    pub fn program(&self) -> &Path {
        &self.program
    }

    /// The `nsenter` command that enters, from the host, the network namespace mounted at `file` in the sandbox.
    pub(crate) fn nsenter_command(&self, file: &Path) -> String {
        let (outer_pid, file) = (&self.outer_pid, file.display());
        let users = match self.user_namespace {
            UserNamespaceMode::Shared => "",
            UserNamespaceMode::Own => " -U --preserve-credentials",
        };
        format!("nsenter -t {outer_pid}{users} --net=/proc/{outer_pid}/root{file}")
    }
}

/// Runs `work` in a new sandbox. Exits with 0 if it returns true; otherwise exits with 1, preserves the process logs
/// and prints their location.
///
/// Must be called before the process has a second thread; see [`enter`].
pub fn run_sandboxed(
    format: OutputFormat,
    work: impl FnOnce(&Sandbox) -> anyhow::Result<bool>,
) -> ExitCode {
    let outcome = match enter() {
        Ok(EnterOutcome::Outside(code)) => return code,
        Ok(EnterOutcome::Inside(sandbox)) => {
            let outcome = work(&sandbox);
            if !matches!(outcome, Ok(true)) {
                sandbox.report_log_location();
            }
            outcome
        }
        Err(error) => Err(error.into()),
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => format.report_error(&format!("{error:#}"), EXIT_FAILED),
    }
}

/// Re-executes this program with the same arguments in new namespaces.
///
/// Must be called before the process has a second thread: the kernel refuses user namespaces to processes with threads.
/// Returns in both the outer and the inner process; [`EnterOutcome`] says which one this is.
pub fn enter() -> Result<EnterOutcome, SandboxError> {
    match std::env::var(SANDBOX_STAGE_ENV_VAR).as_deref() {
        Ok("inside") => Ok(EnterOutcome::Inside(sandbox_from_env()?)),
        Ok("init") => Ok(EnterOutcome::Outside(run_as_sandbox_init()?)),
        _ => Ok(EnterOutcome::Outside(launch_and_supervise_sandbox()?)),
    }
}

/// Whether this is the process that the user started, and not a copy made by [`enter`].
pub fn is_outside_sandbox() -> bool {
    std::env::var_os(SANDBOX_STAGE_ENV_VAR).is_none()
}

/// Builds a command for a `program` that calls [`enter`], so that it gets a new sandbox even if the caller is already
/// in one.
pub fn command_for_new_sandbox(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.env_remove(SANDBOX_STAGE_ENV_VAR);
    command
}

fn sandbox_from_env() -> Result<Sandbox, SandboxError> {
    let directory = std::env::var_os(RUN_DIRECTORY_ENV_VAR)
        .map(PathBuf::from)
        .ok_or(SandboxError::NoDirectory)?;
    let current_executable = std::env::current_exe().map_err(SandboxError::LocateExecutable)?;
    let outer_pid = std::env::var(LAUNCHER_PID_ENV_VAR).unwrap_or_default();
    let user_namespace = match std::env::var(USER_NAMESPACE_MODE_ENV_VAR).as_deref() {
        Ok("own") => UserNamespaceMode::Own,
        _ => UserNamespaceMode::Shared,
    };
    Ok(Sandbox {
        directory,
        program: std::env::var_os(PROGRAM_ENV_VAR)
            .map_or(current_executable.clone(), PathBuf::from),
        current_executable,
        outer_pid,
        user_namespace,
    })
}

fn launch_and_supervise_sandbox() -> Result<ExitCode, SandboxError> {
    let scratch = RunDirectory::create().map_err(SandboxError::CreateDirectory)?;
    // In a chroot, /proc/self/exe gives a usable path only before the mount namespace changes.
    let mut init = reexec_command("init", scratch.path())?;
    raise_rlimits();
    let users = match unshare_namespaces()? {
        UserNamespaceMode::Own => "own",
        UserNamespaceMode::Shared => "shared",
    };
    init.env(USER_NAMESPACE_MODE_ENV_VAR, users);
    init.env(LAUNCHER_PID_ENV_VAR, std::process::id().to_string());
    sys::die_with_parent(&mut init);
    supervise(init)
}

fn run_as_sandbox_init() -> Result<ExitCode, SandboxError> {
    let nothing = None::<&str>;
    nix::mount::mount(
        nothing,
        "/",
        nothing,
        MsFlags::MS_REC | MsFlags::MS_PRIVATE,
        nothing,
    )
    .map_err(SandboxError::Mount)?;
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    match nix::mount::mount(Some("proc"), "/proc", Some("proc"), flags, nothing) {
        // A container that masks parts of /proc may not mount a new one. The old mount still shows each reader the
        // settings of its own network namespace, which is all that the lab needs.
        Ok(()) | Err(Errno::EPERM) => {}
        Err(errno) => return Err(SandboxError::Mount(errno)),
    }
    let directory = std::env::var_os(RUN_DIRECTORY_ENV_VAR).ok_or(SandboxError::NoDirectory)?;
    use_resolver_of_the_nodes(Path::new(&directory))?;
    supervise(reexec_command("inside", Path::new(&directory))?)
}

/// Replaces the machine's resolvers with the one that each node has for its Linux, so that no query is addressed to a server
/// outside the lab.
fn use_resolver_of_the_nodes(directory: &Path) -> Result<(), SandboxError> {
    let (file, nothing) = (directory.join("resolv.conf"), None::<&str>);
    std::fs::write(&file, "nameserver 198.19.237.53\noptions timeout:2\n")
        .map_err(|_| SandboxError::NoDirectory)?;
    match nix::mount::mount(
        Some(&file),
        "/etc/resolv.conf",
        nothing,
        MsFlags::MS_BIND,
        nothing,
    ) {
        Ok(()) | Err(Errno::ENOENT) => Ok(()),
        Err(errno) => Err(SandboxError::Mount(errno)),
    }
}

/// A command that re-executes this program, with its arguments, as the sandbox stage `name`.
fn reexec_command(name: &str, directory: &Path) -> Result<Command, SandboxError> {
    let program = std::env::current_exe().map_err(SandboxError::LocateExecutable)?;
    let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    let mut command = Command::new(program);
    command
        .args(arguments)
        .env(SANDBOX_STAGE_ENV_VAR, name)
        .env(RUN_DIRECTORY_ENV_VAR, directory);
    Ok(command)
}

/// Raises the limits on open files and real-time priority, which cannot be raised inside the sandbox. Failures are
/// ignored.
fn raise_rlimits() {
    if let Ok((_, hard)) = getrlimit(Resource::RLIMIT_NOFILE) {
        let _kept = setrlimit(Resource::RLIMIT_NOFILE, hard, hard);
    }
    let _kept = setrlimit(Resource::RLIMIT_RTPRIO, 99, 99);
}

/// Creates the network, mount and PID namespaces. A user namespace is added only without root's capabilities, because
/// it blocks real-time priorities and access to other users' files.
fn unshare_namespaces() -> Result<UserNamespaceMode, SandboxError> {
    let namespaces = CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWPID;
    // Read the IDs first: in the new user namespace they are unmapped until the maps are written.
    let (user, group) = (nix::unistd::geteuid(), nix::unistd::getegid());
    if user.is_root() && nix::sched::unshare(namespaces).is_ok() {
        return Ok(UserNamespaceMode::Shared);
    }
    nix::sched::unshare(namespaces | CloneFlags::CLONE_NEWUSER)
        .map_err(SandboxError::user_namespace_refused)?;
    write_uid_and_gid_maps(user.as_raw(), group.as_raw())?;
    Ok(UserNamespaceMode::Own)
}

/// Maps root in the user namespace to the calling user and group.
fn write_uid_and_gid_maps(user: u32, group: u32) -> Result<(), SandboxError> {
    let write = |file: &str, text: String| {
        std::fs::write(format!("/proc/self/{file}"), text).map_err(SandboxError::IdMaps)
    };
    // Without this the kernel lets only privileged processes map groups (user_namespaces(7)).
    write("setgroups", "deny".to_owned())?;
    write("uid_map", format!("0 {user} 1"))?;
    write("gid_map", format!("0 {group} 1"))
}
