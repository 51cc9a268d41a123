//! Support for tests that run a release, or open its files, beside the current build.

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

/// A released build.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Release {
    /// Its abbreviated commit hash.
    pub commit: &'static str,
    /// The newest cluster version that it supports.
    pub version: ClusterVersion,
}

/// The first release.
pub const FIRST: Release = Release {
    commit: "3e872bf7",
    version: ClusterVersion::V13,
};
/// The second release, which added backups and DHCP.
pub const SECOND: Release = Release {
    commit: "dae33d6f",
    version: ClusterVersion::V16,
};
/// All releases, oldest first. `.ci/run` has the same list.
pub const ALL: [Release; 2] = [FIRST, SECOND];

impl Release {
    /// The path of the released binary.
    pub fn program(self) -> Result<String> {
        let variable = format!("TANDEM_RELEASE_{}", self.commit.to_uppercase());
        std::env::var(&variable).with_context(|| {
            format!("{variable} must name the binary of that release; '.ci/run upgrade' builds it")
        })
    }

    /// The committed recording `name`, in which `*` stands for the commit.
    pub fn recorded(self, name: &str) -> PathBuf {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
        directory.join(name.replace('*', self.commit))
    }

    /// The path for a new recording: in the directory `TANDEM_GOLDEN_OUTPUT`, or else in `scratch`.
    pub fn output(self, name: &str, scratch: &Path) -> PathBuf {
        let directory = std::env::var_os("TANDEM_GOLDEN_OUTPUT")
            .map_or_else(|| scratch.to_owned(), PathBuf::from);
        directory.join(name.replace('*', self.commit))
    }
}

/// The lines of all releases' recordings `name` that are not in `current`.
pub fn missing_lines(name: &str, current: &BTreeSet<String>) -> Result<BTreeSet<String>> {
    let mut missing = BTreeSet::new();
    for release in ALL {
        let text = fs::read_to_string(release.recorded(name))?;
        missing.extend(
            text.lines()
                .filter(|it| !current.contains(*it))
                .map(str::to_owned),
        );
    }
    Ok(missing)
}

/// All files below `folder`.
pub fn contents(directory: &Path) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut files = BTreeMap::new();
    for entry in directory.read_dir()? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(contents(&path)?);
        } else if path.is_file() {
            files.insert(path.clone(), fs::read(path)?);
        }
    }
    Ok(files)
}

impl Pair {
    /// Archives `paths` of the pair's directory. Fails if a file mentions that directory.
    pub fn pack(&self, archive: &Path, paths: &[&str]) -> Result<()> {
        // The nodes must write running.conf again from their stores.
        let options = [
            "--exclude=reserve",
            "--exclude=running.conf",
            "--exclude=log",
            "--numeric-owner",
        ];
        self.tar("-czf", archive, &[&options, paths].concat())?;
        let directory = self.directory().to_string_lossy();
        let packed = self.tar("-xzOf", archive, &[])?;
        ensure!(
            !String::from_utf8_lossy(&packed).contains(&*directory),
            "the archive mentions {directory}"
        );
        Ok(())
    }

    /// Extracts `archive` into the pair's directory.
    pub fn unpack(&self, archive: &Path) -> Result<()> {
        self.tar("-xzf", archive, &["--no-same-owner"]).map(drop)
    }

    fn tar(&self, mode: &str, archive: &Path, arguments: &[&str]) -> Result<Vec<u8>> {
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

    /// Runs shell lines below `config authority` and commits them.
    pub fn configure(&self, side: Side, settings: &[&str]) -> Result<()> {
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

    /// The list called `name` in a `show` view, which must not be empty.
    pub fn list(&self, side: Side, view: &str, name: &str) -> Result<Vec<Value>> {
        let reply = self.show(side, view)?;
        let list = reply
            .get(name)
            .and_then(Value::as_array)
            .filter(|it| !it.is_empty());
        list.cloned()
            .with_context(|| format!("no {name} in {reply}"))
    }

    /// A node's configuration with its secrets, its commit history and its events.
    pub fn stored_records(&self, side: Side) -> Result<Vec<Value>> {
        let text =
            std::fs::read_to_string(self.home(Member::Node(side)).join("data/running.conf"))?;
        let mut records = vec![json!({ "file": text, "shown": self.running_config(side)? })];
        records.extend(self.list(side, "config history", "commits")?);
        records.extend(self.list(side, "events --rows all", "events")?);
        Ok(records)
    }

    /// Waits until both nodes have all of `records`. A record may have gained keys, and an event its revision.
    pub fn has_records(&self, records: &[Value]) -> Result<()> {
        wait::until_true("the stored records", || {
            for side in Side::BOTH {
                let found = self.stored_records(side)?;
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

    /// Fails if a member has moved its store aside.
    pub fn kept_its_stores(&self) -> Result<()> {
        for member in Member::ALL {
            for name in ["data/control.damaged", "data/control.older"] {
                ensure!(
                    !self.home(member).join(name).exists(),
                    "{} has {name}",
                    member.name()
                );
            }
        }
        Ok(())
    }

    /// Waits until both nodes report this cluster version.
    pub fn has_cluster_version(&self, version: ClusterVersion) -> Result<()> {
        wait::until_true("the cluster version", || {
            for side in Side::BOTH {
                self.run_cli(side, &["cluster", "upgrade", "status"])?
                    .expect_success(&format!("Cluster version {version}\n"))?;
            }
            Ok(true)
        })
    }
}
