//! Keys and values: missing, unknown, of the wrong type, out of range.

use std::path::Path;

use config::Problem;
use config::bootstrap::{MemberAuthentication, read};

use crate::bootstrap::sample::{
    INSECURE_LAB_LINE, TLS_TABLE, assert_problems, read_valid, sample_toml_with_replacement,
};

#[test]
fn all_missing_keys_are_reported_together() {
    assert_problems(
        "",
        &[
            ("cluster", "required and missing"),
            ("router", "required and missing"),
            ("node", "required and missing"),
            ("data-directory", "required and missing"),
            ("tls", "required and missing"),
            ("member", "required and missing"),
        ],
    );
    assert_problems(
        &sample_toml_with_replacement(
            "id = 1\nname = \"a\"\nkind = \"node\"\naddresses = [\"198.18.0.1:7400\"]\n",
            "",
        ),
        &[
            ("member[1].id", "required and missing"),
            ("member[1].name", "required and missing"),
            ("member[1].kind", "required and missing"),
            ("member[1].addresses", "required and missing"),
            ("node", "no member has this name"),
        ],
    );
}

#[test]
fn unknown_key_is_rejected_with_a_spelling_suggestion() {
    let found = read(&sample_toml_with_replacement("router =", "ruoter =")).unwrap_err();
    let unknown = found
        .iter()
        .find(|problem| problem.path == "ruoter")
        .unwrap();
    assert_eq!(unknown.suggested_fix, "did you mean router?");
    assert_eq!(unknown.at.unwrap().to_string(), "3:1");
    assert_problems(
        &sample_toml_with_replacement("id = 1", "id = 1\nweight = 5"),
        &[("member[1].weight", "no such key")],
    );
    assert_problems(
        &sample_toml_with_replacement("name = \"ha0\"", "name = \"ha0\"\nmtu = 9000"),
        &[("ha-link[1].mtu", "no such key")],
    );
}

/// Invalid edits of the sample: original text, replacement, path of the error, and part of its reason.
const INVALID_NODE_TOML_CASES: &[(&str, &str, &str, &str)] = &[
    (
        "cluster = \"example\"",
        "cluster = 7",
        "cluster",
        "it is of type integer",
    ),
    (
        "cluster = \"example\"",
        "cluster = \"ex ample\"",
        "cluster",
        "not allowed in a name",
    ),
    (
        "insecure-lab = true",
        "insecure-lab = \"true\"",
        "insecure-lab",
        "it is of type string",
    ),
    (
        "port = \"raw\"",
        "port = \"dpdk\"",
        "port",
        "not a valid choice",
    ),
    (
        "\"/var/lib/tandem\"",
        "\"\"",
        "data-directory",
        "it is empty",
    ),
    ("id = 1", "id = 0", "member[1].id", "id 0 is reserved"),
    ("id = 1", "id = 256", "member[1].id", "outside 1–255"),
    ("id = 1", "id = -1", "member[1].id", "outside 1–255"),
    (
        "kind = \"node\"",
        "kind = \"nod\"",
        "member[1].kind",
        "not a valid choice",
    ),
    (
        "198.18.0.1:7400",
        "198.18.0.1",
        "member[1].addresses[1]",
        "not an address with a port",
    ),
    (
        "198.18.0.1:7400",
        "0.0.0.0:7400",
        "member[1].addresses[1]",
        "others cannot send",
    ),
    (
        "198.18.0.1:7400",
        "198.18.0.1:0",
        "member[1].addresses[1]",
        "port 0",
    ),
    (
        "198.18.0.1:7400",
        "224.0.0.1:7400",
        "member[1].addresses[1]",
        "multicast",
    ),
    (
        "device = \"ha0\"",
        "device = \"a/b\"",
        "ha-link[1].device",
        "Linux cannot",
    ),
    (
        "local = \"198.18.0.1:7401\"",
        "local = \"[2001:db8::1]:7401\"",
        "ha-link[1]",
        "not two ends",
    ),
    (
        "local = \"198.18.0.1:7401\"",
        "local = \"198.18.0.2:7401\"",
        "ha-link[1]",
        "not two ends",
    ),
];

#[test]
fn values_of_the_wrong_type_or_range_are_refused() {
    for (from, to, path, reason) in INVALID_NODE_TOML_CASES {
        let found = read(&sample_toml_with_replacement(from, to)).unwrap_err();
        let hit = |problem: &Problem| problem.path == *path && problem.reason.contains(reason);
        assert!(found.iter().any(hit), "{to}: {found:#?}");
    }
}

#[test]
fn toml_syntax_error_is_reported_with_its_position() {
    let found = read(&sample_toml_with_replacement(
        "port = \"raw\"",
        "port = raw",
    ))
    .unwrap_err();
    assert_eq!(
        (found[0].path.as_str(), found[0].at.unwrap().line),
        ("node.toml", 8)
    );
}

#[test]
fn overlong_unix_socket_path_is_rejected() {
    let long = format!("/{}", "d".repeat(100));
    assert_problems(
        &sample_toml_with_replacement("/var/lib/tandem", &long),
        &[("api-socket", "107 bytes at most")],
    );
}

#[test]
fn relative_paths_are_resolved_against_the_config_directory() {
    let text = format!(
        "{}{TLS_TABLE}",
        sample_toml_with_replacement(INSECURE_LAB_LINE, "heartbeat-key-file = \"h.key\"\n")
    );
    let text = text.replace("/var/lib/tandem", "data");
    let rooted = read_valid(&text).resolve_paths(Path::new("/etc/tandem"));
    assert_eq!(rooted.data_directory, Path::new("/etc/tandem/data"));
    assert_eq!(rooted.api_socket, Path::new("/etc/tandem/data/tandem.sock"));
    assert_eq!(
        rooted.initial_config_file.as_deref(),
        Some(Path::new("/etc/tandem/site.conf"))
    );
    let MemberAuthentication::Tls {
        ca,
        heartbeat_key_file,
        ..
    } = rooted.member_authentication
    else {
        unreachable!("the file has a [tls] table");
    };
    assert_eq!(ca, Path::new("/etc/tandem/ca.pem"));
    assert_eq!(
        heartbeat_key_file.as_deref(),
        Some(Path::new("/etc/tandem/h.key"))
    );
}
