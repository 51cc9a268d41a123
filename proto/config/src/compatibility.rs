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

fn find_newer_setting(block: &Block, version: ClusterVersion) -> Option<(String, ClusterVersion)> {
    let if_newer = |required: Option<ClusterVersion>| required.filter(|it| *it > version);
    if let Some(required) = if_newer(block.branch.min_cluster_version) {
        return Some((block.path.clone(), required));
    }
    for leaf in block.branch.leaves() {
        if let Some(required) = if_newer(leaf.min_cluster_version).filter(|_| block.has(leaf)) {
            return Some((format!("{} {}", block.path, leaf.name), required));
        }
    }
    let mut children = block.children();
    children.find_map(|inner| find_newer_setting(inner, version))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn setting_requires_its_cluster_version_only_if_it_is_used() {
        let newer = |line: &str, version| {
            let text = format!("{}{line}\n", include_str!("../examples/site.conf"));
            crate::parse(&text)
                .unwrap()
                .first_setting_newer_than(version)
        };
        assert_eq!(newer("", ClusterVersion::V17), None);
        for (setting, rest) in [
            ("authority host printer", "mac-address 02:00:00:00:00:2a"),
            ("authority service internet peer-encryption", "false"),
        ] {
            let line = format!("config {setting} {rest}");
            let expected = (setting.to_owned(), ClusterVersion::V18);
            assert_eq!(newer(&line, ClusterVersion::V17), Some(expected));
            assert_eq!(newer(&line, ClusterVersion::V18), None);
        }
    }

    #[test]
    fn mac_addresses_take_other_notations() {
        let with = |mac: &str| {
            let setting =
                "config authority router pair node a device-interface wan shared-phys-address";
            format!("{}{setting} {mac}\n", include_str!("../examples/pair.conf"))
        };
        let standard = with("02:00:00:00:00:2a");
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
