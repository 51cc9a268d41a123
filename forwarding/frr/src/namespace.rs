//! FRR's network, mount and PID namespaces, and the thread that runs in them.
//!
//! The namespace's init process only reads a pipe from the node. It exits when the node does, and
//! the kernel then kills the daemons.

use std::io;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;
use std::process::Stdio;

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::unistd::{Group, User};
use runtime::MailboxSender;
use runtime::mailbox::mailbox;
use tokio::process::{Child, Command};
use tokio::sync::oneshot;

/// The thread's name, by which `nsenter` finds the namespaces.
pub const THREAD: &str = "frr-namespace";
/// The directory of the daemons' sockets. The node's directory is bind-mounted here.
pub(crate) const SOCKET_DIR: &str = "/run/frr";
/// A tmpfs that only this namespace can see, because configuration files contain passwords.
pub(crate) const PRIVATE_DIR: &str = "/run";
/// FRR's configuration directory.
pub(crate) const CONFIG_DIR: &str = "/etc/frr";
/// Where FRR 10 keeps OSPF state and its database.
pub(crate) const STATE_DIR: &str = "/var/lib/frr";

/// The capacity of the namespace thread's job queue. Senders wait when it is full.
const JOB_QUEUE_CAPACITY: usize = 4;

type Job = Box<dyn FnOnce() + Send>;

/// FRR's network, mount and PID namespaces. They are destroyed on drop.
pub struct Namespace {
    jobs: MailboxSender<Job>,
    /// The user that the daemons run as, and the ID of its group.
    pub(crate) user: (&'static str, u32),
}

/// A failure to set up FRR's namespaces, with the step that failed.
#[derive(Debug, thiserror::Error)]
#[error("cannot {step}")]
pub struct NamespaceError {
    step: &'static str,
    #[source]
    cause: io::Error,
}

/// Returns a function that wraps an error with the name of the failed step.
pub(crate) fn during<E: Into<io::Error>>(step: &'static str) -> impl Fn(E) -> NamespaceError {
    move |cause| NamespaceError {
        step,
        cause: cause.into(),
    }
}

impl Namespace {
    /// Creates the namespaces, with `home` as the directory of the daemons' sockets. Requires `CAP_SYS_ADMIN`.
    pub async fn new(home: &Path) -> Result<Self, NamespaceError> {
        let (jobs, mut waiting) = mailbox::<Job>(JOB_QUEUE_CAPACITY);
        let (made, outcome) = oneshot::channel();
        let (home, runtime) = (home.to_owned(), tokio::runtime::Handle::current());
        let thread_main = move || {
            let _runtime_guard = runtime.enter();
            let (user, _first) = match enter(&home) {
                Ok((user, first)) => (Ok(user), Some(first)),
                Err(error) => (Err(error), None),
            };
            let _unwanted = made.send(user);
            while let Some(job) = waiting.next_blocking() {
                job();
            }
        };
        let thread = std::thread::Builder::new().name(THREAD.to_owned());
        thread
            .spawn(thread_main)
            .map_err(during("start a thread"))?;
        let outcome = outcome.await.map_err(io::Error::other);
        let user = outcome.map_err(during("get a reply from FRR's namespace thread"))??;
        Ok(Self { jobs, user })
    }

    /// Runs `work` inside the namespaces. Sockets and processes that it creates stay in them, whichever thread uses
    /// them.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let (done, outcome) = oneshot::channel();
        let job = Box::new(move || drop(done.send(work())));
        let sent = self.jobs.send(job).await;
        sent.map_err(|_| io::ErrorKind::BrokenPipe)?;
        outcome.await.map_err(io::Error::other)?
    }
}

/// Moves the calling thread into new namespaces. Returns the daemons' user and group, and the init process.
fn enter(home: &Path) -> Result<((&'static str, u32), Child), NamespaceError> {
    std::fs::create_dir_all(home).map_err(during("create a directory for FRR"))?;
    let all = CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWPID;
    unshare(all).map_err(during("create namespaces for FRR (requires root)"))?;
    mount_private_dirs(home).map_err(during("mount FRR's directories"))?;
    let user = choose_user().map_err(during("change the owner of FRR's directory"))?;
    for (setting, value) in [
        ("ipv4/ip_forward", "0"),
        ("ipv6/conf/all/forwarding", "0"),
        ("ipv4/conf/all/rp_filter", "0"),
        ("ipv4/conf/default/rp_filter", "0"),
        // Punt interfaces use only their configured addresses, without autoconfiguration or duplicate address
        // detection.
        ("ipv6/conf/default/disable_ipv6", "0"),
        ("ipv6/conf/default/addr_gen_mode", "1"),
        ("ipv6/conf/default/accept_dad", "0"),
        ("ipv6/conf/default/accept_ra", "0"),
    ] {
        let path = Path::new("/proc/sys/net").join(setting);
        if path.exists() {
            std::fs::write(path, value).map_err(during("set sysctls in FRR's namespace"))?;
        }
    }
    let mut first = Command::new("cat");
    first
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .kill_on_drop(true);
    let first = first
        .spawn()
        .map_err(during("start 'cat' in FRR's namespace"))?;
    Ok((user, first))
}

/// Mounts private directories, so that the daemons do not interfere with an FRR that runs on the host.
fn mount_private_dirs(home: &Path) -> io::Result<()> {
    let none = None::<&str>;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_SLAVE, none)?;
    // The working directory is now private to this thread. It keeps `home` reachable even if the next mounts hide it.
    std::env::set_current_dir(home)?;
    let installed = [CONFIG_DIR, STATE_DIR]
        .into_iter()
        .filter(|it| Path::new(it).is_dir());
    for directory in [PRIVATE_DIR, "/var/tmp"].into_iter().chain(installed) {
        let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
        mount(
            Some("tmpfs"),
            directory,
            Some("tmpfs"),
            flags,
            Some("mode=1777"),
        )?;
    }
    std::fs::create_dir(SOCKET_DIR)?;
    mount(Some("."), SOCKET_DIR, none, MsFlags::MS_BIND, none)?;
    std::env::set_current_dir(SOCKET_DIR)
}

/// Selects the package's `frr` user, so that a compromised daemon is not root. Falls back to root in a user namespace
/// that maps no other user.
fn choose_user() -> io::Result<(&'static str, u32)> {
    std::fs::set_permissions(SOCKET_DIR, PermissionsExt::from_mode(0o700))?;
    if let (Ok(Some(user)), Ok(Some(group))) = (User::from_name("frr"), Group::from_name("frr")) {
        match chown(
            SOCKET_DIR,
            Some(user.uid.as_raw()),
            Some(group.gid.as_raw()),
        ) {
            Ok(()) => return Ok(("frr", group.gid.as_raw())),
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {}
            Err(error) => return Err(error),
        }
    }
    // The daemons require their user to be in the `frrvty` group, which also owns their sockets.
    let (groups, none) = (Path::new(PRIVATE_DIR).join("group"), None::<&str>);
    std::fs::write(&groups, "root:x:0:\nfrrvty:x:0:root\n")?;
    mount(Some(&groups), "/etc/group", none, MsFlags::MS_BIND, none)?;
    Ok(("root", 0))
}
