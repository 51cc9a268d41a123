//! Maps registry paths to OpenTelemetry instrument names, units and attributes.
//!
//! A table covers the instruments of `catalogue.txt`. Any other path is written with dots and converted to
//! its base unit.

use types::stat::{Metric, MetricKind};

use crate::Measurement;
use crate::measure::SeriesValue;

/// The current value of one series of a metric that `show stats` lists (a registry metric).
#[derive(Clone, Debug, PartialEq)]
pub struct MetricValue {
    /// The metric to which the series belongs.
    pub metric: Metric,
    /// A value for each label of the metric's family.
    pub labels: Vec<String>,
    /// The value, in the unit that `metric` declares.
    pub value: f64,
}

/// The OpenTelemetry instrument type.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum InstrumentType {
    /// A monotonic sum.
    Counter,
    /// A sum that can also decrease.
    UpDown,
    /// A value that is not additive across series.
    Gauge,
    /// A distribution of values in buckets.
    Histogram,
}

/// The exported identity of a metric. Several metrics may share an instrument and differ by an attribute.
#[derive(Clone, Debug, PartialEq)]
pub struct Instrument {
    /// The instrument name, such as `tandem.thread.queue.delay`.
    pub name: String,
    /// The unit, in UCUM notation.
    pub unit: String,
    /// The OpenTelemetry instrument type.
    pub instrument_type: InstrumentType,
    /// The number by which the metric's `show stats` values are divided to convert them to `unit`.
    divisor: f64,
    /// The attribute that distinguishes this metric from others that share its instrument.
    pub distinguishing_attribute: Option<(&'static str, &'static str)>,
}

/// The paths of the `show stats` metrics that are not exported. Each is a sum of other metrics, or an instrument in
/// [`crate::kinds`] exports the same data with more attributes.
#[rustfmt::skip]
const UNEXPORTED_REDUNDANT_METRICS: &[&str] = &[
    "process/thread/cpu/usage", "aggregate-session/node/session-count", "aggregate-session/node/session-modified",
    "session-sync/lag", "ha/failover/count", "ha/raft/leader", "ha/raft/proposals", "ha/link/bytes", "ha/link/rtt",
    "vrrp/active", "vrrp/transitions", "vrrp/advertisements-sent", "vrrp/advertisements-received", "vrrp/invalid",
    "vrrp/priority", "vrrp/priority-zero", "vrrp/garp-sent", "bfd/by-peer-path/latency", "alarm/active",
    "websocket/sessions/attached", "websocket/sessions/detached", "websocket/messages", "websocket/conflated",
    "websocket/recoveries/here", "websocket/recoveries/moved", "websocket/recoveries/refused",
    "telemetry/exported", "telemetry/rejected", "interface/received/dropped",
];

