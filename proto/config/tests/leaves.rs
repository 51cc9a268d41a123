//! Tests that every leaf has an effect: changing it changes some validated configuration. The plan tests of
//! `node` and `frr` check that the values reach their consumers.

#![expect(clippy::unwrap_used, reason = "helpers of a test may fail it")]

use std::collections::BTreeSet;

use config::edit::{Edit, Path};
use config::schema::{Item, Kind, Leaf, walk};
use config::secrets::{mask_secrets, replace_masks_with_dummy_secrets};
use config::{Candidate, Valid, parse};
use types::stat::Metric;

const EXAMPLE_SITE_CONF: &str = include_str!("../examples/site.conf");
const EXAMPLE_PEERS_CONF: &str = include_str!("../examples/peers-shared-key.conf");
const EXAMPLE_CONFIGS: [&str; 3] = [
    EXAMPLE_SITE_CONF,
    include_str!("../examples/dual-router.conf"),
    EXAMPLE_PEERS_CONF,
];

/// Path suffixes of leaves that the leaf effect test skips. They can
/// change only together with other settings, and the rule tests cover them.
const LEAVES_SKIPPED_BY_EFFECT_TEST: &[&str] = &[
    "neighborhood <name> topology",
    "vrrp enabled",
    "mirror",
    "<name> dhcp",
    "session-processor-mode",
    "other-router",
    "gateway-on-link",
    "blackhole",
    "use-learned-routes",
    "user <name> address",
    "link-local-address",
    "multicast-group",
    "ikev2-server user <name> remote-network",
    "broadcast-relay <name> interface",
];

fn is_description_leaf(leaf: &Leaf) -> bool {
    core::ptr::eq(leaf, &raw const config::schema::DESCRIPTION)
}

#[test]
fn every_list_entry_takes_a_description() {
    let lacking: Vec<_> = walk()
        .filter(|it| matches!(it.item, Item::Branch(list) if !list.keys.is_empty() && list.item("description").is_none()))
        .map(|it| it.path).collect();
    assert!(lacking.is_empty(), "{lacking:#?}");
}

#[test]
fn every_leaf_affects_the_validated_configuration() {
    let more = site_config_with_each_fragment();
    let examples = EXAMPLE_CONFIGS.map(str::to_owned).into_iter();
    // Skip leaves that accept only one value.
    let mut unverified: BTreeSet<_> = walk()
        .filter(|it| {
            matches!(it.item, Item::Leaf(leaf) if !matches!(leaf.kind, Kind::Only(_)) && !is_description_leaf(leaf)) && !it.is_key
        })
        .map(|it| it.path)
        .collect();
    let of_peers = [EXAMPLE_PEERS_CONF, include_str!("leaves/peers.conf")].concat();
    for text in examples.chain(more).chain([of_peers]) {
        // The peers example has a placeholder secret that validation rejects.
        let tree = parse(&replace_masks_with_dummy_secrets(&mask_secrets(&text))).unwrap();
        let before = tree.validate().unwrap();
        check_off_leaves_with_effect(&tree, &before, &[Path::default()], "", &mut unverified);
    }
    unverified.retain(|path| {
        !LEAVES_SKIPPED_BY_EFFECT_TEST
            .iter()
            .any(|end| path.ends_with(end))
    });
    assert!(
        unverified.is_empty(),
        "no effect was seen of {unverified:#?}"
    );
}

/// One configuration for each paragraph of the files in `tests/leaves`: `site.conf` with that paragraph appended.
fn site_config_with_each_fragment() -> Vec<String> {
    let directory =
        std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/leaves")).unwrap();
    let files: BTreeSet<_> = directory.map(|entry| entry.unwrap().path()).collect();
    let mut texts = Vec::new();
    for file in files.iter().filter(|it| !it.ends_with("peers.conf")) {
        let text = std::fs::read_to_string(file).unwrap();
        texts.extend(
            text.split("\n\n")
                .map(|more| [EXAMPLE_SITE_CONF, more, "\n"].concat()),
        );
    }
    texts
}

/// Changes each leaf below `blocks`, which are instances of the branch at the schema path `above`, and removes the
/// leaves that have an effect from `unverified`.
fn check_off_leaves_with_effect(
    tree: &Candidate,
    before: &Valid,
    blocks: &[Path],
    above: &str,
    unverified: &mut BTreeSet<String>,
) {
    for item in blocks.first().map_or(&[][..], |block| block.branch().items) {
        let place = format!("{above}{}", item.name());
        match *item {
            Item::Leaf(leaf)
                if unverified.contains(&place)
                    && leaf_affects_validated_config(tree, before, blocks, leaf) =>
            {
                unverified.remove(&place);
            }
            Item::Leaf(_) => {}
            Item::Branch(branch) => {
                let inside = |block: &Path| {
                    let entries = if branch.keys.is_empty() {
                        vec![Vec::new()]
                    } else {
                        tree.list_entry_keys(block, branch)
                    };
                    let words = entries
                        .into_iter()
                        .map(|keys| [vec![branch.name.to_owned()], keys].concat());
                    words
                        .map(|words| block.resolve_words(&words).unwrap().path)
                        .collect::<Vec<_>>()
                };
                let inner: Vec<_> = blocks.iter().flat_map(inside).collect();
                let keys: String = branch
                    .keys
                    .iter()
                    .flat_map(|key| [" <", key.name, ">"])
                    .collect();
                check_off_leaves_with_effect(
                    tree,
                    before,
                    &inner,
                    &format!("{place}{keys} "),
                    unverified,
                );
            }
        }
    }
}

