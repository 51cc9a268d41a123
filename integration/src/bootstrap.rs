//! Builds a cluster with `cluster init` and `cluster join`, including its certificates.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::{Arbiter, Side};
use serde_json::Value;

use crate::{Files, Pair, wait};

impl Pair {
    /// Node A alone, which has founded the cluster and is active.
    pub fn founded(sandbox: &Sandbox, program: &str) -> Result<Self> {
        Self::founded_on(sandbox, program, &|_, text| text.to_owned())
    }

    /// The same, with files that `edit` has changed.
    pub fn founded_on(
        sandbox: &Sandbox,
        program: &str,
        edit: &dyn Fn(&str, &str) -> String,
    ) -> Result<Self> {
        let files = Files {
            arbiter: Arbiter::Freeze,
            edit,
            ..Files::default()
        };
        let mut pair = Self::prepare(sandbox, program, files)?;
        let site = pair.home(Member::Node(Side::A)).join("site.conf");
        let site = site.to_str().context("a path in Unicode")?;
        let init = ["init", "--cluster", "lab", "--router", "pair"];
        pair.make(Side::A, &[&init[..], &["--configuration", site]].concat())?;
        pair.start(Member::Node(Side::A))?;
        pair.active(Side::A)?;
        Ok(pair)
    }

    /// Machine B becomes the second member, and the pair is protected, while A runs on.
    pub fn second_joins(&mut self) -> Result<()> {
        let process = self.process_id(Member::Node(Side::A))?;
        self.second_is_started()?;
        self.ready()?;
        for side in Side::BOTH {
            self.verdict(side, "protected")?;
        }
        ensure!(self.process_id(Member::Node(Side::A))? == process);
        Ok(())
    }

    /// Machine B becomes the second member, whatever comes of it then.
    pub fn second_is_started(&mut self) -> Result<()> {
        let printed = wait::until("a token", || {
            let printed = self.tell(Side::A, &["cluster", "token", "--json"])?;
            ensure!(printed.exit == Some(0), "{}", printed.text);
            Ok(Some(printed.text))
        })?;
        let reply: Value = serde_json::from_str(&printed)?;
        let token = reply.get("token").and_then(Value::as_str);
        self.make(Side::B, &["join", "--token", token.context("a token")?])?;
        self.start(Member::Node(Side::B))?;
        wait::until_true("the second member", || {
            Ok(self.members(Side::A)? == ["a", "b"])
        })
    }

    /// Names of the members, as a node lists them.
    pub fn members(&self, side: Side) -> Result<Vec<String>> {
        let listed = self.listed(side)?;
        Ok(listed.into_iter().map(|(name, _)| name).collect())
    }

    /// The number of `of`, as `side` lists it.
    pub fn member(&self, side: Side, of: Side) -> Result<u64> {
        let mut listed = self.listed(side)?.into_iter();
        let found = listed.find(|(name, _)| name == of.name());
        Ok(found.context("it is a member")?.1)
    }

    /// Names and numbers.
    fn listed(&self, side: Side) -> Result<Vec<(String, u64)>> {
        let printed = self.tell(side, &["cluster", "status", "--json"])?;
        let reply: Value = serde_json::from_str(&printed.text)?;
        let members = reply.get("members").and_then(Value::as_array);
        let each = |member: &Value| {
            let name = member.get("name")?.as_str()?.to_owned();
            Some((name, member.get("id")?.as_u64()?))
        };
        Ok(members.into_iter().flatten().filter_map(each).collect())
    }

    /// Makes a machine a member: its `node.toml` and its certificate, in place of the laboratory's files.
    fn make(&self, side: Side, words: &[&str]) -> Result<()> {
        let home = self.home(Member::Node(side));
        std::fs::remove_file(home.join("node.toml"))?;
        let (own, peer) = (side.ha0(), side.other().ha0());
        let link = format!("ha0={own}:7401,{peer}:7401,ha0");
        let address = format!("{own}:7400");
        let mut command = self.client(&["cluster"]);
        command.args(words);
        command.args(["--node", side.name(), "--address", &address]);
        command.args(["--ha-link", &link, "--directory"]).arg(&home);
        command.arg("--data-directory").arg(home.join("data"));
        // The authority is asked over the network of the machine.
        let host = self.host(Member::Node(side));
        let output = host.run(move || Command::output(&mut command))??;
        ensure!(output.status.success(), "{output:?}");
        let file = home.join("node.toml");
        let text = std::fs::read_to_string(&file)?;
        let socket = self.socket(side);
        let socket = format!("api-socket = \"{}\"\n", socket.display());
        Ok(std::fs::write(file, socket + &text)?)
    }
}
