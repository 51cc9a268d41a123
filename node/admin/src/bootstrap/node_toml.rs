//! Reads `node.toml`, and generates it for `init` and `join`.

use std::path::Path;

use anyhow::{Context, bail};
use cli::HaLinkArg;
use config::bootstrap;
use config::bootstrap::Bootstrap;
use config::text_file::MAX_BOOTSTRAP_BYTES;
use raft::{Member, TimerSettings};
use review::problem_lines;
use toml_edit::{Array, ArrayOfTables, DocumentMut, Table, value};
use types::{MemberKind, MembershipVersion};

/// Marks the start of the member list in node.toml, which the running member keeps up to date.
pub(super) const MEMBERS_BEGIN_MARKER: &str =
    "# members begin: kept as the cluster has agreed, do not edit\n";
pub(super) const MEMBERS_END_MARKER: &str = "# members end\n";

pub(super) struct NodeToml<'a> {
    pub(super) cluster: &'a str,
    pub(super) router: &'a str,
    pub(super) member_name: &'a str,
    pub(super) kind: MemberKind,
    pub(super) data_directory: &'a Path,
    pub(super) initial_configuration: Option<&'a Path>,
    pub(super) ha_links: &'a [HaLinkArg],
    pub(super) members: &'a [Member],
    pub(super) membership_version: MembershipVersion,
    pub(super) raft_timers: TimerSettings,
}

impl NodeToml<'_> {
    pub(super) fn render_checked(&self) -> anyhow::Result<String> {
        let text = self.render();
        check(&text)?;
        Ok(text)
    }

    fn render(&self) -> String {
        let is_node = self.kind == MemberKind::Node;
        let mut root = Table::from_iter([
            ("cluster", self.cluster),
            ("router", self.router),
            ("node", self.member_name),
        ]);
        let text = |path: &Path| path.display().to_string();
        root.insert("data-directory", value(text(self.data_directory)));
        let configuration = self.initial_configuration.map(text);
        root.extend(configuration.map(|path| ("configuration", path)));
        for (key, ms) in [
            ("rtt-ms", self.raft_timers.max_member_rtt_ms),
            ("election-timeout-ms", self.raft_timers.election_timeout_ms),
        ] {
            if ms != 0 {
                root.insert(key, value(i64::from(ms)));
            }
        }
        let mut tls = Table::from_iter([
            ("ca", "identity/ca.pem"),
            ("certificate", "identity/member.pem"),
            ("key", "identity/member.pem"),
        ]);
        if is_node {
            root.insert("heartbeat-key-file", value("identity/heartbeat.key"));
            tls.insert("authority-key", value("identity/ca-key.pem"));
        }
        root.insert("tls", tls.into());
        if is_node {
            let links: ArrayOfTables = self.ha_links.iter().map(ha_link_table).collect();
            root.insert("ha-link", links.into());
        }
        let settings = DocumentMut::from(root);
        let members = render_members(self.members, self.membership_version);
        let links = if self.ha_links.is_empty() {
            render_default_ha_links(self.member_name, self.members)
        } else {
            String::new()
        };
        format!("# Made by `tandem cluster`.\n{settings}\n{links}{members}")
    }
}

/// The default HA links of the member `name` as TOML tables. A witness and a single node have none.
pub(super) fn render_default_ha_links(name: &str, members: &[Member]) -> String {
    let table = |link: bootstrap::HaLink| {
        let (name, local, remote, device) =
            (link.name.to_string(), link.local, link.remote, link.device);
        ha_link_table(&HaLinkArg {
            name,
            local,
            remote,
            device,
        })
    };
    let links: ArrayOfTables = plan::cluster::default_ha_links(name, members)
        .into_iter()
        .map(table)
        .collect();
    let text = DocumentMut::from(Table::from_iter([("ha-link", links)])).to_string();
    if text.is_empty() { text } else { text + "\n" }
}

fn ha_link_table(link: &HaLinkArg) -> Table {
    let mut table = Table::from_iter([
        ("name", link.name.clone()),
        ("local", link.local.to_string()),
        ("remote", link.remote.to_string()),
    ]);
    table.extend(link.device.as_deref().map(|device| ("device", device)));
    table
}

fn member_table(member: &Member) -> Table {
    let addresses: Array = member.addresses.iter().map(ToString::to_string).collect();
    Table::from_iter([
        ("id", value(i64::from(member.id.0))),
        ("name", value(member.name.as_str())),
        ("kind", value(member.kind.as_str())),
        ("addresses", value(addresses)),
    ])
}

