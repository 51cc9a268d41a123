//! Finds the installed VPN programs.

use std::path::PathBuf;

/// The path of the program `name`. The `PATH` of a user other than root lacks the `sbin` directories.
pub(crate) fn find(name: &str) -> Option<PathBuf> {
    let mut path = std::env::var_os("PATH").unwrap_or_default();
    path.push(":/usr/local/sbin:/usr/sbin:/usr/bin:/sbin");
    std::env::split_paths(&path)
        .map(|directory| directory.join(name))
        .find(|it| it.is_absolute() && it.is_file())
}
