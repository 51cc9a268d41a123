//! The cluster version that a configuration needs.

use types::ClusterVersion;

use crate::candidate::{Block, Candidate};

impl Candidate {
    /// The path of the first setting that is newer than `version`, and the version that it needs.
    pub fn first_setting_newer_than(
        &self,
        version: ClusterVersion,
    ) -> Option<(String, ClusterVersion)> {
        if version >= ClusterVersion::NEWEST_SUPPORTED {
            return None;
        }
        find_newer_setting(&self.config, version).or_else(|| {
            self.cluster_version_needed_by_rules()
                .filter(|(_, required)| *required > version)
        })
    }
}

/// Returns the configuration text to store in a cluster at `version`. That is `text` itself, unless it is too long or
/// has spellings that an older member cannot read; then it is rendered again.
pub fn text_for_cluster_version(text: String, version: ClusterVersion) -> String {
    let fits = text.len() <= types::MAX_CONFIGURATION_BYTES;
    let has_respelled_mac = || {
        let mut words = text.split(|it: char| it.is_whitespace() || it == '"');
        words.any(|it| crate::spelling::mac_with_colons(it).is_some())
    };
    let reads_all_spellings =
        version >= ClusterVersion::V17 || version == ClusterVersion::V16 && !has_respelled_mac();
    if fits && reads_all_spellings {
        return text;
    }
    let (candidate, findings, is_respelled) = crate::grammar::parse_and_detect_alt_spellings(&text);
    if findings.has_error() || fits && !is_respelled {
        text
    } else {
        crate::render(&candidate)
    }
}

fn find_newer_setting(block: &Block, version: ClusterVersion) -> Option<(String, ClusterVersion)> {
    if block.branch.min_cluster_version > version {
        return Some((block.path.clone(), block.branch.min_cluster_version));
    }
    let mut leaves = block.branch.leaves();
    if let Some(leaf) = leaves.find(|leaf| leaf.min_cluster_version > version && block.has(leaf)) {
        return Some((
            format!("{} {}", block.path, leaf.name),
            leaf.min_cluster_version,
        ));
    }
    let mut children = block.children();
    children.find_map(|inner| find_newer_setting(inner, version))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::{self, Branch, Item, Leaf};

    static V15_LEAF: Leaf = Leaf {
        name: "knob",
        min_cluster_version: ClusterVersion(15),
        ..schema::metrics::DESCRIPTION
    };
    static V14_BRANCH: Branch = Branch {
        name: "feature",
        keys: &[],
        items: &[Item::Leaf(&V15_LEAF)],
        min_cluster_version: ClusterVersion::V14,
        help: "",
    };

    #[test]
    fn setting_requires_its_cluster_version_only_if_it_is_used() {
        let mut candidate = crate::parse(include_str!("../examples/site.conf")).unwrap();
        assert_eq!(
            candidate.first_setting_newer_than(ClusterVersion::V13),
            None
        );
        candidate.config.child_or_insert(&V14_BRANCH, &[], None);
        assert_eq!(
            candidate.first_setting_newer_than(ClusterVersion::V13),
            Some(("feature".to_owned(), V14_BRANCH.min_cluster_version))
        );
        assert_eq!(
            candidate.first_setting_newer_than(ClusterVersion::V14),
            None
        );
        candidate
            .config
            .child_or_insert(&V14_BRANCH, &[], None)
            .add_value(&V15_LEAF, "on".into());
        assert_eq!(
            candidate.first_setting_newer_than(ClusterVersion::V14),
            Some(("feature knob".to_owned(), V15_LEAF.min_cluster_version))
        );
    }

    #[test]
    fn mac_addresses_take_other_notations_and_are_stored_with_colons_for_older_members() {
        let with = |mac: &str| {
            let setting =
                "config authority router pair node a device-interface wan shared-phys-address";
            format!("{}{setting} {mac}\n", include_str!("../examples/pair.conf"))
        };
        let standard = with("02:00:00:00:00:2a");
        let stored = |text| text_for_cluster_version(text, ClusterVersion::V16);
        assert_eq!(stored(standard.clone()), standard);
        for mac in [
            "02-00-00-00-00-2A",
            "\"0200.0000.002a\"",
            "0200-0000-002a",
            "020000-00002a",
        ] {
            assert_eq!(
                crate::parse(&with(mac)).unwrap(),
                crate::parse(&standard).unwrap()
            );
            assert!(stored(with(mac)).contains("02:00:00:00:00:2a"), "{mac}");
        }
        assert!(crate::check(&standard).is_ok());
        for mac in [
            "02-00:00-00-00-2a",
            "0200.0000.2a",
            "0100.5e00.0001",
            "02-00-00-00-00-2a-",
        ] {
            assert!(crate::check(&with(mac)).is_err(), "{mac}");
        }
    }

    #[test]
    fn stored_configuration_that_fails_validation_loads_with_a_warning() {
        let text = include_str!("../examples/site.conf").to_owned()
            + "config authority access-management user guest role missing\n";
        assert!(crate::check(&text).is_err());
        let loaded = crate::load_committed(&text).unwrap();
        assert!(
            loaded
                .warnings()
                .iter()
                .any(|it| it.to_string().contains("missing"))
        );
    }
}
