//! Encodes OTLP protobuf requests. Concatenated requests of one signal form a valid request.

use core::ops::Range;
use std::collections::BTreeMap;

use opentelemetry_proto::tonic::common::v1::{AnyValue, InstrumentationScope, KeyValue, any_value};
use opentelemetry_proto::tonic::logs::v1 as logs;
use opentelemetry_proto::tonic::metrics::v1::{self as metrics, metric::Data};
use opentelemetry_proto::tonic::resource::v1 as resource;
use opentelemetry_proto::tonic::trace::v1 as traces;
use prost::Message as _;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use types::alarm::Severity;

use crate::measure::SeriesValue;
use crate::names::{DataPoint, group_by_instrument};
use crate::{InstrumentType, Measurement, MetricValue, Span, TraceId};

/// The schema URL of the OpenTelemetry semantic conventions that the exported names follow.
const SCHEMA_URL: &str = "https://opentelemetry.io/schemas/1.44.0";

/// The OpenTelemetry resource that identifies this node.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Resource {
    /// The resource attributes. The node's active or standby role is not among them, because each role change would
    /// then start a new time series for every metric.
    pub attributes: BTreeMap<String, String>,
    /// The start time of all counters, in Unix nanoseconds.
    pub started_unix_ns: u64,
}

/// Derives a `service.instance.id`: the version 5 UUID (RFC 9562 §5.5) of `name` in OpenTelemetry's namespace for
/// instance IDs.
pub fn instance_id(name: &str) -> String {
    const UUID_NAMESPACE: u128 = 0x4d63_009a_8d0f_11ee_aad7_4c79_6ed8_e320;
    let named = [&UUID_NAMESPACE.to_be_bytes(), name.as_bytes()].concat();
    let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, &named);
    let hash = hash.as_ref().first_chunk().copied().unwrap_or_default();
    let bits = u128::from_be_bytes(hash) & !(0xf << 76 | 3 << 62) | 5 << 76 | 2 << 62;
    let mut text = format!("{bits:032x}");
    for at in [8, 13, 18, 23] {
        text.insert(at, '-');
    }
    text
}

/// The value of an attribute.
#[derive(Clone, Debug, PartialEq)]
pub struct AttributeValue(any_value::Value);

impl From<&str> for AttributeValue {
    fn from(text: &str) -> Self {
        Self(any_value::Value::StringValue(text.to_owned()))
    }
}

impl From<u64> for AttributeValue {
    fn from(number: u64) -> Self {
        let number = number.try_into().unwrap_or(i64::MAX);
        Self(any_value::Value::IntValue(number))
    }
}

impl From<f64> for AttributeValue {
    fn from(number: f64) -> Self {
        Self(any_value::Value::DoubleValue(number))
    }
}

impl From<bool> for AttributeValue {
    fn from(flag: bool) -> Self {
        Self(any_value::Value::BoolValue(flag))
    }
}

/// An event to export as an OTLP log record.
#[derive(Clone, Debug, PartialEq)]
pub struct EventRecord {
    /// The event name, such as `tandem.alarm.raised`.
    pub name: &'static str,
    /// The time of the event, in Unix nanoseconds.
    pub unix_ns: u64,
    /// The severity of the event.
    pub severity: Severity,
    /// The human-readable message.
    pub body: String,
    /// The structured attributes of the event.
    pub attributes: Vec<(&'static str, AttributeValue)>,
    /// The trace to which the event belongs, if any.
    pub trace: Option<TraceId>,
}

fn to_key_values<'a, V: Into<AttributeValue>>(
    all: impl IntoIterator<Item = (&'a str, V)>,
) -> Vec<KeyValue> {
    let pair = |(key, value): (&str, V)| KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue {
            value: Some(value.into().0),
        }),
        ..KeyValue::default()
    };
    all.into_iter().map(pair).collect()
}

/// The instrumentation scope of the span, event or instrument `name`: `tandem.ha` for both `ha.failover` and
/// `tandem.ha.verdict`.
fn instrumentation_scope_for(name: &str) -> InstrumentationScope {
    InstrumentationScope {
        name: format!("tandem.{}", instrumentation_scope_suffix(name)),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        ..Default::default()
    }
}

/// The first component of `name` after `tandem.`. Gives `http` for an HTTP span, whose name is a method and a route.
fn instrumentation_scope_suffix(name: &str) -> &str {
    let name = name.strip_prefix("tandem.").unwrap_or(name);
    if name.contains(' ') {
        "http"
    } else {
        name.split_once('.').map_or(name, |(first, _)| first)
    }
}

/// Encoders of export requests. Each signal's `…Data` message has the same wire format as its `Export…ServiceRequest`.
impl Resource {
    fn to_proto(&self) -> resource::Resource {
        let all = self.attributes.iter();
        resource::Resource {
            attributes: to_key_values(all.map(|(name, value)| (name.as_str(), value.as_str()))),
            ..Default::default()
        }
    }

    pub(crate) fn encode_spans(&self, spans: Vec<traces::Span>) -> Vec<u8> {
        let scoped = spans.into_iter().map(|it| traces::ScopeSpans {
            scope: Some(instrumentation_scope_for(&it.name)),
            spans: vec![it],
            schema_url: SCHEMA_URL.to_owned(),
        });
        let all = traces::ResourceSpans {
            resource: Some(self.to_proto()),
            scope_spans: scoped.collect(),
            ..Default::default()
        };
        let resource_spans = vec![all];
        traces::TracesData { resource_spans }.encode_to_vec()
    }

