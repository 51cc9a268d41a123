//! Route policies, BGP neighbour options and OSPF authentication of `import::ssr`.

use import::NoteKind::{Dropped, Security, Supply};

use crate::ssr::{FLAT, PAIR, with};
use crate::{assert_contains, subjects};

const POLICIES: &str = include_str!("../fuzz/seeds/ssr/policies");

#[test]
fn policies_and_neighbour_options_are_carried_over() {
    let import = import::ssr(&[PAIR, POLICIES, FLAT].concat()).unwrap();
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
    for kind in [Dropped, Security, Supply] {
        assert_eq!(subjects(&import, kind), subjects(&with(&[]), kind));
    }
}

#[test]
fn a_policy_is_never_carried_over_in_part() {
    for (old, new) in [
        ("le 24", "ge 24"),
        ("filter accept", "filter reject"),
        ("64500 64500", "64499"),
        ("prefix-filter ours", "prefix-filter absent"),
        ("address-prefix", "next-hop-prefix"),
        ("as-path-filter far", ""),
    ] {
        let import = import::ssr(&[PAIR, &POLICIES.replace(old, new), FLAT].concat()).unwrap();
        assert!(!import.configuration.contains("policy few"), "{old}");
        assert!(
            subjects(&import, Supply)
                .iter()
                .any(|it| it.ends_with("shutdown")),
            "{old}"
        );
    }
}
