//! Validation of alarm thresholds, metric retention, alarm shelving and access management.

use core::time::Duration;

use types::access::Capability;
use types::retention::Tier;
use types::stat::Metric;

use super::support::TestConfig;

const THRESHOLD_PATH: &str = "service-area-alarm-threshold-profile";
const RETENTION_PATH: &str = "system metrics retention";
const CPU_METRIC: &str = "/stats/process/thread/cpu/usage";

fn site_with_alarm_threshold(setting: &str) -> TestConfig {
    TestConfig::baseline().with_line(&format!("R {THRESHOLD_PATH} {setting}"))
}

fn site_with_metrics_retention(setting: &str) -> TestConfig {
    TestConfig::baseline().with_line(&format!("R {RETENTION_PATH} {setting}"))
}

#[test]
fn alarm_thresholds_and_retention_have_the_specified_defaults() {
    let valid = TestConfig::baseline().assert_valid();
    let monitoring = &valid.routers()[0].monitoring;
    let it = monitoring.average_load_thresholds;
    assert_eq!((it.trigger_percent, it.clear_percent), (85, 70));
    assert_eq!(
        [it.trigger_after, it.clear_after],
        [Duration::from_mins(3); 2]
    );
    let tiers = monitoring
        .retention_tiers
        .iter()
        .map(|it| (it.interval.as_secs(), it.points_per_series()));
    assert_eq!(
        tiers.collect::<Vec<_>>(),
        [(5, 720), (300, 288), (3_600, 4_320)]
    );
}

#[test]
fn clear_threshold_must_be_below_trigger_and_windows_multiples_of_five() {
    let clear = format!(" {THRESHOLD_PATH} alarm-clear-threshold");
    site_with_alarm_threshold("alarm-clear-threshold 85")
        .assert_errors(&[(&clear, "not below alarm-trigger-threshold, 85")]);
    site_with_alarm_threshold("max-thread-trigger-threshold 60")
        .assert_errors(&[(&clear, "not below max-thread")]);
    let window = format!(" {THRESHOLD_PATH} alarm-clear-waiting-window");
    site_with_alarm_threshold("alarm-clear-waiting-window 7")
        .assert_errors(&[(&window, "not a multiple of 5")]);
    site_with_alarm_threshold("alarm-clear-threshold 0").assert_valid();
    site_with_alarm_threshold("alarm-trigger-threshold 100").assert_valid();
}

/// Checks the limits on the interval and duration of metric retention tiers (requirement O-10).
#[test]
fn retention_tiers_need_compatible_intervals_and_durations() {
    let at = |setting: &str| format!(" {RETENTION_PATH} {setting}");
    site_with_metrics_retention("intermediate interval 301s").assert_errors(&[
        (
            &at("intermediate interval"),
            "whole points of the short tier",
        ),
        (&at("interval"), "whole points of the intermediate tier"),
    ]);
    site_with_metrics_retention("short duration 5m")
        .assert_errors(&[(&at("short duration"), "would expire before")]);
    site_with_metrics_retention("long duration 5h")
        .assert_errors(&[(&at("long duration"), "would have 5 points")]);
    site_with_metrics_retention("short duration 30d")
        .assert_errors(&[(&at("short duration"), "would have 518400 points")]);
    site_with_metrics_retention("short interval 100s")
        .assert_errors(&[(&at("short interval"), "a minute apart at most")]);
}

/// Checks that a disabled retention tier also disables the coarser tiers (requirement O-09).
#[test]
fn disabling_a_retention_tier_disables_the_coarser_ones() {
    let site = site_with_metrics_retention("intermediate enabled false");
    assert_eq!(
        site.assert_valid().routers()[0]
            .monitoring
            .retention_tiers
            .len(),
        1
    );
    site.with_line(&format!("authority metrics-profile p metric {CPU_METRIC}"))
        .with_line("R system metrics profile p retention long")
        .assert_warnings(&[(" system metrics profile p retention", "not enabled")]);
}

#[test]
fn metrics_profile_retains_the_series_that_match_its_filters() {
    const TCP_METRIC: &str = "/stats/aggregate-session/by-service/bandwidth-tcp";
    let valid = TestConfig::baseline()
        .with_line(&format!(
            "authority metrics-profile tcp metric {TCP_METRIC}"
        ))
        .with_line("R system metrics profile tcp retention short")
        .with_line(&format!("authority metrics-profile p metric {CPU_METRIC}"))
        .with_line("authority metrics-profile p filter thread-name value SessionProc-00")
        .with_line("R system metrics profile p retention intermediate")
        .assert_valid();
    let tier = |id, thread: &str| {
        let labels = ["highway".to_owned(), thread.to_owned()];
        valid.routers()[0]
            .monitoring
            .retention_tier_of(Metric::find(id).unwrap(), &labels)
    };
    assert_eq!(tier(CPU_METRIC, "SessionProc-00"), Some(Tier::Intermediate));
    assert_eq!(tier(CPU_METRIC, "heartbeat"), Some(Tier::Short));
    assert_eq!(
        tier("process/thread/cpu/iowait", "SessionProc-00"),
        Some(Tier::Short)
    );
    assert_eq!(tier(TCP_METRIC, ""), Some(Tier::Short));
    assert_eq!(tier("aggregate-session/by-service/bandwidth-udp", ""), None);
}

/// Checks the suggestion for an unknown metric (requirement O-05). The wrong path occurs in the specification itself.
#[test]
fn unknown_metric_error_suggests_the_closest_path() {
    let site = TestConfig::baseline()
        .with_line("authority metrics-profile p metric /stats/process/thread/cpu/depth");
    let found = site.validate().unwrap_err();
    assert_eq!(
        found[0].suggested_fix,
        "did you mean /stats/process/thread/queue/depth?"
    );
}

#[test]
fn ineffective_metrics_profiles_and_alarm_suppression_rules_are_rejected() {
    TestConfig::baseline()
        .with_line("authority metrics-profile empty")
        .with_line(&format!("authority metrics-profile p metric {CPU_METRIC}"))
        .with_line("authority metrics-profile p filter peer value x")
        .with_line("authority alarm-shelving shelf all match-type any")
        .with_line("authority alarm-shelving shelf odd message-regex (")
        .with_line("R system metrics profile q retention long")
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
    let with = |site: TestConfig, setting: &str| {
        site.with_line(&format!("authority access-management {setting}"))
    };
    let lines = [
        "role r capability config-write",
        "role r resource /authority/tenant",
        "user u uid 7",
        "user u role r",
    ];
    let site = || lines.into_iter().fold(TestConfig::baseline(), with);
    let valid = site().assert_valid();
    let role = &valid.authority().user_access.users[0].roles[0];
    assert_eq!(role.capabilities, [Capability::ConfigWrite]);
    assert_eq!(role.writable_config_paths, ["/authority/tenant"]);

    let at = |setting: &str| format!("authority access-management {setting}");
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