    pub(crate) fn encode_records(&self, records: impl Iterator<Item = EventRecord>) -> Vec<u8> {
        let mut families = BTreeMap::<_, Vec<_>>::new();
        for record in records {
            let all = families
                .entry(instrumentation_scope_suffix(record.name))
                .or_default();
            all.push(log_record(record));
        }
        let families = families.into_iter();
        let scoped = families.map(|(family, log_records)| logs::ScopeLogs {
            scope: Some(instrumentation_scope_for(family)),
            log_records,
            schema_url: SCHEMA_URL.to_owned(),
        });
        let all = logs::ResourceLogs {
            resource: Some(self.to_proto()),
            scope_logs: scoped.collect(),
            ..Default::default()
        };
        let resource_logs = vec![all];
        logs::LogsData { resource_logs }.encode_to_vec()
    }

    /// Encodes a metrics export request. Returns it with its number of data points.
    pub(crate) fn encode_metrics(
        &self,
        values: &[MetricValue],
        measures: &[Measurement],
        unix_ns: u64,
    ) -> (Vec<u8>, usize) {
        let (mut families, mut count) = (BTreeMap::<_, Vec<_>>::new(), 0);
        for (instrument, description, points) in group_by_instrument(values, measures) {
            count += points.len();
            let time = self.started_unix_ns..unix_ns;
            let data = to_metric_data(instrument.instrument_type, points, time);
            let all = families.entry(instrumentation_scope_suffix(&instrument.name).to_owned());
            all.or_default().push(metrics::Metric {
                name: instrument.name,
                description,
                unit: instrument.unit,
                data: Some(data),
                ..Default::default()
            });
        }
        let scoped = families
            .into_iter()
            .map(|(family, metrics)| metrics::ScopeMetrics {
                scope: Some(instrumentation_scope_for(&family)),
                metrics,
                schema_url: SCHEMA_URL.to_owned(),
            });
        let all = metrics::ResourceMetrics {
            resource: Some(self.to_proto()),
            scope_metrics: scoped.collect(),
            ..Default::default()
        };
        let resource_metrics = vec![all];
        let request = metrics::MetricsData { resource_metrics };
        (request.encode_to_vec(), count)
    }
}

/// Converts the `points` of one instrument to OTLP data, cumulative over `time`.
fn to_metric_data(shape: InstrumentType, points: Vec<DataPoint<'_>>, time: Range<u64>) -> Data {
    let (mut numbers, mut histograms) = (Vec::new(), Vec::new());
    for (attributes, value) in points {
        match value {
            SeriesValue::Number(number) => numbers.push(metrics::NumberDataPoint {
                attributes: to_key_values(attributes),
                start_time_unix_nano: time.start,
                time_unix_nano: time.end,
                value: Some(metrics::number_data_point::Value::AsDouble(number)),
                ..Default::default()
            }),
            SeriesValue::Histogram(buckets) => histograms.push(metrics::HistogramDataPoint {
                attributes: to_key_values(attributes),
                start_time_unix_nano: time.start,
                time_unix_nano: time.end,
                count: buckets.counts.iter().sum(),
                sum: Some(buckets.sum),
                bucket_counts: buckets.counts,
                explicit_bounds: buckets.bounds,
                ..Default::default()
            }),
        }
    }
    let aggregation_temporality = metrics::AggregationTemporality::Cumulative.into();
    match shape {
        InstrumentType::Gauge => Data::Gauge(metrics::Gauge {
            data_points: numbers,
        }),
        InstrumentType::Counter | InstrumentType::UpDown => Data::Sum(metrics::Sum {
            data_points: numbers,
            aggregation_temporality,
            is_monotonic: shape == InstrumentType::Counter,
        }),
        InstrumentType::Histogram => Data::Histogram(metrics::Histogram {
            data_points: histograms,
            aggregation_temporality,
        }),
    }
}

pub(crate) fn span_to_proto(span: Span) -> traces::Span {
    let link = |(trace, id): (TraceId, [u8; 8])| traces::span::Link {
        trace_id: trace.0.to_vec(),
        span_id: id.to_vec(),
        ..Default::default()
    };
    let failed = traces::Status {
        code: traces::status::StatusCode::Error.into(),
        ..Default::default()
    };
    traces::Span {
        trace_id: span.trace.0.to_vec(),
        span_id: span.id.to_vec(),
        parent_span_id: span.parent.map_or_default(Vec::from),
        name: span.name,
        kind: if span.is_server_kind {
            traces::span::SpanKind::Server
        } else {
            traces::span::SpanKind::Internal
        }
        .into(),
        start_time_unix_nano: span.time_unix_ns.start,
        end_time_unix_nano: span.time_unix_ns.end.max(span.time_unix_ns.start),
        attributes: to_key_values(span.attributes),
        links: span.causing_span_link.map(link).into_iter().collect(),
        status: span.is_error.then_some(failed),
        ..Default::default()
    }
}

fn log_record(record: EventRecord) -> logs::LogRecord {
    let (severity_number, severity_text) = match record.severity {
        Severity::Info => (9, "INFO"),
        Severity::Minor => (13, "WARN"),
        Severity::Major => (17, "ERROR"),
        Severity::Critical => (18, "ERROR2"),
    };
    let root = record.trace.map(|trace| Span::root(trace, "", 0..0));
    logs::LogRecord {
        time_unix_nano: record.unix_ns,
        observed_time_unix_nano: record.unix_ns,
        severity_number,
        severity_text: severity_text.to_owned(),
        event_name: record.name.to_owned(),
        body: Some(AnyValue {
            value: Some(any_value::Value::StringValue(record.body)),
        }),
        attributes: to_key_values(record.attributes),
        trace_id: record.trace.map_or_default(|it| it.0.to_vec()),
        span_id: root.map_or_default(|it| it.id.to_vec()),
        ..Default::default()
    }
}
