//! The procedures of docs/operate/cluster.md: init, join, replace and remove, over mutual TLS.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use anyhow::{Context as _, Result, ensure};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::observe::{HaView, ShowClient};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use nix::mount::{MsFlags, mount, umount};
use serde_json::Value;

use crate::{TANDEM_BINARY, router};

pub(crate) const CASES: &[Case] = &[case!(
    documented_init_join_replace_and_remove_procedures_work
)];

const NODE_A: Member = Member::Node(Side::A);
const NODE_B: Member = Member::Node(Side::B);
const WITNESS_MEMBER: Member = Member::Witness;

/// The exit code of a refused `cluster` command.
const EXIT_REFUSED: i32 = 1;
const EXIT_NEEDS_FORCE_FLAG: i32 = 5;
const EXIT_REMOVED_FROM_CLUSTER: i32 = 8;

fn documented_init_join_replace_and_remove_procedures_work(sandbox: &Sandbox) -> Result<()> {
    let mut site = TestCluster::prepare(sandbox)?;
    site.init_cluster()?;
    site.pair.start(NODE_A)?;
    site.wait_for_voters(NODE_A, &["a"])?;
    site.join_second_node()?;
    // Neither node needs a restart to become protected.
    site.wait_until_fully_redundant(NODE_A)?;
    site.wait_until_fully_redundant(NODE_B)?;
    site.wait_for_quorum_policy("freeze")?;
    site.join_witness(NODE_A)?;
    site.wait_for_quorum_policy("witness")?;
    site.make_leader(NODE_B)?;

    let removed = site.cluster_command(NODE_B, &["remove", "w"])?;
    ensure!(removed.status.success(), "{removed:?}");
    site.expect_removed(WITNESS_MEMBER, "by uid 0 on b")?;
    site.wait_for_voters(NODE_B, &["a", "b"])?;
    site.wait_for_quorum_policy("freeze")?;
    // Join again under a leader that did not bootstrap the cluster.
    site.wipe_member(WITNESS_MEMBER)?;
    site.join_witness(NODE_A)?;

    site.replace_first_node()?;
    site.remove_active_node()
}

/// Two nodes and a witness whose files are created by `cluster init` and `cluster join`.
struct TestCluster {
    pair: Pair,
}

impl TestCluster {
    fn prepare(sandbox: &Sandbox) -> Result<Self> {
        let site = Self {
            pair: Pair::build(sandbox, router())?,
        };
        for member in Member::ALL {
            fs::remove_file(site.pair.member_dir(member).join("node.toml"))?;
        }
        Ok(site)
    }

    fn init_cluster(&self) -> Result<()> {
        let configuration = self.pair.member_dir(NODE_A).join("site.conf");
        let configuration = configuration.to_string_lossy();
        let run_init = |node: &str| {
            let mut arguments = vec!["init", "--cluster", "west", "--router", "pair"];
            arguments.extend(["--node", node, "--address", "198.18.0.1:7400"]);
            arguments.extend([
                "--ha-link",
                ha_link_argument(Side::A),
                "--configuration",
                &configuration,
            ]);
            self.run_init_or_join(NODE_A, &arguments)
        };
        let refused = run_init("c")?;
        ensure!(refused.status.code() == Some(EXIT_REFUSED), "{refused:?}");
        ensure!(error_message(&refused)?.contains("node c"), "{refused:?}");
        let founded = run_init("a")?;
        ensure!(founded.status.success(), "{founded:?}");
        self.pair.expect_closed_ports(Side::A)
    }

