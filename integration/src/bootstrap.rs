//! Builds a cluster with `cluster init` and `cluster join`, including its certificates.

use anyhow::{Context as _, Result, ensure};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::site::RouterSpec;
use lab::topology::{QuorumMode, Side};
use serde_json::Value;

use crate::{Pair, router_running, wait};

impl Pair {
    /// Creates a cluster without a witness by `cluster init` on node A, and waits until that node is active.
    pub fn bootstrap(sandbox: &Sandbox, router: RouterSpec) -> Result<Self> {
        let mut pair = Self::build(sandbox, router.quorum(QuorumMode::Freeze))?;
        pair.node(Side::A).init_cluster()?;
        pair.start(Member::Node(Side::A))?;
        pair.wait_until_active(Side::A)?;
        Ok(pair)
    }

    /// Like [`Pair::bootstrap`], with the default router of `program`.
    pub fn bootstrap_first_node(sandbox: &Sandbox, program: &str) -> Result<Self> {
        Self::bootstrap(sandbox, router_running(program))
    }

    /// Like [`Pair::bootstrap`], with the configuration that `rewrite` makes of the name and text of `site.conf`.
    pub fn bootstrap_with_edited_files(
        sandbox: &Sandbox,
        program: &str,
        rewrite: &dyn Fn(&str, &str) -> String,
    ) -> Result<Self> {
        let router = router_running(program);
        let text = rewrite("site.conf", &router.config_text()?);
        Self::bootstrap(sandbox, router.config(&text))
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
        self.node(Side::B).join_cluster(self.node(Side::A))?;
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
}
