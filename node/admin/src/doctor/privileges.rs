//! Checks the capabilities of the running node, or of this process if no node runs.

use config::bootstrap::BpfFastPathSetting;

use super::host::{find_field_value, read_or_empty};
use super::report::{Check, Status};
use super::running::NodePid;
use super::site::MachineConfig;

/// The lowest `RLIMIT_RTPRIO` that replaces `CAP_SYS_NICE` for the heartbeat threads.
const HEARTBEAT_RT_PRIORITY: u64 = 50;

/// A required Linux capability: its name, a mask of the capability bits of which any one suffices, and what the node
/// needs it for.
type Capability = (&'static str, u64, &'static str);

const CAP_NET_ADMIN: Capability = ("NET_ADMIN", 1 << 12, "configure devices");
const CAP_NET_RAW: Capability = ("NET_RAW", 1 << 13, "open packet sockets");
const CAP_IPC_LOCK: Capability = ("IPC_LOCK", 1 << 14, "lock memory");
const CAP_SYS_ADMIN: Capability = ("SYS_ADMIN", 1 << 21, "create namespaces for its daemons");
const CAP_SYS_NICE: Capability = ("SYS_NICE", 1 << 23, "send heartbeats at real-time priority");
const CAP_PERFMON: Capability = ("PERFMON", 1 << 38 | CAP_SYS_ADMIN.1, "load the fast path");
const CAP_BPF: Capability = ("BPF", 1 << 39 | CAP_SYS_ADMIN.1, "load the fast path");

pub(super) fn check_privileges(site: &MachineConfig, node: Option<NodePid>, check: &mut Check<'_>) {
    let (directory, subject) = match node {
        Some(NodePid(id)) => (format!("/proc/{id}"), "the node"),
        None => ("/proc/self".to_owned(), "this user"),
    };
    let [status, limits, users] =
        ["status", "limits", "uid_map"].map(|file| read_or_empty(format!("{directory}/{file}")));
    let mask = find_field_value(&status, "CapEff");
    let Some(effective) = mask.and_then(|it| u64::from_str_radix(it, 16).ok()) else {
        return check.skip(format!("cannot read the capabilities of {subject}"));
    };
    let (bootstrap, router) = (site.bootstrap.as_ref(), site.router.as_ref());
    let fast_path = bootstrap.is_none_or(|it| it.bpf_fast_path != BpfFastPathSetting::Off);
    let daemons = router.is_some_and(|it| it.protocols.is_some());
    let needs_nice = soft_limit(&limits, "Max realtime priority") < HEARTBEAT_RT_PRIORITY;
    let needs_lock = soft_limit(&limits, "Max locked memory") < u64::MAX;
    let mut require = |is_needed: bool, (name, any_of, purpose): Capability, status| {
        if is_needed && effective & any_of == 0 {
            check.add_problem(
                status,
                format!("{subject} lacks CAP_{name} and cannot {purpose}"),
                format!("run as root, and allow CAP_{name} in the systemd unit or container"),
            );
        }
    };
    require(true, CAP_NET_ADMIN, Status::Error);
    require(true, CAP_NET_RAW, Status::Error);
    require(daemons, CAP_SYS_ADMIN, Status::Error);
    require(fast_path, CAP_BPF, Status::Warning);
    require(fast_path, CAP_PERFMON, Status::Warning);
    require(needs_nice, CAP_SYS_NICE, Status::Warning);
    require(needs_lock, CAP_IPC_LOCK, Status::Warning);
    // Only the initial user namespace maps every user ID.
    if fast_path && !users.is_empty() && !users.ends_with(&u32::MAX.to_string()) {
        check.warn(
            format!("{subject} is in a user namespace, which cannot load the fast path"),
            "run the node in the host's user namespace",
        );
    }
    check.ok_if_no_finding(format!("{subject} has the required capabilities"));
}

fn soft_limit(limits: &str, name: &str) -> u64 {
    let mut lines = limits.lines();
    match lines.find_map(|line| line.strip_prefix(name)?.split_whitespace().next()) {
        Some("unlimited") => u64::MAX,
        value => value.and_then(|it| it.parse().ok()).unwrap_or(0),
    }
}
