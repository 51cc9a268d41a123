//! Runs `show cluster`, `configure commit` and `request cluster …` on a node and reads the results.

use anyhow::{Context as _, Result, ensure};
use lab::cluster::Member;
pub use lab::site::CliOutput;
use lab::topology::Side;
use serde_json::Value;

use crate::reply::{array_field, string_field, u64_field};
use crate::{Pair, wait};

/// The cluster generation and quorum state from `show cluster`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ClusterStatus {
    /// The number of the cluster generation (a new one starts with each forced quorum) and the name of the node that
    /// started it.
    pub generation_and_founding_node: (u64, String),
    /// The quorum state as printed: "settled", "waiting", "frozen", "surviving" or "yielding".
    pub quorum_state: String,
    /// The reasons why the quorum state is not "settled".
    pub quorum_state_reasons: Vec<String>,
    /// The recorded forced quorums.
    pub forced_quorums: Vec<ForcedQuorumRecord>,
    /// The names of the configurations that were saved as candidates when a forced quorum superseded their commits.
    pub saved_candidate_configs: Vec<String>,
}

/// A forced quorum, as listed by `show cluster`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ForcedQuorumRecord {
    /// The cluster generation that the forced quorum started.
    pub generation: u64,
    /// The name of the node that forced the quorum.
    pub node: String,
    /// The cause of the forced quorum as printed: "evidence" (automatic, by policy), "operator" or "thaw" (unfreeze).
    pub reason: String,
    /// The user or component that requested the forced quorum.
    pub requested_by: String,
    /// Whether this node stepped down because its peer also forced a quorum and won.
    pub was_overruled_by_peer: bool,
}

impl ForcedQuorumRecord {
    fn from_json(one: &Value) -> Self {
        let [node, reason, requested_by] =
            ["founder", "reason", "by"].map(|name| string_field(one, name));
        Self {
            generation: u64_field(one, "generation"),
            node,
            reason,
            requested_by,
            was_overruled_by_peer: one.get("gave_way").and_then(Value::as_bool) == Some(true),
        }
    }

    /// Whether the forced quorum has the given generation, node and reason, and its node did not step down.
    pub fn matches(&self, generation: u64, bootstrap_node: &str, reason: &str) -> bool {
        let it = (self.generation, self.node.as_str(), self.reason.as_str());
        it == (generation, bootstrap_node, reason) && !self.was_overruled_by_peer
    }
}

impl ClusterStatus {
    fn from_json(object: &Value) -> Result<Self> {
        let control = object.pointer("/groups/0").context("a control group")?;
        let quorum = object.get("quorum").context("the quorum field")?;
        let text = |one: &Value| one.as_str().unwrap_or_default().to_owned();
        Ok(Self {
            generation_and_founding_node: (
                u64_field(control, "generation"),
                string_field(control, "founder"),
            ),
            quorum_state: string_field(quorum, "state"),
            quorum_state_reasons: array_field(quorum, "reasons").iter().map(text).collect(),
            forced_quorums: array_field(object, "survivals")
                .iter()
                .map(ForcedQuorumRecord::from_json)
                .collect(),
            saved_candidate_configs: array_field(object, "candidates")
                .iter()
                .map(|one| string_field(one, "name"))
                .collect(),
        })
    }

    /// Whether one of the reasons for the quorum state contains `text`.
    pub fn quorum_reason_contains(&self, text: &str) -> bool {
        self.quorum_state_reasons
            .iter()
            .any(|reason| reason.contains(text))
    }
}

impl Pair {
    /// Runs `show cluster` on a node and parses the result.
    pub fn cluster_status(&self, side: Side) -> Result<ClusterStatus> {
        ClusterStatus::from_json(&self.show(side, "cluster")?)
    }

    /// Runs `tandem LINE` on a node, which must end with `exit` and print all of `words`.
    pub fn expect_cli(&self, side: Side, line: &str, exit: i32, words: &[&str]) -> Result<()> {
        let printed = self.run_cli(side, &line.split(' ').collect::<Vec<_>>())?;
        println!("$ tandem {line}\n{}", printed.text);
        printed.expect_exit(exit, words)
    }

    /// Commits `text` with `configure commit`, based on that node's newest revision.
    pub fn commit(&self, side: Side, text: &str) -> Result<CliOutput> {
        self.commit_with_cli_options(side, text, &[])
    }

