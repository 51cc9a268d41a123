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
    Site::good().with(&format!("R {THRESHOLDS} {words}"))
}

fn tier(words: &str) -> Site {
    Site::good().with(&format!("R {TIERS} {words}"))
}

#[test]
fn the_defaults_are_those_of_the_seed() {
    let valid = Site::good().is_good();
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
fn thresholds_leave_room_between_them_and_windows_go_in_steps() {
    let clear = format!(" {THRESHOLDS} alarm-clear-threshold");
    threshold("alarm-clear-threshold 85")
        .fails(&[(&clear, "not below alarm-trigger-threshold, 85")]);
    threshold("max-thread-trigger-threshold 60").fails(&[(&clear, "not below max-thread")]);
    let window = format!(" {THRESHOLDS} alarm-clear-waiting-window");
    threshold("alarm-clear-waiting-window 7").fails(&[(&window, "not a multiple of 5")]);
    threshold("alarm-clear-threshold 0").is_good();
    threshold("alarm-trigger-threshold 100").is_good();
}

/// O-10.
#[test]
fn each_tier_is_made_of_whole_points_of_the_one_before_while_those_are_there() {
    let at = |words: &str| format!(" {TIERS} {words}");
    tier("intermediate interval 301s").fails(&[
        (
            &at("intermediate interval"),
            "whole points of the short tier",
        ),
        (&at("interval"), "whole points of the intermediate tier"),
    ]);
    tier("short duration 5m").fails(&[(&at("short duration"), "would expire before")]);
    tier("long duration 5h").fails(&[(&at("long duration"), "would have 5 points")]);
    tier("short duration 30d").fails(&[(&at("short duration"), "would have 518400 points")]);
    tier("short interval 100s").fails(&[(&at("short interval"), "a minute apart at most")]);
}

/// O-09.
#[test]
fn a_tier_that_is_disabled_takes_the_coarser_ones_along() {
    let site = tier("intermediate enabled false");
    assert_eq!(site.is_good().routers()[0].monitoring.retention.len(), 1);
    site.with(&format!("authority metrics-profile p metric {USAGE}"))
        .with("R system metrics profile p retention long")
        .warns(&[(" system metrics profile p retention", "not enabled")]);
}

#[test]
fn a_profile_keeps_the_series_that_pass_its_filters() {
    const DETAIL: &str = "/stats/aggregate-session/by-service/bandwidth-tcp";
    let valid = Site::good()
        .with(&format!("authority metrics-profile tcp metric {DETAIL}"))
        .with("R system metrics profile tcp retention short")
        .with(&format!("authority metrics-profile p metric {USAGE}"))
        .with("authority metrics-profile p filter thread-name value SessionProc-00")
        .with("R system metrics profile p retention intermediate")
        .is_good();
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

/// O-05: the seed's own slip.
#[test]
fn a_metric_that_is_not_there_is_answered_with_the_one_that_was_meant() {
    let site =
        Site::good().with("authority metrics-profile p metric /stats/process/thread/cpu/depth");
    let found = site.validate().unwrap_err();
    assert_eq!(
        found[0].next_step,
        "did you mean /stats/process/thread/queue/depth?"
    );
}

#[test]
fn what_would_do_nothing_is_refused() {
    Site::good()
        .with("authority metrics-profile empty")
        .with(&format!("authority metrics-profile p metric {USAGE}"))
        .with("authority metrics-profile p filter peer value x")
        .with("authority alarm-shelving shelf all match-type any")
        .with("authority alarm-shelving shelf odd message-regex (")
        .with("R system metrics profile q retention long")
        .fails(&[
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
fn users_have_the_roles_that_they_name_and_an_account_is_one_of_them() {
    let with = |site: Site, words: &str| site.with(&format!("authority access-management {words}"));
    let lines = [
        "role r capability config-write",
        "role r resource /authority/tenant",
        "user u uid 7",
        "user u role r",
    ];
    let site = || lines.into_iter().fold(Site::good(), with);
    let valid = site().is_good();
    let role = &valid.authority().access.users[0].roles[0];
    assert_eq!(role.capabilities, [Capability::ConfigWrite]);
    assert_eq!(role.resources, ["/authority/tenant"]);

    let at = |words: &str| format!("authority access-management {words}");
    with(site(), "user v uid 7").fails(&[(&at("user v uid"), "another user")]);
    with(site(), "user u role s").fails(&[(&at("user u role s name"), "no role of this name")]);
    with(site(), "user u password-hash plain")
        .fails(&[(&at("user u password-hash"), "not a hash")]);
    with(site(), "role r resource /authority/tenants").fails(&[(
        &at("role r resource /authority/tenants id"),
        "not a configuration path",
    )]);
}
