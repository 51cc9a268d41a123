//! Tests of members, HA links and authentication in `node.toml`.

use config::bootstrap::PacketSocketSetting;
use config::parse;

use crate::bootstrap::sample::{
    INSECURE_LAB_LINE, SAMPLE_NODE_TOML, TLS_TABLE, assert_problems, read_valid,
    sample_toml_with_replacement, witness_node_toml,
};

#[test]
fn duplicate_or_excess_members_are_rejected() {
    for (from, to, path, reason) in [
        (
            "id = 2",
            "id = 1",
            "member[2]",
            "another member has this id",
        ),
        (
            "name = \"w\"",
            "name = \"b\"",
            "member[3]",
            "another member has this name",
        ),
        (
            "198.18.0.3:7400",
            "198.18.0.1:7400",
            "member[3]",
            "this address is listed twice",
        ),
        (
            "kind = \"witness\"",
            "kind = \"node\"",
            "member[3]",
            "two nodes at most",
        ),
    ] {
        assert_problems(&sample_toml_with_replacement(from, to), &[(path, reason)]);
    }
    let second = "\n[[member]]\nid = 4\nname = \"v\"\nkind = \"witness\"\naddresses = [\"198.18.0.4:7400\"]\n";
    assert_problems(
        &format!("{SAMPLE_NODE_TOML}{second}"),
        &[("member[4]", "one witness at most")],
    );
    let nine: Vec<_> = (1..=9).map(|port| format!("198.18.0.1:{port}")).collect();
    assert_problems(
        &sample_toml_with_replacement("[\"198.18.0.1:7400\"]", &format!("{nine:?}")),
        &[("member[1].addresses[9]", "8 addresses at most")],
    );
}

#[test]
fn local_node_must_be_a_listed_member() {
    assert_problems(
        &sample_toml_with_replacement("node = \"a\"", "node = \"c\""),
        &[("node", "no member has this name")],
    );
}

#[test]
fn pair_needs_one_to_four_distinct_ha_links() {
    let start = SAMPLE_NODE_TOML.find("[[ha-link]]").unwrap();
    let (without, link) = SAMPLE_NODE_TOML.split_at(start);
    assert_problems(without, &[("ha-link", "required and missing")]);
    let links = |count: u8| -> String {
        (0..count)
            .map(|number| {
                link.replace("ha0", &format!("ha{number}"))
                    .replace(":7401", &format!(":{}", 7401 + u16::from(number)))
            })
            .collect()
    };
    assert_eq!(
        read_valid(&format!("{without}{}", links(4))).ha_links.len(),
        4
    );
    assert_problems(
        &format!("{without}{}", links(5)),
        &[("ha-link[5]", "4 HA links at most")],
    );
    assert_problems(
        &format!("{without}{link}{link}"),
        &[
            ("ha-link[2]", "has this name"),
            ("ha-link[2]", "has this local end"),
        ],
    );
}

#[test]
fn exactly_one_of_tls_and_insecure_lab_must_be_configured() {
    assert_problems(
        &sample_toml_with_replacement(INSECURE_LAB_LINE, ""),
        &[("tls", "required and missing")],
    );
    assert_problems(
        &sample_toml_with_replacement("insecure-lab = true", "insecure-lab = false"),
        &[("tls", "required and missing")],
    );
    assert_problems(
        &format!(
            "{}{TLS_TABLE}",
            sample_toml_with_replacement(
                INSECURE_LAB_LINE,
                "insecure-lab = true\nheartbeat-key-file = \"h\"\n"
            )
        ),
        &[("insecure-lab", "there is a [tls] table as well")],
    );
    assert_problems(
        &format!(
            "{}{TLS_TABLE}",
            sample_toml_with_replacement(INSECURE_LAB_LINE, "")
        ),
        &[("heartbeat-key-file", "required and missing")],
    );
    assert_problems(
        &sample_toml_with_replacement(
            INSECURE_LAB_LINE,
            "insecure-lab = true\nheartbeat-key-file = \"h\"\n",
        ),
        &[("heartbeat-key-file", "no effect with insecure-lab")],
    );
    assert_problems(
        &format!(
            "{}\n[tls]\nca = \"ca.pem\"\n",
            sample_toml_with_replacement(INSECURE_LAB_LINE, "heartbeat-key-file = \"h\"\n")
        ),
        &[("tls.certificate", "required"), ("tls.key", "required")],
    );
}

#[test]
fn node_only_keys_are_rejected_in_the_node_toml_of_a_witness() {
    let bootstrap = read_valid(&witness_node_toml());
    assert!(bootstrap.is_witness());
    assert_eq!(bootstrap.packet_socket_kind, PacketSocketSetting::Raw);
    assert_problems(
        &sample_toml_with_replacement("node = \"a\"", "node = \"w\""),
        &[
            ("ha-link", "no effect on this member"),
            ("configuration", "no effect on this member"),
            ("port", "no effect on this member"),
        ],
    );
}

#[test]
fn node_toml_members_must_match_the_configured_nodes() {
    let site = |text: &str| parse(text).unwrap().validate().unwrap();
    let site_text = include_str!("../../examples/site.conf");
    let valid = site(site_text);
    let against = |text: &str| -> Vec<(String, String)> {
        let problems = read_valid(text).mismatches_with_config(&valid);
        problems
            .into_iter()
            .map(|problem| (problem.path, problem.value.unwrap()))
            .collect()
    };
    assert_eq!(against(SAMPLE_NODE_TOML), []);
    assert_eq!(
        against(&sample_toml_with_replacement("\"pair\"", "\"pear\"")),
        [("router".to_owned(), "pear".to_owned())]
    );
    assert_eq!(
        against(&sample_toml_with_replacement(
            "name = \"b\"",
            "name = \"c\""
        )),
        [
            ("member[2].name".to_owned(), "c".to_owned()),
            ("member".to_owned(), "b".to_owned())
        ]
    );
}
