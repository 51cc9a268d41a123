//! The description of a router: its members, timers, configuration and `node.toml`.

use std::fmt::{self, Write as _};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::Value;

use super::{Instance, SiteSpec};
use crate::cluster::Member;
use crate::host::Host;
use crate::topology::files::{RaftListenLinks, site_config};
use crate::topology::pair_witness::WITNESS_ADDRESS;
use crate::topology::{QuorumMode, RedundancyGroupLayout, Side, SiteOptions};

/// The TCP port for Raft connections between members.
const RAFT_PORT: u16 = 7400;
/// The UDP port for heartbeats between the nodes.
const HEARTBEAT_PORT: u16 = 7401;

/// A function that returns the reply of the node at a socket to `show VIEW --json`.
pub type ShowFunction = fn(&Path, &str) -> Result<Value>;

/// The description of a router. By default it is the router `pair`, with two nodes, a witness and the lab's
/// configuration.
#[derive(Clone, Debug)]
#[must_use]
pub struct RouterSpec {
    pub(super) program: PathBuf,
    pub(super) options: SiteOptions,
    pub(super) show: Option<ShowFunction>,
    cluster: String,
    name: String,
    /// The name of the only node of a router that has no HA network.
    only_node: Option<String>,
    is_ha_link_bound: bool,
    has_direct_ha_link: bool,
    source: ConfigSource,
    config_edits: Vec<Edit>,
    node_keys: String,
    node_sections: String,
    node_toml_edits: Vec<Edit>,
}

#[derive(Clone, Debug)]
enum ConfigSource {
    Lab,
    Text(String),
    /// The output of `tandem setup` with these options.
    Setup(String),
}

#[derive(Clone)]
struct Edit(Arc<dyn Fn(&str) -> String + Send + Sync>);

impl fmt::Debug for Edit {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Edit")
    }
}

impl RouterSpec {
    /// The default router, whose members run `program`.
    pub fn new(program: impl Into<PathBuf>) -> Self {
        Self {
            program: program.into(),
            options: SiteOptions::default(),
            show: None,
            cluster: "lab".to_owned(),
            name: "pair".to_owned(),
            only_node: None,
            is_ha_link_bound: true,
            has_direct_ha_link: true,
            source: ConfigSource::Lab,
            config_edits: Vec::new(),
            node_keys: String::new(),
            node_sections: String::new(),
            node_toml_edits: Vec::new(),
        }
    }

    /// Sets the names of the cluster and of the router.
    pub fn named(mut self, cluster: &str, router: &str) -> Self {
        (self.cluster, self.name) = (cluster.to_owned(), router.to_owned());
        self
    }

    /// Makes `node` the only member. It needs no HA network.
    pub fn standalone(mut self, node: &str) -> Self {
        self.only_node = Some(node.to_owned());
        self.quorum(QuorumMode::SingleNode)
    }

    /// Replaces all timers and other options.
    pub fn options(mut self, options: SiteOptions) -> Self {
        self.options = options;
        self
    }

    /// Selects the members, and what the nodes do without a quorum.
    pub fn quorum(mut self, mode: QuorumMode) -> Self {
        self.options.quorum_mode = mode;
        self
    }

    /// Sets the advertisement interval in the lab's configuration, or in the output of [`RouterSpec::setup`].
    pub fn vrrp_interval_ms(mut self, interval_ms: u16) -> Self {
        self.options.vrrp_interval_ms = interval_ms;
        self
    }

    /// Sets the Raft election timeout of every member.
    pub fn election_timeout(mut self, timeout: Duration) -> Self {
        self.options.election_timeout_ms = timeout.as_millis().try_into().ok();
        self
    }

    /// Sets the redundancy groups of the lab's configuration.
    pub fn groups(mut self, layout: RedundancyGroupLayout) -> Self {
        self.options.group_layout = layout;
        self
    }

    /// Replaces the lab's configuration with `text`.
    pub fn config(mut self, text: &str) -> Self {
        self.source = ConfigSource::Text(text.to_owned());
        self
    }

    /// Replaces the lab's configuration with the output of `tandem setup OPTIONS`.
    pub fn setup(mut self, options: &str) -> Self {
        self.source = ConfigSource::Setup(options.to_owned());
        self
    }

    /// Changes the text of the configuration. Edits and additions apply in order.
    pub fn edit_config(mut self, edit: impl Fn(&str) -> String + Send + Sync + 'static) -> Self {
        self.config_edits.push(Edit(Arc::new(edit)));
        self
    }

