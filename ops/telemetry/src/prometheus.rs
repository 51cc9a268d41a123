//! Writes the Prometheus text format, translating names as the OpenTelemetry specification requires.

use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};

use crate::measure::{HistogramBuckets, SeriesValue};
use crate::names::group_by_instrument;
use crate::{Instrument, InstrumentType, Measurement, MetricValue, Resource};

/// Formats `values` and `measures` in the Prometheus text format, with `resource` as `target_info`.
pub fn render_exposition_text(
    resource: &Resource,
    values: &[MetricValue],
    measures: &[Measurement],
) -> String {
    let mut text = "# HELP target_info Target metadata.\n# TYPE target_info gauge\n".to_owned();
    let target = target_info_labels(resource);
    let labels = target.iter().map(|(name, it)| (name.as_str(), it.as_str()));
    write_sample(&mut text, "target_info", labels, 1.0);
    for (instrument, help, points) in group_by_instrument(values, measures) {
        let name = instrument.prometheus_name();
        let kind = match instrument.instrument_type {
            InstrumentType::Counter => "counter",
            InstrumentType::UpDown | InstrumentType::Gauge => "gauge",
            InstrumentType::Histogram => "histogram",
        };
        let _infallible = write!(text, "# HELP {name} {help}\n# TYPE {name} {kind}\n");
        for (attributes, value) in points {
            match value {
                SeriesValue::Number(number) => {
                    write_sample(&mut text, &name, attributes.into_iter(), number);
                }
                SeriesValue::Histogram(buckets) => {
                    write_histogram(&mut text, &name, &attributes, &buckets);
                }
            }
        }
    }
    text
}

/// Converts the resource attributes to valid Prometheus labels for `target_info`. Values whose names map to the same
/// label are joined by semicolons.
fn target_info_labels(resource: &Resource) -> BTreeMap<String, String> {
    let mut labels = BTreeMap::<String, String>::new();
    for (name, value) in &resource.attributes {
        let mut label = name.replace(|it: char| !it.is_ascii_alphanumeric(), "_");
        if !label.starts_with(char::is_alphabetic) {
            label.insert_str(0, "key_");
        }
        labels
            .entry(label)
            .and_modify(|known| known.extend([";", value.as_str()]))
            .or_insert_with(|| value.clone());
    }
    labels
}

impl Instrument {
    /// The instrument's Prometheus name, such as `tandem_thread_queue_delay_seconds`.
    pub fn prometheus_name(&self) -> String {
        let unit = match self.unit.as_str() {
            "s" => "_seconds",
            "By" => "_bytes",
            "1" if self.instrument_type == InstrumentType::Gauge => "_ratio",
            "Cel" => "_celsius",
            "W" => "_watts",
            "rpm" => "_rpm",
            "By/s" => "_bytes_per_second",
            "bit/s" => "_bits_per_second",
            rate if rate.ends_with("/s") => "_per_second",
            _ => "",
        };
        let is_counter = self.instrument_type == InstrumentType::Counter;
        let needs_total = is_counter && !self.name.ends_with("total");
        let total = if needs_total { "_total" } else { "" };
        [&self.name.replace('.', "_"), unit, total].concat()
    }
}

/// Appends a histogram's samples to `text`, with cumulative bucket counts.
fn write_histogram(
    text: &mut String,
    name: &str,
    labels: &[(&str, &str)],
    buckets: &HistogramBuckets,
) {
    let (labels, bucket, mut count) = (labels.iter().copied(), format!("{name}_bucket"), 0);
    let bounds = buckets.bounds.iter().map(f64::to_string);
    for (bound, more) in bounds.chain(["+Inf".to_owned()]).zip(&buckets.counts) {
        count += more;
        let labels = labels.clone().chain([("le", bound.as_str())]);
        write_sample(text, &bucket, labels, count);
    }
    write_sample(text, &format!("{name}_sum"), labels.clone(), buckets.sum);
    write_sample(text, &format!("{name}_count"), labels, count);
}

fn write_sample<'a>(
    text: &mut String,
    name: &str,
    labels: impl Iterator<Item = (&'a str, &'a str)>,
    value: impl Display,
) {
    let label = |(name, value): (&str, &str)| {
        let name = name.replace(['.', '-'], "_");
        let value = value.replace('\\', r"\\").replace('"', "\\\"");
        format!("{name}=\"{}\"", value.replace('\n', r"\n"))
    };
    let labels = labels.map(label).collect::<Vec<_>>().join(",");
    let _infallible = writeln!(text, "{name}{{{labels}}} {value}");
}

#[cfg(test)]
mod tests {
    use types::DurationHistogram;
    use types::stat::Metric;

    use super::*;

    #[test]
    fn every_registry_label_maps_to_a_valid_prometheus_name() {
        let figure = |metric: Metric| MetricValue {
            metric,
            labels: vec![String::new(); metric.family.info().label_names.len()],
            value: 0.0,
        };
        let resource = Resource {
            attributes: BTreeMap::new(),
            started_unix_ns: 0,
        };
        let text = render_exposition_text(
            &resource,
            &Metric::all().map(figure).collect::<Vec<_>>(),
            &[],
        );
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let (names, _) = line.split_once("=\"").unwrap_or((line, ""));
            let rest = line
                .split("\",")
                .skip(1)
                .filter_map(|it| Some(it.split_once('=')?.0));
            let is_legal = |it: &str| {
                it.chars()
                    .all(|it| it.is_ascii_alphanumeric() || "_{} ".contains(it))
            };
            assert!(rest.chain([names]).all(is_legal), "{line}");
        }
    }

    #[test]
    fn o22_values_use_base_units_and_names_have_unit_suffixes() {
        let figure = |path, labels: &[&str], value| MetricValue {
            metric: Metric::find(path).unwrap(),
            labels: labels.iter().map(ToString::to_string).collect(),
            value,
        };
        let values = [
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
        let text = render_exposition_text(&Resource::default(), &values, &[]);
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

    #[test]
    fn any_resource_attribute_becomes_a_valid_label() {
        let attributes = [("1 ü", "x"), ("a.b", "y"), ("a_b", "z")];
        let resource = Resource {
            attributes: attributes
                .map(|(name, it)| (name.to_owned(), it.to_owned()))
                .into(),
            started_unix_ns: 0,
        };
        assert!(
            render_exposition_text(&resource, &[], &[])
                .contains(r#"target_info{a_b="y;z",key_1__="x"} 1"#)
        );
    }

    #[test]
    fn histogram_buckets_are_cumulative() {
        let mut durations = DurationHistogram::default();
        for ms in [1, 2, 90_000] {
            durations.add(core::time::Duration::from_millis(ms));
        }
        let measures = [crate::kinds::COMMIT_DURATION.measurement(&[("outcome", "ok")], durations)];
        let text = render_exposition_text(&Resource::default(), &[], &measures);
        let text = text.replace("tandem_config_commit_duration_seconds", "");
        for line in [
            "# TYPE  histogram",
            r#"_bucket{outcome="ok",le="0.0005"} 0"#,
            r#"_bucket{outcome="ok",le="0.001"} 1"#,
            r#"_bucket{outcome="ok",le="60"} 2"#,
            r#"_bucket{outcome="ok",le="+Inf"} 3"#,
            r#"_sum{outcome="ok"} 90.003"#,
            r#"_count{outcome="ok"} 3"#,
        ] {
            assert!(text.lines().any(|it| it == line), "{line}\n{text}");
        }
    }
}
