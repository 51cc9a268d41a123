use std::path::Path;

use super::*;
use crate::site::RouterSpec;

#[test]
fn each_node_has_its_own_utility_addresses() {
    let text = site_config("pair", &Side::BOTH, SiteOptions::default());
    for address in ["192.0.2.2", "192.0.2.3", "2001:db8:2::2", "2001:db8:2::3"] {
        assert_eq!(
            text.matches(&format!("utility-ip-address  {address}\n"))
                .count(),
            1,
            "{address}"
        );
    }
}

#[test]
fn generated_pair_files_pass_validation() {
    for quorum_mode in [
        QuorumMode::Witness,
        QuorumMode::Freeze,
        QuorumMode::ForceQuorum,
    ] {
        let options = SiteOptions {
            election_timeout_ms: Some(150),
            quorum_mode,
            udp_timeout: Some(Duration::from_secs(10)),
            tracks_server_reachability: true,
            ..SiteOptions::default()
        };
        let router = RouterSpec::new("tandem").options(options);
        for member in quorum_mode.members() {
            let read = config::bootstrap::read(&router.node_toml(*member, Path::new("/run/lab")));
            assert!(read.is_ok(), "{}: {read:#?}", member.name());
        }
        let site = config::parse(&router.config_text().unwrap()).and_then(|it| it.validate());
        assert!(site.is_ok(), "{site:#?}");
    }
}
