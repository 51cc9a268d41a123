//! Finds programs that Debian packages install.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};

/// The directories where Debian installs programs and daemons. A user's `PATH` often lacks some of them.
const PROGRAM_DIRECTORIES: [&str; 5] = ["/usr/sbin", "/usr/bin", "/sbin", "/bin", "/usr/lib/frr"];

/// The path of the installed program `name`.
pub fn find_program(name: &str) -> Result<PathBuf> {
    let files = PROGRAM_DIRECTORIES
        .iter()
        .map(|directory| Path::new(directory).join(name));
    let mut files = files.filter(|file| file.exists());
    files
        .next()
        .with_context(|| format!("{name} is not installed"))
}

/// Checks that each program of the (program, package) pairs is installed. The error names the missing packages and how
/// to install them.
pub fn check_installed(programs: &[(&str, &str)]) -> Result<()> {
    let missing = programs
        .iter()
        .filter(|(name, _)| find_program(name).is_err());
    let missing: Vec<_> = missing.map(|(_, package)| *package).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let missing = missing.join(" ");
    bail!("packages are missing: {missing}\ninstall them with: sudo apt-get install {missing}")
}
