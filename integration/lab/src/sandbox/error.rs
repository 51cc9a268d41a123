//! Sandbox setup errors, with hints for fixing them.

use std::io;
use std::path::Path;

use nix::errno::Errno;

/// Why the namespaces could not be entered.
#[derive(Debug, thiserror::Error)]
pub enum EnterError {
    /// The kernel's settings forbid user namespaces to this user.
    #[error(
        "user namespaces are refused to this user ({errno}): {hint}\nor run the same command as root"
    )]
    Refused {
        /// The error that `unshare` returned.
        errno: Errno,
        /// The sysctl that forbids user namespaces, and how to change it.
        hint: String,
    },
    /// The process already has threads, which is a bug in the caller.
    #[error("the sandbox must be entered before the program starts threads")]
    Threads,
    /// The UID and GID maps could not be written.
    #[error("cannot become root inside the user namespace")]
    IdMaps(#[source] io::Error),
    /// The mount namespace could not be prepared.
    #[error("cannot prepare the mount namespace")]
    Mount(#[source] Errno),
    /// The run's directory could not be made.
    #[error("cannot create a directory for this run in /tmp")]
    Directory(#[source] io::Error),
    /// The stage variable is set but the directory variable is not, as when a stage is started manually.
    #[error("the environment names a stage of the sandbox, but no directory")]
    NoDirectory,
    /// The path of the current executable could not be determined.
    #[error("cannot locate the current executable")]
    Program(#[source] io::Error),
    /// The next stage could not be started or waited for.
    #[error("cannot run the program inside its namespaces")]
    Stage(#[source] io::Error),
}

impl EnterError {
    /// Builds the error for a refused user namespace, with a hint for the first sysctl that explains it.
    pub(super) fn refused(errno: Errno) -> Self {
        if errno == Errno::EINVAL {
            return Self::Threads;
        }
        let hint = USER_NS_SYSCTLS
            .iter()
            .find(|setting| read(setting.file).is_some_and(|value| value == setting.refusing))
            .map_or_else(|| NO_SYSCTL_HINT.to_owned(), UserNsSysctl::hint);
        Self::Refused { errno, hint }
    }
}

/// A sysctl that can forbid user namespaces, with its forbidding and allowing values.
struct UserNsSysctl {
    name: &'static str,
    file: &'static str,
    refusing: &'static str,
    allowing: &'static str,
}

impl UserNsSysctl {
    fn hint(&self) -> String {
        let Self {
            name,
            refusing,
            allowing,
            ..
        } = self;
        format!("{name} is {refusing}; allow them with: sudo sysctl -w {name}={allowing}")
    }
}

const NO_SYSCTL_HINT: &str = "no sysctl forbids them; check the container runtime or security module (Docker: --security-opt seccomp=unconfined)";

const USER_NS_SYSCTLS: [UserNsSysctl; 3] = [
    UserNsSysctl {
        name: "kernel.unprivileged_userns_clone",
        file: "/proc/sys/kernel/unprivileged_userns_clone",
        refusing: "0",
        allowing: "1",
    },
    UserNsSysctl {
        name: "user.max_user_namespaces",
        file: "/proc/sys/user/max_user_namespaces",
        refusing: "0",
        allowing: "15000",
    },
    UserNsSysctl {
        name: "kernel.apparmor_restrict_unprivileged_userns",
        file: "/proc/sys/kernel/apparmor_restrict_unprivileged_userns",
        refusing: "1",
        allowing: "0",
    },
];

fn read(file: &str) -> Option<String> {
    let text = std::fs::read_to_string(Path::new(file)).ok()?;
    Some(text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refused_user_namespace_error_suggests_a_fix() {
        let text = EnterError::refused(Errno::EPERM).to_string();
        assert!(text.contains("as root"), "{text}");
        let hints: Vec<_> = USER_NS_SYSCTLS.iter().map(UserNsSysctl::hint).collect();
        assert!(
            hints.iter().all(|hint| hint.contains("sudo sysctl -w")),
            "{hints:?}"
        );
    }
}
