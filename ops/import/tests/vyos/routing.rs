//! Tests of BGP, OSPF, route filters and static routes.

use config::valid::Permission;
use ipnet::IpNet;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::{PARTNERS, assert_converts, import_with};
use crate::{assert_contains, fill_placeholders, note_subjects};

const BGP: (&str, &str) = (
    "protocols bgp",
    "system-as 64500; neighbor 198.18.2.9 remote-as 64501",
);
const FAMILY: &str = "protocols bgp neighbor 198.18.2.9 address-family ipv4-unicast";

#[test]
fn bgp_neighbors_keep_their_settings() {
    assert_converts(
        &[
            BGP,
            (
                "protocols bgp",
                "address-family ipv4-unicast maximum-paths ebgp 4; neighbor 198.19.1.1 remote-as internal",
            ),
            (
                "protocols bgp neighbor 198.18.2.9",
                "passive; bfd profile SLOW",
            ),
            (
                "protocols bfd profile SLOW interval",
                "receive 700; multiplier 5",
            ),
            (FAMILY, "weight 50; remove-private-as"),
        ],
        &[
            "maximum-paths 4",
            "weight 50 remove-private-as true outbound-policy all-routes transport passive-mode true exit bfd multiplier 5 interval 700",
            "neighbor 198.19.1.1 neighbor-as 64500 multihop-ttl 255",
        ],
    );
}

#[test]
fn route_map_and_the_other_filters_of_a_neighbor_become_one_policy() {
    assert_converts(
        &[
            BGP,
            (
                FAMILY,
                "prefix-list import NETS; route-map import IN; filter-list export PATHS",
            ),
            (
                "policy prefix-list NETS rule 1",
                "action permit; prefix 198.19.0.0/16; ge 20; le 24",
            ),
            (
                "policy community-list BAD rule 1",
                "action permit; regex 64501:666",
            ),
            (
                "policy as-path-list PATHS rule",
                "1 action deny; 1 regex _64999_; 2 action permit; 2 regex .*",
            ),
            (
                "policy route-map IN rule 1",
                "action deny; match community community-list BAD",
            ),
            (
                "policy route-map IN rule 2",
                "action permit; set weight 9; set as-path exclude '64510 64511'; set community add no-export",
            ),
        ],
        &[
            "policy NETS-IN statement 1 match-community 64501:666 permission deny match 198.19.0.0/16 from 20 up-to 24",
            "permission allow set weight 9 remove-as 64510 remove-as 64511 community no-export exit match 198.19.0.0/16 from 20",
            "policy PATHS statement 1 match-as-path _64999_ permission deny exit statement 2 permission allow exit",
            "inbound-policy NETS-IN outbound-policy PATHS",
        ],
    );
}

#[test]
fn filter_that_tandem_cannot_express_fails_closed_at_every_use() {
    for setting in [
        "match rpki invalid",
        "on-match next",
        "call OTHER",
        "match ip address prefix-list UNDEFINED",
        "match community community-list WIDE",
        "match as-path MIXED",
    ] {
        let import = import_with(
            PARTNERS,
            &[
                BGP,
                (FAMILY, "route-map import MAP"),
                (
                    "protocols bgp address-family ipv4-unicast",
                    "redistribute static route-map MAP",
                ),
                (
                    "policy community-list WIDE rule 1",
                    "action permit; regex 64501:.*",
                ),
                (
                    "policy as-path-list MIXED rule",
                    "1 action deny; 1 regex _1_; 2 action permit; 2 regex _2_",
                ),
                (
                    "policy route-map MAP rule 1",
                    &format!("action permit; {setting}"),
                ),
            ],
        );
        assert_eq!(
            note_subjects(&import, import::NoteKind::NeedsValue).len(),
            2,
            "{setting}"
        );
        assert_contains(&import, &["inbound-policy \"SUPPLY"]);
    }
}

#[test]
fn redistribution_keeps_its_ip_version() {
    assert_converts(
        &[
            BGP,
            (
                "protocols bgp address-family ipv4-unicast",
                "redistribute connected",
            ),
        ],
        &[
            "policy ipv4 statement 1 permission allow match 0.0.0.0/0 up-to 32",
            "redistribute connected policy ipv4",
        ],
    );
}

