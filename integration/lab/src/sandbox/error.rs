//! Sandbox setup errors, with hints for fixing them.

use std::io;
use std::path::Path;

use nix::errno::Errno;

/// Why the sandbox's namespaces could not be entered.
#[derive(Debug, thiserror::Error)]
pub enum SandboxError {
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
    AlreadyMultithreaded,
    /// The UID and GID maps could not be written.
    #[error("cannot become root inside the user namespace")]
    IdMaps(#[source] io::Error),
    /// The mount namespace could not be prepared.
    #[error("cannot prepare the mount namespace")]
    Mount(#[source] Errno),
    /// The temporary directory of the run could not be created.
    #[error("cannot create a directory for this run in /tmp")]
    CreateDirectory(#[source] io::Error),
    /// The environment names a sandbox stage but no run directory, as when a stage is started manually.
    #[error("the environment names a stage of the sandbox, but no directory")]
    NoDirectory,
    /// The path of the current executable could not be determined.
    #[error("cannot locate the current executable")]
    LocateExecutable(#[source] io::Error),
    /// The process of the next sandbox stage could not be started or waited for.
    #[error("cannot run the program inside its namespaces")]
    RunStage(#[source] io::Error),
}

impl SandboxError {
    /// Builds the error for a refused user namespace, with a hint for the first sysctl that explains it.
    pub(super) fn user_namespace_refused(errno: Errno) -> Self {
        if errno == Errno::EINVAL {
            return Self::AlreadyMultithreaded;
        }
        let hint = USER_NS_SYSCTLS
            .iter()
            .find(|setting| {
                read_sysctl(setting.file).is_some_and(|value| value == setting.forbidding_value)
            })
            .map_or_else(
                || CONTAINER_RESTRICTION_HINT.to_owned(),
                UserNsSysctl::how_to_allow_user_namespaces,
            );
        Self::Refused { errno, hint }
    }
}

/// A sysctl that can forbid user namespaces, with its forbidding and allowing values.
struct UserNsSysctl {
    name: &'static str,
    file: &'static str,
    forbidding_value: &'static str,
    allowing_value: &'static str,
}

impl UserNsSysctl {
    fn how_to_allow_user_namespaces(&self) -> String {
        let Self {
            name,
            forbidding_value,
            allowing_value,
            ..
        } = self;
        format!(
            "{name} is {forbidding_value}; allow them with: sudo sysctl -w {name}={allowing_value}"
        )
    }
}

const CONTAINER_RESTRICTION_HINT: &str = "no sysctl forbids them; check the container runtime or security module (Docker: --security-opt seccomp=unconfined)";

const USER_NS_SYSCTLS: [UserNsSysctl; 3] = [
    UserNsSysctl {
        name: "kernel.unprivileged_userns_clone",
        file: "/proc/sys/kernel/unprivileged_userns_clone",
        forbidding_value: "0",
        allowing_value: "1",
    },
    UserNsSysctl {
        name: "user.max_user_namespaces",
        file: "/proc/sys/user/max_user_namespaces",
        forbidding_value: "0",
        allowing_value: "15000",
    },
    UserNsSysctl {
        name: "kernel.apparmor_restrict_unprivileged_userns",
        file: "/proc/sys/kernel/apparmor_restrict_unprivileged_userns",
        forbidding_value: "1",
        allowing_value: "0",
    },
];

fn read_sysctl(file: &str) -> Option<String> {
    let text = std::fs::read_to_string(Path::new(file)).ok()?;
    Some(text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refused_user_namespace_error_suggests_a_fix() {
        let text = SandboxError::user_namespace_refused(Errno::EPERM).to_string();
        assert!(text.contains("as root"), "{text}");
        let hints: Vec<_> = USER_NS_SYSCTLS
            .iter()
            .map(UserNsSysctl::how_to_allow_user_namespaces)
            .collect();
        assert!(
            hints.iter().all(|hint| hint.contains("sudo sysctl -w")),
            "{hints:?}"
        );
    }
}
