//! Support for tests that run a released binary, or open its files, together with the current build.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use lab::cluster::Member;
use lab::topology::Side;
use serde_json::{Value, json};
use types::ClusterVersion;

use crate::{Pair, wait};

/// A released version of Tandem, used in upgrade and compatibility tests.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Release {
    /// The abbreviated Git commit hash of the release.
    pub git_commit: &'static str,
    /// The newest cluster version that the release supports.
    pub cluster_version: ClusterVersion,
}

/// The first release, whose data still opens.
pub const FIRST_RELEASE: Release = Release {
    git_commit: "3e872bf7",
    cluster_version: ClusterVersion(13),
};
/// The second release, whose data and backups still open.
pub const SECOND_RELEASE: Release = Release {
    git_commit: "dae33d6f",
    cluster_version: ClusterVersion(16),
};
/// Release 0.2.0. Only its binary runs beside the current build; `.ci/run` builds it.
pub const THIRD_RELEASE: Release = Release {
    git_commit: "5876670c",
    cluster_version: ClusterVersion::V17,
};

impl Release {
    /// The path of the released binary.
    pub fn binary_path(self) -> Result<String> {
        let variable = format!("TANDEM_RELEASE_{}", self.git_commit.to_uppercase());
        std::env::var(&variable).with_context(|| {
            format!("{variable} must name the binary of that release; '.ci/run upgrade' builds it")
        })
    }

    /// The path of this release's golden file `name` in `tests/released`. A `*` in `name` stands for the commit hash.
    pub fn golden_path(self, name: &str) -> PathBuf {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
        directory.join(name.replace('*', self.git_commit))
    }

    /// The path at which to write the new golden file `name`: in the directory `TANDEM_GOLDEN_OUTPUT`, or else in
    /// `scratch`.
    pub fn golden_output_path(self, name: &str, scratch: &Path) -> PathBuf {
        let directory = std::env::var_os("TANDEM_GOLDEN_OUTPUT")
            .map_or_else(|| scratch.to_owned(), PathBuf::from);
        directory.join(name.replace('*', self.git_commit))
    }
}

/// The lines of the last release's golden file `name` that are missing from `current`.
pub fn missing_golden_lines(name: &str, current: &BTreeSet<String>) -> Result<BTreeSet<String>> {
    let text = fs::read_to_string(THIRD_RELEASE.golden_path(name))?;
    let missing = text.lines().filter(|it| !current.contains(*it));
    Ok(missing.map(str::to_owned).collect())
}

/// Reads all files below `directory` recursively, keyed by path.
pub fn read_files_recursively(directory: &Path) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut files = BTreeMap::new();
    for entry in directory.read_dir()? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(read_files_recursively(&path)?);
        } else if path.is_file() {
            files.insert(path.clone(), fs::read(path)?);
        }
    }
    Ok(files)
}

impl Pair {
    /// Writes `paths`, relative to the pair's directory, to the tar file `archive`. Fails if a file contains that
    /// directory's absolute path.
    pub fn create_archive(&self, archive: &Path, paths: &[&str]) -> Result<()> {
        // The nodes must write running.conf again from their stores.
        let options = [
            "--exclude=reserve",
            "--exclude=running.conf",
            "--exclude=log",
            "--numeric-owner",
        ];
        self.run_tar("-czf", archive, &[&options, paths].concat())?;
        let directory = self.directory().to_string_lossy();
        let packed = self.run_tar("-xzOf", archive, &[])?;
        ensure!(
            !String::from_utf8_lossy(&packed).contains(&*directory),
            "the archive mentions {directory}"
        );
        Ok(())
    }

    /// Extracts `archive` into the pair's directory.
    pub fn extract_archive(&self, archive: &Path) -> Result<()> {
        self.run_tar("-xzf", archive, &["--no-same-owner"])
            .map(drop)
    }

    fn run_tar(&self, mode: &str, archive: &Path, arguments: &[&str]) -> Result<Vec<u8>> {
        let output = Command::new("tar")
            .current_dir(self.directory())
            .arg(mode)
            .arg(archive)
            .args(arguments)
            .output()?;
        ensure!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(output.stdout)
    }

    /// Applies `settings` below `config authority` in the CLI shell of node `side`, and commits them.
    pub fn commit_settings(&self, side: Side, settings: &[&str]) -> Result<()> {
        let lines: Vec<_> = settings
            .iter()
            .map(|it| format!("config authority {it}"))
            .collect();
        let words = ["shell"]
            .into_iter()
            .chain(lines.iter().map(String::as_str))
            .chain(["commit"]);
        self.run_cli(side, &words.collect::<Vec<_>>())?
            .expect_success("is committed")
    }

    /// The array field `name` in a node's reply to `show VIEW`. Fails if it is missing or empty.
    pub fn show_nonempty_array(&self, side: Side, view: &str, name: &str) -> Result<Vec<Value>> {
        let reply = self.show(side, view)?;
        let list = reply
            .get(name)
            .and_then(Value::as_array)
            .filter(|it| !it.is_empty());
        list.cloned()
            .with_context(|| format!("no {name} in {reply}"))
    }

    /// A node's configuration with its secrets, its commit history and its events.
    pub fn config_history_and_events(&self, side: Side) -> Result<Vec<Value>> {
        let text = std::fs::read_to_string(
            self.member_dir(Member::Node(side))
                .join("data/running.conf"),
        )?;
        let mut records = vec![json!({ "file": text, "shown": self.running_config(side)? })];
        records.extend(self.show_nonempty_array(side, "config history", "commits")?);
        records.extend(self.show_nonempty_array(side, "events --rows all", "events")?);
        Ok(records)
    }

    /// Waits until `config_history_and_events` of both nodes includes all of `records`. A node's record may have more
    /// keys than the expected one, and an expected `revision` of null matches any revision.
    pub fn wait_for_config_and_events(&self, records: &[Value]) -> Result<()> {
        wait::until_true("the stored records", || {
            for side in Side::BOTH {
                let found = self.config_history_and_events(side)?;
                for record in records.iter().filter_map(Value::as_object) {
                    let matches = |it: &Value| {
                        record.iter().all(|(key, value)| {
                            (key == "revision" && value.is_null()) || it.get(key) == Some(value)
                        })
                    };
                    ensure!(
                        found.iter().any(matches),
                        "node {} lacks {record:?}",
                        side.name()
                    );
                }
            }
            Ok(true)
        })
    }

    /// Fails if any member has quarantined its control store as damaged or outdated.
    pub fn expect_no_damaged_or_old_store(&self) -> Result<()> {
        for member in Member::ALL {
            for name in ["data/control.damaged", "data/control.older"] {
                ensure!(
                    !self.member_dir(member).join(name).exists(),
                    "{} has {name}",
                    member.name()
                );
            }
        }
        Ok(())
    }

    /// Waits until both nodes report this cluster version.
    pub fn wait_for_cluster_version(&self, version: ClusterVersion) -> Result<()> {
        wait::until_true("the cluster version", || {
            for side in Side::BOTH {
                self.run_cli(side, &["cluster", "upgrade", "status"])?
                    .expect_success(&format!("Cluster version {version}\n"))?;
            }
            Ok(true)
        })
    }
}
