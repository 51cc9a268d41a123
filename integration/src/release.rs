//! Support for tests that run the last release beside the current build.

use anyhow::{Context as _, Result, ensure};
use lab::cluster::Member;
use lab::topology::Side;
use serde_json::{Value, json};

use crate::{Pair, wait};

/// The path of the released binary.
pub fn program() -> Result<String> {
    std::env::var("TANDEM_PREVIOUS").context(
        "TANDEM_PREVIOUS must name the binary of the last release; '.ci/run slow' builds it",
    )
}

impl Pair {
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
        self.tell(side, &words.collect::<Vec<_>>())?
            .did("is committed")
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
        let mut records = vec![json!({ "file": text, "shown": self.runs(side)? })];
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
    pub fn has_cluster_version(&self, version: types::ClusterVersion) -> Result<()> {
        wait::until_true("the cluster version", || {
            for side in Side::BOTH {
                self.tell(side, &["cluster", "upgrade", "status"])?
                    .did(&format!("Cluster version {version}\n"))?;
            }
            Ok(true)
        })
    }
}
