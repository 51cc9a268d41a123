//! Finds the installed FRR and checks its version.

use core::cell::RefCell;
use core::fmt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use types::Instant;

use crate::daemon::Daemon;

/// How long a failed query of FRR's version is cached. A successful one is cached until zebra is replaced.
const VERSION_QUERY_RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The major and minor version of an FRR release.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Version {
    pub(crate) major: u16,
    pub(crate) minor: u16,
}

impl Version {
    /// The oldest supported release.
    pub const OLDEST_SUPPORTED: Self = Self { major: 8, minor: 4 };
    /// The newest supported major version.
    pub const NEWEST_SUPPORTED_MAJOR: u16 = 10;

    fn parse(output: &str) -> Option<Self> {
        let version = output.strip_prefix("zebra version ")?;
        let mut numbers = version.split(|c: char| !c.is_ascii_digit());
        Some(Self {
            major: numbers.next()?.parse().ok()?,
            minor: numbers.next()?.parse().ok()?,
        })
    }

    fn is_supported(self) -> bool {
        self >= Self::OLDEST_SUPPORTED && self.major <= Self::NEWEST_SUPPORTED_MAJOR
    }

    /// Whether staticd is configured through mgmtd.
    pub(crate) const fn has_mgmtd(self) -> bool {
        self.major >= 9
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

/// A required part that an FRR installation lacks. Its error message is a noun phrase, written to follow the words
/// "there is no".
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum MissingComponent {
    /// The executable of a daemon does not exist at this path.
    #[error("{0}")]
    Program(PathBuf),
    /// The installed FRR has this version, which is not supported.
    #[error("supported version (found {0}, need {oldest} to {newest})", oldest = Version::OLDEST_SUPPORTED, newest = Version::NEWEST_SUPPORTED_MAJOR)]
    SupportedVersion(Version),
    /// zebra did not report its version. Holds its path and the first line of its output.
    #[error("working {0} ('--version' gives: {1})")]
    WorkingZebra(PathBuf, String),
}

/// An FRR installation: the directory of its daemons, and its cached version.
#[derive(Debug)]
pub struct Installation {
    directory: PathBuf,
    cached_version: RefCell<Option<CachedVersionQuery>>,
}

#[derive(Debug)]
struct CachedVersionQuery {
    /// The inode number and change time of zebra.
    zebra_file_id: (u64, i64, i64),
    queried_at: Instant,
    result: Result<Version, MissingComponent>,
}

impl Installation {
    /// Refers to the FRR installation in `directory`, which need not exist yet.
    pub const fn new(directory: PathBuf) -> Self {
        Self {
            directory,
            cached_version: RefCell::new(None),
        }
    }

    /// The directory that contains FRR's daemon executables.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The installed FRR version, or an error if it is unsupported. Blocks to run `zebra --version` unless cached.
    pub fn version(&self, now: Instant) -> Result<Version, MissingComponent> {
        let zebra = self.executable_path(Daemon::Zebra);
        let Ok(metadata) = zebra.metadata() else {
            return Err(MissingComponent::Program(zebra));
        };
        let zebra_file_id = (metadata.ino(), metadata.ctime(), metadata.ctime_nsec());
        let mut cached = self.cached_version.borrow_mut();
        cached.take_if(|it| {
            it.zebra_file_id != zebra_file_id
                || (it.result.is_err() && now >= it.queried_at + VERSION_QUERY_RETRY_INTERVAL)
        });
        let query = cached.get_or_insert_with(|| CachedVersionQuery {
            zebra_file_id,
            queried_at: now,
            result: query_version(&zebra),
        });
        query.result.clone()
    }

    /// Checks that FRR's version is supported and that `daemons` are installed, and returns the version.
    pub fn check_version_and_daemons(
        &self,
        daemons: impl Iterator<Item = Daemon>,
        now: Instant,
    ) -> Result<Version, MissingComponent> {
        let version = self.version(now)?;
        let daemons = daemons.chain(version.has_mgmtd().then_some(Daemon::Mgmt));
        let mut programs = daemons.map(|it| self.executable_path(it));
        let absent = programs.find(|it| !it.is_file());
        absent.map_or(Ok(version), |file| Err(MissingComponent::Program(file)))
    }

    fn executable_path(&self, daemon: Daemon) -> PathBuf {
        self.directory.join(daemon.to_string())
    }
}

fn query_version(zebra: &Path) -> Result<Version, MissingComponent> {
    let text = match Command::new(zebra).arg("--version").output() {
        Ok(output) => {
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
        }
        Err(error) => error.to_string(),
    };
    match Version::parse(&text) {
        Some(version) if version.is_supported() => Ok(version),
        Some(version) => Err(MissingComponent::SupportedVersion(version)),
        None => {
            let line = text.lines().next().unwrap_or("no output").to_owned();
            Err(MissingComponent::WorkingZebra(zebra.to_owned(), line))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_from_8_4_to_10_are_supported() {
        for (text, expected) in [
            ("7.5.1", Some(false)),
            ("8.3", Some(false)),
            ("8.4.4\nCopyright", Some(true)),
            ("9.1_git", Some(true)),
            ("10.12-dev", Some(true)),
            ("11.0", Some(false)),
            ("10", None),
            ("99999999.1", None),
            ("", None),
        ] {
            let version = Version::parse(&format!("zebra version {text}"));
            assert_eq!(version.map(Version::is_supported), expected, "{text}");
        }
    }
}
