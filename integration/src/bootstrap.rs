//! Builds a cluster with `cluster init` and `cluster join`, including its certificates.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::{QuorumMode, Side};
use serde_json::Value;

use crate::{Pair, PairOptions, wait};

impl Pair {
    /// Bootstraps a cluster on node A alone, and waits until that node is active.
    pub fn bootstrap_first_node(sandbox: &Sandbox, program: &str) -> Result<Self> {
        Self::bootstrap_with_edited_files(sandbox, program, &|_, text| text.to_owned())
    }

    /// Bootstraps a cluster on node A with configuration files changed by `edit_file`, and waits until that node is
    /// active.
    pub fn bootstrap_with_edited_files(
        sandbox: &Sandbox,
        program: &str,
        rewrite_generated_file: &dyn Fn(&str, &str) -> String,
    ) -> Result<Self> {
        let files = PairOptions {
            quorum_mode: QuorumMode::Freeze,
            rewrite_generated_file,
            ..PairOptions::default()
        };
        let mut pair = Self::build_without_starting(sandbox, program, files)?;
        let site = pair.member_dir(Member::Node(Side::A)).join("site.conf");
        let site = site.to_str().context("a path in Unicode")?;
        let init = ["init", "--cluster", "lab", "--router", "pair"];
        pair.run_cluster_setup(Side::A, &[&init[..], &["--configuration", site]].concat())?;
        pair.start(Member::Node(Side::A))?;
        pair.wait_until_active(Side::A)?;
        Ok(pair)
    }

    /// Joins node B and waits until `show ha` on both nodes reports "protected" (full redundancy). Checks that node A
    /// does not restart.
    pub fn join_second_node(&mut self) -> Result<()> {
        let process = self.process_id(Member::Node(Side::A))?;
        self.start_second_node()?;
        self.wait_until_ready()?;
        for side in Side::BOTH {
            self.wait_for_ha_verdict(side, "protected")?;
        }
        ensure!(self.process_id(Member::Node(Side::A))? == process);
        Ok(())
    }

    /// Joins and starts node B, and waits only until node A lists it as a member.
    pub fn start_second_node(&mut self) -> Result<()> {
        let printed = wait::until("a token", || {
            let printed = self.run_cli(Side::A, &["cluster", "token", "--json"])?;
            ensure!(printed.exit_code == Some(0), "{}", printed.text);
            Ok(Some(printed.text))
        })?;
        let reply: Value = serde_json::from_str(&printed)?;
        let token = reply.get("token").and_then(Value::as_str);
        self.run_cluster_setup(Side::B, &["join", "--token", token.context("a token")?])?;
        self.start(Member::Node(Side::B))?;
        wait::until_true("the second member", || {
            Ok(self.member_names(Side::A)? == ["a", "b"])
        })
    }

    /// The names of the cluster members in `cluster status` on node `side`.
    pub fn member_names(&self, side: Side) -> Result<Vec<String>> {
        let listed = self.listed_members(side)?;
        Ok(listed.into_iter().map(|(name, _)| name).collect())
    }

    /// The member ID of `of`, as the node on `side` lists it.
    pub fn member_id(&self, side: Side, of: Side) -> Result<u64> {
        let mut listed = self.listed_members(side)?.into_iter();
        let found = listed.find(|(name, _)| name == of.name());
        Ok(found.context("it is a member")?.1)
    }

    /// The name and ID of each member in `cluster status` on `side`.
    fn listed_members(&self, side: Side) -> Result<Vec<(String, u64)>> {
        let printed = self.run_cli(side, &["cluster", "status", "--json"])?;
        let reply: Value = serde_json::from_str(&printed.text)?;
        let members = reply.get("members").and_then(Value::as_array);
        let each = |member: &Value| {
            let name = member.get("name")?.as_str()?.to_owned();
            Some((name, member.get("id")?.as_u64()?))
        };
        Ok(members.into_iter().flatten().filter_map(each).collect())
    }

    /// Runs `cluster init` or `cluster join` on a node, which creates its certificate and replaces the lab's
    /// `node.toml`.
    /// Checks that the LAN and WAN devices of a node are closed to its Linux, now and at the next boot.
    pub fn expect_closed_ports(&self, side: Side) -> Result<()> {
        let member = Member::Node(side);
        let at_boot = std::fs::read_to_string(self.member_dir(member).join("node.sysctl"))?;
        for device in ["lan0", "wan0"] {
            for (key, value) in [
                (format!("net/ipv6/conf/{device}/disable_ipv6"), "1"),
                (format!("net/ipv4/conf/{device}/arp_ignore"), "8"),
            ] {
                let read = || std::fs::read_to_string(format!("/proc/sys/{key}"));
                let now = self.host(member).run(read)??;
                ensure!(now.trim() == value, "{key} is {now}");
                ensure!(
                    at_boot.contains(&format!("-{key} = {value}\n")),
                    "{at_boot}"
                );
            }
        }
        Ok(())
    }

    fn run_cluster_setup(&self, side: Side, args: &[&str]) -> Result<()> {
        let home = self.member_dir(Member::Node(side));
        std::fs::remove_file(home.join("node.toml"))?;
        let (own, peer) = (
            side.switched_ha_address(),
            side.other().switched_ha_address(),
        );
        let link = format!("ha0={own}:7401,{peer}:7401,ha0");
        let address = format!("{own}:7400");
        let mut command = self.cli_command(&["cluster"]);
        command.args(args);
        command.args(["--node", side.name(), "--address", &address]);
        command.args(["--ha-link", &link, "--directory"]).arg(&home);
        command.arg("--data-directory").arg(home.join("data"));
        // Run in the node's namespace, from which the cluster CA is reachable.
        let host = self.host(Member::Node(side));
        let output = host.run(move || Command::output(&mut command))??;
        ensure!(output.status.success(), "{output:?}");
        let file = home.join("node.toml");
        let text = std::fs::read_to_string(&file)?;
        let socket = self.api_socket(side);
        let socket = format!("api-socket = \"{}\"\n", socket.display());
        Ok(std::fs::write(file, socket + &text)?)
    }
}