    /// Appends `text` to the configuration.
    pub fn more_config(self, text: &str) -> Self {
        let more = text.to_owned();
        self.edit_config(move |text| [text, &more].concat())
    }

    /// Appends `lines` to the configuration, as [`authority_config`] expands them.
    pub fn settings(self, lines: &str) -> Self {
        self.more_config(&authority_config(lines))
    }

    /// Adds top-level keys to each node's `node.toml`.
    pub fn node_keys(mut self, lines: &str) -> Self {
        self.node_keys.extend([lines, "\n"]);
        self
    }

    /// Sets `fast-path` in each node's `node.toml`.
    pub fn fast_path(self, mode: &str) -> Self {
        self.node_keys(&format!("fast-path = \"{mode}\""))
    }

    /// Appends TOML tables to each node's `node.toml`, with `{node}` replaced by the node's name.
    pub fn node_sections(mut self, text: &str) -> Self {
        self.node_sections.extend(["\n", text]);
        self
    }

    /// Changes the text of each member's `node.toml`, including the witness's.
    pub fn edit_node_toml(mut self, edit: impl Fn(&str) -> String + Send + Sync + 'static) -> Self {
        self.node_toml_edits.push(Edit(Arc::new(edit)));
        self
    }

    /// Makes `cluster init` and `cluster join` name no device for the HA link, as `tandem setup` suggests.
    pub fn unbound_ha_link(mut self) -> Self {
        self.is_ha_link_bound = false;
        self
    }

    /// Leaves the direct cable unused. The nodes then have one HA link through a switch, as after `tandem setup`.
    pub fn switched_ha_link_only(mut self) -> Self {
        self.has_direct_ha_link = false;
        self
    }

    /// Answers `show` commands with `show`, instead of starting the program for each.
    pub fn show_with(mut self, show: ShowFunction) -> Self {
        self.show = Some(show);
        self
    }

    /// A site with this router, to which hosts and segments can be added.
    pub fn site(self) -> SiteSpec {
        self.into()
    }

    /// Places `member` on `host`, with a subdirectory of `directory` that is named after the host. Writes no file.
    pub fn instance(&self, member: Member, host: &Host, directory: &Path) -> Instance {
        Instance::new(self.clone(), member, host, directory.join(host.name()))
    }

    /// Places `member` on `host` as [`RouterSpec::instance`] does, and writes its files.
    pub fn install(&self, member: Member, host: &Host, directory: &Path) -> Result<Instance> {
        let instance = self.instance(member, host, directory);
        instance.write_files().map(|()| instance)
    }

    /// The text of the initial configuration.
    pub fn config_text(&self) -> Result<String> {
        let text = match &self.source {
            ConfigSource::Lab => site_config(&self.name, &self.sides(), self.options),
            ConfigSource::Text(text) => text.clone(),
            ConfigSource::Setup(options) => {
                let output = Command::new(&self.program)
                    .args(["setup", "--output", "-"])
                    .args(options.split_whitespace())
                    .output()?;
                ensure!(output.status.success(), "tandem setup failed: {output:?}");
                let interval = format!("interval {}", self.options.vrrp_interval_ms);
                String::from_utf8(output.stdout)?.replace("interval 100", &interval)
            }
        };
        Ok(apply_edits(&self.config_edits, text))
    }

    /// The `node.toml` of `member`, whose directory is `home`, for a cluster without certificates.
    pub fn node_toml(&self, member: Member, home: &Path) -> String {
        let Self { cluster, name, .. } = self;
        let (node, directory) = (self.member_name(member), home.display());
        let mut text = format!(
            "cluster = \"{cluster}\"\nrouter = \"{name}\"\nnode = \"{node}\"\ninsecure-lab = true\n\
             data-directory = \"{directory}/data\"\napi-socket = \"{directory}/tandem.sock\"\n"
        );
        if let Some(timeout) = self.options.election_timeout_ms {
            let _infallible = writeln!(text, "election-timeout-ms = {timeout}");
        }
        if let Member::Node(_) = member {
            let _infallible = writeln!(text, "configuration = \"{directory}/site.conf\"");
        }
        text += &self.member_tables();
        if let Member::Node(side) = member
            && self.sides().len() == 2
        {
            let links = [
                ("ha0", Side::switched_ha_address as fn(Side) -> Ipv4Addr),
                ("ha1", Side::direct_ha_address),
            ];
            for (name, address) in links
                .into_iter()
                .take(1 + usize::from(self.has_direct_ha_link))
            {
                let [local, remote] = [side, side.other()].map(address);
                let _infallible = write!(
                    text,
                    "\n[[ha-link]]\nname = \"{name}\"\nlocal = \"{local}:{HEARTBEAT_PORT}\"\n\
                     remote = \"{remote}:{HEARTBEAT_PORT}\"\ndevice = \"{name}\"\n"
                );
            }
        }
        text += &self.options.quorum_mode.node_toml_ha_section();
        self.extend_node_toml(member, &text)
    }

