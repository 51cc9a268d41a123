//! Changes objects on the three kinds of site: one from `tandem setup`, an import, and the office example.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    reason = "helpers of a test may fail it"
)]

#[path = "../fuzz/src/lib.rs"]
pub mod fuzz;

use config::Candidate;
use config::key_pair::PrivateKey;
use fuzz::{OFFICE, execute};
use objects::{Facts, KINDS, Kind, Object, Site};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

const SETUP: &str = include_str!("setup.conf");
const IMPORTED: &str = include_str!("imported.conf");

/// For each object: its kind and name, the fields that add it, and the fields of an edit.
const OBJECTS: [(&str, &str, &str); 13] = [
    (
        "network lab",
        "vlan=40|address=198.19.40.1/24",
        "vlan=41|address=198.19.41.1/24|internet=false|domain=lab.example",
    ),
    (
        "network dmz",
        "device=dmz0|address=198.19.42.1/24|dhcp=false|internet=false",
        "dhcp=true|internet=true|dns-forwarder=true",
    ),
    (
        "uplink lte",
        "device=wan9|address=dhcp",
        "address=198.51.100.2/30|gateway=198.51.100.1",
    ),
    (
        "uplink dsl",
        "device=wan8|address=pppoe|pppoe-user=site@isp.example|ipv6=true",
        "vlan=7|upload-rate=38mbit",
    ),
    (
        "address-set partners",
        "addresses=198.51.100.128/25",
        "addresses=198.51.100.128/26, partner.example|blocked=on-uplinks",
    ),
    (
        "port-forward ssh",
        "public-port=2222|server=192.0.2.7|server-port=22",
        "allowed-sources=198.51.100.0/25|protocol=tcp, udp",
    ),
    (
        "host tv",
        "mac-address=02:00:00:00:00:07|blocked=true",
        "mac-address=02:00:00:00:00:08|blocked=false",
    ),
    (
        "dns-name nas.example",
        "address=192.0.2.7",
        "address=192.0.2.8, 2001:db8::8",
    ),
    (
        "vpn-user anna",
        "public-address=vpn.example",
        "all-traffic=true",
    ),
    (
        "vpn-user bob",
        "networks=192.0.2.7/32|all-traffic=true",
        "networks=192.0.2.8/32|enabled=false",
    ),
    (
        "tunnel staff-vpn",
        "subnet=198.19.50.0/24",
        "listen-port=51999",
    ),
    (
        "rule 77",
        "action=drop|source=192.0.2.7",
        "protocol=tcp|destination-port=25",
    ),
    ("user ann", "roles=operator", "roles=administrator"),
];

fn sites() -> [Candidate; 3] {
    [SETUP, IMPORTED, OFFICE].map(|it| config::parse(it).unwrap())
}

fn must(config: &mut Candidate, line: &str) -> objects::Outcome {
    let outcome = execute(config, line).unwrap_or_else(|why| panic!("{line}: {why}"));
    config
        .validate()
        .unwrap_or_else(|why| panic!("{line}: {why:?}"));
    outcome
}

fn objects_of(config: &Candidate, kind: &str) -> Vec<Object> {
    Kind::named(kind)
        .unwrap()
        .list(&Site::new(config.clone(), "pair", &Facts::default()))
}

fn field(config: &Candidate, subject: &str, field: &str) -> String {
    let (kind, name) = subject.split_once(' ').unwrap();
    objects_of(config, kind)
        .iter()
        .find(|it| it.name == name)
        .unwrap()
        .all(field)
        .join(", ")
}

