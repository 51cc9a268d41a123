//! Thresholds, retention, shelves and access.

use core::time::Duration;

use types::access::Capability;
use types::retention::Tier;
use types::stat::Metric;

use super::support::Site;

const THRESHOLDS: &str = "service-area-alarm-threshold-profile";
const TIERS: &str = "system metrics retention";
const USAGE: &str = "/stats/process/thread/cpu/usage";

fn threshold(words: &str) -> Site {
    Site::baseline().with(&format!("R {THRESHOLDS} {words}"))
}

fn tier(words: &str) -> Site {
    Site::baseline().with(&format!("R {TIERS} {words}"))
}

#[test]
fn alarm_thresholds_and_retention_have_the_specified_defaults() {
    let valid = Site::baseline().assert_valid();
    let monitoring = &valid.routers()[0].monitoring;
    let it = monitoring.session_processing;
    assert_eq!((it.trigger_percent, it.clear_percent), (85, 70));
    assert_eq!(
        [it.trigger_window, it.clear_window],
        [Duration::from_mins(3); 2]
    );
    let tiers = monitoring
        .retention
        .iter()
        .map(|it| (it.interval.as_secs(), it.points()));
    assert_eq!(
        tiers.collect::<Vec<_>>(),
        [(5, 720), (300, 288), (3_600, 4_320)]
    );
}

#[test]
fn clear_threshold_must_be_below_trigger_and_windows_multiples_of_five() {
    let clear = format!(" {THRESHOLDS} alarm-clear-threshold");
    threshold("alarm-clear-threshold 85")
        .assert_errors(&[(&clear, "not below alarm-trigger-threshold, 85")]);
    threshold("max-thread-trigger-threshold 60").assert_errors(&[(&clear, "not below max-thread")]);
    let window = format!(" {THRESHOLDS} alarm-clear-waiting-window");
    threshold("alarm-clear-waiting-window 7").assert_errors(&[(&window, "not a multiple of 5")]);
    threshold("alarm-clear-threshold 0").assert_valid();
    threshold("alarm-trigger-threshold 100").assert_valid();
}

/// Covers requirement O-10.
#[test]
fn retention_tiers_need_compatible_intervals_and_durations() {
    let at = |words: &str| format!(" {TIERS} {words}");
    tier("intermediate interval 301s").assert_errors(&[
        (
            &at("intermediate interval"),
            "whole points of the short tier",
        ),
        (&at("interval"), "whole points of the intermediate tier"),
    ]);
    tier("short duration 5m").assert_errors(&[(&at("short duration"), "would expire before")]);
    tier("long duration 5h").assert_errors(&[(&at("long duration"), "would have 5 points")]);
    tier("short duration 30d")
        .assert_errors(&[(&at("short duration"), "would have 518400 points")]);
    tier("short interval 100s").assert_errors(&[(&at("short interval"), "a minute apart at most")]);
}

/// Covers requirement O-09.
#[test]
fn disabling_a_retention_tier_disables_the_coarser_ones() {
    let site = tier("intermediate enabled false");
    assert_eq!(
        site.assert_valid().routers()[0].monitoring.retention.len(),
        1
    );
    site.with(&format!("authority metrics-profile p metric {USAGE}"))
        .with("R system metrics profile p retention long")
        .assert_warnings(&[(" system metrics profile p retention", "not enabled")]);
}

#[test]
fn metrics_profile_retains_the_series_that_match_its_filters() {
    const DETAIL: &str = "/stats/aggregate-session/by-service/bandwidth-tcp";
    let valid = Site::baseline()
        .with(&format!("authority metrics-profile tcp metric {DETAIL}"))
        .with("R system metrics profile tcp retention short")
        .with(&format!("authority metrics-profile p metric {USAGE}"))
        .with("authority metrics-profile p filter thread-name value SessionProc-00")
        .with("R system metrics profile p retention intermediate")
        .assert_valid();
    let tier = |id, thread: &str| {
        let labels = ["highway".to_owned(), thread.to_owned()];
        valid.routers()[0]
            .monitoring
            .tier_of(Metric::find(id).unwrap(), &labels)
    };
    assert_eq!(tier(USAGE, "SessionProc-00"), Some(Tier::Intermediate));
    assert_eq!(tier(USAGE, "heartbeat"), Some(Tier::Short));
    assert_eq!(
        tier("process/thread/cpu/iowait", "SessionProc-00"),
        Some(Tier::Short)
    );
    assert_eq!(tier(DETAIL, ""), Some(Tier::Short));
    assert_eq!(tier("aggregate-session/by-service/bandwidth-udp", ""), None);
}

/// Covers requirement O-05, with a wrong metric path that occurs in the specification itself.
#[test]
fn unknown_metric_error_suggests_the_closest_path() {
    let site =
        Site::baseline().with("authority metrics-profile p metric /stats/process/thread/cpu/depth");
    let found = site.validate().unwrap_err();
    assert_eq!(
        found[0].next_step,
        "did you mean /stats/process/thread/queue/depth?"
    );
}

#[test]
fn ineffective_metrics_profiles_and_alarm_shelves_are_rejected() {
    Site::baseline()
        .with("authority metrics-profile empty")
        .with(&format!("authority metrics-profile p metric {USAGE}"))
        .with("authority metrics-profile p filter peer value x")
        .with("authority alarm-shelving shelf all match-type any")
        .with("authority alarm-shelving shelf odd message-regex (")
        .with("R system metrics profile q retention long")
        .assert_errors(&[
            ("authority metrics-profile empty", "no metric"),
            (
                "authority metrics-profile p filter peer parameter",
                "no such label",
            ),
            ("authority alarm-shelving shelf all", "no match criteria"),
            (
                "authority alarm-shelving shelf odd message-regex",
                "not a regular expression",
            ),
            (
                " system metrics profile q name",
                "no metrics-profile of this name",
            ),
        ]);
}

#[test]
fn user_roles_are_resolved_and_invalid_access_settings_are_rejected() {
    let with = |site: Site, words: &str| site.with(&format!("authority access-management {words}"));
    let lines = [
        "role r capability config-write",
        "role r resource /authority/tenant",
        "user u uid 7",
        "user u role r",
    ];
    let site = || lines.into_iter().fold(Site::baseline(), with);
    let valid = site().assert_valid();
    let role = &valid.authority().access.users[0].roles[0];
    assert_eq!(role.capabilities, [Capability::ConfigWrite]);
    assert_eq!(role.resources, ["/authority/tenant"]);

    let at = |words: &str| format!("authority access-management {words}");
    with(site(), "user v uid 7").assert_errors(&[(&at("user v uid"), "another user")]);
    with(site(), "user u role s")
        .assert_errors(&[(&at("user u role s name"), "no role of this name")]);
    with(site(), "user u password-hash plain")
        .assert_errors(&[(&at("user u password-hash"), "not a hash")]);
    with(site(), "role r resource /authority/tenants").assert_errors(&[(
        &at("role r resource /authority/tenants id"),
        "not a configuration path",
    )]);
}
