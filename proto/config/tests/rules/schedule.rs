//! The times at which a schedule applies.

const PAIR: &str = include_str!("../../examples/pair.conf");

/// Whether a schedule in Berlin with `period` applies at `time`.
fn applies(period: &str, time: &str) -> bool {
    let text = format!(
        "{PAIR}config authority schedule s\ntime-zone Europe/Berlin\nperiod {period:?}\nexit\n"
    );
    let unix_ms = time.parse::<jiff::Timestamp>().unwrap().as_millisecond();
    config::check(&text)
        .unwrap()
        .authority()
        .firewall
        .schedules
        .first()
        .unwrap()
        .applies_at(unix_ms.try_into().unwrap())
}

#[test]
fn a_period_follows_daylight_saving_time_and_may_end_on_the_next_day() {
    for (period, time, expected) in [
        ("mon-fri 08:00-17:00", "2027-01-11T06:59Z", false),
        ("mon-fri 08:00-17:00", "2027-01-11T07:00Z", true),
        ("mon-fri 08:00-17:00", "2027-07-12T06:00Z", true),
        ("mon-fri 08:00-17:00", "2027-07-12T15:00Z", false),
        ("mon-fri 08:00-17:00", "2027-01-10T12:00Z", false),
        ("Fri 22:00-06:00", "2027-01-09T04:00Z", true),
        ("Fri 22:00-06:00", "2027-01-08T04:00Z", false),
        ("12-24 00:00-24:00", "2027-12-23T23:00Z", true),
    ] {
        assert_eq!(applies(period, time), expected, "{period} at {time}");
    }
}
