//! `tandem lab observe`: Debian's Prometheus scrapes a pair through a failover, and tells of it afterwards.

use std::process::Command;

use serde_json::Value;

#[test]
fn prometheus_knows_who_was_away_and_who_has_taken_over() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tandem"));
    let output = command.args(["lab", "observe", "--json"]).output().unwrap();
    let told = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success(),
        "{told}\n{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let object: Value = told.lines().next_back().unwrap().parse().unwrap();
    let answers = object["answers"].as_array().unwrap();
    let answer = |words: &str| answers.iter().find(|it| it["question"] == words).unwrap();
    let has_seen_it = |(dead, survivor): (&str, &str)| {
        answer("Was away")[dead] == 1.0 && answer("Takeovers")[survivor].as_f64() >= Some(1.0)
    };
    assert!(
        [("a", "b"), ("b", "a")].into_iter().any(has_seen_it),
        "{told}"
    );
}