/// Whether some value of `leaf` changes the validated configuration. Some leaves must match on both nodes, so it is
/// changed in each block alone, in matching blocks of both nodes, and in all blocks.
fn leaf_affects_validated_config(
    tree: &Candidate,
    before: &Valid,
    blocks: &[Path],
    leaf: &'static Leaf,
) -> bool {
    let without_node = |path: &Path| path.to_string().replace("node b", "node a");
    let on_both_nodes = blocks.iter().map(|one| {
        blocks
            .iter()
            .filter(|it| without_node(it) == without_node(one))
            .collect()
    });
    let groups: Vec<Vec<_>> = blocks
        .iter()
        .map(|one| vec![one])
        .chain(on_both_nodes)
        .chain([blocks.iter().collect()])
        .collect();
    let changes = |group: &[&Path], value: Option<&String>| {
        let (mut unchanged, mut changed) = (tree.clone(), tree.clone());
        for block in group {
            // A container's presence may have an effect of its own, so create it in both trees.
            unchanged.apply(&Edit::Create((*block).clone())).unwrap();
            changed.apply(&Edit::Create((*block).clone())).unwrap();
            let _or_unset = changed.apply(&match value {
                Some(value) => Edit::Set((*block).clone(), leaf, value.clone()),
                None => Edit::Unset((*block).clone(), leaf, None),
            });
        }
        changed.validate().is_ok_and(|after| {
            let unchanged = unchanged.validate();
            let before = unchanged.as_ref().unwrap_or(before);
            (after.authority(), after.routers()) != (before.authority(), before.routers())
        })
    };
    let values = values_to_try(tree, blocks, leaf);
    let mut values = values.iter().map(Some).chain([None]);
    values.any(|value| groups.iter().any(|group| changes(group, value)))
}

#[expect(clippy::too_many_lines, reason = "one arm for each type")]
fn values_to_try(tree: &Candidate, blocks: &[Path], leaf: &'static Leaf) -> Vec<String> {
    let owned = |words: &[&str]| words.iter().map(ToString::to_string).collect();
    match leaf.kind {
        Kind::Flag => owned(&["true", "false"]),
        Kind::Number { min, max, step } => {
            let known = blocks
                .iter()
                .flat_map(|block| tree.values(block, leaf))
                .chain(leaf.default_value().map(str::to_owned));
            let near = known
                .flat_map(|it| it.parse::<u64>())
                .flat_map(|it| [it + step, it.saturating_sub(step)]);
            near.chain([min, max, 24])
                .map(|it| it.to_string())
                .collect()
        }
        Kind::NumberOr { min, words, .. } => [owned(words), vec![min.to_string()]].concat(),
        Kind::Choice(words) => owned(&words()),
        Kind::Only(word) => owned(&[word]),
        Kind::Reference(list) => tree.entry_names(list),
        Kind::Text if leaf.name == "issuer" => owned(&["https://other.example"]),
        Kind::Text if leaf.name == "host-key" => owned(&["ssh-rsa AAAAB3NzaC1yc2E="]),
        Kind::HostName if leaf.name == "zone" => owned(&["example"]),
        Kind::HostName if leaf.name == "host-name" => {
            owned(&["other.example", "other.site.example"])
        }
        Kind::MailAddress => owned(&["other@example.org"]),
        Kind::AgeRecipient => {
            owned(&["age1uupk99wkexdef5g2fwnzw4uxj5nndzgvjzhu8qpqrdr4ckumzd3s8hhkjs"])
        }
        Kind::TotpSecret => vec!["B".repeat(32)],
        Kind::Name
        | Kind::DottedName
        | Kind::Device
        | Kind::Text
        | Kind::Pattern
        | Kind::Source => owned(&["other", "2", "00:04:02"]),
        Kind::Member(_) | Kind::Condition(_) => {
            owned(&["192.0.2.99", "99", "!lan", "echo-request"])
        }
        Kind::Certificate | Kind::RevocationList => owned(&["MAQwADAA", "MAUGA1UdIw=="]),
        Kind::StaticKey => vec!["ab".repeat(256)],
        Kind::TrustAnchor => vec![format!("example,1,13,2,{}", "ab".repeat(32))],
        Kind::TimeZone => owned(&["Asia/Tokyo"]),
        Kind::Moment => owned(&["2031-01-01"]),
        Kind::Period => owned(&["sun 01:00-02:00"]),
        Kind::CertificateKey => owned(&["MAMCAQE="]),
        Kind::Proposal => owned(&["aes128-sha256-ecp256"]),
        Kind::HostName | Kind::AddressOrHostName => owned(&["other.example"]),
        Kind::Prefix | Kind::PrefixOrSubnet => owned(&["10.9.0.0/16"]),
        Kind::Address | Kind::AddressOrHost => {
            owned(&["192.0.2.99", "203.0.113.99", "198.18.0.99"])
        }
        Kind::Mac => owned(&["02:00:00:00:00:63"]),
        Kind::Origin | Kind::Url | Kind::UrlWithQuery => owned(&["https://other.example"]),
        Kind::Path => owned(&["/other"]),
        Kind::Password | Kind::Credential => vec!["o".repeat(32), "other".to_owned()],
        Kind::Hash(method) => vec![format!("{method}{}", "o".repeat(64))],
        Kind::PrivateKey | Kind::PublicKey => {
            owned(&["XasIfmJKikt54X+Lg4AO5m87sSkmGLb9HC+LJ/+I4Gs="])
        }
        Kind::BitRate => owned(&["7mbit"]),
        Kind::Percentage => owned(&["7"]),
        Kind::Duration => owned(&["10s", "10m", "2h", "2d"]),
        Kind::Metric => Metric::all().map(Metric::id).take(1).collect(),
    }
}
