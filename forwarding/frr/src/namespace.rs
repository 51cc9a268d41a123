//! Sets up the directories and the user of FRR's namespaces.

use std::io;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;

use nix::mount::{MsFlags, mount};
use nix::unistd::{Group, User};
use runtime::daemon::{Namespace, NamespaceError, error_mapper_for_step, mount_tmpfs};

/// The name of the thread that lives in FRR's namespaces, by which `nsenter` finds them.
pub const NAMESPACE_THREAD_NAME: &str = "frr-namespace";
/// The directory of the daemons' sockets inside FRR's mount namespace. A directory of the node is bind-mounted here.
pub(crate) const SOCKET_DIR: &str = "/run/frr";
/// A tmpfs that only FRR's namespace sees. It holds the configuration files, which contain passwords.
pub(crate) const CONFIG_DIR: &str = "/etc/frr";
/// Where FRR 10 keeps OSPF state and its database.
pub(crate) const STATE_DIR: &str = "/var/lib/frr";

/// The name of the user that the daemons run as, and the ID of its group.
pub(crate) type DaemonUser = (&'static str, u32);

/// Creates FRR's namespaces, with the daemons' sockets in `home`. Also returns the user that the daemons run as.
pub(crate) async fn create_namespace(
    home: &Path,
) -> Result<(Namespace, DaemonUser), NamespaceError> {
    std::fs::create_dir_all(home).map_err(error_mapper_for_step("create a directory for FRR"))?;
    let namespace = Namespace::new(NAMESPACE_THREAD_NAME).await?;
    let home = home.to_owned();
    let mounted = namespace.run(move || mount_private_dirs(&home)).await;
    mounted.map_err(error_mapper_for_step("mount FRR's directories"))?;
    let user = namespace.run(choose_daemon_user).await;
    let user = user.map_err(error_mapper_for_step("change the owner of FRR's directory"))?;
    Ok((namespace, user))
}

/// Mounts private directories, so that the daemons do not interfere with an FRR that runs on the host.
fn mount_private_dirs(home: &Path) -> io::Result<()> {
    let none = None::<&str>;
    // The working directory is now private to this thread. It keeps `home` reachable even if the next mounts hide it.
    std::env::set_current_dir(home)?;
    for directory in ["/run", "/var/lib", CONFIG_DIR] {
        mount_tmpfs(directory, "mode=755")?;
    }
    mount_tmpfs("/var/tmp", "mode=1777")?;
    std::fs::create_dir(STATE_DIR)?;
    std::fs::create_dir(SOCKET_DIR)?;
    mount(Some("."), SOCKET_DIR, none, MsFlags::MS_BIND, none)?;
    std::env::set_current_dir(SOCKET_DIR)
}

/// Selects the package's `frr` user, so that a compromised daemon is not root. Falls back to root in a user namespace
/// that maps no other user.
fn choose_daemon_user() -> io::Result<DaemonUser> {
    std::fs::set_permissions(SOCKET_DIR, PermissionsExt::from_mode(0o700))?;
    if let (Ok(Some(user)), Ok(Some(group))) = (User::from_name("frr"), Group::from_name("frr")) {
        let (owner, group) = (user.uid.as_raw(), group.gid.as_raw());
        let give = |directory| chown(directory, Some(owner), Some(group));
        match give(SOCKET_DIR).and_then(|()| give(STATE_DIR)) {
            Ok(()) => return Ok(("frr", group)),
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {}
            Err(error) => return Err(error),
        }
    }
    // The daemons require their user to be in the `frrvty` group, which also owns their sockets.
    let (groups, none) = ("/run/group", None::<&str>);
    std::fs::write(groups, "root:x:0:\nfrrvty:x:0:root\n")?;
    mount(Some(groups), "/etc/group", none, MsFlags::MS_BIND, none)?;
    Ok(("root", 0))
}