/// The `show stats` metrics whose OpenTelemetry instrument is named explicitly. Each entry has the metric's path, the
/// instrument's name, its unit (empty for the default) and the attribute that identifies the metric in the instrument.
#[rustfmt::skip]
const METRIC_TO_INSTRUMENT_TABLE: &[(&str, &str, &str, &str)] = &[
    ("process/thread/cpu/user-usage", "tandem.thread.cpu.utilization", "", "cpu.mode=user"),
    ("process/thread/cpu/system-usage", "tandem.thread.cpu.utilization", "", "cpu.mode=system"),
    ("process/thread/cpu/iowait", "tandem.thread.cpu.utilization", "", "cpu.mode=iowait"),
    ("process/thread/queue/depth", "tandem.thread.queue.depth", "{item}", ""),
    ("process/thread/queue/delay", "tandem.thread.queue.delay", "", ""),
    ("process/thread/queue/total", "tandem.thread.queue.items", "{item}", ""),
    ("process/thread/task/total", "tandem.thread.tasks", "{task}", ""),
    ("process/thread/task/errors", "tandem.thread.task.errors", "{error}", ""),
    ("process/thread/task/execution-time", "tandem.thread.task.execution_time", "", ""),
    ("aggregate-session/node/session-arrival-rate", "tandem.session.arrival_rate", "", ""),
    ("aggregate-session/node/session-departure-rate", "tandem.session.departure_rate", "", ""),
    ("traffic-eng/internal-application/sent-success", "tandem.internal_application.sends", "", "outcome=success"),
    ("traffic-eng/internal-application/sent-timeout", "tandem.internal_application.sends", "", "outcome=timeout"),
    ("traffic-eng/internal-application/sent-retry", "tandem.internal_application.send.retries", "{retry}", ""),
    ("traffic-eng/internal-application/schedule-success", "tandem.internal_application.schedules", "{attempt}", "outcome=success"),
    ("traffic-eng/internal-application/schedule-failure", "tandem.internal_application.schedules", "{attempt}", "outcome=failure"),
    ("traffic-eng/internal-application/scheduler-reset", "tandem.internal_application.scheduler.resets", "{reset}", ""),
    ("traffic-eng/internal-application/per-traffic-class/dequeue-success-packets", "tandem.traffic_class.dequeued", "", ""),
    ("traffic-eng/internal-application/per-traffic-class/schedule-success-packets", "tandem.traffic_class.scheduled", "", "outcome=success"),
    ("traffic-eng/internal-application/per-traffic-class/schedule-failure-packets", "tandem.traffic_class.scheduled", "", "outcome=failure"),
    ("traffic-eng/internal-application/per-traffic-class/buffer-capacity-exceeded-packets", "tandem.traffic_class.dropped", "", "error.type=buffer_capacity"),
    ("traffic-eng/internal-application/per-traffic-class/dequeue-aqm-drop-packets", "tandem.traffic_class.dropped", "", "error.type=aqm"),
    ("traffic-eng/internal-application/per-traffic-class/dequeue-max-latency-drop-packets", "tandem.traffic_class.dropped", "", "error.type=max_latency"),
    ("session-sync/pending", "tandem.session_sync.pending", "{entry}", ""),
    ("session-sync/committed", "tandem.session_sync.committed", "{entry}", ""),
    ("session-sync/dropped", "tandem.session_sync.dropped", "{entry}", "error.type=queue_full"),
    ("session-sync/bulk-progress", "tandem.session_sync.bulk.progress", "", ""),
    ("session-sync/bytes", "tandem.session_sync.io", "", "network.io.direction=transmit"),
    ("session-recovery/suspect", "tandem.session_recovery.flows", "{flow}", "state=suspect"),
    ("session-recovery/probing", "tandem.session_recovery.flows", "{flow}", "state=probing"),
    ("session-recovery/recovered", "tandem.session_recovery.flows", "{flow}", "state=recovered"),
    ("session-recovery/lost", "tandem.session_recovery.flows", "{flow}", "state=lost"),
    ("session-recovery/stale-answers", "tandem.session_recovery.flows", "{flow}", "state=stale_ack"),
    ("ha/what-if/gap-ms", "tandem.ha.what_if.gap", "", ""),
    ("ha/failover/duration", "tandem.ha.last_failover.duration", "", "tandem.failover.phase=total"),
    ("ha/failover/detect-time", "tandem.ha.last_failover.duration", "", "tandem.failover.phase=detect"),
    ("ha/failover/sessions-adopted", "tandem.ha.last_failover.sessions", "", "outcome=adopted"),
    ("ha/failover/sessions-lost", "tandem.ha.last_failover.sessions", "", "outcome=lost"),
    ("ha/raft/term", "tandem.raft.term", "", ""),
    ("ha/raft/applied-index", "tandem.raft.applied_index", "{index}", ""),
    ("ha/raft/commit-index", "tandem.raft.commit_index", "{index}", ""),
    ("ha/raft/last-index", "tandem.raft.last_index", "{index}", ""),
    ("ha/raft/leader-changes", "tandem.raft.leader.changes", "{change}", ""),
    ("ha/raft/append-failures", "tandem.raft.append.failures", "{failure}", ""),
    ("ha/raft/snapshot-bytes", "tandem.raft.snapshot.size", "", ""),
    ("ha/link/up-transitions", "tandem.ha.link.transitions", "{transition}", ""),
    ("rib/routes", "tandem.rib.size", "", ""),
    ("platform/table/entries", "tandem.table.usage", "{entry}", ""),
    ("platform/table/limit", "tandem.table.limit", "{entry}", ""),
    ("platform/table/usage", "tandem.table.utilization", "", ""),
    ("fib/entries", "tandem.fib.size", "", ""),
    ("fib/stale-entries", "tandem.fib.stale", "", ""),
    ("bfd/by-peer-path/jitter", "tandem.peer_path.jitter", "", ""),
    ("bfd/by-peer-path/loss", "tandem.peer_path.loss", "", ""),
    ("bfd/by-peer-path/mtu", "tandem.peer_path.mtu", "", ""),
    ("bfd/by-peer-path/up", "tandem.peer_path.up", "", ""),
    ("interface/received/bytes", "system.network.io", "", "network.io.direction=receive"),
    ("interface/sent/bytes", "system.network.io", "", "network.io.direction=transmit"),
    ("interface/received/packets", "system.network.packet.count", "", "network.io.direction=receive"),
    ("interface/sent/packets", "system.network.packet.count", "", "network.io.direction=transmit"),
    ("system/cpu/usage", "system.cpu.utilization", "", ""),
    ("system/memory/usage", "system.memory.utilization", "", ""),
    ("system/disk/usage", "system.filesystem.utilization", "", ""),
    ("system/memory/resident", "process.memory.usage", "", ""),
    ("metrics-store/series", "tandem.stats.series", "{series}", ""),
    ("metrics-store/bytes", "tandem.stats.store.usage", "", ""),
    ("metrics-store/dropped", "tandem.stats.samples.lost", "{sample}", ""),
    ("websocket/connections", "tandem.ws.connections", "", ""),
    ("websocket/sessions/copies", "tandem.ws.copies", "", ""),
    ("websocket/sessions/unreplicated", "tandem.ws.replication.degraded", "", ""),
    ("websocket/slow-disconnects", "tandem.ws.slow_disconnects", "", ""),
    ("websocket/cache-bytes", "tandem.ws.cache.usage", "", ""),
    ("telemetry/queue-bytes", "tandem.telemetry.queue.usage", "", ""),
];

