//! Finds the installed FRR and checks its version.

use core::cell::RefCell;
use core::fmt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use types::Instant;

use crate::daemon::Daemon;

/// How long a failed version query is cached. A successful one is cached until zebra is replaced.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// An FRR release series.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Version {
    pub(crate) major: u16,
    pub(crate) minor: u16,
}

impl Version {
    /// The oldest supported release.
    pub const OLDEST: Self = Self { major: 8, minor: 4 };
    /// The newest supported major version.
    pub const NEWEST_MAJOR: u16 = 10;

    /// Reads the output of `zebra --version`.
    fn parse(output: &str) -> Option<Self> {
        let version = output.strip_prefix("zebra version ")?;
        let mut numbers = version.split(|c: char| !c.is_ascii_digit());
        Some(Self {
            major: numbers.next()?.parse().ok()?,
            minor: numbers.next()?.parse().ok()?,
        })
    }

    fn is_supported(self) -> bool {
        self >= Self::OLDEST && self.major <= Self::NEWEST_MAJOR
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

/// What an installation lacks. The text completes the phrase "there is no".
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum Missing {
    /// A daemon's executable.
    #[error("{0}")]
    Program(PathBuf),
    /// A supported version.
    #[error("supported version (found {0}, need {oldest} to {newest})", oldest = Version::OLDEST, newest = Version::NEWEST_MAJOR)]
    SupportedVersion(Version),
    /// A zebra that reports its version.
    #[error("working {0} ('--version' gives: {1})")]
    WorkingZebra(PathBuf, String),
}

/// The directory of FRR's daemons.
#[derive(Debug)]
pub struct Installation {
    directory: PathBuf,
    cached: RefCell<Option<Query>>,
}

#[derive(Debug)]
struct Query {
    /// The inode number and change time of zebra.
    file: (u64, i64, i64),
    at: Instant,
    result: Result<Version, Missing>,
}

impl Installation {
    /// The installation in `directory`, which need not exist yet.
    pub const fn new(directory: PathBuf) -> Self {
        Self {
            directory,
            cached: RefCell::new(None),
        }
    }

    /// The directory of the executables.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The version, if it is supported. Blocks while zebra runs, unless the result is cached.
    pub fn version(&self, now: Instant) -> Result<Version, Missing> {
        let zebra = self.program(Daemon::Zebra);
        let Ok(metadata) = zebra.metadata() else {
            return Err(Missing::Program(zebra));
        };
        let file = (metadata.ino(), metadata.ctime(), metadata.ctime_nsec());
        let mut cached = self.cached.borrow_mut();
        cached
            .take_if(|it| it.file != file || (it.result.is_err() && now >= it.at + RETRY_INTERVAL));
        let query = cached.get_or_insert_with(|| Query {
            file,
            at: now,
            result: query_version(&zebra),
        });
        query.result.clone()
    }

    /// Like [`Self::version`], and also checks that `daemons` are installed.
    pub fn check(
        &self,
        daemons: impl Iterator<Item = Daemon>,
        now: Instant,
    ) -> Result<Version, Missing> {
        let version = self.version(now)?;
        let daemons = daemons.chain(version.has_mgmtd().then_some(Daemon::Mgmt));
        let absent = daemons.map(|it| self.program(it)).find(|it| !it.is_file());
        absent.map_or(Ok(version), |file| Err(Missing::Program(file)))
    }

    fn program(&self, daemon: Daemon) -> PathBuf {
        self.directory.join(daemon.to_string())
    }
}

fn query_version(zebra: &Path) -> Result<Version, Missing> {
    let text = match Command::new(zebra).arg("--version").output() {
        Ok(output) => {
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
        }
        Err(error) => error.to_string(),
    };
    match Version::parse(&text) {
        Some(version) if version.is_supported() => Ok(version),
        Some(version) => Err(Missing::SupportedVersion(version)),
        None => {
            let line = text.lines().next().unwrap_or("no output");
            Err(Missing::WorkingZebra(zebra.to_owned(), line.to_owned()))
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
