//! Tests of key pairs and of the permissions of peers.

use config::key_pair::PrivateKey;
use config::secrets::{mask_secrets, replace_masks_with_dummy_secrets};

/// A hub with paths to the peers `b1` and `b2`, and a security without a key.
const HUB: &str = "name lab
    tenant staff name staff
    security sites name sites
    router hub node a device-interface wan interface-name wan0
    WAN global-id 1
    WAN address 198.51.100.2 prefix-length 24
    WAN inter-router-security sites
    WAN adjacency 198.51.100.11 b1 cost 1
    WAN adjacency 198.51.100.12 b2 cost 1";

fn private_key(number: u8) -> PrivateKey {
    PrivateKey::from_bytes([number; 32])
}

fn public_key_line(peer: &str, number: u8) -> String {
    let key = private_key(number).public_key();
    format!("router hub peer {peer} public-key {key}")
}

fn private_key_line(router: &str, number: u8) -> String {
    let key = private_key(number).to_base64();
    format!("router {router} private-key {key}")
}

fn hub_with(lines: &[&str]) -> String {
    let wan = "router hub node a device-interface wan network-interface wan";
    let lines = HUB.lines().chain(lines.iter().copied());
    lines
        .flat_map(|it| ["config authority ", it.trim(), "\n"])
        .collect::<String>()
        .replace("WAN ", &format!("{wan} "))
}

fn hub_with_keys_and(lines: &[&str]) -> String {
    let keys = [
        private_key_line("hub", 9),
        public_key_line("b1", 1),
        public_key_line("b2", 2),
    ];
    hub_with(&[&keys.each_ref().map(String::as_str), lines].concat())
}

/// The reasons of all errors, or else of the warnings about peers and keys.
fn problems_of(text: &str) -> Result<Vec<String>, Vec<String>> {
    let (valid, problems) = config::parse_and_validate_with_counts(text);
    let is_relevant = |it: &&config::Problem| {
        it.is_error()
            || valid.is_some() && (it.path.contains(" peer ") || it.path.contains("private-key"))
    };
    let listed = problems.listed().iter().filter(is_relevant);
    let reasons = listed.map(|it| it.reason.clone()).collect();
    if valid.is_some() {
        Ok(reasons)
    } else {
        Err(reasons)
    }
}

#[track_caller]
fn assert_only_reason(reasons: &[String], expected: &str) {
    assert!(
        matches!(reasons, [only] if only.contains(expected)),
        "{reasons:?}"
    );
}

#[test]
fn keys_tenants_and_prefixes_reach_the_validated_router() {
    let text = hub_with_keys_and(&[
        "router hub peer b1 tenant staff",
        "router hub peer b1 prefix 198.18.1.0/24",
    ]);
    assert_eq!(problems_of(&text), Ok(Vec::new()));
    let valid = config::check(&text).unwrap();
    let router = &valid.routers()[0];
    assert_eq!(router.private_key, Some(private_key(9)));
    assert_eq!(router.peers[0].public_keys, [private_key(1).public_key()]);
    assert_eq!(router.peers[0].tenants, ["staff".into()]);
    assert_eq!(router.peers[0].prefixes, ["198.18.1.0/24".parse().unwrap()]);
    assert!(!router.lacks_needed_private_key(valid.authority()));
}

#[test]
fn bad_repeated_own_and_surplus_keys_are_refused() {
    let zero = format!("router hub peer b1 public-key {}=", "A".repeat(43));
    let own_private = format!(
        "router hub peer b1 public-key {}",
        private_key(9).to_base64()
    );
    for (line, reason) in [
        ("router hub peer b1 public-key abc", "not a public key"),
        (&zero, "not a public key"),
        (&public_key_line("b2", 1), "peer b1 has the same public-key"),
        (&public_key_line("b1", 9), "a key of this router"),
        (&own_private, "a key of this router"),
        (&public_key_line("hub", 3), "this router itself"),
    ] {
        let errors = problems_of(&hub_with_keys_and(&[line])).unwrap_err();
        assert_only_reason(&errors, reason);
    }
    let more = [3, 4, 5, 6].map(|it| public_key_line("b1", it));
    let more = more.each_ref().map(String::as_str);
    assert_eq!(problems_of(&hub_with_keys_and(&more[..3])), Ok(Vec::new()));
    let errors = problems_of(&hub_with_keys_and(&more)).unwrap_err();
    assert_only_reason(&errors, "more than 4");
}

#[test]
fn each_path_needs_a_shared_key_or_a_key_pair() {
    let (own, b1) = (private_key_line("hub", 9), public_key_line("b1", 1));
    let errors = problems_of(&hub_with(&[&own, &b1])).unwrap_err();
    assert_only_reason(&errors, "peer b2 has no public-key, and security sites");
    let shared = "security sites key 1 secret 0123456789abcdefghijklmn";
    assert_eq!(problems_of(&hub_with(&[&own, &b1, shared])), Ok(Vec::new()));
    let errors = problems_of(&hub_with(&[&b1, shared])).unwrap_err();
    assert_only_reason(&errors, "no private-key");
}

#[test]
fn only_a_routers_own_configuration_needs_its_private_key() {
    let branch = [
        "router b1 node a device-interface wan interface-name wan0",
        "router b1 node a device-interface wan network-interface wan global-id 1",
        "router b1 node a device-interface wan network-interface wan address 198.51.100.11 prefix-length 24",
        &private_key_line("b1", 1),
    ];
    let valid = config::check(&hub_with(&branch)).unwrap();
    let hub = valid.router("hub").unwrap();
    assert!(hub.lacks_needed_private_key(valid.authority()));
    let warnings = problems_of(&hub_with_keys_and(&branch)).unwrap();
    assert_only_reason(&warnings, "impersonate");
}

#[test]
fn overlapping_prefixes_and_undefined_tenants_get_a_warning() {
    let text = hub_with_keys_and(&[
        "router hub peer b1 prefix 198.18.0.0/16",
        "router hub peer b1 prefix 198.18.1.0/24",
        "router hub peer b2 prefix 198.18.2.0/24",
        "router hub peer b2 prefix 198.19.0.0/24",
    ]);
    let warnings = problems_of(&text).unwrap();
    assert_only_reason(&warnings, "198.18.2.0/24 overlaps 198.18.0.0/16 of peer b1");
    let text = hub_with_keys_and(&["router hub peer b1 tenant stuff"]);
    assert_only_reason(&problems_of(&text).unwrap(), "no tenant stuff");
}

#[test]
fn private_key_appears_in_no_output() {
    let (text, secret) = (hub_with_keys_and(&[]), private_key(9).to_base64());
    let masked = mask_secrets(&format!("{text}# private-key {secret}\n"));
    assert!(!masked.contains(&secret), "{masked}");
    let with_dummy = replace_masks_with_dummy_secrets(&masked);
    assert_eq!(problems_of(&with_dummy), Ok(Vec::new()));
    let valid = format!("{:?}", config::check(&text).unwrap());
    assert!(!valid.contains(&secret) && !valid.contains("9, 9, 9"));
    let problems = config::check(&text.replace(&secret, &secret[..40])).unwrap_err();
    assert!(!format!("{problems:?}").contains(&secret[..40]));
}
