//! Tests of policy-based IPsec, remote users and OpenVPN.

use super::{PARTNERS, assert_converts, import_with};

/// Validation checks only the outer form of certificates and keys.
const PKI: (&str, &str) = (
    "pki",
    "ca CA certificate MAIwAA==; ca CA crl MAUGA1UdIw==; certificate VPN certificate MAIwAQ==; certificate VPN private key MAMCAQA=",
);

#[test]
fn policy_based_peer_gets_subnet_pairs_and_the_rules_of_its_uplink() {
    assert_converts(
        &[],
        &[
            "pre-shared-key swordfish",
            "subnet-pair pair-2 local-network 198.18.0.0/16 remote-network 198.19.66.0/24",
            "ingress-interface partner egress-interface eth1 egress-interface eth2 source 0.0.0.0/0 protocol udp action allow",
            "egress-interface eth0 source 0.0.0.0/0 action source-nat",
        ],
    );
}

#[test]
fn source_nat_to_a_local_network_applies_before_encryption() {
    assert_converts(
        &[(
            "nat source rule 0",
            "outbound-interface name eth0; destination address 198.19.66.0/24; translation address 198.18.99.1",
        )],
        &[
            "egress-interface partner destination 198.19.66.0/24 action source-nat to-address 198.18.99.1",
        ],
    );
}

#[test]
fn selector_with_a_port_needs_a_decision() {
    let import = import_with(
        PARTNERS,
        &[(
            "vpn ipsec site-to-site peer partner tunnel 1",
            "remote port 80",
        )],
    );
    assert!(!import.is_valid() && !import.configuration.contains("subnet-pair"));
}

#[test]
fn remote_access_keeps_its_users_and_their_networks() {
    let connection = "vpn ipsec remote-access connection staff";
    let common = [
        PKI,
        (
            "vpn ipsec remote-access",
            "pool P prefix 198.18.50.0/24; pool P name-server 198.18.1.1; radius server 198.18.1.5 key swordfish",
        ),
        (
            connection,
            "ike-group IKE; esp-group ESP; pool P; local prefix 198.18.2.0/24",
        ),
        (
            connection,
            "authentication local-id vpn.example.net; authentication x509 certificate VPN; authentication x509 ca-certificate CA",
        ),
    ];
    for (login, expected) in [
        (
            "local-users username ann password swordfish",
            "user ann password swordfish",
        ),
        (
            "client-mode eap-radius",
            "radius secret swordfish port 1812 server 198.18.1.5",
        ),
        (
            "client-mode x509",
            "admit-unlisted-users true ca-certificate MAIwAA== revocation-list MAUGA1UdIw==",
        ),
    ] {
        assert_converts(
            &[
                &common[..],
                &[(&format!("{connection} authentication"), login)],
            ]
            .concat(),
            &[
                expected,
                "public-address vpn.example.net certificate MAIwAQ== private-key MAMCAQA= issuer MAIwAA==",
                "address 198.18.50.1 prefix-length 24",
                "ingress-interface staff destination !198.18.2.0/24 action drop",
            ],
        );
    }
}

#[test]
fn openvpn_server_and_client_keep_their_credentials() {
    let server = "interfaces openvpn vtun0";
    let groups = [
        PKI,
        (
            server,
            "mode server; protocol tcp-passive; tls certificate VPN; tls ca-certificate CA; encryption data-ciphers aes256gcm",
        ),
        (
            server,
            "server subnet 198.18.60.0/24; server push-route 198.18.1.0/24; server reject-unconfigured-clients",
        ),
        (
            server,
            "server client shop ip 198.18.60.9; server client shop subnet 198.19.8.0/24; server client old disable",
        ),
        ("pki ca OTHER", "certificate MAIwAg=="),
        (
            "interfaces openvpn vtun1",
            "mode client; remote-host vpn.example.net; tls ca-certificate OTHER; authentication username me; authentication password swordfish",
        ),
    ];
    assert_converts(
        &groups,
        &[
            "admit-unlisted-users false client-route 198.18.60.0/24 client-route 198.18.1.0/24",
            "revocation-list MAUGA1UdIw== digest sha1 cipher aes-256-gcm",
            "user shop address 198.18.60.9 remote-network 198.19.8.0/24 exit user old enabled false",
            "remote-address vpn.example.net user-name me password swordfish ca-certificate MAIwAg==",
        ],
    );
    for setting in [
        "openvpn-option '--plugin ldap.so'",
        "server mfa totp digits 6",
        "tls peer-fingerprint 00:11",
        "device-type tap",
    ] {
        assert!(
            !import_with(PARTNERS, &[&groups[..], &[(server, setting)]].concat()).is_valid(),
            "{setting}"
        );
    }
}
