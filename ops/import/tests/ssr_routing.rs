//! Route policies, BGP neighbour options and OSPF authentication of `import::ssr`.

use import::NoteKind::{Dropped, NeedsValue, Security};

use crate::ssr::{SSR_FLAT_LINES, SSR_PAIR, import_with};
use crate::{assert_contains, note_subjects};

const SSR_POLICIES: &str = include_str!("../fuzz/seeds/ssr/policies");

#[test]
fn route_policies_and_bgp_neighbour_options_are_imported() {
    let import = import::convert_ssr(&[SSR_PAIR, SSR_POLICIES, SSR_FLAT_LINES].concat()).unwrap();
    assert_contains(
        &import,
        &[
            "statement 10 permission deny match-as-path _64511_",
            "statement 20 match-community 64501:7 match 198.18.0.0/15 up-to 24 exit set prepend 2",
            "inbound-policy few",
            "timers hold-time 9",
            "local-address routing-interface lo",
            "next-hop-self true",
            "maximum-prefixes 50 maximum-prefixes-restart 2",
            "message-digest-key 1 secret example",
        ],
    );
    for kind in [Dropped, Security, NeedsValue] {
        assert_eq!(
            note_subjects(&import, kind),
            note_subjects(&import_with(&[]), kind)
        );
    }
}

#[test]
fn route_policy_with_an_unsupported_part_is_dropped_whole() {
    for (old, new) in [
        ("le 24", "ge 24"),
        ("filter accept", "filter reject"),
        ("64500 64500", "64499"),
        ("prefix-filter ours", "prefix-filter absent"),
        ("address-prefix", "next-hop-prefix"),
        ("as-path-filter far", ""),
    ] {
        let import = import::convert_ssr(
            &[SSR_PAIR, &SSR_POLICIES.replace(old, new), SSR_FLAT_LINES].concat(),
        )
        .unwrap();
        assert!(!import.configuration.contains("policy few"), "{old}");
        assert!(
            note_subjects(&import, NeedsValue)
                .iter()
                .any(|it| it.ends_with("shutdown")),
            "{old}"
        );
    }
}