    /// Joins node b, after checking that refused attempts do not consume the token.
    fn join_second_node(&mut self) -> Result<()> {
        let token = self.create_join_token(NODE_A, &["token"])?;
        let join = |site: &Self, name: &str, address: &str| {
            let mut arguments = vec!["join", "--token", &token, "--node", name];
            arguments.extend(["--address", address, "--ha-link", ha_link_argument(Side::B)]);
            site.run_init_or_join(NODE_B, &arguments)
        };
        for (name, address, why) in [
            ("bb", "198.18.0.2:7400", "has no node bb, it has a, b"),
            ("b", "0.0.0.0:7400", "is a wildcard address"),
            ("b", "198.18.0.1:7400", "is not an address of this machine"),
        ] {
            let refused = join(self, name, address)?;
            ensure!(refused.status.code() == Some(EXIT_REFUSED), "{refused:?}");
            ensure!(error_message(&refused)?.contains(why), "{refused:?}");
        }
        let full = self.join_on_a_full_disk(&token)?;
        ensure!(
            error_message(&full)?.contains("64 kB are needed"),
            "{full:?}"
        );
        self.wait_for_voters(NODE_A, &["a"])?;
        let joined = join(self, "b", "198.18.0.2:7400")?;
        ensure!(joined.status.success(), "{joined:?}");
        self.pair.expect_closed_ports(Side::B)?;
        self.pair.start(NODE_B)?;
        self.wait_for_voters(NODE_A, &["a", "b"])?;
        self.wait_for_voters(NODE_B, &["a", "b"])
    }

    /// Runs `cluster join` on a disk with space for the private key but not for the files in the reply.
    fn join_on_a_full_disk(&self, token: &str) -> Result<Output> {
        let path = self.pair.member_dir(NODE_B).join("small");
        fs::create_dir(&path)?;
        let kind = Some("tmpfs");
        mount(kind, &path, kind, MsFlags::empty(), Some("size=32k"))?;
        let mut arguments = vec!["join", "--token", token, "--node", "b"];
        arguments.extend([
            "--address",
            "198.18.0.2:7400",
            "--ha-link",
            ha_link_argument(Side::B),
        ]);
        let output = self.run_init_or_join_in_directory(NODE_B, &path, &arguments);
        umount(&path)?;
        output
    }

    fn join_witness(&mut self, inviter: Member) -> Result<()> {
        let token = self.create_join_token(inviter, &["token", "--kind", "witness"])?;
        let mut arguments = vec!["join", "--token", &token, "--node", "w"];
        arguments.extend(["--address", "198.18.0.3:7400"]);
        let joined = self.run_init_or_join(WITNESS_MEMBER, &arguments)?;
        ensure!(joined.status.success(), "{joined:?}");
        self.pair.start(WITNESS_MEMBER)?;
        self.wait_until_all_vote()
    }

    /// Makes `leader` the Raft leader by killing the other node, which is restarted after the election.
    fn make_leader(&mut self, leader: Member) -> Result<()> {
        let other = if leader == NODE_A { NODE_B } else { NODE_A };
        self.pair.kill(other)?;
        wait::until_true(&format!("{} to lead", leader.name()), || {
            Ok(self.control_leader(leader)?.as_deref() == Some(leader.name()))
        })?;
        self.pair.start(other)?;
        self.wait_until_all_vote()?;
        ensure!(self.control_leader(leader)?.as_deref() == Some(leader.name()));
        Ok(())
    }

    fn replace_first_node(&mut self) -> Result<()> {
        let lost = self.heartbeat_key(NODE_A)?;
        self.pair.kill(NODE_A)?;
        self.wipe_member(NODE_A)?;
        let token = self.create_join_token(NODE_B, &["replace", "a"])?;
        let mut arguments = vec!["join", "--token", &token, "--address", "198.18.0.1:7400"];
        arguments.extend(["--ha-link", ha_link_argument(Side::A)]);
        let joined = self.run_init_or_join(NODE_A, &arguments)?;
        ensure!(joined.status.success(), "{joined:?}");
        self.pair.start(NODE_A)?;
        self.wait_until_all_vote()?;
        // The heartbeat key is rotated, so the lost machine's key is useless and both current nodes share the new one.
        let [a, b] = [self.heartbeat_key(NODE_A)?, self.heartbeat_key(NODE_B)?];
        ensure!(a == b && a != lost);
        self.wait_until_fully_redundant(NODE_A)?;
        self.wait_until_fully_redundant(NODE_B)
    }

