use super::*;

#[test]
fn both_nodes_get_the_same_site_conf_and_the_witness_gets_none() {
    let files = |member| member_files(member, Path::new("/run/lab"), SiteOptions::default());
    let site = |side| {
        files(Member::Node(side))
            .into_iter()
            .find(|file| file.name == "site.conf")
    };
    assert_eq!(site(Side::A), site(Side::B));
    assert_eq!(files(Member::Witness).len(), 1);
}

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
        for member in quorum_mode.members() {
            for file in member_files(*member, Path::new("/run/lab"), options) {
                assert_valid(&file, *member);
            }
        }
    }
}

fn assert_valid(file: &MemberFile, member: Member) {
    let problems = match file.name {
        "node.toml" => config::bootstrap::read(&file.text).map(drop),
        _ => config::parse(&file.text)
            .and_then(|site| site.validate())
            .map(drop),
    };
    let (name, member) = (file.name, member.name());
    assert!(problems.is_ok(), "{name} of {member}: {problems:#?}");
}
