//! The cluster version that a configuration needs.

use types::ClusterVersion;

use crate::candidate::{Block, Candidate};
use crate::schema::Item;

impl Candidate {
    /// The path of the first setting that is newer than `version`, and the version that it needs.
    pub fn newer_than(&self, version: ClusterVersion) -> Option<(String, ClusterVersion)> {
        if version >= ClusterVersion::NEWEST {
            return None;
        }
        newer_than(&self.config, version).or_else(|| {
            self.required_by_rules()
                .filter(|(_, required)| *required > version)
        })
    }
}

/// The text to store in a cluster at `version`. It is `text` itself, unless that is too long or has spellings that
/// an older member cannot read; then it is rendered again, without its comments.
pub fn storable(text: String, version: ClusterVersion) -> String {
    let fits = text.len() <= types::MAX_CONFIGURATION_BYTES;
    if fits && version >= ClusterVersion::V16 {
        return text;
    }
    let (candidate, findings, is_respelled) = crate::grammar::read_with_spelling(&text);
    if findings.has_error() || fits && !is_respelled {
        text
    } else {
        crate::render(&candidate)
    }
}

fn newer_than(block: &Block, version: ClusterVersion) -> Option<(String, ClusterVersion)> {
    if block.branch.since > version {
        return Some((block.path.clone(), block.branch.since));
    }
    let leaf = block.branch.items.iter().find_map(|item| match item {
        Item::Leaf(leaf) if leaf.since > version && block.words(leaf).next().is_some() => {
            Some((format!("{} {}", block.path, leaf.name), leaf.since))
        }
        Item::Leaf(_) | Item::Branch(_) => None,
    });
    leaf.or_else(|| {
        block
            .children()
            .find_map(|inner| newer_than(inner, version))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::{self, Branch, Leaf};

    static LEAF: Leaf = Leaf {
        name: "knob",
        since: ClusterVersion(15),
        ..schema::metrics::DESCRIPTION
    };
    static BRANCH: Branch = Branch {
        name: "feature",
        keys: &[],
        items: &[Item::Leaf(&LEAF)],
        since: ClusterVersion::V14,
        help: "",
    };

    #[test]
    fn only_a_setting_in_use_needs_its_version() {
        let mut candidate = crate::parse(include_str!("../examples/site.conf")).unwrap();
        assert_eq!(candidate.newer_than(ClusterVersion::V13), None);
        candidate.config.enter(&BRANCH, &[], None);
        assert_eq!(
            candidate.newer_than(ClusterVersion::V13),
            Some(("feature".to_owned(), BRANCH.since))
        );
        assert_eq!(candidate.newer_than(ClusterVersion::V14), None);
        candidate
            .config
            .enter(&BRANCH, &[], None)
            .put(&LEAF, "on".into());
        assert_eq!(
            candidate.newer_than(ClusterVersion::V14),
            Some(("feature knob".to_owned(), LEAF.since))
        );
    }

    #[test]
    fn a_stored_configuration_loads_although_it_breaks_a_rule() {
        let text = include_str!("../examples/site.conf").to_owned()
            + "config authority access-management user guest role missing\n";
        assert!(crate::check(&text).is_err());
        let loaded = crate::load(&text).unwrap();
        assert!(
            loaded
                .warnings()
                .iter()
                .any(|it| it.to_string().contains("missing"))
        );
    }
}
