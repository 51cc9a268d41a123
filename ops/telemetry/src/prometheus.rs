//! The text format of Prometheus, with names as OpenTelemetry's specification translates them (observability.md 5).

use std::fmt::Write as _;

use crate::names::instruments;
use crate::{Figure, Instrument, Resource, Shape};

/// `figures`, and `resource` as `target_info`.
pub fn exposition(resource: &Resource, figures: &[Figure]) -> String {
    let mut text = "# HELP target_info Who answers.\n# TYPE target_info gauge\n".to_owned();
    sample(
        &mut text,
        "target_info",
        resource
            .attributes
            .iter()
            .map(|(name, value)| (*name, value.as_str())),
        1.0,
    );
    for (instrument, help, points) in instruments(figures) {
        let name = instrument.prometheus_name();
        let kind = if instrument.shape == Shape::Counter {
            "counter"
        } else {
            "gauge"
        };
        let _infallible = write!(text, "# HELP {name} {help}\n# TYPE {name} {kind}\n");
        for (attributes, value) in points {
            sample(&mut text, &name, attributes.into_iter(), value);
        }
    }
    text
}

impl Instrument {
    /// Such as `tandem_thread_queue_delay_seconds`.
    pub fn prometheus_name(&self) -> String {
        let unit = match self.unit.as_str() {
            "s" => "_seconds",
            "By" => "_bytes",
            "1" => "_ratio",
            "bit/s" => "_bits_per_second",
            rate if rate.ends_with("/s") => "_per_second",
            _ => "",
        };
        let total = if self.shape == Shape::Counter {
            "_total"
        } else {
            ""
        };
        [&self.name.replace('.', "_"), unit, total].concat()
    }
}

fn sample<'a>(
    text: &mut String,
    name: &str,
    labels: impl Iterator<Item = (&'a str, &'a str)>,
    value: f64,
) {
    let label = |(name, value): (&str, &str)| {
        format!(
            "{}=\"{}\"",
            name.replace('.', "_"),
            value
                .replace('\\', r"\\")
                .replace('"', "\\\"")
                .replace('\n', r"\n")
        )
    };
    let _infallible = writeln!(
        text,
        "{name}{{{}}} {value}",
        labels.map(label).collect::<Vec<_>>().join(",")
    );
}

#[cfg(test)]
mod tests {
    use types::stat::Metric;

    use super::*;

    #[test]
    fn o22_units_are_base_units_and_names_say_them() {
        let figure = |path, labels: &[&str], value| Figure {
            metric: Metric::find(path).unwrap(),
            labels: labels.iter().map(ToString::to_string).collect(),
            value,
        };
        let figures = [
            figure("process/thread/cpu/user-usage", &["highway", "a\"b"], 25.0),
            figure("process/thread/cpu/usage", &["highway", "a\"b"], 30.0),
            figure("process/thread/queue/delay", &["highway", "T"], 40.0),
            figure(
                "traffic-eng/internal-application/sent-timeout",
                &["Service Area"],
                3.0,
            ),
            figure("aggregate-session/node/session-arrival-rate", &[], 7.5),
        ];
        let text = exposition(&Resource::default(), &figures);
        assert_eq!(
            text.lines()
                .filter(|line| !line.starts_with('#'))
                .collect::<Vec<_>>(),
            [
                "target_info{} 1",
                r#"tandem_thread_cpu_utilization_ratio{tandem_process_name="highway",thread_name="a\"b",cpu_mode="user"} 0.25"#,
                r#"tandem_thread_queue_delay_seconds{tandem_process_name="highway",thread_name="T"} 0.00004"#,
                r#"tandem_internal_application_sends_total{tandem_internal_application_name="Service Area",outcome="timeout"} 3"#,
                "tandem_session_arrival_rate_per_second{} 7.5",
            ]
        );
    }
}