#[test]
fn each_object_reads_as_written_and_its_deletion_restores_the_configuration() {
    for (original, (subject, added, edited)) in
        sites().iter().flat_map(|site| OBJECTS.map(|it| (site, it)))
    {
        for steps in [&[added][..], &[added, edited]] {
            let mut config = original.clone();
            for fields in steps {
                assert!(
                    !must(&mut config, &format!("put {subject}|{fields}"))
                        .edits
                        .is_empty()
                );
                assert_eq!(
                    must(&mut config, &format!("put {subject}|{fields}"))
                        .edits
                        .len(),
                    0,
                    "{subject}|{fields}"
                );
                for (name, value) in fields
                    .split('|')
                    .filter_map(|it| it.split_once('='))
                    .filter(|it| it.0 != "public-address")
                {
                    assert_eq!(field(&config, subject, name), value, "{name} of {subject}");
                }
            }
            must(&mut config, &format!("delete {subject}"));
            assert_eq!(
                config::render(&config),
                config::render(original),
                "{subject} after {steps:?}"
            );
        }
    }
}

#[test]
fn writing_back_what_was_read_changes_nothing() {
    for mut config in sites() {
        for (subject, added, _) in OBJECTS {
            must(&mut config, &format!("add {subject}|{added}"));
        }
        for kind in KINDS {
            for object in objects_of(&config, kind.name) {
                let fields = object
                    .fields
                    .iter()
                    .map(|(name, values)| format!("|{name}={}", values.join(", ")));
                let line = format!(
                    "put {} {}{}",
                    kind.name,
                    object.name,
                    fields.collect::<Vec<_>>().concat()
                );
                assert_eq!(must(&mut config, &line).edits.len(), 0, "{line}");
            }
        }
    }
}

#[test]
fn deleted_network_takes_its_hosts_and_rules_along_and_can_be_added_again() {
    for original in sites() {
        let mut config = original.clone();
        for _ in 0..2 {
            must(
                &mut config,
                "add network lab|vlan=40|address=198.19.40.1/24",
            );
            must(
                &mut config,
                "add host tv|mac-address=02:00:00:00:00:07|address=198.19.40.7",
            );
            must(&mut config, "add rule |source=198.19.40.8|action=drop");
            must(
                &mut config,
                "add rule |ingress-interface=lab|destination=192.0.2.77|protocol=tcp|destination-port=631",
            );
            must(&mut config, "delete network lab");
            assert_eq!(config::render(&config), config::render(&original));
        }
    }
}

#[test]
fn existing_services_and_reservations_are_objects() {
    let mut office = config::parse(OFFICE).unwrap();
    assert_eq!(field(&office, "port-forward web", "server-port"), "8080");
    must(
        &mut office,
        "edit port-forward web|public-port=81|allowed-sources=198.51.100.0/24",
    );
    assert_eq!(
        field(&office, "port-forward web", "access"),
        "the allowed sources"
    );
    must(
        &mut office,
        "edit host host-020000000080|blocked=true|address=198.19.20.81",
    );
    let text = config::render(&office);
    assert!(
        !text.contains("static-assignment") && text.contains("Block host-020000000080"),
        "{text}"
    );
    must(&mut office, "delete port-forward web");
    assert!(!config::render(&office).contains("nat-target"));
}

#[test]
fn server_outside_all_networks_is_pointed_out() {
    for (server, count) in [("192.0.2.80", 0), ("198.51.100.80", 1)] {
        let line = format!("add port-forward web|public-port=80|server={server}");
        let notes = must(&mut config::parse(SETUP).unwrap(), &line).notes;
        assert_eq!(notes.len(), count, "{notes:?}");
    }
}

#[test]
fn each_vpn_user_gets_a_file_with_its_own_key_and_address() {
    let mut config = config::parse(SETUP).unwrap();
    let files = ["phone", "laptop"].map(|it| {
        must(&mut config, &format!("add vpn-user {it}|all-traffic=true"))
            .secret
            .unwrap()
            .text
    });
    let value = |file: &str, key: &str| {
        file.lines()
            .find_map(|it| Some(it.strip_prefix(key)?.strip_prefix(" = ")?.to_owned()))
            .unwrap()
    };
    let valid = config.validate().unwrap();
    let wireguard = valid.routers()[0].tunnels[0].wireguard().unwrap();
    assert_eq!(
        files.each_ref().map(|it| value(it, "Address")),
        ["10.200.0.2/32", "10.200.0.3/32"]
    );
    for (file, peer) in files.iter().zip(&wireguard.peers) {
        assert_eq!(
            value(file, "PublicKey"),
            wireguard.private_key.public_key().to_string()
        );
        assert_eq!(
            PrivateKey::parse(&value(file, "PrivateKey"))
                .unwrap()
                .public_key(),
            peer.public_key
        );
        assert_eq!(value(file, "Endpoint"), "203.0.113.1:51820");
        assert_eq!(
            field(&config, &format!("vpn-user {}", peer.name), "all-traffic"),
            "true"
        );
        assert!(!config::render(&config).contains(&value(file, "PrivateKey")));
    }
    let moved = must(&mut config, "edit uplink wan|address=203.0.113.7/24");
    assert!(
        moved.notes.concat().contains("old address"),
        "{:?}",
        moved.notes
    );
}

