//! Reads the DNS block lists of OPNsense.

use ipnet::IpNet;

use super::{Reader, description};
use crate::site::interface::Interface;
use crate::site::parse_prefix;
use crate::source::{Node, shorten};
use crate::statement::{Statement, placeholder};

/// The lists that OPNsense offers by a short name.
const LISTS: [(&str, &str); 7] = [
    ("oisd0", "https://small.oisd.nl/domainswild"),
    ("oisd1", "https://big.oisd.nl/domainswild"),
    ("oisd2", "https://nsfw.oisd.nl/domainswild"),
    ("ag", "https://v.firebog.net/hosts/AdguardDNS.txt"),
    ("el", "https://v.firebog.net/hosts/Easylist.txt"),
    ("ep", "https://v.firebog.net/hosts/Easyprivacy.txt"),
    (
        "sb",
        "https://raw.githubusercontent.com/StevenBlack/hosts/master/hosts",
    ),
];

/// The lists `hgz001` and following.
const HAGEZI_LISTS: &str = "light multi pro pro.mini pro.plus pro.plus.mini ultimate ultimate.mini fake popupads tif \
    tif.medium tif.mini doh-vpn-proxy-bypass nosafesearch dyndns hoster anti.piracy gambling gambling.medium \
    gambling.mini social";

fn url_of(name: &str) -> String {
    let hagezi = || {
        let position = name
            .strip_prefix("hgz")?
            .parse::<usize>()
            .ok()?
            .checked_sub(1)?;
        let file = HAGEZI_LISTS.split(' ').nth(position)?;
        Some(format!(
            "https://hagezi-mirror.dnsbunker.org/wildcard/{file}.txt"
        ))
    };
    let listed = LISTS
        .iter()
        .find(|it| it.0 == name)
        .map(|it| it.1.to_owned());
    listed
        .or_else(hagezi)
        .unwrap_or_else(|| placeholder(&format!("the URL of the block list '{}'", shorten(name))))
}

/// The domain that `pattern` names, unless it is a more general regular expression.
fn domain_of(pattern: &str) -> Option<String> {
    let name = pattern.replace("\\.", ".");
    let name = name
        .trim_start_matches(['^', '*', '.'])
        .trim_end_matches('$');
    let is_plain = name
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    (is_plain && name.contains('.')).then(|| name.to_owned())
}

impl Reader<'_> {
    pub(super) fn read_block_lists(&mut self) {
        let mut nodes = self.enabled_entries("OPNsense unboundplus dnsbl blocklist");
        let older = self.root.get("OPNsense unboundplus dnsbl");
        nodes.extend(older.filter(|it| it.flag("enabled")));
        let mut number = 0;
        for node in nodes {
            let mut urls: Vec<_> = node.list("type").into_iter().map(url_of).collect();
            urls.extend(node.list("lists").into_iter().map(str::to_owned));
            let mut body = self.block_list_settings(node);
            // Tandem refuses more than 16 lists.
            for position in 0..urls
                .len()
                .clamp(usize::from(body.child("domain").is_some()), 32)
            {
                number += 1;
                let list = self
                    .site
                    .dns()
                    .add_block("block-list", &[&format!("list-{number}")]);
                list.body.clone_from(&body.body);
                if let Some(url) = urls.get(position) {
                    list.set("url", url);
                }
                body.take("domain");
            }
        }
    }

    fn block_list_settings(&mut self, node: &Node) -> Statement {
        let (mut list, notes) = (Statement::default(), &mut self.site.notes);
        list.describe(description(node));
        for pattern in node.list("blocklists|wildcards") {
            match domain_of(pattern) {
                Some(domain) => list.add_leaf("domain", &domain),
                None => notes.require_decision(&node.origin, "regular expressions block no names"),
            }
        }
        for pattern in node.list("allowlists|whitelists") {
            match domain_of(pattern) {
                Some(domain) => list.add_leaf("exception", &domain),
                None => {
                    notes.lose_reachability(&node.origin, "regular expressions exempt no names");
                }
            }
        }
        let sources: Vec<_> = node
            .list("source_nets")
            .into_iter()
            .filter_map(parse_prefix)
            .collect();
        let is_inside =
            |source: &IpNet, it: &Interface| it.all_addresses().any(|it| it.contains(source));
        let has_interfaces = sources
            .iter()
            .all(|source| self.site.interfaces.iter().any(|it| is_inside(source, it)));
        if !sources.is_empty() {
            let message = "it applies to the whole interfaces of its source networks, or to all if one has none";
            self.site.notes.changed(&node.origin, message);
        }
        for name in self.site.interface_names(|it| {
            has_interfaces && sources.iter().any(|source| is_inside(source, it))
        }) {
            list.add_leaf("interface", &name);
        }
        list
    }
}
