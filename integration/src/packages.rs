//! Finds programs that Debian packages install.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};

/// Where Debian keeps programs and daemons; a user's PATH often lacks the first folder.
const FOLDERS: [&str; 5] = ["/usr/sbin", "/usr/bin", "/sbin", "/bin", "/usr/lib/frr"];

/// Where a program is.
pub fn program(name: &str) -> Result<PathBuf> {
    let files = FOLDERS.iter().map(|folder| Path::new(folder).join(name));
    let mut files = files.filter(|file| file.exists());
    files
        .next()
        .with_context(|| format!("{name} is not installed"))
}

/// Whether these programs are installed, each with its package; names those that are missing, and the way to them.
pub fn installed(programs: &[(&str, &str)]) -> Result<()> {
    let missing = programs.iter().filter(|(name, _)| program(name).is_err());
    let missing: Vec<_> = missing.map(|(_, package)| *package).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let missing = missing.join(" ");
    bail!("packages are missing: {missing}\ninstall them with: sudo apt-get install {missing}")
}
