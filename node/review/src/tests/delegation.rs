//! Reviews of a site with a delegated prefix.

use plan::test_support::{NEW_PREFIX, OLD_PREFIX, dual_stack, with_prefix};

use super::*;

#[test]
fn rule_that_opens_a_delegated_host_to_guests_breaks_the_assertion() {
    let new = dual_stack(&["firewall rule 10 ingress-interface guest"]);
    let review = review_config(Some(&dual_stack(&[])), &new, None);
    assert_eq!(
        review.access_changes,
        ["guest gains TCP 443 to subnet:staff::80 of wan's prefix"]
    );
    assert_only_problem(&review, &["guest-isolated", "port 443 of subnet:staff::80"]);
}

#[test]
fn messages_show_no_placeholder_address() {
    let new = dual_stack(&[
        "firewall rule 20 ingress-interface wan",
        "firewall rule 20 protocol udp",
        "firewall rule 20 action allow",
        "firewall rule 30 tenant staff",
        "firewall rule 30 action drop",
        "service mail interface-address wan",
        "service mail scope public",
        "router pair service-route mail service-name mail",
        "router pair service-route mail nat-target subnet:guest::25",
    ]);
    let text = format!("{:#?}", review_config(Some(&dual_stack(&[])), &new, None));
    assert!(
        text.contains("forwarded to subnet:guest::25") && !text.contains("2ff"),
        "{text}"
    );
}

#[test]
fn negated_subnet_opens_no_path_to_its_lan_with_a_missing_new_or_lost_prefix() {
    let valid = dual_stack(&[
        "firewall rule 20 destination !subnet:staff",
        "firewall rule 20 action allow",
        "TRUNK guest address 2001:db8:30::1 prefix-length 64",
        "firewall assertion by-interface tenant guest",
        "firewall assertion by-interface egress-interface staff",
        "firewall assertion by-interface reaches never",
    ]);
    for valid in [
        plan::Operational::without_leases(valid.clone().into()),
        with_prefix(&valid, Some(NEW_PREFIX), &[OLD_PREFIX]),
        with_prefix(&valid, None, &[OLD_PREFIX]),
    ] {
        let router = valid.router("pair").unwrap();
        let reviewer = NodeConfigReviewer {
            placeholders: &AddressPlaceholders::new(std::iter::empty(), "pair"),
            valid: valid.committed(),
            router,
            node: &router.nodes[0],
        };
        let problems = reviewer.run(None).problems;
        assert!(!problems.iter().any(Problem::is_error), "{problems:#?}");
    }
}
