//! Validation of nodes and session processor settings.

use config::valid::SessionProcessorCount;

use super::support::TestConfig;

#[test]
fn a_router_has_one_or_two_nodes() {
    TestConfig::baseline()
        .with_line("R node c role combo")
        .assert_errors(&[(" node c", "a router has two nodes at most")]);
    TestConfig::baseline()
        .with_line("authority router empty name empty")
        .assert_errors(&[("authority router empty", "it has no node")]);
}

#[test]
fn session_processor_settings_must_match_on_both_nodes() {
    TestConfig::baseline()
        .with_line("A session-setup-scaling false")
        .assert_errors(&[(" node b session-setup-scaling", "it differs from node a")]);
    TestConfig::baseline()
        .with_line("A session-processor-mode manual")
        .with_line("A session-processor-count 4")
        .with_line("B session-processor-mode manual")
        .with_line("B session-processor-count 2")
        .assert_errors(&[(" node b session-processor-count", "it differs from node a")]);
}

#[test]
fn processor_count_is_required_in_manual_mode_and_rejected_otherwise() {
    let both = |line: &str| {
        TestConfig::baseline()
            .with_line(&format!("A {line}"))
            .with_line(&format!("B {line}"))
    };
    both("session-processor-mode manual").assert_errors(&[
        (
            " node a session-processor-count",
            "it is required and missing",
        ),
        (
            " node b session-processor-count",
            "it is required and missing",
        ),
    ]);
    both("session-processor-count 2").assert_errors(&[
        (
            " node a session-processor-count",
            "it applies in manual mode only",
        ),
        (
            " node b session-processor-count",
            "it applies in manual mode only",
        ),
    ]);
    both("session-processor-count 0").validate().unwrap_err();
}

#[test]
fn disabling_multiple_session_processors_gives_exactly_one() {
    let off = TestConfig::baseline()
        .with_line("A session-setup-scaling false")
        .with_line("B session-setup-scaling false");
    let valid = off.assert_valid();
    let node = &valid.router("pair").unwrap().nodes[0];
    assert_eq!(
        node.session_processor_count,
        SessionProcessorCount::Manual(1)
    );
    off.with_line("A session-processor-mode manual")
        .with_line("B session-processor-mode manual")
        .assert_errors(&[
            (
                " node a session-processor-mode",
                "there is one session processor",
            ),
            (
                " node b session-processor-mode",
                "there is one session processor",
            ),
        ]);
}