const SUMMABLE_GAUGE_UNITS: [&str; 8] = [
    "bytes",
    "changes",
    "connections",
    "ports",
    "routes",
    "series",
    "sessions",
    "0/1",
];

impl Instrument {
    /// The instrument of `metric`; `None` if other instruments export its data.
    pub fn for_metric(metric: Metric) -> Option<Self> {
        let path = format!("{}/{}", metric.family.info().path, metric.info.name);
        if UNEXPORTED_REDUNDANT_METRICS.contains(&path.as_str()) {
            return None;
        }
        let listed = METRIC_TO_INSTRUMENT_TABLE.iter().find(|it| it.0 == path);
        let (name, unit, attribute) = match listed {
            Some((_, name, unit, attribute)) => ((*name).to_owned(), *unit, *attribute),
            None => (default_instrument_name(&path), "", ""),
        };
        let (usual, divisor) = base_unit_and_divisor(metric.info.unit);
        let is_size = ["ha/raft/snapshot-bytes", "bfd/by-peer-path/mtu"].contains(&path.as_str());
        let is_amount = !is_size && SUMMABLE_GAUGE_UNITS.contains(&metric.info.unit);
        let unit = if unit.is_empty() { &usual } else { unit };
        Some(Self {
            name,
            unit: unit.to_owned(),
            instrument_type: match metric.info.kind {
                MetricKind::Counter => InstrumentType::Counter,
                MetricKind::Gauge if is_amount => InstrumentType::UpDown,
                MetricKind::Gauge => InstrumentType::Gauge,
            },
            divisor,
            distinguishing_attribute: attribute.split_once('='),
        })
    }
}

/// The default instrument name for the metric at `path`: `tandem.` followed by the path, with `.` for `/` and `_`
/// for `-`.
fn default_instrument_name(path: &str) -> String {
    format!("tandem.{}", path.replace('/', ".").replace('-', "_"))
}

fn base_unit_and_divisor(unit: &str) -> (String, f64) {
    let (unit, divisor) = match unit {
        "%" => ("1", 1e2),
        "us" => ("s", 1e6),
        "ms" => ("s", 1e3),
        "bytes" => ("By", 1.0),
        "0/1" => ("{state}", 1.0),
        "bit/s" => ("bit/s", 1.0),
        "packets/s" => ("{packet}/s", 1.0),
        "sessions/s" => ("{session}/s", 1.0),
        things => {
            let singular = things.strip_suffix('s').unwrap_or(things);
            return (format!("{{{singular}}}"), 1.0);
        }
    };
    (unit.to_owned(), divisor)
}

