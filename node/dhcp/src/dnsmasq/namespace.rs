//! Network, mount and PID namespaces for one dnsmasq, and the thread that runs in them.
//!
//! The init process only reads a pipe from the node. It exits with the node, and the kernel then
//! kills dnsmasq.

use std::io;
use std::process::Stdio;

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use rtnetlink::LinkUnspec;
use runtime::mailbox::{MailboxSender, mailbox};
use tokio::process::{Child, Command};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

const LOOPBACK: u32 = 1;

type Job = Box<dyn FnOnce() + Send>;

/// The namespaces, with a private `/run`. Dropping them ends their processes.
pub(super) struct Namespace {
    jobs: MailboxSender<Job>,
    pub(super) netlink: rtnetlink::Handle,
    /// Tasks that end with the namespaces.
    pub(super) tasks: JoinSet<()>,
    _init: Child,
}

impl Namespace {
    pub(super) async fn new(thread: &str) -> io::Result<Self> {
        let (jobs, mut queue) = mailbox::<Job>(1);
        let runtime = tokio::runtime::Handle::current();
        std::thread::Builder::new()
            .name(thread.to_owned())
            .spawn(move || {
                let _runtime = runtime.enter();
                while let Some(job) = queue.next_blocking() {
                    job();
                }
            })?;
        let init = run(&jobs, enter).await.map_err(|error| {
            io::Error::other(format!("cannot create namespaces (requires root): {error}"))
        })?;
        let (connection, netlink, _) = run(&jobs, rtnetlink::new_connection).await?;
        let mut tasks = JoinSet::new();
        tasks.spawn(connection);
        netlink
            .link()
            .set(LinkUnspec::new_with_index(LOOPBACK).up().build())
            .execute()
            .await
            .map_err(io::Error::other)?;
        Ok(Self {
            jobs,
            netlink,
            tasks,
            _init: init,
        })
    }

    /// Runs `work` inside. Sockets and processes that it creates stay there.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        run(&self.jobs, work).await
    }
}

async fn run<T: Send + 'static>(
    jobs: &MailboxSender<Job>,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (done, result) = oneshot::channel();
    jobs.send(Box::new(move || drop(done.send(work()))))
        .await
        .map_err(|_| io::ErrorKind::BrokenPipe)?;
    result.await.map_err(io::Error::other)?
}

fn enter() -> io::Result<Child> {
    unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWPID)?;
    let none = None::<&str>;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_SLAVE, none)?;
    mount(
        Some("tmpfs"),
        "/run",
        Some("tmpfs"),
        MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC,
        Some("mode=755"),
    )?;
    // dnsmasq reads its hosts file as nobody. After `CLONE_NEWNS` the mask is this thread's own.
    nix::sys::stat::umask(nix::sys::stat::Mode::from_bits_truncate(0o022));
    for (setting, value) in [
        ("ipv4/ip_forward", "0"),
        ("ipv6/conf/default/disable_ipv6", "0"),
        ("ipv6/conf/default/addr_gen_mode", "1"),
        ("ipv6/conf/default/accept_dad", "0"),
    ] {
        let path = std::path::Path::new("/proc/sys/net").join(setting);
        if path.exists() {
            std::fs::write(path, value)?;
        }
    }
    Command::new("cat")
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .kill_on_drop(true)
        .spawn()
}