    fn heartbeat_key(&self, member: Member) -> Result<String> {
        let file = self.pair.member_dir(member).join("identity/heartbeat.key");
        Ok(fs::read_to_string(file)?)
    }

    /// Removes the active node, and checks that its peer takes over and no longer lists it.
    fn remove_active_node(&mut self) -> Result<()> {
        let (active, other) = if self.ha_status(NODE_A)?.is_active() {
            (NODE_A, NODE_B)
        } else {
            (NODE_B, NODE_A)
        };
        let refused = self.cluster_command(other, &["remove", active.name()])?;
        ensure!(
            refused.status.code() == Some(EXIT_NEEDS_FORCE_FLAG),
            "{refused:?}"
        );
        let removed = self.cluster_command(other, &["remove", active.name(), "--force"])?;
        ensure!(removed.status.success(), "{removed:?}");
        self.expect_removed(active, &format!("by uid 0 on {}", other.name()))?;
        wait::until_true("the other node to be active", || {
            Ok(self.ha_status(other)?.is_active())
        })?;
        self.wait_for_voters(other, &[other.name(), "w"])?;
        let shown = self.show(other, "ha")?.to_string();
        let name = format!("\"{}\"", active.name());
        ensure!(
            !shown.contains(&name),
            "the removed node is counted: {shown}"
        );
        // The removed node must not start again.
        self.pair.start(active)?;
        ensure!(self.pair.wait_for_exit(active)?.code() == Some(EXIT_REMOVED_FROM_CLUSTER));
        Ok(())
    }

    /// Waits for a removed member to exit, and checks its exit code and final log lines.
    fn expect_removed(&mut self, member: Member, by: &str) -> Result<()> {
        let end = self.pair.wait_for_exit(member)?;
        let log = self.pair.log_tail(member, 5);
        ensure!(
            end.code() == Some(EXIT_REMOVED_FROM_CLUSTER),
            "{end}: {log}"
        );
        ensure!(
            log.contains(by) && log.contains("tandem cluster join"),
            "{log}"
        );
        Ok(())
    }

    fn wait_until_all_vote(&self) -> Result<()> {
        self.wait_for_voters(NODE_A, &["a", "b", "w"])?;
        self.wait_for_voters(NODE_B, &["a", "b", "w"])
    }

    /// Waits until `member` lists exactly `names` as voters of both groups, and has a leader.
    fn wait_for_voters(&self, member: Member, names: &[&str]) -> Result<()> {
        let what = format!("{names:?} to vote, as {} sees it", member.name());
        let waited = wait::until_true(&what, || {
            let status = self.cluster_status(member)?;
            let members = status.get("members").and_then(Value::as_array);
            let members: Vec<_> = members.into_iter().flatten().collect();
            let word =
                |of: &Value, key: &str| of.get(key).and_then(Value::as_str).map(str::to_owned);
            let known: Vec<_> = members.iter().filter_map(|of| word(of, "name")).collect();
            let vote = |of: &&Value| {
                ["control", "state"]
                    .iter()
                    .all(|group| word(of, group).as_deref() == Some("voter"))
            };
            ensure!(known == names, "{status}");
            ensure!(members.iter().all(vote), "{status}");
            Ok(self.control_leader(member)?.is_some())
        });
        waited.with_context(|| {
            let words = Member::ALL.map(|member| self.pair.log_tail(member, 15));
            format!("w:\n{}\na:\n{}\nb:\n{}", words[0], words[1], words[2])
        })
    }

    fn wait_until_fully_redundant(&self, member: Member) -> Result<()> {
        wait::until_true("the pair to be protected", || {
            let ha = self.show(member, "ha")?;
            let verdict = ha.get("verdict").and_then(Value::as_str);
            ensure!(verdict == Some("protected"), "{ha}");
            Ok(true)
        })
    }

