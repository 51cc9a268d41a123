//! Checks the capabilities of the running node, or of this process if no node runs.

use config::bootstrap::FastPathChoice;

use super::host::{field, read};
use super::report::{Check, Status};
use super::running::Process;
use super::site::Site;

/// The lowest `RLIMIT_RTPRIO` that replaces `CAP_SYS_NICE` for the heartbeat threads.
const HEARTBEAT_PRIORITY: u64 = 50;

/// A name, the bits of `linux/capability.h` of which one suffices, and what the node uses it for.
type Capability = (&'static str, u64, &'static str);

const NET_ADMIN: Capability = ("NET_ADMIN", 1 << 12, "configure devices");
const NET_RAW: Capability = ("NET_RAW", 1 << 13, "open packet sockets");
const IPC_LOCK: Capability = ("IPC_LOCK", 1 << 14, "lock memory");
const SYS_ADMIN: Capability = ("SYS_ADMIN", 1 << 21, "create namespaces for its daemons");
const SYS_NICE: Capability = ("SYS_NICE", 1 << 23, "send heartbeats at real-time priority");
const PERFMON: Capability = ("PERFMON", 1 << 38 | SYS_ADMIN.1, "load the fast path");
const BPF: Capability = ("BPF", 1 << 39 | SYS_ADMIN.1, "load the fast path");

pub(super) fn check(site: &Site, node: Option<Process>, check: &mut Check<'_>) {
    let (directory, subject) = match node {
        Some(Process(id)) => (format!("/proc/{id}"), "the node"),
        None => ("/proc/self".to_owned(), "this user"),
    };
    let [status, limits, users] =
        ["status", "limits", "uid_map"].map(|file| read(format!("{directory}/{file}")));
    let Some(effective) = field(&status, "CapEff").and_then(|it| u64::from_str_radix(it, 16).ok())
    else {
        return check.skip(format!("cannot read the capabilities of {subject}"));
    };
    let (bootstrap, router) = (site.bootstrap.as_ref(), site.router.as_ref());
    let fast_path = bootstrap.is_none_or(|it| it.fast_path != FastPathChoice::Off);
    let daemons = router.is_some_and(|it| it.protocols.is_some());
    let needs_nice = soft_limit(&limits, "Max realtime priority") < HEARTBEAT_PRIORITY;
    let needs_lock = soft_limit(&limits, "Max locked memory") < u64::MAX;
    let mut require = |is_needed: bool, (name, any_of, purpose): Capability, status| {
        if is_needed && effective & any_of == 0 {
            check.problem(
                status,
                format!("{subject} lacks CAP_{name} and cannot {purpose}"),
                format!("run as root, and allow CAP_{name} in the systemd unit or container"),
            );
        }
    };
    require(true, NET_ADMIN, Status::Error);
    require(true, NET_RAW, Status::Error);
    require(daemons, SYS_ADMIN, Status::Error);
    require(fast_path, BPF, Status::Warning);
    require(fast_path, PERFMON, Status::Warning);
    require(needs_nice, SYS_NICE, Status::Warning);
    require(needs_lock, IPC_LOCK, Status::Warning);
    // Only the initial user namespace maps every user ID.
    if fast_path && !users.is_empty() && !users.ends_with(&u32::MAX.to_string()) {
        check.warn(
            format!("{subject} is in a user namespace, which cannot load the fast path"),
            "run the node in the host's user namespace",
        );
    }
    check.otherwise_ok(format!("{subject} has the required capabilities"));
}

fn soft_limit(limits: &str, name: &str) -> u64 {
    let mut lines = limits.lines();
    match lines.find_map(|line| line.strip_prefix(name)?.split_whitespace().next()) {
        Some("unlimited") => u64::MAX,
        value => value.and_then(|it| it.parse().ok()).unwrap_or(0),
    }
}
