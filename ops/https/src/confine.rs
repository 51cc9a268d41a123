//! Takes the web process's user, capabilities and system calls away before it reads anything from a client.
#![expect(unsafe_code, reason = "prctl(2) has no safe form for a seccomp filter")]

use std::collections::BTreeMap;
use std::io;

use nix::libc;
use nix::sys::prctl;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::unistd::{self, Gid, Uid, User};
use rustix::thread::{CapabilitySet, CapabilitySets};
use seccompiler::{
    BackendError, BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition,
    SeccompFilter, SeccompRule,
};

/// The account that the package creates. Without it, the process runs as [`NOBODY`].
const ACCOUNT: &str = "tandem-web";
const NOBODY: u32 = 65_534;
const MAX_MEMORY_BYTES: u64 = 1 << 30;
/// With this nice value, a flood of clients gets a quarter of a core that a session processor needs too.
const NICE: i32 = 5;

/// The system calls that the process may make with any arguments. None of them opens a file or a connection, starts a
/// process or signals one.
const ALLOWED_CALLS: &[libc::c_long] = &[
    libc::SYS_accept4,
    libc::SYS_brk,
    libc::SYS_clock_gettime,
    libc::SYS_close,
    libc::SYS_epoll_ctl,
    libc::SYS_epoll_pwait,
    libc::SYS_epoll_pwait2,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_epoll_wait,
    libc::SYS_exit_group,
    libc::SYS_futex,
    libc::SYS_getrandom,
    libc::SYS_getsockname,
    libc::SYS_gettimeofday,
    libc::SYS_madvise,
    libc::SYS_mremap,
    libc::SYS_munmap,
    libc::SYS_read,
    libc::SYS_recvfrom,
    libc::SYS_recvmsg,
    libc::SYS_restart_syscall,
    libc::SYS_rt_sigreturn,
    libc::SYS_sendmsg,
    libc::SYS_sendto,
    libc::SYS_shutdown,
    libc::SYS_sigaltstack,
    libc::SYS_write,
    libc::SYS_writev,
];

/// Confines this process, which must have one thread.
pub(crate) fn drop_privileges() -> io::Result<()> {
    prctl::set_name(c"tandem-web")?;
    for (resource, limit) in [
        (Resource::RLIMIT_DATA, MAX_MEMORY_BYTES),
        (Resource::RLIMIT_CORE, 0),
    ] {
        let limit = limit.min(getrlimit(resource)?.0);
        setrlimit(resource, limit, limit)?;
    }
    // The kernel then ends this process, and not the node, if the machine runs out of memory.
    let _read_only_in_some_containers = std::fs::write("/proc/self/oom_score_adj", "1000");
    let _already_nicer = rustix::process::setpriority_process(None, NICE);
    if let Err(error) = change_user() {
        eprintln!(
            "it keeps the node's user, without capabilities, because it cannot change to another: {error}"
        );
    }
    let none = CapabilitySet::empty();
    rustix::thread::set_capabilities(
        None,
        CapabilitySets {
            effective: none,
            permitted: none,
            inheritable: none,
        },
    )?;
    prctl::set_dumpable(false)?;
    install_filter(&filter().map_err(io::Error::other)?).map_err(|error| {
        io::Error::other(format!("cannot install the system call filter: {error}"))
    })
}

/// Fails in a user namespace that has only one user, and if the node lacks `CAP_SETUID` or `CAP_SETGID`.
fn change_user() -> nix::Result<()> {
    let account = User::from_name(ACCOUNT).ok().flatten();
    let (uid, gid) = account.map_or((Uid::from_raw(NOBODY), Gid::from_raw(NOBODY)), |it| {
        (it.uid, it.gid)
    });
    unistd::setgroups(&[])?;
    unistd::setresgid(gid, gid, gid)?;
    unistd::setresuid(uid, uid, uid)
}

/// The filter, under which every other system call fails with `EPERM`.
fn filter() -> Result<BpfProgram, BackendError> {
    let rule = |index, mask: i32, value: i32| {
        let [mask, value] = [mask, value].map(|it| u64::from(it.cast_unsigned()));
        SeccompRule::new(vec![SeccompCondition::new(
            index,
            SeccompCmpArgLen::Dword,
            SeccompCmpOp::MaskedEq(mask),
            value,
        )?])
    };
    let mut rules: BTreeMap<_, _> = ALLOWED_CALLS.iter().map(|it| (*it, Vec::new())).collect();
    rules.extend([
        (libc::SYS_mmap, vec![rule(2, libc::PROT_EXEC, 0)?]),
        (libc::SYS_mprotect, vec![rule(2, libc::PROT_EXEC, 0)?]),
        // A datagram socket could send to any other.
        (libc::SYS_socketpair, vec![rule(1, 0xf, libc::SOCK_STREAM)?]),
        (
            libc::SYS_setsockopt,
            vec![
                rule(2, -1, libc::TCP_NODELAY)?,
                rule(2, -1, libc::TCP_USER_TIMEOUT)?,
            ],
        ),
        (
            libc::SYS_fcntl,
            vec![rule(1, -1, libc::F_GETFD)?, rule(1, -1, libc::F_GETFL)?],
        ),
    ]);
    let refusal = SeccompAction::Errno(libc::EPERM.cast_unsigned());
    SeccompFilter::new(
        rules,
        refusal,
        SeccompAction::Allow,
        std::env::consts::ARCH.try_into()?,
    )?
    .try_into()
}

/// Uses prctl(2), because `@system-service` in the unit's filter lacks seccomp(2) before systemd 254.
fn install_filter(program: &BpfProgram) -> io::Result<()> {
    prctl::set_no_new_privs()?;
    let program = libc::sock_fprog {
        len: program.len().try_into().map_err(io::Error::other)?,
        filter: program.as_ptr().cast_mut().cast(),
    };
    let mode = libc::c_ulong::from(libc::SECCOMP_MODE_FILTER);
    // SAFETY: both crates' `sock_filter` have the kernel's layout, and the kernel only copies the program.
    let result = unsafe { libc::prctl(libc::PR_SET_SECCOMP, mode, &raw const program) };
    Ok(nix::errno::Errno::result(result).map(drop)?)
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::{UnixDatagram, UnixStream};

    use super::*;

    #[test]
    fn filter_refuses_files_connections_programs_and_signals() {
        let (mut results, report) = UnixStream::pair().unwrap();
        // The filter applies to one thread, which cannot exit under it.
        std::thread::spawn(move || {
            install_filter(&filter().unwrap()).unwrap();
            let refused = [
                std::fs::read("/proc/self/status").is_err(),
                std::net::TcpListener::bind("127.0.0.1:0").is_err(),
                UnixDatagram::pair().is_err(),
                nix::sys::signal::kill(unistd::Pid::from_raw(0), None).is_err(),
                unistd::execv(c"/nonexistent", &[c"x"]) == Err(nix::errno::Errno::EPERM),
                UnixStream::pair().is_err(),
            ];
            unistd::write(&report, &refused.map(u8::from)).unwrap();
            loop {
                std::thread::park();
            }
        });
        let mut refused = [9; 6];
        io::Read::read_exact(&mut results, &mut refused).unwrap();
        assert_eq!(refused, [1, 1, 1, 1, 1, 0]);
    }
}
