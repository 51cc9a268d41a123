//! Validation of tunnels.

use config::secrets::{mask_secrets, unmask_secrets};
use data_encoding::BASE64;

const PAIR: &str = include_str!("../../examples/pair.conf");
/// The private key of one party in RFC 7748 §6.1, and the public keys of both.
const PRIVATE_KEY: &str = "dwdtCnMYpX08FsFyUbJmRd9ML4frwJkqsXf7pR25LCo=";
const OWN_KEY: &str = "hSDwCYkwp1R0i33ctD73Wg2/Og0mOBr066SpjqqbTmo=";
const PEER_KEY: &str = "3p7bfXt9wbTTW2HC7OQ1Nz+DQ8hbeGdNrfx+FG+IK08=";

/// A pair with one tunnel of each protocol, and `lines` below its `tunnel` keyword.
fn pair_with(lines: &str) -> String {
    let all = format!(
        "vpn address 198.19.7.1 prefix-length 24
        vpn wireguard private-key {PRIVATE_KEY}
        vpn wireguard peer site public-key {PEER_KEY}
        vpn wireguard peer site allowed-ip 198.19.8.0/24
        cloud address 169.254.10.2 prefix-length 30
        cloud ipsec remote-address 198.51.100.7
        cloud ipsec pre-shared-key \"two \\\" words\"
        {lines}"
    );
    let lines = all
        .trim()
        .lines()
        .flat_map(|it| ["config authority router pair tunnel ", it, "\n"]);
    std::iter::once(PAIR).chain(lines).collect()
}

#[test]
fn tunnel_is_the_same_interface_on_both_nodes() {
    let valid = config::check(&pair_with("vpn tenant lan")).unwrap();
    let router = &valid.routers()[0];
    assert_eq!(
        router.tunnels.iter().map(|it| it.mtu).collect::<Vec<_>>(),
        [1_420, 1_400]
    );
    for tunnel in &router.tunnels {
        let halves: Vec<_> = router
            .all_interfaces()
            .filter(|it| it.name == tunnel.name)
            .collect();
        assert_eq!(halves[0], halves[1]);
        assert_eq!((halves[0].giid, halves[0].mtu), (tunnel.giid, tunnel.mtu));
        assert_eq!(halves[0].enforced_mss, types::EnforcedMss::Automatic);
    }
}

fn second_peer(key: &str, prefix: &str) -> String {
    format!("vpn wireguard peer b public-key {key}\nvpn wireguard peer b allowed-ip {prefix}")
}

fn assert_one_error(lines: &str, reason: &str) {
    let problems = config::check(&pair_with(lines)).err().unwrap_or_default();
    let found: Vec<_> = problems
        .iter()
        .filter(|it| it.reason.contains(reason))
        .collect();
    assert_eq!(found.len(), 1, "{lines}: {problems:#?}");
    assert!(
        found
            .iter()
            .all(|it| it.path.starts_with("authority router pair tunnel ") && it.at.is_some()),
        "{found:#?}"
    );
}

#[test]
fn each_mistake_is_reported_once_at_the_tunnel() {
    let second_ipsec =
        |name: &str, line: &str| format!("{name} ipsec pre-shared-key x\n{name} ipsec {line}");
    for (lines, reason) in [
        ("vpn tenant nobody", "no tenant"),
        ("vpn source-nat perhaps", "neither true nor false"),
        ("vpn uplink dsl", "no network-interface"),
        ("vpn uplink cloud", "inside a tunnel"),
        ("vpn remote-network 192.0.2.0/24", "subnet of lan"),
        (
            "vpn global-id 7\ncloud global-id 8",
            "also takes the next id",
        ),
        (
            "vpn wireguard listen-port 4500",
            "tunnel cloud has this port",
        ),
        (
            "vpn wireguard peer site endpoint a.example:51820",
            "nor a DNS name",
        ),
        (
            &second_peer(PEER_KEY, "198.19.9.0/24"),
            "peer site has this key",
        ),
        (&second_peer(OWN_KEY, "198.19.9.0/24"), "own key"),
        (
            &second_peer(OWN_KEY, "198.19.8.0/24"),
            "peer site has this prefix",
        ),
        ("empty mtu 1400", "exactly one protocol"),
        (
            "cloud ipsec certificate MAIwAA==",
            "one kind of authentication",
        ),
        (
            "cloud ipsec ike-proposal aes256-sha256",
            "key exchange group",
        ),
        (
            "cloud ipsec esp-proposal null-sha256",
            "not a supported algorithm",
        ),
        (
            "cloud ipsec local-address 198.51.100.9",
            "not a configured address",
        ),
        ("cloud ipsec local-id \"a\\nb\"", "control character"),
        (
            &second_ipsec("twin", "remote-address 198.51.100.7"),
            "cannot be told from",
        ),
        (&second_ipsec("any", "dpd-interval 5"), "nothing identifies"),
        (
            &second_ipsec("lan", "remote-address 198.51.100.8"),
            "has this name",
        ),
    ] {
        assert_one_error(lines, reason);
    }
}

#[test]
fn all_keys_are_hidden_and_restored() {
    let long_der = |tag| BASE64.encode(&[&[0x30, 0x82, 8, 0][..], &[tag; 2_048]].concat());
    let (certificate, key) = (long_der(0x30), long_der(2));
    let text = pair_with(&format!(
        "x ipsec remote-id x.example
        x ipsec certificate {certificate}
        x ipsec ca-certificate {certificate}
        x ipsec private-key {key}
        vpn wireguard peer site pre-shared-key {OWN_KEY}"
    ));
    let (valid, masked) = (config::check(&text).unwrap(), mask_secrets(&text));
    for secret in [PRIVATE_KEY, OWN_KEY, "words", &key] {
        assert!(
            !masked.contains(secret) && !format!("{valid:?}").contains(secret),
            "{secret}"
        );
    }
    assert_eq!(
        config::check(&unmask_secrets(&masked, &text))
            .unwrap()
            .routers(),
        valid.routers()
    );
}