    /// Waits until both nodes report `expected` as their policy for a lost quorum.
    fn wait_for_quorum_policy(&self, expected: &str) -> Result<()> {
        for node in [NODE_A, NODE_B] {
            wait::until_true(&format!("{expected} to decide on {}", node.name()), || {
                let cluster = self.show(node, "cluster")?;
                let decides = cluster.pointer("/quorum/without_quorum");
                ensure!(
                    decides.and_then(Value::as_str) == Some(expected),
                    "{cluster}"
                );
                Ok(true)
            })?;
        }
        Ok(())
    }

    fn control_leader(&self, member: Member) -> Result<Option<String>> {
        let ha = self.show(member, "ha")?;
        let leader = ha.pointer("/leaders/control").and_then(Value::as_str);
        Ok(leader.map(str::to_owned))
    }

    fn create_join_token(&self, member: Member, args: &[&str]) -> Result<String> {
        let output = self.cluster_command(member, args)?;
        ensure!(output.status.success(), "{output:?}");
        let reply: Value = serde_json::from_slice(&output.stdout)?;
        let token = reply.get("token").and_then(Value::as_str);
        Ok(token.context("there is a token")?.to_owned())
    }

    fn cluster_status(&self, member: Member) -> Result<Value> {
        let output = self.cluster_command(member, &["status"])?;
        Ok(serde_json::from_slice(&output.stdout)?)
    }

    /// Runs a `cluster` subcommand against a running node's API socket.
    fn cluster_command(&self, member: Member, args: &[&str]) -> Result<Output> {
        let mut command = self.pair.cli_command(&["cluster"]);
        command.args(args).arg("--json");
        command.arg("--socket").arg(self.socket(member));
        Ok(command.output()?)
    }

    /// Runs `cluster init` or `cluster join` on the member's host.
    fn run_init_or_join(&self, member: Member, arguments: &[&str]) -> Result<Output> {
        self.run_init_or_join_in_directory(member, &self.pair.member_dir(member), arguments)
    }

    fn run_init_or_join_in_directory(
        &self,
        member: Member,
        home: &Path,
        arguments: &[&str],
    ) -> Result<Output> {
        let mut command = Command::new(TANDEM_BINARY);
        command.arg("cluster").args(arguments).arg("--json");
        command.arg("--directory").arg(home);
        command.arg("--data-directory").arg(home.join("data"));
        command.stdin(Stdio::null());
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let child = self.pair.host(member).spawn(command)?;
        Ok(child.wait_with_output()?)
    }

    /// Deletes a member's `node.toml`, identity and data, as on a new machine.
    fn wipe_member(&self, member: Member) -> Result<()> {
        let home = self.pair.member_dir(member);
        fs::remove_file(home.join("node.toml"))?;
        fs::remove_dir_all(home.join("identity"))?;
        Ok(fs::remove_dir_all(home.join("data"))?)
    }

    fn socket(&self, member: Member) -> PathBuf {
        self.pair.member_dir(member).join("data/tandem.sock")
    }

    fn observer(&self, member: Member) -> ShowClient {
        ShowClient::new(TANDEM_BINARY.as_ref(), &self.socket(member))
    }

    fn ha_status(&self, member: Member) -> Result<HaView> {
        Ok(self.observer(member).ha_status()?)
    }

    fn show(&self, member: Member, view: &str) -> Result<Value> {
        Ok(self.observer(member).show(view)?)
    }
}

/// The `--ha-link` argument of a node: its own address and its peer's.
const fn ha_link_argument(side: Side) -> &'static str {
    match side {
        Side::A => "ha0=198.18.0.1:7401,198.18.0.2:7401",
        Side::B => "ha0=198.18.0.2:7401,198.18.0.1:7401",
    }
}

/// The error message in the JSON output of a refused command.
fn error_message(output: &Output) -> Result<String> {
    let reply: Value = serde_json::from_slice(&output.stdout)?;
    let what = reply.pointer("/error/what").and_then(Value::as_str);
    Ok(what.context("an error has words")?.to_owned())
}
