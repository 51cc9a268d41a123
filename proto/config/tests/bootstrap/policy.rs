//! Tests of the `without-quorum` policy.

use config::bootstrap::WithoutQuorumPolicy;

use crate::bootstrap::sample::{
    SAMPLE_NODE_TOML, assert_problems, pair_node_toml, read_valid, witness_node_toml,
};

#[test]
fn without_quorum_defaults_to_freeze_and_can_be_set_with_or_without_a_witness() {
    assert_eq!(
        read_valid(SAMPLE_NODE_TOML).without_quorum,
        WithoutQuorumPolicy::Freeze
    );
    assert_eq!(
        read_valid(&pair_node_toml("")).without_quorum,
        WithoutQuorumPolicy::Freeze
    );
    let freeze = "[ha]\nwithout-quorum = \"freeze\"";
    assert_eq!(
        read_valid(&pair_node_toml(freeze)).without_quorum,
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
        read_valid(&pair_node_toml(survive)).without_quorum,
        survives(3)
    );
    let patient = format!("{survive}\nhold-time = \"2m\"");
    assert_eq!(
        read_valid(&pair_node_toml(&patient)).without_quorum,
        survives(120)
    );
    let with_witness = format!("{SAMPLE_NODE_TOML}\n{survive}\n");
    assert_eq!(read_valid(&with_witness).without_quorum, survives(3));
}

#[test]
fn survive_policy_requires_external_tie_breakers_and_a_valid_hold_time() {
    let survive =
        |rest: &str| pair_node_toml(&format!("[ha]\nwithout-quorum = \"survive\"\n{rest}"));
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
        &pair_node_toml("[ha]\nwithout-quorum = \"panic\""),
        &[("ha.without-quorum", "not a valid choice")],
    );
}

#[test]
fn ha_settings_without_effect_are_rejected() {
    assert_problems(
        &pair_node_toml("[ha]\nhold-time = \"3s\"\nanchors = [\"192.0.2.1\"]"),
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