#[test]
fn faults_are_reported_in_the_words_of_the_form() {
    let mut config = config::parse(SETUP).unwrap();
    must(&mut config, "add vpn-user phone|subnet=198.19.7.0/30");
    for (line, message) in [
        ("add vpn-user phone", "VPN user phone exists already"),
        ("add vpn-user laptop", "no free address"),
        ("add vpn-user a\" b", "not allowed in a name"),
        (
            "add vpn-user x|tunnel=new|public-address=a.example\nPostUp = x",
            "Public address or host name",
        ),
        (
            "add network lab|vlan=5000|address=198.19.40.1",
            "VLAN \"5000\"",
        ),
        (
            "add network lab|vlan=40",
            "Router address (address) is missing",
        ),
        (
            "add network lab|vlan=40|address=198.19.40.1|dhcp-range=198.19.40.9-198.19.41.9",
            "DHCP ranges",
        ),
        (
            "add address-set list|addresses=192.0.2.1\r\n# note\r\n192.0.2.300",
            "Addresses \"192.0.2.300\", line 3",
        ),
        ("add address-set 1 2|addresses=192.0.2.1", "Name \"1 2\""),
        (
            "add user ann|password=short",
            "Password: the password must have at least 9",
        ),
        ("edit host nobody", "there is no host nobody"),
        ("put rule 70", "would allow all traffic"),
        (
            "add rule |description=all|log=true",
            "would allow all traffic",
        ),
        (
            "add port-forward a|public-port=1|server=192.0.2.7|allowed-sources= , ",
            "Allowed sources: the text has no value",
        ),
    ] {
        let error = execute(&mut config, line).unwrap_err();
        assert!(error.contains(message), "{line}: {error}");
    }
}

#[test]
fn repeatable_request_leaves_the_rule_of_another_object_alone() {
    for mut config in sites() {
        let before = objects_of(&config, "rule");
        for (subject, added, _) in OBJECTS.iter().filter(|it| !it.0.starts_with("rule")) {
            must(&mut config, &format!("add {subject}|{added}"));
        }
        must(&mut config, "edit address-set partners|blocked=everywhere");
        let mut written = objects_of(&config, "rule");
        written.retain(|new| before.iter().all(|it| it.fields != new.fields));
        assert!(written.len() > 3);
        for rule in written {
            let line = format!("put rule {}|source=192.0.2.9|action=allow", rule.name);
            let error = execute(&mut config, &line).unwrap_err();
            assert!(error.contains("belongs to another object"), "{error}");
        }
        must(
            &mut config,
            "put rule 77|source=192.0.2.9|description=Block telnet",
        );
        must(&mut config, "put rule 77|action=drop");
    }
}

