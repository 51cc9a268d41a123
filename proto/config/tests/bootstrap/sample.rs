//! The sample `node.toml`, and helpers that modify it and check the result.

use config::Problem;
use config::bootstrap::{Bootstrap, read};

pub(crate) const SAMPLE_NODE_TOML: &str = include_str!("../../examples/node.toml");

pub(crate) const TLS_TABLE: &str =
    "\n[tls]\nca = \"ca.pem\"\ncertificate = \"a.pem\"\nkey = \"a.key\"\n";
pub(crate) const INSECURE_LAB_LINE: &str =
    "insecure-lab = true               # no TLS, no heartbeat key: for an isolated lab only\n";

/// Returns the sample `node.toml` with the first `from` replaced by `to`. Panics if it does not contain `from`.
pub(crate) fn sample_toml_with_replacement(from: &str, to: &str) -> String {
    assert!(
        SAMPLE_NODE_TOML.contains(from),
        "{from:?} is not in the sample"
    );
    SAMPLE_NODE_TOML.replacen(from, to, 1)
}

/// Asserts that `text` has exactly the `expected` problems, each given by its path and part of its reason.
pub(crate) fn assert_problems(text: &str, expected: &[(&str, &str)]) {
    let found = read(text).unwrap_err();
    let shown: Vec<_> = found.iter().map(Problem::to_string).collect();
    assert_eq!(found.len(), expected.len(), "{shown:#?}");
    for (path, reason) in expected {
        let hit = |problem: &Problem| problem.path == *path && problem.reason.contains(reason);
        assert!(found.iter().any(hit), "{path}: {reason}: {shown:#?}");
    }
}

pub(crate) fn read_valid(text: &str) -> Bootstrap {
    read(text).unwrap()
}

/// The sample `node.toml`, adapted for the witness.
pub(crate) fn witness_node_toml() -> String {
    let start = SAMPLE_NODE_TOML.find("[[ha-link]]").unwrap();
    let (text, _) = SAMPLE_NODE_TOML.split_at(start);
    text.replace("node = \"a\"\n", "node = \"w\"\n")
        .replace("configuration = \"site.conf\"       # proposed when the cluster has no configuration yet\n", "")
        .replace("port = \"raw\"\n", "")
}

/// The sample `node.toml` without its witness, and with `ha` appended as the `[ha]` table.
pub(crate) fn node_toml_without_witness(ha: &str) -> String {
    let start = SAMPLE_NODE_TOML.find("[[member]]\nid = 3").unwrap();
    let end = SAMPLE_NODE_TOML.find("[[ha-link]]").unwrap();
    let (before, after) = (&SAMPLE_NODE_TOML[..start], &SAMPLE_NODE_TOML[end..]);
    format!("{before}{after}\n{ha}\n")
}
