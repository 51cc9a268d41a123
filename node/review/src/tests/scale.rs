//! Reviews of large sites. The work limit counts steps, so these tests do not depend on the machine.

use std::fmt::Write as _;
use std::net::Ipv4Addr;

use super::*;

/// A pair with a LAN, an uplink and the settings `lines`.
fn site_with(lines: &str) -> Valid {
    let mut text = "config authority
        name site
        tenant lan name lan
        service internet address 0.0.0.0/0
        service internet access-policy lan permission allow
        router pair service-route internet service-name internet
        router pair service-route internet next-hop a wan interface wan
        router pair node a device-interface lan interface-name lan0
        router pair node a device-interface lan network-interface lan tenant lan
        router pair node a device-interface lan network-interface lan address 192.0.2.1 prefix-length 24
        router pair node a device-interface wan interface-name wan0
        router pair node a device-interface wan network-interface wan source-nat true
        router pair node a device-interface wan network-interface wan address 203.0.113.1 prefix-length 24
        router pair node a device-interface wan network-interface wan address 203.0.113.1 gateway 203.0.113.10
        "
    .to_owned();
    writeln!(text, "{lines}\nexit").unwrap();
    config::check(&text).unwrap()
}

fn repeated(count: u32, lines: impl Fn(u32) -> String) -> String {
    (0..count).map(|it| lines(it) + "\n").collect()
}

fn address(base: [u8; 4], offset: u32) -> Ipv4Addr {
    Ipv4Addr::from_bits(u32::from_be_bytes(base) + offset)
}

fn vlans(count: u32) -> String {
    repeated(count, |it| {
        format!(
            "tenant t{it} name t{it}\nservice internet access-policy t{it} permission allow
             router pair node a device-interface lan network-interface v{it}
             vlan {}\ntenant t{it}\naddress {} prefix-length 29\nexit",
            it + 2,
            address([198, 18, 4, 1], 8 * it)
        )
    })
}

fn forwards(count: u32) -> String {
    repeated(count, |it| {
        let port = 20_000 + it;
        format!(
            "service f{it} interface-address wan\nservice f{it} scope public
             service f{it} transport tcp port-range {port} end-port {port}
             router pair service-route f{it}\nservice-name f{it}\nnat-target 192.0.2.{}\nexit",
            10 + it % 80
        )
    })
}

const ONE_MORE_RULE: &str = "
    firewall rule 5\ntenant t7\ndestination 192.0.2.9\nprotocol tcp\ndestination-port 22\naction allow\nexit";

#[test]
fn many_vlans_and_forwards_are_reviewed_completely() {
    let site = vlans(1_000) + &forwards(1_000);
    let review = review_config(
        Some(&site_with(&site)),
        &site_with(&(site + ONE_MORE_RULE)),
        None,
    );
    assert_eq!(review.problems, []);
    assert_eq!(review.access_changes, ["t7 gains TCP 22 to 192.0.2.9"]);
}

#[test]
fn many_vlans_and_routes_are_reviewed_completely() {
    let routes = repeated(10_000, |it| {
        let network = address([198, 19, 0, 0], 2 * it);
        format!(
            "router pair routing default-instance static-route {network}/32 1 next-hop 192.0.2.9"
        )
    });
    let review = review_config(None, &site_with(&(vlans(1_000) + &routes)), None);
    assert_eq!(review.problems, []);
}

#[test]
fn large_set_in_many_rules_and_sets_is_reviewed_completely() {
    let members = repeated(20_000, |it| {
        format!(
            "address-set listed address {}",
            address([198, 19, 0, 0], 2 * it)
        )
    });
    let rules = repeated(1_000, |it| {
        format!(
            "address-set s{it} address listed\naddress-set s{it} address {}
             firewall rule {}\ndestination s{it}\ndestination-port {}\naction drop\nexit",
            address([198, 19, 200, 0], it),
            10 + it,
            1_000 + it
        )
    });
    let review = review_config(None, &site_with(&(members + &rules)), None);
    assert_eq!(review.problems, []);
}

