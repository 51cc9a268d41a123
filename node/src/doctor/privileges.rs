//! Checks the capabilities of the running node, or of this process if no node runs.

use config::bootstrap::FastPathChoice;

use super::host::{field, read};
use super::report::{Check, Status};
use super::running::Process;
use super::site::Site;

/// The lowest `RLIMIT_RTPRIO` that replaces `CAP_SYS_NICE` for the heartbeat threads.
const HEARTBEAT_PRIORITY: u64 = 50;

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
    let fast_path = site
        .bootstrap
        .as_ref()
        .is_none_or(|it| it.fast_path != FastPathChoice::Off);
    let daemons = site
        .router
        .as_ref()
        .is_some_and(|it| it.protocols.is_some());
    let needs_nice = soft_limit(&limits, "Max realtime priority") < HEARTBEAT_PRIORITY;
    let needs_lock = soft_limit(&limits, "Max locked memory") < u64::MAX;
    // The bits are those of linux/capability.h. CAP_SYS_ADMIN (21) includes CAP_BPF and CAP_PERFMON.
    for (name, any_of, is_needed, status, purpose) in [
        (
            "NET_ADMIN",
            1 << 12,
            true,
            Status::Error,
            "configure devices",
        ),
        (
            "NET_RAW",
            1 << 13,
            true,
            Status::Error,
            "open packet sockets",
        ),
        (
            "SYS_ADMIN",
            1 << 21,
            daemons,
            Status::Error,
            "create namespaces for FRR or dnsmasq",
        ),
        (
            "BPF",
            1 << 39 | 1 << 21,
            fast_path,
            Status::Warning,
            "load the fast path",
        ),
        (
            "PERFMON",
            1 << 38 | 1 << 21,
            fast_path,
            Status::Warning,
            "load the fast path",
        ),
        (
            "SYS_NICE",
            1 << 23,
            needs_nice,
            Status::Warning,
            "send heartbeats at real-time priority",
        ),
        (
            "IPC_LOCK",
            1 << 14,
            needs_lock,
            Status::Warning,
            "lock memory",
        ),
    ] {
        if is_needed && effective & any_of == 0 {
            check.problem(
                status,
                format!("{subject} lacks CAP_{name} and cannot {purpose}"),
                format!("run as root, and allow CAP_{name} in the systemd unit or container"),
            );
        }
    }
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
    match limits
        .lines()
        .find_map(|line| line.strip_prefix(name)?.split_whitespace().next())
    {
        Some("unlimited") => u64::MAX,
        value => value.and_then(|it| it.parse().ok()).unwrap_or(0),
    }
}