#[test]
fn required_policy_that_is_missing_denies_all_routes() {
    assert_converts(
        &[BGP, ("protocols bgp", "parameters ebgp-requires-policy")],
        &[
            "policy no-routes statement 1 permission deny",
            "inbound-policy no-routes outbound-policy no-routes",
        ],
    );
}

#[test]
fn ospf_keeps_its_areas_keys_and_filters() {
    assert_converts(
        &[
            (
                "protocols ospf",
                "area 0 network 198.18.0.0/16; passive-interface default; default-information originate always",
            ),
            (
                "protocols ospf interface eth2",
                "passive disable; cost 5; authentication md5 key-id 1 md5-key swordfish",
            ),
            (
                "protocols ospf",
                "redistribute connected route-map WAN; redistribute static; access-list 10 export static",
            ),
            (
                "policy route-map WAN rule 1",
                "action permit; match interface eth2",
            ),
            (
                "policy access-list 10 rule 1",
                "action permit; source network 198.19.1.0; source inverse-mask 0.0.0.255",
            ),
            ("protocols ospfv3", "interface eth1 area 1"),
        ],
        &[
            "ospf ospfv2 advertise-default true",
            "area 0.0.0.0 interface a eth1 passive true exit interface a eth2 cost 5 authentication-type md5 message-digest-key 1 secret swordfish",
            "policy WAN statement 1 permission allow match 198.18.2.0/24 exit",
            "match 198.19.1.0/24 up-to 32",
            "redistribute static policy x-10",
            "area 0.0.0.1 interface a eth1",
        ],
    );
}

#[test]
fn routes_of_equal_distance_through_tunnels_share_the_load() {
    let key = "private-key AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";
    let import = assert_converts(
        &[
            (
                "interfaces wireguard wg0",
                &format!("address 198.18.40.1/24; {key}"),
            ),
            (
                "interfaces wireguard wg1",
                &format!("address 198.18.41.1/24; {key}"),
            ),
            (
                "protocols static route 198.19.7.0/24",
                "interface wg0; next-hop 198.18.41.2",
            ),
        ],
        &[
            "static-route 198.19.7.0/24 1 next-hop-interface a wg0 exit next-hop-interface a wg1 exit exit",
        ],
    );
    assert!(!import.configuration.contains("198.19.7.0/24 2"));
}

/// The prefixes of 198.19.0.0/24 with up to 4 further bits.
fn small_prefixes() -> Vec<IpNet> {
    let all: IpNet = "198.19.0.0/24".parse().unwrap();
    (24..=28).flat_map(|it| all.subnets(it).unwrap()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(48) })]

    #[test]
    fn policy_permits_the_same_routes_as_its_prefix_list(
        rules in prop::collection::vec((any::<bool>(), prop::sample::select(small_prefixes()), 0..3_u8, 0..3_u8), 1..8),
    ) {
        let lengths = |prefix: IpNet, skipped, count| prefix.prefix_len() + skipped..=prefix.prefix_len() + skipped + count;
        let settings = rules.iter().enumerate().map(|(number, &(permits, prefix, skipped, count))| {
            let (action, (ge, le)) = (if permits { "permit" } else { "deny" }, lengths(prefix, skipped, count).into_inner());
            format!("{number} action {action}; {number} prefix {prefix}; {number} ge {ge}; {number} le {le}")
        });
        let settings = Vec::from_iter(settings).join(";");
        let import = import_with(PARTNERS, &[BGP, (FAMILY, "prefix-list import L"), ("policy prefix-list L rule", &settings)]);
        let valid = fill_placeholders(&import, &[]);
        let bgp = valid.routers()[0].protocols.as_ref().unwrap().bgp.as_ref().unwrap();
        for route in small_prefixes() {
            let expected = rules.iter().find(|it| it.1.contains(&route) && lengths(it.1, it.2, it.3).contains(&route.prefix_len()));
            let statement = bgp.neighbors[0].import_policy.iter().flatten().find(|it| {
                let ranges = &it.prefixes_with_lengths;
                ranges.is_empty() || ranges.iter().any(|(prefix, lengths)| prefix.contains(&route) && lengths.contains(&route.prefix_len()))
            });
            prop_assert_eq!(statement.is_some_and(|it| it.permission == Permission::Allow), expected.is_some_and(|it| it.0), "{}", route);
        }
    }
}
