//! Private network, mount and PID namespaces, and the thread that runs in them.
//!
//! The init process only reads a pipe from the node. It exits when the node does, and the kernel then kills the daemons.

use std::io;
use std::path::Path;
use std::process::Stdio;

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use tokio::process::{Child, Command};
use tokio::sync::oneshot;

use crate::mailbox::{MailboxSender, mailbox};

/// The capacity of the namespace thread's job queue. Senders wait when it is full.
const JOB_QUEUE_CAPACITY: usize = 4;

/// The sysctls of a daemon's network namespace. They disable forwarding, address autoconfiguration and duplicate
/// address detection.
const NAMESPACE_SYSCTLS: [(&str, &str); 8] = [
    ("ipv4/ip_forward", "0"),
    ("ipv6/conf/all/forwarding", "0"),
    ("ipv4/conf/all/rp_filter", "0"),
    ("ipv4/conf/default/rp_filter", "0"),
    ("ipv6/conf/default/disable_ipv6", "0"),
    ("ipv6/conf/default/addr_gen_mode", "1"),
    ("ipv6/conf/default/accept_dad", "0"),
    ("ipv6/conf/default/accept_ra", "0"),
];

type NamespaceJob = Box<dyn FnOnce() + Send>;

/// The private network, mount and PID namespaces in which daemons run. Dropping the value kills their processes.
pub struct Namespace {
    jobs: MailboxSender<NamespaceJob>,
    init_process: Option<Child>,
}

/// A failure to set up a daemon's namespaces, with the step that failed.
#[derive(Debug, thiserror::Error)]
#[error("cannot {step}")]
pub struct NamespaceError {
    step: &'static str,
    #[source]
    cause: io::Error,
}

impl From<NamespaceError> for io::Error {
    fn from(error: NamespaceError) -> Self {
        Self::new(error.cause.kind(), format!("{error}: {}", error.cause))
    }
}

/// Returns a function that wraps an error with the name of the failed step.
pub fn error_mapper_for_step<E: Into<io::Error>>(
    step: &'static str,
) -> impl Fn(E) -> NamespaceError {
    move |cause| NamespaceError {
        step,
        cause: cause.into(),
    }
}

impl Namespace {
    /// Creates the namespaces on a new thread named `thread`, by which `nsenter` can find them. Requires
    /// `CAP_SYS_ADMIN`.
    pub async fn new(thread: &str) -> Result<Self, NamespaceError> {
        let (jobs, mut queue) = mailbox::<NamespaceJob>(JOB_QUEUE_CAPACITY);
        let runtime = tokio::runtime::Handle::current();
        let run_jobs = move || {
            let _runtime = runtime.enter();
            while let Some(job) = queue.next_blocking() {
                job();
            }
        };
        let thread = std::thread::Builder::new().name(thread.to_owned());
        thread
            .spawn(run_jobs)
            .map_err(error_mapper_for_step("start a thread"))?;
        let mut namespace = Self {
            jobs,
            init_process: None,
        };
        let entered = namespace.run(|| Ok(enter_new_namespaces())).await;
        namespace.init_process =
            Some(entered.map_err(error_mapper_for_step("reach the namespace thread"))??);
        Ok(namespace)
    }

    /// Runs `work` on the thread inside the namespaces, which has its own working directory and umask. Sockets and
    /// processes that `work` creates stay in the namespaces, whichever thread uses them.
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

/// Moves the calling thread into new namespaces, and returns their init process.
fn enter_new_namespaces() -> Result<Child, NamespaceError> {
    let all = CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWPID;
    unshare(all).map_err(error_mapper_for_step("create namespaces (requires root)"))?;
    let none = None::<&str>;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_SLAVE, none)
        .map_err(error_mapper_for_step("make the namespace's mounts private"))?;
    for (setting, value) in NAMESPACE_SYSCTLS {
        let path = Path::new("/proc/sys/net").join(setting);
        if path.exists() {
            std::fs::write(path, value)
                .map_err(error_mapper_for_step("set sysctls in the namespace"))?;
        }
    }
    Command::new("cat")
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .map_err(error_mapper_for_step("start 'cat' in the namespace"))
}