    /// Applies the additions and edits of this description to the `node.toml` of `member`.
    pub(super) fn extend_node_toml(&self, member: Member, text: &str) -> String {
        let text = match member {
            Member::Node(side) => {
                let sections = self.node_sections.replace("{node}", side.name());
                [&self.node_keys, text, &sections].concat()
            }
            Member::Witness => text.to_owned(),
        };
        apply_edits(&self.node_toml_edits, text)
    }

    /// The arguments of `cluster init` that name the cluster and the router.
    pub(super) fn init_arguments(&self) -> [&str; 5] {
        ["init", "--cluster", &self.cluster, "--router", &self.name]
    }

    /// The arguments of `cluster init` and `cluster join` that describe `member`.
    pub(super) fn member_arguments(&self, member: Member) -> Vec<String> {
        let own = self.ha_address(member);
        let mut line = format!(
            "--node {} --address {own}:{RAFT_PORT}",
            self.member_name(member)
        );
        if let (Member::Node(side), None) = (member, &self.only_node) {
            let peer = side.other().switched_ha_address();
            let device = if self.is_ha_link_bound { ",ha0" } else { "" };
            let _infallible = write!(
                line,
                " --ha-link ha0={own}:{HEARTBEAT_PORT},{peer}:{HEARTBEAT_PORT}{device}"
            );
        }
        line.split(' ').map(str::to_owned).collect()
    }

    fn member_tables(&self) -> String {
        let members = self.options.quorum_mode.members();
        let by_id = [
            Member::Node(Side::A),
            Member::Node(Side::B),
            Member::Witness,
        ];
        let mut text = String::new();
        for (id, member) in (1..).zip(by_id).filter(|(_, it)| members.contains(it)) {
            let (name, kind) = (self.member_name(member), member.kind());
            let direct = match (member, self.options.raft_links) {
                (Member::Node(side), RaftListenLinks::OnBothLinks) if self.has_direct_ha_link => {
                    format!(", \"{}:{RAFT_PORT}\"", side.direct_ha_address())
                }
                _ => String::new(),
            };
            let _infallible = write!(
                text,
                "\n[[member]]\nid = {id}\nname = \"{name}\"\nkind = \"{kind}\"\n\
                 addresses = [\"{}:{RAFT_PORT}\"{direct}]\n",
                self.ha_address(member)
            );
        }
        text
    }

    fn member_name(&self, member: Member) -> &str {
        self.only_node.as_deref().unwrap_or(member.name())
    }

    fn ha_address(&self, member: Member) -> Ipv4Addr {
        match (&self.only_node, member) {
            (Some(_), _) => Ipv4Addr::LOCALHOST,
            (None, Member::Node(side)) => side.switched_ha_address(),
            (None, Member::Witness) => WITNESS_ADDRESS,
        }
    }

    /// The sides of the [`PairNetwork`](crate::topology::PairNetwork) on which the router has a node.
    fn sides(&self) -> Vec<Side> {
        match &self.only_node {
            Some(node) => Side::BOTH
                .into_iter()
                .filter(|it| it.name() == node)
                .collect(),
            None => self.options.quorum_mode.deployed_nodes().to_vec(),
        }
    }
}

fn apply_edits(edits: &[Edit], text: String) -> String {
    edits.iter().fold(text, |text, Edit(edit)| edit(&text))
}

/// Prefixes each of `lines` with `config authority`. A line that contains `NODE` is repeated for nodes a and b.
pub fn authority_config(lines: &str) -> String {
    let mut text = String::new();
    for line in lines.lines() {
        let count = if line.contains("NODE") { 2 } else { 1 };
        for side in Side::BOTH.into_iter().take(count) {
            text.extend([
                "config authority ",
                &line.replace("NODE", side.name()),
                "\n",
            ]);
        }
    }
    text
}