#[test]
fn renumbered_network_keeps_its_exceptions() {
    for mut config in sites() {
        for line in [
            "add network lab|vlan=40|address=198.19.40.1/24",
            "add host tv|mac-address=02:00:00:00:00:07|address=198.19.40.7",
            "add address-set old|addresses=198.19.40.20-198.19.40.29",
            "add rule 77|action=drop|source=198.19.40.128/25, !198.19.40.130, 198.19.0.0/20",
        ] {
            must(&mut config, line);
        }
        let error = execute(&mut config, "edit network lab|address=198.19.41.1/25").unwrap_err();
        assert!(
            error.contains("rule 77 has source 198.19.40.128/25"),
            "{error}"
        );
        must(&mut config, "edit network lab|address=198.19.41.1/24");
        for (subject, name, value) in [
            ("host tv", "address", "198.19.41.7"),
            ("address-set old", "addresses", "198.19.41.20-198.19.41.29"),
            (
                "rule 77",
                "source",
                "198.19.0.0/20, 198.19.41.128/25, !198.19.41.130",
            ),
        ] {
            assert_eq!(field(&config, subject, name), value);
        }
    }
}

#[test]
fn rule_of_a_forward_names_it_and_other_rules_that_open_it_are_shown() {
    let mut config = config::parse(SETUP).unwrap();
    for line in [
        "add address-set partners|addresses=198.51.100.128/25",
        "add port-forward a|public-port=1|server=192.0.2.7|server-port=22|allowed-sources=198.51.100.1",
        "add port-forward b|public-port=2|server=192.0.2.7|server-port=22|allowed-sources=partners",
    ] {
        must(&mut config, line);
    }
    assert_eq!(
        objects_of(&config, "rule").pop().unwrap().all("service"),
        ["b"]
    );
    assert_eq!(
        field(&config, "port-forward a", "access"),
        "the allowed sources"
    );
    must(
        &mut config,
        "add rule 7|source=198.51.100.2|destination=192.0.2.7|destination-port=22",
    );
    assert_eq!(
        field(&config, "port-forward a", "access"),
        "the allowed sources, those of rule 7"
    );
    let warnings = format!("{:?}", config.validate().unwrap().warnings());
    assert!(!warnings.contains("unusable"), "{warnings}");
}

#[test]
fn same_password_changes_nothing() {
    let mut config = config::parse(SETUP).unwrap();
    let counts = ["battery staple", "battery staple", "correct horse"].map(|it| {
        must(&mut config, &format!("put user ann|password={it}"))
            .edits
            .is_empty()
    });
    assert_eq!(counts, [false, true, false]);
}

#[test]
fn manual_lists_every_field() {
    let page = include_str!("../../../docs/operate/everyday-tasks.md");
    for kind in KINDS.iter().filter(|it| it.name != "rule") {
        let row = page
            .lines()
            .find(|it| it.split('`').nth(1) == Some(kind.name) && it.starts_with('|'))
            .unwrap();
        for field in kind
            .fields
            .iter()
            .filter(|it| it.writable != objects::Writable::Never && it.name != "description")
        {
            assert!(
                row.contains(&format!("`{}`", field.name)),
                "{} of {}",
                field.name,
                kind.name
            );
        }
    }
}

fn any_request() -> impl Strategy<Value = String> {
    let values = include_str!("../fuzz/seeds/requests/tasks")
        .split(['|', '\n'])
        .filter_map(|it| Some(it.split_once('=')?.1.to_owned()));
    let value =
        prop_oneof![4 => proptest::sample::select(values.collect::<Vec<_>>()), 1 => "\\PC{0,12}"];
    let fields = proptest::collection::vec((any::<prop::sample::Index>(), value), 0..3);
    (
        proptest::sample::select(&OBJECTS[..]),
        any::<bool>(),
        fields,
    )
        .prop_map(|((subject, added, _), is_deletion, fields)| {
            let kind = Kind::named(subject.split(' ').next().unwrap()).unwrap();
            let fields = fields
                .iter()
                .map(|(field, value)| format!("|{}={value}", field.get(kind.fields).name));
            if is_deletion {
                format!("delete {subject}")
            } else {
                format!(
                    "put {subject}|{added}{}",
                    fields.collect::<Vec<_>>().concat()
                )
            }
        })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(96) })]

    #[test]
    fn any_sequence_of_requests_keeps_the_configuration_valid(lines in proptest::collection::vec(any_request(), 1..8)) {
        fuzz::run(lines.join("\n").as_bytes());
    }
}