fn attribute_for_label(label: &'static str) -> &'static str {
    match label {
        "thread-name" => "thread.name",
        "process-name" => "tandem.process.name",
        "internal-application" => "tandem.internal_application.name",
        "interface" => "network.interface.name",
        "reason" => "error.type",
        "origin" => "protocol",
        "redundancy-group" => "tandem.redundancy_group.name",
        other => other,
    }
}

/// One series of an instrument: its attributes, and its value in the instrument's unit.
pub(crate) type DataPoint<'a> = (Vec<(&'static str, &'a str)>, SeriesValue);

/// Groups all series by instrument, each with its description.
pub(crate) fn group_by_instrument<'a>(
    values: &'a [MetricValue],
    measures: &'a [Measurement],
) -> Vec<(Instrument, String, Vec<DataPoint<'a>>)> {
    let mut all = group_metric_values(values);
    for measure in measures {
        let (kind, attributes) = (measure.instrument, measure.attributes.iter());
        let attributes = attributes.map(|(name, it)| (*name, it.as_str()));
        let point = (attributes.collect(), measure.value.clone());
        if let Some((.., points)) = all.iter_mut().find(|(known, ..)| known.name == kind.name) {
            points.push(point);
            continue;
        }
        let instrument = Instrument {
            name: kind.name.to_owned(),
            unit: kind.unit.to_owned(),
            instrument_type: kind.instrument_type,
            divisor: 1.0,
            distinguishing_attribute: None,
        };
        all.push((instrument, kind.help.to_owned(), vec![point]));
    }
    all
}

fn group_metric_values(values: &[MetricValue]) -> Vec<(Instrument, String, Vec<DataPoint<'_>>)> {
    let mut all: Vec<(Instrument, String, Vec<DataPoint<'_>>)> = Vec::new();
    for (metric, instrument) in
        Metric::all().filter_map(|metric| Some((metric, Instrument::for_metric(metric)?)))
    {
        let points = values.iter().filter(|it| it.metric == metric).map(|it| {
            let labels = metric.family.info().label_names.iter().zip(&it.labels);
            let labels = labels.map(|(label, value)| (attribute_for_label(label), value.as_str()));
            // There is only one traffic class.
            let class = ("tandem.traffic_class", "best-effort");
            let class = Some(class).filter(|(name, _)| instrument.name.starts_with(name));
            let labels = labels
                .chain(instrument.distinguishing_attribute)
                .chain(class);
            let value = SeriesValue::Number(it.value / instrument.divisor);
            (labels.collect(), value)
        });
        let points: Vec<_> = points.collect();
        let help = format!("{}: {}", metric.id(), metric.info.help);
        match all.iter_mut().find(|it| it.0.name == instrument.name) {
            Some((_, known, known_points)) => {
                *known = format!("{known} {help}");
                known_points.extend(points);
            }
            None => all.push((instrument, help, points)),
        }
    }
    all.retain(|(.., points)| !points.is_empty());
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mapped_path_names_a_registry_metric() {
        for path in METRIC_TO_INSTRUMENT_TABLE
            .iter()
            .map(|(path, ..)| path)
            .chain(UNEXPORTED_REDUNDANT_METRICS)
        {
            assert!(Metric::find(path).is_some(), "{path}");
        }
    }

    /// Checks that every instrument in `catalogue.txt` is defined. The collector in `integration/onlookers` checks that
    /// a running node exports them.
    #[test]
    fn every_catalogue_instrument_exists_with_its_type_and_unit() {
        let of_paths = Metric::all().filter_map(Instrument::for_metric);
        let of_paths =
            of_paths.map(|it| format!("{} {:?} {}", it.name, it.instrument_type, it.unit));
        let kinds = crate::kinds::ALL.iter();
        let kinds = kinds.map(|it| format!("{} {:?} {}", it.name, it.instrument_type, it.unit));
        let all: Vec<_> = of_paths.chain(kinds).collect();
        let lines = include_str!("../catalogue.txt").lines();
        for line in lines.filter(|it| !it.is_empty() && !it.starts_with('#')) {
            let wanted = line
                .split_whitespace()
                .take(3)
                .collect::<Vec<_>>()
                .join(" ");
            assert!(all.contains(&wanted), "{wanted}");
        }
    }

    #[test]
    fn o01_metrics_sharing_an_instrument_have_equal_unit_and_type_and_distinct_attributes() {
        let all: Vec<_> = Metric::all().filter_map(Instrument::for_metric).collect();
        for (index, one) in all.iter().enumerate() {
            assert!(
                crate::kinds::ALL.iter().all(|it| it.name != one.name),
                "{one:?}"
            );
            assert!(
                one.name
                    .bytes()
                    .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_')),
                "{one:?}"
            );
            for other in all[..index].iter().filter(|other| other.name == one.name) {
                assert!(
                    (&one.unit, one.instrument_type) == (&other.unit, other.instrument_type)
                        && one.distinguishing_attribute != other.distinguishing_attribute,
                    "{one:?} {other:?}"
                );
            }
        }
    }
}
