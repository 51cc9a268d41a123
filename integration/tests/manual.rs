//! Checks the manual's tables against the code.

use std::path::Path;

use types::DropReason;
use types::stat::Metric;

#[test]
fn every_drop_reason_has_its_line_in_the_manual() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/operate/drop-reasons.md");
    let manual = std::fs::read_to_string(&path).expect("docs/operate/drop-reasons.md is readable");
    for reason in DropReason::ALL {
        let line = format!("| `{reason}` | {} |", reason.help());
        assert!(
            manual.contains(&line),
            "the manual lacks this line:\n{line}"
        );
    }
    let listed = manual
        .lines()
        .filter(|line| line.starts_with("| `"))
        .count();
    assert_eq!(
        listed,
        DropReason::ALL.len(),
        "the manual lists a reason that does not exist"
    );
}

#[test]
fn alarm_table_in_the_manual_matches_the_catalog() {
    let row = |it: &alarms::AlarmDefinition| {
        let (severity, category, (raised, cleared)) = (
            it.severity.as_str(),
            it.category.as_str(),
            it.raise_and_clear_delays_s,
        );
        let (kind, cause, impact, next_step) = (it.kind, it.cause, it.impact, it.next_step);
        format!(
            "| `{kind}` | {severity} | {category} | {raised} / {cleared} | {cause} | {impact} | {next_step} |\n"
        )
    };
    assert_last_table_rows(
        "alarms.md",
        &alarms::CATALOG.iter().map(row).collect::<String>(),
    );
}

#[test]
fn metric_table_in_the_manual_matches_the_registry() {
    let row = |it: Metric| {
        let labels = it.family.info().label_names.join(", ");
        format!(
            "| `{}` | {labels} | {} | {} | {} |\n",
            it.id(),
            if it.info.is_history_opt_in {
                "detail"
            } else {
                it.info.kind.as_str()
            },
            it.info.unit,
            it.info.help
        )
    };
    assert_last_table_rows("metrics.md", &Metric::all().map(row).collect::<String>());
}

/// Asserts that the last table of `page` has exactly `rows`. With `TANDEM_UPDATE_MANUAL` set, rewrites the table
/// instead.
#[expect(clippy::expect_used, reason = "a missing file fails the test")]
fn assert_last_table_rows(page: &str, rows: &str) {
    const TABLE_HEADER_END: &str = "--- |\n";
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../docs/operate")
        .join(page);
    let text = std::fs::read_to_string(&path).expect("the page is readable");
    let (above, found) = text.rsplit_once(TABLE_HEADER_END).expect("it has a table");
    if std::env::var_os("TANDEM_UPDATE_MANUAL").is_some() {
        std::fs::write(&path, [above, TABLE_HEADER_END, rows].concat())
            .expect("the page is writable");
    } else {
        assert!(
            found == rows,
            "{page} is outdated: regenerate it with TANDEM_UPDATE_MANUAL=1"
        );
    }
}
