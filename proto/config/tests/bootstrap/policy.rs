//! Tests of the `without-quorum` policy.

use config::bootstrap::WithoutQuorumPolicy;

use crate::bootstrap::sample::{
    SAMPLE_NODE_TOML, assert_problems, node_toml_without_witness, read_valid, witness_node_toml,
};

#[test]
fn quorum_loss_policy_defaults_to_read_only_and_is_allowed_with_or_without_a_witness() {
    assert_eq!(
        read_valid(SAMPLE_NODE_TOML).without_quorum_policy,
        WithoutQuorumPolicy::Freeze
    );
    assert_eq!(
        read_valid(&node_toml_without_witness("")).without_quorum_policy,
        WithoutQuorumPolicy::Freeze
    );
    let freeze = "[ha]\nwithout-quorum = \"freeze\"";
    assert_eq!(
        read_valid(&node_toml_without_witness(freeze)).without_quorum_policy,
        WithoutQuorumPolicy::Freeze
    );
    let survive =
        "[ha]\nwithout-quorum = \"survive\"\nanchors = [\"192.0.2.254\", \"2001:db8::1\"]";
    let tie_breakers: Vec<_> = ["192.0.2.254", "2001:db8::1"]
        .map(|address| address.parse().unwrap())
        .into();
    let survives = |seconds| WithoutQuorumPolicy::ForceQuorum {
        hold_time: std::time::Duration::from_secs(seconds),
        tie_breakers: tie_breakers.clone(),
    };
    assert_eq!(
        read_valid(&node_toml_without_witness(survive)).without_quorum_policy,
        survives(3)
    );
    let patient = format!("{survive}\nhold-time = \"2m\"");
    assert_eq!(
        read_valid(&node_toml_without_witness(&patient)).without_quorum_policy,
        survives(120)
    );
    let with_witness = format!("{SAMPLE_NODE_TOML}\n{survive}\n");
    assert_eq!(read_valid(&with_witness).without_quorum_policy, survives(3));
}

#[test]
fn running_without_quorum_requires_external_tie_breaker_hosts_and_a_valid_delay() {
    let survive = |rest: &str| {
        node_toml_without_witness(&format!("[ha]\nwithout-quorum = \"survive\"\n{rest}"))
    };
    assert_problems(&survive(""), &[("ha.anchors", "required and missing")]);
    for (tie_breaker, reason) in [
        ("192.0.2", "not an IP address"),
        ("198.18.0.2", "a member of the cluster"),
        ("127.0.0.1", "not a valid neighbour address"),
        ("0.0.0.0", "not a valid neighbour address"),
        ("224.0.0.18", "not a valid neighbour address"),
        ("192.0.2.1", "is listed twice"),
    ] {
        let tie_breakers = format!("anchors = [\"192.0.2.1\", \"{tie_breaker}\"]");
        assert_problems(&survive(&tie_breakers), &[("ha.anchors[2]", reason)]);
    }
    let many: Vec<_> = (1..=9).map(|last| format!("\"192.0.2.{last}\"")).collect();
    assert_problems(
        &survive(&format!("anchors = [{}]", many.join(", "))),
        &[("ha.anchors[9]", "at most 8 anchors are allowed")],
    );
    for (hold, reason) in [
        ("1s", "outside 2s–1h"),
        ("61m", "outside 2s–1h"),
        ("3", "not a number followed by"),
    ] {
        let rest = format!("anchors = [\"192.0.2.1\"]\nhold-time = \"{hold}\"");
        assert_problems(&survive(&rest), &[("ha.hold-time", reason)]);
    }
    assert_problems(
        &node_toml_without_witness("[ha]\nwithout-quorum = \"panic\""),
        &[("ha.without-quorum", "not a valid choice")],
    );
}

#[test]
fn force_quorum_settings_are_rejected_where_they_have_no_effect() {
    assert_problems(
        &node_toml_without_witness("[ha]\nhold-time = \"3s\"\nanchors = [\"192.0.2.1\"]"),
        &[
            ("ha.hold-time", "no effect without"),
            ("ha.anchors", "no effect without"),
        ],
    );
    assert_problems(
        &format!("{}\n[ha]\n", witness_node_toml()),
        &[("ha", "no effect on this member")],
    );
}