    /// Commits the configuration `text` with `configure commit` and extra command-line `options`.
    pub fn commit_with_cli_options(
        &self,
        side: Side,
        text: &str,
        options: &[&str],
    ) -> Result<CliOutput> {
        let file = self.directory().join("next.conf");
        std::fs::write(&file, text)?;
        let file = file.to_str().context("a path in Unicode")?;
        self.run_cli(side, &[&["configure", "commit", file], options].concat())
    }

    /// The text of the site configuration with an extra tenant `name`, by which a test can recognize this revision.
    pub fn config_with_tenant(&self, name: &str) -> Result<String> {
        let file = self.member_dir(Member::Node(Side::A)).join("site.conf");
        let text = std::fs::read_to_string(file)?;
        let tenant = format!("        tenant  {name}\n            name  {name}\n        exit\n");
        let position = text.find("        service").context("there are services")?;
        let (before, after) = text.split_at(position);
        Ok([before, &tenant, after].concat())
    }

    /// The text of a node's running configuration.
    pub fn running_config(&self, side: Side) -> Result<String> {
        Ok(string_field(&self.show(side, "config")?, "text"))
    }

    /// Waits until both nodes run the same configuration, and returns its text.
    pub fn wait_for_same_config(&self) -> Result<String> {
        wait::until("one configuration on both nodes", || {
            let [a, b] = Side::BOTH.map(|side| self.running_config(side));
            let (a, b) = (a?, b?);
            Ok((a == b).then_some(a))
        })
    }

    /// Waits until a node's cluster status satisfies `predicate`, and returns that status.
    pub fn wait_for_cluster_status(
        &self,
        side: Side,
        what: &str,
        mut predicate: impl FnMut(&ClusterStatus) -> bool,
    ) -> Result<ClusterStatus> {
        wait::until(&format!("{what} on {}", side.name()), || {
            let seen = self.cluster_status(side)?;
            ensure!(predicate(&seen), "{seen:?}");
            Ok(Some(seen))
        })
    }

    /// Waits until both nodes report the same cluster status with the quorum state "settled".
    pub fn wait_for_normal_quorum_on_both(&self) -> Result<ClusterStatus> {
        wait::until("both nodes to be settled", || {
            let [a, b] = Side::BOTH.map(|side| self.cluster_status(side));
            let (a, b) = (a?, b?);
            ensure!(a == b && a.quorum_state == "settled", "{a:?}, {b:?}");
            Ok(Some(a))
        })
    }

    /// Waits until a node has an alarm of `kind`, and returns the messages of all such alarms.
    pub fn wait_for_alarm(&self, side: Side, kind: &str) -> Result<Vec<String>> {
        wait::until(&format!("the alarm {kind} on {}", side.name()), || {
            let reply = self.show(side, "alarms")?;
            let alarms = crate::reply::array_field(&reply, "alarms").iter();
            let alarms = alarms.filter(|alarm| string_field(alarm, "kind") == kind);
            let messages: Vec<_> = alarms.map(|it| string_field(it, "message")).collect();
            Ok(Some(messages).filter(|messages| !messages.is_empty()))
        })
    }

    /// Waits until `show ha` on both nodes reports the verdict "protected".
    pub fn wait_until_protected(&self) -> Result<()> {
        Side::BOTH
            .into_iter()
            .try_for_each(|side| self.wait_for_ha_verdict(side, "protected").map(drop))
    }

    /// Waits until the JSON of a node's reply to `show VIEW` contains `text`.
    pub fn wait_for_show_text(&self, side: Side, view: &str, text: &str) -> Result<()> {
        wait::until_true(text, || {
            let reply = self.show(side, view)?.to_string();
            ensure!(reply.contains(text), "{reply}");
            Ok(true)
        })
    }

    /// The entry of the uplink `name` in a node's `show uplinks`.
    pub fn uplink(&self, side: Side, name: &str) -> Result<Value> {
        let uplinks = self.show_nonempty_array(side, "uplinks", "uplinks")?;
        let uplink = uplinks
            .into_iter()
            .find(|it| string_field(it, "name") == name);
        uplink.with_context(|| format!("there is no uplink {name}"))
    }

    /// Waits until `show ha` on a node reports the verdict `expected`, and returns the reply.
    pub fn wait_for_ha_verdict(&self, side: Side, expected: &str) -> Result<Value> {
        wait::until(&format!("{} to say {expected}", side.name()), || {
            let reply = self.show(side, "ha")?;
            let verdict = string_field(&reply, "verdict");
            let checks = reply.get("checks").map(ToString::to_string);
            ensure!(verdict == expected, "{verdict}: {checks:?}");
            Ok(Some(reply))
        })
    }
}
