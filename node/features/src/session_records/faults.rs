//! Reports the collectors that cannot be reached.

use alarms::AlarmKind;
use context::faults::{FaultCheck, ServiceHealthReport};
use ha::measured::FaultImpact;

use super::SessionRecords;

pub(super) fn check(feature: &SessionRecords) -> FaultCheck {
    let feature = feature.clone();
    FaultCheck::new(move |report, _| add_faults(&feature, report))
}

fn add_faults(feature: &SessionRecords, report: &mut ServiceHealthReport) {
    let collectors = feature.collectors.get();
    // The OpenTelemetry collector has its own alarm.
    for it in collectors.iter().filter(|it| it.format != "otlp") {
        let Some(why) = &it.error else { continue };
        let name = format!("{}-collector {}", it.format, it.name);
        let message = format!("cannot export session records to {name}: {why}");
        let kind = AlarmKind::RecordCollectorDown;
        report.add(FaultImpact::Warning, kind, &name, message);
    }
}
