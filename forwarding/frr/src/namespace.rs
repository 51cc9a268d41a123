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
use runtime::Outlet;
use runtime::mailbox::mailbox;
use tokio::process::{Child, Command};
use tokio::sync::oneshot;

/// The thread's name, by which `nsenter` finds the namespaces.
pub const THREAD: &str = "frr-namespace";
/// Where the daemons look for each other; the folder that the node gives appears there.
pub(crate) const HOME: &str = "/run/frr";
/// In memory, and seen by nobody else: configurations hold passwords.
pub(crate) const PRIVATE: &str = "/run";
/// FRR's configuration directory.
pub(crate) const CONFIGURATION: &str = "/etc/frr";
/// Where FRR 10 keeps OSPF state and its database.
pub(crate) const STATE: &str = "/var/lib/frr";

/// Work that waits for the thread; whoever has more waits.
const JOBS: usize = 4;

type Job = Box<dyn FnOnce() + Send>;

/// The namespaces. They end when this is dropped.
pub struct Namespace {
    jobs: Outlet<Job>,
    /// Whom the daemons run as, and the number of that group.
    pub(crate) user: (&'static str, u32),
}

/// Why FRR has no place to run.
#[derive(Debug, thiserror::Error)]
#[error("cannot {step}")]
pub struct NamespaceError {
    step: &'static str,
    #[source]
    cause: io::Error,
}

/// Names the step that an error came of.
pub(crate) fn during<E: Into<io::Error>>(step: &'static str) -> impl Fn(E) -> NamespaceError {
    move |cause| NamespaceError {
        step,
        cause: cause.into(),
    }
}

impl Namespace {
    /// Makes them, with `home` as the folder of the daemons' sockets. Takes `CAP_SYS_ADMIN`.
    pub async fn new(home: &Path) -> Result<Self, NamespaceError> {
        let (jobs, mut waiting) = mailbox::<Job>(JOBS);
        let (made, outcome) = oneshot::channel();
        let (home, runtime) = (home.to_owned(), tokio::runtime::Handle::current());
        let live = move || {
            let _sockets_and_children_are_the_runtime_s = runtime.enter();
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
        thread.spawn(live).map_err(during("start a thread"))?;
        let outcome = outcome.await.map_err(io::Error::other);
        let user = outcome.map_err(during("get a reply from FRR's namespace thread"))??;
        Ok(Self { jobs, user })
    }

    /// Does `work` inside. Sockets and processes that it makes stay there, whoever uses them.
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

/// Gives whom the daemons run as, and the first process.
fn enter(home: &Path) -> Result<((&'static str, u32), Child), NamespaceError> {
    std::fs::create_dir_all(home).map_err(during("create a directory for FRR"))?;
    let all = CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWPID;
    unshare(all).map_err(during("create namespaces for FRR (requires root)"))?;
    arrange_mounts(home).map_err(during("mount FRR's directories"))?;
    let user = choose_user().map_err(during("change the owner of FRR's directory"))?;
    for (setting, value) in [
        ("ipv4/ip_forward", "0"),
        ("ipv6/conf/all/forwarding", "0"),
        ("ipv4/conf/all/rp_filter", "0"),
        ("ipv4/conf/default/rp_filter", "0"),
        // The twins have the addresses that they are given, at once, and ask nobody.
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

/// An FRR of the machine's own has the same folders, and must not be met.
fn arrange_mounts(home: &Path) -> io::Result<()> {
    let none = None::<&str>;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_SLAVE, none)?;
    // Of this thread alone by now. It may lie below what is covered next.
    std::env::set_current_dir(home)?;
    let installed = [CONFIGURATION, STATE]
        .into_iter()
        .filter(|it| Path::new(it).is_dir());
    for folder in [PRIVATE, "/var/tmp"].into_iter().chain(installed) {
        let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
        mount(
            Some("tmpfs"),
            folder,
            Some("tmpfs"),
            flags,
            Some("mode=1777"),
        )?;
    }
    std::fs::create_dir(HOME)?;
    mount(Some("."), HOME, none, MsFlags::MS_BIND, none)?;
    std::env::set_current_dir(HOME)
}

/// The package's own user, so that whoever breaks into a daemon is not root. A user namespace may know none but root.
fn choose_user() -> io::Result<(&'static str, u32)> {
    std::fs::set_permissions(HOME, PermissionsExt::from_mode(0o700))?;
    if let (Ok(Some(user)), Ok(Some(group))) = (User::from_name("frr"), Group::from_name("frr")) {
        match chown(HOME, Some(user.uid.as_raw()), Some(group.gid.as_raw())) {
            Ok(()) => return Ok(("frr", group.gid.as_raw())),
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {}
            Err(error) => return Err(error),
        }
    }
    // The daemons insist on a member of this group, and give their sockets to it.
    let (groups, none) = (Path::new(PRIVATE).join("group"), None::<&str>);
    std::fs::write(&groups, "root:x:0:\nfrrvty:x:0:root\n")?;
    mount(Some(&groups), "/etc/group", none, MsFlags::MS_BIND, none)?;
    Ok(("root", 0))
}