/// Renders the member list of node.toml between its marker comments, which released builds also search for.
pub(super) fn render_members(members: &[Member], membership_version: MembershipVersion) -> String {
    let mut document = DocumentMut::new();
    if membership_version.is_committed() {
        let table = Table::from_iter([("edition", membership_version.to_string())]);
        document.insert("membership", table.into());
    }
    let tables: ArrayOfTables = members.iter().map(member_table).collect();
    document.insert("member", tables.into());
    format!("{MEMBERS_BEGIN_MARKER}{document}\n{MEMBERS_END_MARKER}")
}

pub(super) fn check(text: &str) -> anyhow::Result<()> {
    if let Err(problems) = bootstrap::read(text) {
        let list = problem_lines(&problems);
        bail!("node.toml would not be valid:\n{list}");
    }
    Ok(())
}

pub fn read_bootstrap(file: &Path) -> anyhow::Result<Bootstrap> {
    let text = cli::read_regular_file(file, MAX_BOOTSTRAP_BYTES)
        .with_context(|| format!("cannot read {}; name another with --config", file.display()))?;
    let bootstrap = bootstrap::read(&text).map_err(|problems| {
        let list = problem_lines(&problems);
        anyhow::anyhow!("{} is not valid:\n{list}", file.display())
    })?;
    let directory = file.parent().unwrap_or(Path::new("."));
    Ok(bootstrap.resolve_paths(directory))
}

#[cfg(test)]
pub(super) mod tests {
    use types::{Name, NodeId};

    use super::*;

    pub(in crate::bootstrap) const MEMBERSHIP_VERSION: MembershipVersion = MembershipVersion {
        generation: 1,
        index: 40,
    };

    pub(in crate::bootstrap) fn sample_member(id: u8, name: &str, kind: MemberKind) -> Member {
        Member {
            id: NodeId(id),
            name: Name::from(name),
            kind,
            addresses: vec![([198, 51, 100, id], 7400).into()],
        }
    }

    pub(in crate::bootstrap) fn sample_node_toml(kind: MemberKind, members: &[Member]) -> String {
        let links = ["ha0=198.51.100.1:7401,198.51.100.2:7401,eth1"
            .parse()
            .unwrap()];
        NodeToml {
            cluster: "west-000000",
            router: "branch",
            member_name: members[0].name.as_str(),
            kind,
            data_directory: Path::new("/var/lib/tandem"),
            initial_configuration: (kind == MemberKind::Node).then_some(Path::new("a \"b\".conf")),
            ha_links: &links,
            members,
            membership_version: MEMBERSHIP_VERSION,
            raft_timers: TimerSettings {
                max_member_rtt_ms: 40,
                election_timeout_ms: 600,
            },
        }
        .render_checked()
        .unwrap()
    }

    #[test]
    fn generated_node_toml_parses_to_the_same_values() {
        let [a, w] = [(1, "a", MemberKind::Node), (3, "w", MemberKind::Witness)]
            .map(|(id, name, kind)| sample_member(id, name, kind));
        for members in [vec![a.clone()], vec![w.clone(), a.clone()]] {
            let kind = members[0].kind;
            let read = bootstrap::read(&sample_node_toml(kind, &members)).unwrap();
            assert_eq!(read.cluster_name.as_str(), "west-000000");
            assert_eq!(read.members.len(), members.len());
            assert_eq!(read.membership_version, MEMBERSHIP_VERSION);
            assert_eq!(read.max_member_rtt_ms, 40);
            let timeout = read.election_timeout.map(|timeout| timeout.as_millis());
            assert_eq!(timeout, Some(600));
            assert_eq!(read.is_witness(), kind == MemberKind::Witness);
            assert_eq!(read.ha_links.len(), usize::from(kind == MemberKind::Node));
        }
    }

    #[test]
    fn invalid_router_name_is_rejected_before_node_toml_is_written() {
        let refused = NodeToml {
            cluster: "west",
            router: "two words",
            member_name: "a",
            kind: MemberKind::Node,
            data_directory: Path::new("/var/lib/tandem"),
            initial_configuration: None,
            ha_links: &[],
            members: &[sample_member(1, "a", MemberKind::Node)],
            membership_version: types::MembershipVersion::default(),
            raft_timers: TimerSettings::default(),
        }
        .render_checked()
        .unwrap_err();
        assert!(refused.to_string().contains("two words"), "{refused}");
    }
}