#[test]
fn assertion_and_change_are_checked_in_a_policy_that_is_too_large_as_a_whole() {
    // Each of the first rules divides the flows of each of the others.
    let crossing = repeated(9_000, |it| {
        format!(
            "firewall rule {}\nsource {}\ndestination-port 80\naction drop\nexit
             firewall rule {}\ndestination {}\ndestination-port 80\naction allow\nexit",
            10 + it,
            address([198, 19, 0, 0], 2 * it),
            10_000 + it,
            address([198, 19, 128, 0], 2 * it)
        )
    });
    let assertion = "firewall assertion closed\ndestination subnet:lan\ndestination-port 22\nreaches never\nexit\n";
    let site = vlans(10) + &crossing + assertion;
    let review = review_config(
        Some(&site_with(&site)),
        &site_with(&(site + ONE_MORE_RULE)),
        None,
    );
    assert_eq!(review.access_changes, ["t7 gains TCP 22 to 192.0.2.9"]);
    let problems: Vec<_> = review.problems.iter().map(ToString::to_string).collect();
    assert!(
        matches!(&problems[..], [broken, large] if broken.contains("tenant t7") && large.contains("too large")),
        "{problems:#?}"
    );
}

#[test]
fn many_denied_ports_and_a_service_with_many_addresses_are_reviewed_completely() {
    let denials = repeated(2_000, |it| {
        let port = 1_000 + 2 * it;
        format!(
            "service w{it} address 0.0.0.0/0\nservice w{it} access-policy lan permission deny
             service w{it} transport udp port-range {port} end-port {port}"
        )
    });
    let addresses = repeated(5_000, |it| {
        let address = address([198, 19, 0, 0], 2 * it);
        format!("service listed address {address}/32")
    });
    let assertion = "firewall assertion no-ssh\ntenant lan\ndestination 198.19.0.76/31\ndestination-port 22\nreaches never\nexit";
    let site = site_with(&(denials + &addresses + assertion));
    let problems = review_config(None, &site, None).problems;
    let problems: Vec<_> = problems.iter().map(ToString::to_string).collect();
    assert!(
        problems.iter().any(|it| it.contains("198.19.0.77"))
            && !problems.iter().any(|it| it.contains("too large")),
        "{problems:#?}"
    );
}

#[test]
fn denial_of_many_addresses_and_ports_is_reviewed_completely_with_its_exception() {
    let entries = repeated(600, |it| {
        let (address, port) = (address([198, 19, 0, 0], 2 * it), 1_000 + 2 * it);
        format!(
            "service listed address {address}/32
             service listed transport udp port-range {port} end-port {port}"
        )
    });
    let exception = "firewall rule 5\ntenant lan\ndestination 198.19.0.76\nprotocol udp\ndestination-port 1000\naction allow\nexit";
    let routed = "router pair service-route listed\nservice-name listed\nnext-hop a wan interface wan\nexit\n";
    for state in [routed, "service listed enabled false\n"] {
        let site = entries.clone() + "service listed access-policy lan permission deny\n" + state;
        let (old, new) = (site_with(&site), site_with(&(site + exception)));
        let review = review_config(Some(&old), &new, None);
        assert_eq!(review.access_changes, ["lan gains UDP 1000 to 198.19.0.76"]);
        let mut problems = review.problems.iter();
        assert!(!problems.any(|it| it.reason.contains("too large")));
    }
}

#[test]
fn host_that_a_full_subnet_leaves_out_is_tried_in_the_next() {
    let hosts = repeated(140, |it| {
        format!(
            "host h{it:03} mac-address 02:00:00:00:00:{it:02x}\naddress-set all address h{it:03}"
        )
    });
    let site = vlans(10) + &hosts;
    let rule = "firewall rule 5\nsource h139\ndestination 198.51.100.7\naction drop\nexit";
    let review = review_config(Some(&site_with(&site)), &site_with(&(site + rule)), None);
    let changes = review.access_changes;
    assert!(
        matches!(&changes[..], [only] if only.contains("host h139 at") && only.contains("loses")),
        "{changes:#?}"
    );
}

#[test]
fn long_list_of_gains_hides_no_loss() {
    let old = vlans(10);
    let new = old.replace("service internet access-policy t7 permission allow", "") + &forwards(60);
    let changes = review_config(Some(&site_with(&old)), &site_with(&new), None).access_changes;
    assert_eq!(changes.len(), MAX_LISTED_ITEMS + 1);
    assert!(
        changes
            .iter()
            .any(|it| it.starts_with("t7 loses all traffic")),
        "{changes:#?}"
    );
}

#[test]
fn few_networks_among_many_are_not_described_by_the_rest_of_the_internet() {
    let site = vlans(120);
    let rule =
        "firewall rule 5\nsource 192.0.2.9\ndestination 198.18.4.0/22\ndestination 198.18.9.0/24
                destination !198.18.4.64/26\negress-interface !wan\naction allow\nexit";
    let review = review_config(Some(&site_with(&site)), &site_with(&(site + rule)), None);
    let changes = review.access_changes;
    assert!(
        !changes.is_empty() && changes.iter().all(|it| !it.contains("except")),
        "{changes:#?}"
    );
}
