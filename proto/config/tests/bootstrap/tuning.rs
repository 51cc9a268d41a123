//! Tests of the ranges of tuning keys in `node.toml`, and of the members they apply to.

use std::time::Duration;

use config::bootstrap::StorageEngineSetting;

use crate::bootstrap::sample::{
    SAMPLE_NODE_TOML, assert_problems, read_valid, sample_toml_with_replacement, witness_node_toml,
};

#[test]
fn rtt_ms_is_range_checked() {
    let rtt =
        |value: &str| sample_toml_with_replacement("port =", &format!("rtt-ms = {value}\nport ="));
    assert_eq!(read_valid(SAMPLE_NODE_TOML).max_member_rtt_ms, 0);
    assert_eq!(read_valid(&rtt("100")).max_member_rtt_ms, 100);
    for (value, reason) in [
        ("-1", "outside 0–500"),
        ("501", "outside 0–500"),
        ("\"far\"", "not a whole number"),
    ] {
        assert_problems(&rtt(value), &[("rtt-ms", reason)]);
    }
}

#[test]
fn replication_queue_size_is_range_checked() {
    let queue = |value: &str| {
        sample_toml_with_replacement("port =", &format!("replication-queue = {value}\nport ="))
    };
    assert_eq!(
        read_valid(SAMPLE_NODE_TOML).max_unreplicated_session_changes,
        None
    );
    assert_eq!(
        read_valid(&queue("100")).max_unreplicated_session_changes,
        Some(100)
    );
    for (value, reason) in [
        ("99", "outside 100–10000000"),
        ("10000001", "outside 100–10000000"),
        ("\"many\"", "not a whole number"),
    ] {
        assert_problems(&queue(value), &[("replication-queue", reason)]);
    }
}

#[test]
fn storage_engine_can_be_sled_or_redb_on_nodes_and_witness() {
    let store =
        |text: &str, value: &str| text.replace("data-dir", &format!("store = {value}\ndata-dir"));
    for text in [SAMPLE_NODE_TOML.to_owned(), witness_node_toml()] {
        assert_eq!(read_valid(&text).storage_engine, StorageEngineSetting::Sled);
        assert_eq!(
            read_valid(&store(&text, "\"sled\"")).storage_engine,
            StorageEngineSetting::Sled
        );
        assert_eq!(
            read_valid(&store(&text, "\"redb\"")).storage_engine,
            StorageEngineSetting::Redb
        );
        assert_problems(
            &store(&text, "\"paper\""),
            &[("store", "not a valid choice")],
        );
    }
}

#[test]
fn election_timeout_is_range_checked_and_allowed_on_the_witness() {
    let timeout = |value: &str| {
        sample_toml_with_replacement("port =", &format!("election-timeout-ms = {value}\nport ="))
    };
    assert_eq!(read_valid(SAMPLE_NODE_TOML).election_timeout, None);
    for (value, milliseconds) in [("100", 100), ("150", 150), ("10000", 10_000)] {
        let read = read_valid(&timeout(value)).election_timeout;
        assert_eq!(read, Some(Duration::from_millis(milliseconds)));
    }
    for (value, reason) in [
        ("99", "outside 100–10000"),
        ("10001", "outside 100–10000"),
        ("\"150ms\"", "not a whole number"),
    ] {
        assert_problems(&timeout(value), &[("election-timeout-ms", reason)]);
    }
    let witness = "cluster = \"west\"\nrouter = \"pair\"\nnode = \"w\"\ninsecure-lab = true\n\
                   data-directory = \"/var/lib/tandem\"\nelection-timeout-ms = 150\n\
                   [[member]]\nid = 3\nname = \"w\"\nkind = \"witness\"\n\
                   addresses = [\"198.18.0.3:7400\"]\n";
    let read = read_valid(witness).election_timeout;
    assert_eq!(read, Some(Duration::from_millis(150)));
}
